// The substitutes that `--call` offers for an application's Redis client, logger and configuration.
import type { EventEmitter } from "node:events";
import { ioredisOptions, type LockContext } from "../../contracts/lock-adapter.ts";
import { awaitWithTimeout } from "../../core/waiting.ts";
import type { ProjectImporter } from "./project.ts";
import { PLACEHOLDER_REST_CREDENTIALS } from "./rest/address.ts";

type Client = EventEmitter & { connect?(): Promise<unknown> };

/** How long to wait for the Redis connection. A worker that restarts during an outage then starts without one. */
const CONNECT_LIMIT_MS = 1_000;
const ignore = (): void => {};

const suppliedClients = new WeakSet<object>();

export const isSuppliedRedisClient = (value: unknown): boolean => suppliedClients.has(Object(value));

/**
 * Creates the `redis` variable of a `--call` expression: a client from the project's own Redis library, with that
 * library's defaults.
 */
export async function connectInjectedRedisClient(context: LockContext, project: ProjectImporter): Promise<object> {
  const client = await connectClient(context, project);
  suppliedClients.add(client);
  return client;
}

async function connectClient(context: LockContext, project: ProjectImporter): Promise<object> {
  const library = await project.importClientLibrary();
  const RestClient = Object(library.VercelKV ?? library.Redis);
  if ("fromEnv" in RestClient) return new RestClient(PLACEHOLDER_REST_CREDENTIALS);
  const options = ioredisOptions(context.nodes[0]!, context);
  let client: Client;
  if ("Cluster" in library) {
    client = new (library.default as new (options: object) => Client)(options);
  } else {
    const { host, port, localAddress, tls, db } = options;
    // Pass the address both at the top level and in `socket`, because node-redis 3 reads the former, and later versions
    // the latter.
    const socket = { host, port, localAddress, tls: tls !== undefined, ...tls };
    client = (library.createClient as (options: object) => Client)({ ...options, socket, database: db });
    client.connect?.().catch(ignore);
  }
  const ready = new Promise<void>((resolve) => client.on("error", ignore).once("ready", resolve));
  await awaitWithTimeout(CONNECT_LIMIT_MS, ready, ignore);
  return client;
}

/** `stub`: has every method, and does nothing. It replaces a logger, a tracer or a metrics client. */
export const noOpStub: unknown = new Proxy(ignore, {
  get(_, name) {
    if (name === Symbol.toPrimitive) return () => "stub";
    // When stubbing an OpenTelemetry tracer, run the callback of `startActiveSpan`, because it contains the
    // application's code.
    if (name === "startActiveSpan")
      return (...args: unknown[]) => (args.at(-1) as (span: unknown) => unknown)(noOpStub);
    return name === "then" || typeof name === "symbol" ? undefined : noOpStub;
  },
  apply: () => noOpStub,
});

/** `redis.url`, `redisUrl` and `REDIS_URL` all mean the variable REDIS_URL. */
const variableOf = (key: string): string => key.replace(/\W|(?<=[a-z])(?=[A-Z])/g, "_").toUpperCase();

/** `config`: reads environment variables through the methods of NestJS's ConfigService. */
export const envConfigService = {
  get(key: string, fallback?: unknown): unknown {
    const { REDIS_URL: url, REDIS_HOST: host, REDIS_PORT: port } = process.env;
    if (key === "redis") return { url, host, port: Number(port) };
    // Do not return NestJS's `{ infer: true }` as a default value, because it is only a hint for the type checker.
    return process.env[variableOf(key)] ?? (Object(fallback).infer ? undefined : fallback);
  },
  getOrThrow(key: string, fallback?: unknown): unknown {
    const value = envConfigService.get(key, fallback);
    if (value === undefined) throw new TypeError(`the setting ${key} is missing. Set the variable ${variableOf(key)}`);
    return value;
  },
};
