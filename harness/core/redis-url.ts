import { resolve } from "node:path";
import type { LockNode } from "../contracts/lock-adapter.ts";
import { UsageError } from "./errors.ts";
import { registerSecret } from "./secrets.ts";

/**
 * The address and the login of a Redis server. With `path`, it is a unix socket, and `host` and `port` are not used.
 */
export type RedisNodeAddress = Omit<LockNode, "localAddress"> & { path?: string };

const SCHEMES = "redis://host:port/db, rediss://host:port/db (TLS) or unix:///path/to/socket?db=0";
export const DEFAULT_REDIS_PORT = 6379;

/**
 * Reads the address of a server: `redis://user:password@host:6379/3`, `rediss://`, `unix:///path?db=3`, `valkey://`.
 * Special characters in user and password are percent-encoded.
 * @param flag the option of the command line, for messages
 * @throws UsageError without the password in it
 */
export function parseRedisUrl(text: string, flag = "--redis"): RedisNodeAddress {
  const refuse = (why: string) =>
    new UsageError(`${flag} ${redactRedisUrl(text)}: ${why}. The expected format is ${SCHEMES}.`, {
      code: "BAD_REDIS_URL",
    });
  const [, scheme = "", rest = ""] = /^([a-z+]+):\/\/(.*)$/is.exec(text.trim()) ?? [];
  switch (scheme.toLowerCase()) {
    case "redis":
    case "valkey":
      return parseTcp(rest, false, refuse);
    case "rediss":
    case "valkeys":
      return parseTcp(rest, true, refuse);
    case "unix":
    case "redis+unix":
      return parseSocket(rest, refuse);
    case "":
      if (/^\s*(\.{0,2}\/|unix:)|\.sock(et)?\s*$/.test(text))
        throw refuse(`a socket is written unix://${resolve(text.trim().replace(/^unix:/, ""))}`);
      throw refuse(`it has no scheme; write redis://${redactRedisUrl(text.trim())}`);
    default:
      throw refuse(`${scheme}:// is not a Redis URL scheme`);
  }
}

/** The address of a server without its password, for messages, logs and reports. This works for any text. */
export function redactRedisUrl(text: string): string {
  return text
    .replace(/^([a-z+]+:\/\/)?(.*)@/is, (_, scheme = "", login: string) => {
      const user = login.includes(":") ? login.slice(0, login.indexOf(":")) : undefined;
      // A login without a colon may be a bare password, so redact the whole login.
      return `${scheme}${user === undefined ? "" : `${user}:`}***@`;
    })
    .replace(/([?&](?:password|pass|auth|token|secret)=)[^&#]*/gi, "$1***");
}

/** The text of an address: `redis://user:***@host:6379/3`. */
export function printableAddress({ host, port, path, tls, username, password, db }: RedisNodeAddress): string {
  const login = password === undefined ? "" : `${username ?? ""}:***@`;
  if (path !== undefined) return `unix://${login}${path}${db === 0 ? "" : `?db=${db}`}`;
  return `${tls ? "rediss" : "redis"}://${login}${host.includes(":") ? `[${host}]` : host}:${port}${db === 0 ? "" : `/${db}`}`;
}

type Refuse = (why: string) => UsageError;

function parseTcp(rest: string, hasTlsScheme: boolean, refuse: Refuse): RedisNodeAddress {
  let url: URL;
  try {
    url = new URL(`redis://${rest}`);
  } catch {
    throw refuse("it is not a valid address (special characters in a password must be percent-encoded: %40 for @)");
  }
  if (url.hash) throw refuse("# must be written as %23 in a password, and is not allowed elsewhere");
  if (url.hostname === "") throw refuse("it names no host");
  if (url.port === "0") throw refuse("0 is not a port");
  const query = queryOf(url.searchParams, refuse);
  const tls = hasTlsScheme || query.get("ssl") === "true" || query.get("tls") === "true";
  return {
    host: url.hostname.replace(/^\[|\]$/g, ""),
    port: url.port === "" ? DEFAULT_REDIS_PORT : Number(url.port),
    ...(tls ? { tls } : {}),
    ...(tls && /^(cert_)?none$/.test(query.get("ssl_cert_reqs") ?? "") ? { tlsSkipsVerification: true } : {}),
    ...login(url.username, url.password, refuse),
    db: database(url.pathname.replace(/^\//, ""), query, refuse),
  };
}

function parseSocket(rest: string, refuse: Refuse): RedisNodeAddress {
  const [, credentials, path = "", query = ""] = /^(?:([^/]*)@)?([^?]*)(?:\?(.*))?$/s.exec(rest) ?? [];
  if (!path.startsWith("/")) throw refuse("a socket path must start with /");
  const [username = "", ...password] = (credentials ?? "").split(":");
  return {
    host: "localhost",
    port: 0,
    path: decode(path, refuse),
    ...login(username, password.join(":"), refuse),
    db: database("", queryOf(new URLSearchParams(query), refuse), refuse),
  };
}

function login(username: string, password: string, refuse: Refuse): Pick<RedisNodeAddress, "username" | "password"> {
  if (username === "" && password === "") return {};
  if (password === "") throw refuse("it has a username but no password; to give only a password, write :password@");
  const decoded = { password: decode(password, refuse) };
  registerSecret(decoded.password, "redis password");
  return username === "" ? decoded : { username: decode(username, refuse), ...decoded };
}

/** The Redis URL query parameters that affect the connection, each with a pattern for its valid values. */
const PARAMETERS = new Map([
  ["db", /^/],
  ["ssl", /^(true|false)$/],
  ["tls", /^(true|false)$/],
  ["ssl_cert_reqs", /^(cert_)?(none|optional|required)$/],
]);

/**
 * URL parameters that only tune an application's client, and are ignored. Holdfast's own clients try both IPv4 and
 * IPv6.
 */
const OF_OTHER_CLIENTS =
  /^(family|protocol|client_name|decode_responses|encoding|health_check_interval|max_connections|(\w+_)?timeout|socket_keepalive)$/;

function queryOf(parameters: URLSearchParams, refuse: Refuse): ReadonlyMap<string, string> {
  const query = new Map([...parameters].map(([key, value]) => [key, value.toLowerCase()]));
  for (const [key, value] of query) {
    if (OF_OTHER_CLIENTS.test(key)) continue;
    const values = PARAMETERS.get(key);
    if (!values) throw refuse(`?${key} is unknown; the supported parameters are: ${[...PARAMETERS.keys()].join(", ")}`);
    if (!values.test(value)) throw refuse(`"${value}" is not a valid value of ?${key}`);
  }
  return query;
}

function database(path: string, query: ReadonlyMap<string, string>, refuse: Refuse): number {
  const text = query.get("db") ?? path;
  if (text === "") return 0;
  if (!/^\d{1,6}$/.test(text)) throw refuse(`the database must be a number, not "${text}"`);
  return Number(text);
}

function decode(text: string, refuse: Refuse): string {
  try {
    return decodeURIComponent(text);
  } catch {
    throw refuse("a % that is not part of a percent-encoding must be written as %25");
  }
}
