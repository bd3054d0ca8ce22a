// Recognises the addresses of PostgreSQL and Redis in variables, and rewrites them.
import { normalizeHostPort } from "../../core/host-names.ts";

export type ServerKind = "postgres" | "redis";
export type EnvVariables = Readonly<Record<string, string | undefined>>;

/** The address of a test server that the run starts. Each string may be an `--env` placeholder, such as `{port}`. */
export interface TestServerAddress {
  url: string;
  host: string;
  port: string;
  password?: string | undefined;
  /** The value for variables that list several servers. Default: `host:port`. */
  nodes?: string;
  sentinels?: string;
  /**
   * Whether a redirected Redis URL keeps its original database number. If true, `url` must not include a database
   * number.
   */
  keepsDatabase?: boolean;
}

/** An environment variable that contains a Redis or PostgreSQL address. */
export interface ServerAddressVariable {
  variable: string;
  kind: ServerKind;
  isUrl: boolean;
  /** The URL scheme, if the variable's value starts with a URL. */
  scheme?: string | undefined;
  /** The `host:port` pairs in the value, normalized by `normalizeHostPort`. */
  endpoints: string[];
  /**
   * Returns the variables that redirect this address to a test server. Undefined if the address format cannot be
   * redirected.
   */
  redirect: ((to: TestServerAddress) => Record<string, string>) | undefined;
}

const DEFAULT_PORTS = { postgres: "5432", redis: "6379" } as const;

/** Normalizes `host` or `host:port` to `host:port`. An empty host means localhost. */
function readEndpoint(written: string, defaultPort: string): string {
  const [, host = written, port = defaultPort] = /^(\[.*\]|[^:]*):(\d+)$/.exec(written) ?? [];
  return normalizeHostPort(host || "localhost", Number(port));
}

export function findServerAddressVariables(variables: EnvVariables): ServerAddressVariable[] {
  return Object.entries(variables).flatMap(([name, value]) => {
    if (!value) return [];
    const whole = readUnsupported(name, value) ?? readKeywords(name, value) ?? readServerList(name, value);
    if (whole) return [whole];
    const urls = readUrls(name, value);
    return urls.length > 0 ? urls : (readHostAndPort(name, variables) ?? []);
  });
}

/** Detects addresses that cannot be redirected: Redis REST APIs, Prisma proxy URLs and .NET connection strings. */
function readUnsupported(variable: string, value: string): ServerAddressVariable | undefined {
  const isRedis = /(REDIS|KV)_REST(_API)?_URL$/.test(variable) && /^https?:/.test(value);
  const isDotNetFormat = /(^|;) ?Host=/i.test(value) && /; ?(Database|Username)=/i.test(value);
  const isPostgres = /^prisma(\+postgres)?:\/\//.test(value) || isDotNetFormat;
  if (!isRedis && !isPostgres) return undefined;
  return { variable, kind: isRedis ? "redis" : "postgres", isUrl: false, endpoints: [], redirect: undefined };
}

/**
 * Parses a libpq connection string such as `host=db.example dbname=shop`. It is redirected with a URL, which libpq also
 * accepts.
 */
function readKeywords(variable: string, value: string): ServerAddressVariable | undefined {
  if (!/^\w+=/.test(value) || !/(^| )dbname=/.test(value)) return undefined;
  const read = (keyword: string) => new RegExp(`(?:^| )${keyword}=(\\S+)`).exec(value)?.[1];
  const endpoints = [normalizeHostPort(read("host") ?? "localhost", Number(read("port") ?? DEFAULT_PORTS.postgres))];
  return { variable, kind: "postgres", isUrl: false, endpoints, redirect: ({ url }) => ({ [variable]: url }) };
}

const REDIS_NAME = /(^|_)(REDIS|VALKEY|KEYDB)(_|$)/i;

/** Parses a server list such as `REDIS_NODES=a:6379,b:6379`. */
function readServerList(variable: string, value: string): ServerAddressVariable | undefined {
  const servers = value.split(",").map((server) => server.trim());
  const isList = servers.every((server) => /^(\[[\da-f:]+\]|[\w.-]+):\d{4,5}$/i.test(server));
  if (!isList || !REDIS_NAME.test(variable) || /KEY$|PREFIX$|PASSWORD$/i.test(variable)) return undefined;
  return {
    variable,
    kind: "redis",
    isUrl: false,
    endpoints: servers.map((server) => readEndpoint(server, DEFAULT_PORTS.redis)),
    redirect({ host, port, nodes = `${host}:${port}`, sentinels = "" }) {
      if (/SENTINEL/i.test(variable)) return { [variable]: sentinels };
      return { [variable]: /S$/i.test(variable) || servers.length > 1 ? nodes : `${host}:${port}` };
    },
  };
}

/**
 * Matches the part of a URL after its scheme. The capture groups are the login, the host with its port, the path, and
 * the query.
 */
const AFTER_SCHEME = String.raw`:\/\/(?:([^\s"/]*)@)?([^\s"',;/?]*)(\/[^\s"',;?]*)?(\?[^\s"',;]*)?`;
const URLS = {
  postgres: new RegExp(String.raw`\b((?:jdbc:)?(?:postgres(?:ql)?(?:\+\w+)?|postgis|pgsql))${AFTER_SCHEME}`, "gi"),
  redis: new RegExp(String.raw`\b((?:redis|valkey)s?(?:[+-]\w+)?|sentinel)${AFTER_SCHEME}`, "gi"),
};

/** Finds Redis and PostgreSQL URLs anywhere in a value, including inside a list or JSON. */
function readUrls(variable: string, value: string): ServerAddressVariable[] {
  if (!value.includes("://")) return [];
  if (value.startsWith("unix://") && REDIS_NAME.test(variable))
    return [{ variable, kind: "redis", isUrl: true, endpoints: [], redirect: ({ url }) => ({ [variable]: url }) }];
  return (["postgres", "redis"] as const).flatMap((kind): ServerAddressVariable | [] => {
    const endpoints = [...value.matchAll(URLS[kind])].map(([, , , host = ""]) =>
      readEndpoint(host, DEFAULT_PORTS[kind]),
    );
    if (endpoints.length === 0) return [];
    const rewrite = (to: TestServerAddress) =>
      value.replace(URLS[kind], (_, scheme: string, login = "", _host, path = "", query = "") =>
        kind === "redis" ? makeRedisUrl(path, query, to) : makePostgresUrl(scheme, login, path, to),
      );
    const scheme = /^([\w+]+):\/\//.exec(value)?.[1];
    return { variable, kind, isUrl: true, scheme, endpoints, redirect: (to) => ({ [variable]: rewrite(to) }) };
  });
}

const readRedisDatabase = (path: string, query: string): string | undefined =>
  /[?&]db=(\d+)/.exec(query)?.[1] ?? /^\/(\d+)\/?$/.exec(path)?.[1];

/** The distinct database numbers of the Redis URLs in these variables. */
export function listRedisDatabases(variables: EnvVariables): number[] {
  const urls = [...Object.values(variables).join(" ").matchAll(URLS.redis)];
  return [...new Set(urls.map(([, , , , path = "", query = ""]) => Number(readRedisDatabase(path, query) ?? 0)))];
}

function makeRedisUrl(path: string, query: string, { url, keepsDatabase }: TestServerAddress): string {
  const database = readRedisDatabase(path, query);
  return keepsDatabase && database ? `${url}/${database}` : url;
}

/**
 * Rewrites a PostgreSQL URL. Keeps the user and database, which the setup may create, but drops the query, which can
 * set a host or require TLS.
 */
function makePostgresUrl(
  scheme: string,
  login: string,
  path: string,
  { host, port, password }: TestServerAddress,
): string {
  const user = /^[\w.-]+(?=:|$)/.exec(login)?.[0] ?? "postgres";
  const database = /^\/[\w.-]+$/.test(path) ? path : "/postgres";
  if (/^jdbc:/i.test(scheme)) return `${scheme}://${host}:${port}${database}?user=${user}&password=${password}`;
  return `${scheme}://${user}:${password}@${host}:${port}${database}`;
}

const POSTGRES_NAME = /(^|_)(POSTGRES(QL)?|PG|PGBOUNCER|PSQL|DB|DATABASE|TYPEORM|RDS)(_|$)/i;
const OTHER_DATABASE = /mysql|maria|mongo|mssql|oracle|clickhouse|influx|dynamo/i;
const KIND_BY_PORT: Readonly<Record<string, ServerKind | "other">> = {
  5432: "postgres",
  6379: "redis",
  3306: "other",
  1433: "other",
  27017: "other",
};

/**
 * Parses an address split across variables such as `DB_HOST`, `DB_PORT` and `DB_PASSWORD`. A port without a host means
 * localhost.
 */
function readHostAndPort(variable: string, variables: EnvVariables): ServerAddressVariable | undefined {
  const [, prefix, part] = /^(\w+?)(HOST|HOSTNAME|HOSTADDR|SERVER|PORT)$/.exec(variable) ?? [];
  if (prefix === undefined || (part === "PORT" && variables[`${prefix}HOST`])) return undefined;
  const host = part === "PORT" ? "localhost" : variables[variable]!;
  const port = variables[`${prefix}PORT`];
  if (host.includes("://") || (part === "PORT" && !/^\d+$/.test(port ?? ""))) return undefined;
  // Only the word right before PORT counts: `REDIS_EXPORTER_PORT` is not a Redis port.
  const name = part === "PORT" ? (prefix.split("_").findLast(Boolean) ?? "") : prefix;
  const engine = ["CONNECTION", "DIALECT", "CLIENT", "TYPE"].map((word) => variables[prefix + word] ?? "");
  if (OTHER_DATABASE.test([prefix, ...engine].join())) return undefined;
  const byName = REDIS_NAME.test(name) ? "redis" : POSTGRES_NAME.test(name) ? "postgres" : undefined;
  const kind = KIND_BY_PORT[port ?? ""] ?? byName;
  if (kind === undefined || kind === "other") return undefined;
  const passwords = ["PASS", "PWD"].map((word) => prefix + word).filter((name) => name in variables);
  return {
    variable,
    kind,
    isUrl: false,
    endpoints: [readEndpoint(host, port || DEFAULT_PORTS[kind])],
    redirect({ host, port, password }) {
      const changes = { [variable]: host, [`${prefix}PORT`]: port };
      if (password) for (const name of [`${prefix}PASSWORD`, ...passwords]) changes[name] = password;
      return changes;
    },
  };
}
