/** The private server's superuser. A login with an unknown user name is routed to this role. */
export const SUPERUSER = "postgres";
/** The default database. A login to a database that does not exist is routed here. */
export const MAIN_DATABASE = "app";
/** The database for Holdfast's own administrative connections. */
export const ADMIN_DATABASE = "postgres";
export const POSTGRES_PORT = 5432;

export const socketIn = (folder: string): string => `${folder}/.s.PGSQL.${POSTGRES_PORT}`;

/**
 * The default scheme of DATABASE_URL. Most clients also accept `postgres`, but SQLAlchemy has refused that since 1.4.
 */
export const DEFAULT_URL_SCHEME = "postgresql";

export function makeEnvironment(
  host: string,
  port: number | string,
  password: string,
  scheme = DEFAULT_URL_SCHEME,
): Record<string, string> {
  return {
    DATABASE_URL: `${scheme}://${SUPERUSER}:${password}@${host}:${port}/${MAIN_DATABASE}`,
    PGHOST: host,
    PGPORT: String(port),
    PGUSER: SUPERUSER,
    PGPASSWORD: password,
    PGDATABASE: MAIN_DATABASE,
  };
}

/**
 * The PostgreSQL environment variables of a simulation and its processes. The URL scheme is `postgres` rather than the
 * default, so that stored schedules still replay.
 */
export const POSTGRES_ENVIRONMENT = makeEnvironment("localhost", POSTGRES_PORT, "postgres", "postgres");
