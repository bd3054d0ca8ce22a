/** The superuser of the private server. A user name that is no role leads to it. */
export const SUPERUSER = "postgres";
/** The default database. A login to a database that does not exist is routed here. */
export const MAIN_DATABASE = "app";
/** The database for Holdfast's own administrative connections. */
export const OWN_DATABASE = "postgres";
export const POSTGRES_PORT = 5432;

export const socketIn = (folder: string): string => `${folder}/.s.PGSQL.${POSTGRES_PORT}`;

/** The usual clients take both `postgresql` and `postgres`, but SQLAlchemy has refused the second since its version 1.4. */
export const USUAL_SCHEME = "postgresql";

export function makeEnvironment(
  host: string,
  port: number | string,
  password: string,
  scheme = USUAL_SCHEME,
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

/** What a simulation with PostgreSQL and its processes find in their environment. Stored schedules were found with this scheme. */
export const POSTGRES_ENVIRONMENT = makeEnvironment("localhost", POSTGRES_PORT, "postgres", "postgres");
