import { UnavailableError } from "../core/errors.ts";
import { ADMIN_DATABASE, MAIN_DATABASE, SUPERUSER } from "./address.ts";
import { Backend } from "./backend.ts";
import { quoteName, quoteString } from "./sql-text.ts";

/** The name prefix of the template copies from which databases are recreated. */
export const TEMPLATE_COPY_PREFIX = "holdfast_kept_";

/**
 * Marks a role that Holdfast created because a client logged in with an unknown user name. The row-level security check
 * still treats such a role as missing from the user's setup.
 */
const IMPLICIT_ROLE = "created by Holdfast for a login";

/**
 * Creates a superuser role for an unknown login, so that SQL can name it. Resolves with false if PostgreSQL reserves
 * the name.
 */
export function createImplicitRole(admin: Backend, name: string): Promise<boolean> {
  const role = quoteName(name);
  const body = `begin create role ${role} superuser login; comment on role ${role} is '${IMPLICIT_ROLE}'; exception when duplicate_object then end`;
  return admin.query(`do ${quoteString(body)}`).then(
    () => true,
    () => false,
  );
}

/** The databases and the roles of a server. */
export interface DatabasesAndRoles {
  databases: string[];
  roles: string[];
  /**
   * The settings from ALTER DATABASE and ALTER ROLE, the most specific last. A null database or role means all of them.
   */
  settings: { database: string | null; role: string | null; values: string[] }[];
}

/** An SQL expression that returns a `DatabasesAndRoles` as JSON. */
export const DIRECTORY = `json_build_object(
  'databases', array(select datname from pg_database where not datistemplate and datname <> '${ADMIN_DATABASE}' and datname !~ '^${TEMPLATE_COPY_PREFIX}' order by 1),
  'roles', array(select rolname from pg_authid where rolname !~ '^pg_'
    and not (rolsuper and shobj_description(oid, 'pg_authid') is not distinct from '${IMPLICIT_ROLE}') order by 1),
  'settings', array(select json_build_object('database', datname, 'role', rolname, 'values', setconfig) from pg_db_role_setting
    left join pg_database d on d.oid = setdatabase left join pg_authid a on a.oid = setrole order by setrole <> 0, setdatabase <> 0, datname, rolname))`;

export async function readDirectory(backend: Backend): Promise<DatabasesAndRoles> {
  return JSON.parse((await backend.query(`select ${DIRECTORY}`))[0]![0]!);
}

export interface Login {
  database: string;
  user: string;
}

export type LoginResolver = Pick<Logins, "resolve">;

/**
 * Maps the user and database names in a program's configuration to those of the private server, consistently within one
 * run.
 */
export class Logins {
  /** The first unknown database name that a client used. It is routed to the main database. */
  private alias: string | undefined;

  /**
   * Chooses the database and role for a login.
   * @throws UnavailableError if clients use two different unknown database names
   */
  resolve(startup: ReadonlyMap<string, string>, { databases, roles }: DatabasesAndRoles): Login {
    const name = startup.get("user") ?? SUPERUSER;
    const user = roles.includes(name) ? name : SUPERUSER;
    const database = startup.get("database") ?? name;
    if (databases.includes(database)) return { database, user };
    if (database !== ADMIN_DATABASE && !/^template[01]$/.test(database)) {
      this.alias ??= database;
      if (this.alias !== database) throw new UnavailableError(describeAmbiguity(this.alias, database));
    }
    return { database: MAIN_DATABASE, user };
  }
}

const describeAmbiguity = (one: string, other: string): string =>
  `The simulation uses the PostgreSQL databases ${one} and ${other}, but its setup created neither. ` +
  `Holdfast can map only one unknown name to the DATABASE_URL database. For the other, run CREATE DATABASE in your PostgreSQL setup.`;

/** What ALTER DATABASE and ALTER ROLE have set for a login. Later settings override earlier ones. */
export function listStoredSettings(login: Login, { settings }: DatabasesAndRoles): string[][] {
  return settings
    .filter(
      ({ database, role }) => (database ?? login.database) === login.database && (role ?? login.user) === login.user,
    )
    .flatMap(({ values }) => values.map((setting) => /^(.*?)=(.*)$/s.exec(setting)!.slice(1)));
}

/** The settings that a client gives at its login. Later settings override earlier ones. */
export function listGivenSettings(startup: ReadonlyMap<string, string>): string[][] {
  const options = [...(startup.get("options") ?? "").matchAll(/(?:-c ?|--)([\w.-]+)=((?:\\.|\S)*)/g)].map(
    ([, name = "", value = ""]) => [name.replaceAll("-", "_"), value.replace(/\\(.)/g, "$1")],
  );
  const given = [...startup].filter(([name]) => !/^(user|database|options|client_encoding|replication)$/.test(name));
  return [...options, ...given];
}

/** Detects row-level security, which a superuser login would silently bypass. */
export const HAS_POLICIES = "select from pg_policy limit 1";

export const describeHiddenPolicies = (name: string, user: string): string =>
  `${name} connects to PostgreSQL as ${user}, which your setup did not create, so it would be a superuser and bypass row-level security. ` +
  `Run CREATE ROLE ${user} in your PostgreSQL setup.`;

/**
 * Whether a database has row-level security policies.
 * @param folder the folder with the server's socket
 */
export async function hasPolicies(folder: string, database: string): Promise<boolean> {
  const backend = await Backend.open(folder, database);
  return (await backend.query(HAS_POLICIES).finally(() => backend.close())).length > 0;
}
