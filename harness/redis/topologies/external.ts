import { Redis } from "ioredis";
import { ioredisOptions } from "../../contracts/lock-adapter.ts";
import { messageOf, UnavailableError, UsageError } from "../../core/errors.ts";
import { printableAddress, type RedisNodeAddress } from "../../core/redis-url.ts";
import { adminClient } from "../admin-client.ts";
import { isAccepted, OLDEST_VERSION } from "../find-system.ts";
import { deleteOwnKeys } from "../leftover-keys.ts";
import { watchServer } from "../monitor.ts";
import { externalNode, type NodeNetwork, type RedisNodeHandle } from "../node-handle.ts";
import { readInfoField } from "../server-info.ts";
import type { RunningTopology } from "./topology.ts";

const UNKNOWN_VERSION = "unknown";
const CONNECT_TIMEOUT_MS = 5_000;

/**
 * A Redis command that the run needs, with harmless arguments. It is sent in advance, to check that the user's server
 * allows it.
 */
export interface NeededCommand {
  /** The option that requires the command, such as `--trace on`. */
  by: string;
  words: readonly [string, ...string[]];
}

interface ExternalOptions {
  /** The addresses from `--redis`: one server, or the members of a quorum. */
  addresses: readonly RedisNodeAddress[];
  /** Prefix of every key of this run. Other keys are never changed. */
  keyPrefix: string;
  network?: NodeNetwork | undefined;
  needs?: readonly NeededCommand[];
  /** The timeout for connecting and logging in, in ms. */
  connectTimeoutMs?: number;
}

/**
 * Connects to the user's running servers. They are never flushed, stopped or reconfigured.
 * @throws UsageError if a server is named twice
 * @throws UnavailableError with the reason, but no password, if a server is unusable
 */
export async function connectExternal(options: ExternalOptions): Promise<RunningTopology> {
  const { addresses, keyPrefix, network, needs = [], connectTimeoutMs = CONNECT_TIMEOUT_MS } = options;
  refuseRepeated(addresses);
  const versions = await Promise.all(addresses.map((address) => inspect(address, connectTimeoutMs)));
  for (const need of needs) await Promise.all(addresses.map((address) => requireCommand(address, need)));
  const nodes = await Promise.all(
    addresses.map((direct, index) => {
      const version = versions[index] as string;
      // Skip ioredis's ready check if the Redis user may not run INFO, which that check needs.
      const admin = adminClient({ ...clientOptions(direct), enableReadyCheck: version !== UNKNOWN_VERSION });
      return externalNode({ name: `node:${index + 1}`, version, direct, admin }, network);
    }),
  );
  const removeKeys = () => removeOwnKeys(nodes, keyPrefix);
  let stopped: Promise<void> | undefined;
  return {
    nodes,
    clientNodes: nodes,
    reset: removeKeys,
    unplannedExit: new Promise(() => {}),
    stop() {
      stopped ??= removeKeys().finally(() => {
        for (const { admin } of nodes) admin.disconnect();
      });
      return stopped;
    },
  };
}

/** Connects to one of the user's servers for the duration of `use`. Throws the same errors as `connectExternal`. */
export async function withExternalServer<Value>(
  direct: RedisNodeAddress,
  use: (server: { version: string; address: string; client: Redis }) => Promise<Value>,
): Promise<Value> {
  const version = await inspect(direct, CONNECT_TIMEOUT_MS);
  const client = adminClient({ ...clientOptions(direct), enableReadyCheck: false });
  try {
    return await use({ version, address: printableAddress(direct), client });
  } finally {
    client.disconnect();
  }
}

/** Converts a node's address to ioredis connection options. */
export function clientOptions({ path, ...node }: RedisNodeAddress) {
  const { host, port, username, password, db } = node;
  const { tls } = ioredisOptions(node);
  return {
    ...(path === undefined ? { host, port } : { path }),
    ...(tls && { tls }),
    username,
    password,
    db,
  };
}

function refuseRepeated(addresses: readonly RedisNodeAddress[]): void {
  const places = addresses.map(({ host, port, path }) => path ?? `${host}:${port}`);
  const repeated = places.findIndex((place, index) => places.indexOf(place) !== index);
  if (repeated < 0) return;
  const address = printableAddress(addresses[repeated] as RedisNodeAddress);
  throw new UsageError(`--redis lists the server at ${address} twice: each node of a lock must be a separate server.`, {
    code: "REPEATED_REDIS_URL",
  });
}

/**
 * Logs in, and checks that the server is usable. Resolves with its version, or with UNKNOWN_VERSION if INFO is not
 * allowed.
 */
async function inspect(address: RedisNodeAddress, timeoutMs: number): Promise<string> {
  const unusable = (why: string) =>
    new UnavailableError(
      `${printableAddress(address)} cannot be used: ${why}${/[.!?]$/.test(why) ? "" : "."} Check the server and its URL, or remove --redis to let the run start its own server.`,
      { code: "EXTERNAL_REDIS" },
    );
  // Connect to database 0 first, because ioredis silently stays there if the requested database does not exist.
  const client = new Redis({
    ...clientOptions({ ...address, db: 0 }),
    lazyConnect: true,
    enableReadyCheck: false,
    disconnectTimeout: 100,
    retryStrategy: () => null,
  });
  let cause: unknown;
  const timer = setTimeout(() => {
    cause ??= new Error(`no answer within ${timeoutMs / 1000} s`);
    client.disconnect();
  }, timeoutMs);
  client.on("error", (error) => {
    cause ??= error;
  });
  try {
    await client.connect();
    await client.ping();
    await client.select(address.db);
    const info = await client.info().catch((error) => {
      if (/NOPERM/.test(messageOf(error))) return "";
      throw error;
    });
    const reason = whyNot(info);
    if (reason) throw new Error(reason);
    return readInfoField(info, "redis_version") ?? UNKNOWN_VERSION;
  } catch (error) {
    throw unusable(explained(messageOf(cause ?? error), address));
  } finally {
    clearTimeout(timer);
    client.disconnect();
  }
}

/** @throws UnavailableError if the server does not have the command, or does not allow it */
async function requireCommand(address: RedisNodeAddress, { by, words: [name, ...args] }: NeededCommand): Promise<void> {
  try {
    if (name === "MONITOR") {
      const monitor = watchServer({ address, onLine() {}, onGap() {} });
      await monitor.watching.finally(() => monitor.close());
    } else {
      const client = adminClient({ ...clientOptions(address), enableReadyCheck: false });
      await client.call(name, ...args).finally(() => client.disconnect());
    }
  } catch (error) {
    throw new UnavailableError(
      `${printableAddress(address)} refuses the command ${name}, which ${by} needs (${messageOf(error)}). Allow the command there, or remove ${by}.`,
      { code: "EXTERNAL_REDIS", cause: error },
    );
  }
}

function whyNot(info: string): string | undefined {
  const version = readInfoField(info, "redis_version");
  if (version !== undefined && !isAccepted(version)) {
    return `it is version ${version}; ${OLDEST_VERSION} or later is needed`;
  }
  if (readInfoField(info, "cluster_enabled") === "1")
    return "it is part of a Redis Cluster, which --redis does not support";
  if (readInfoField(info, "role") === "slave") return "it is a replica; name its primary";
  if (readInfoField(info, "loading") === "1") return "it is still loading its data; try again later";
  return undefined;
}

/** Adds advice to the message of a known error. */
function explained(message: string, { tls, db }: RedisNodeAddress): string {
  if (/NOAUTH/.test(message)) return `${message} Add the password: redis://:PASSWORD@... or redis://USER:PASSWORD@...`;
  if (/WRONGPASS/.test(message)) return `${message} Special characters in the password must be percent-encoded.`;
  if (/DB index/.test(message)) return `it has no database ${db} (${message})`;
  if (/ECONNREFUSED|ENOENT/.test(message)) return `nothing listens there (${message})`;
  if (/ENOTFOUND|EAI_AGAIN/.test(message)) return `there is no such host (${message})`;
  if (tls && /certificate|self.signed/i.test(message)) {
    return `${message}; give the CA certificate with NODE_EXTRA_CA_CERTS=FILE, or skip verification with ?ssl_cert_reqs=none`;
  }
  if (!tls && /ECONNRESET|EPIPE|Connection is closed|Protocol error|no answer/.test(message))
    return `${message.replace(/\.$/, "")}; if the server requires TLS, use rediss://`;
  return message;
}

async function removeOwnKeys(nodes: readonly RedisNodeHandle[], prefix: string): Promise<void> {
  await Promise.all(nodes.map(({ admin }) => deleteOwnKeys(admin, prefix)));
}
