import type {
  ChangedDefault,
  Lock,
  LockCapabilities,
  LockContext,
  LockModule,
} from "../../../harness/contracts/lock-adapter.ts";
import { loadPackage } from "../../load-package.ts";
import { readRetries } from "../support.ts";
import {
  connectNodeRedis,
  createNodeLog,
  failureOf,
  type NodeRedisClient,
  notGranted,
  singleAttemptSetting,
} from "./libraries.ts";
import { npmPackages } from "./registry.ts";

interface RedisKitHold {
  readonly token: string;
  readonly expirationTime: Date;
  extend(ttlMs: number): Promise<boolean>;
  release(): Promise<boolean>;
  startAutoExtension(thresholdMs?: number): void;
}

interface RedisKit {
  Redlock: new (
    clients: readonly NodeRedisClient[],
    options: { maxRetryAttempts: number },
  ) => { acquire(key: string, ttlMs: number): Promise<RedisKitHold | null> };
}

const DEFAULT_RETRIES = 3;

const redisKitChanges: readonly ChangedDefault[] = [singleAttemptSetting("maxRetryAttempts", DEFAULT_RETRIES, 0)];

/** How long before the end of a lease @redis-kit/lock renews it automatically. */
const EXTENSION_THRESHOLD_MS = 1_000;

const redisKitAutoChanges: readonly ChangedDefault[] = [
  ...redisKitChanges,
  {
    option: "extensionThresholdMs",
    libraryDefault: EXTENSION_THRESHOLD_MS,
    used: "half the TTL if that is less than 2 s",
    why: "with a threshold above the TTL the library renews continuously",
  },
];

function redisKitCapabilities(renewal: "auto" | "manual"): LockCapabilities {
  return {
    renewal,
    fencing: "none",
    nodes: 5,
    client: "redis 5",
    sentinel: false,
    cluster: false,
    commandTimeout: "unsent",
  };
}

export default {
  /** Manual renewal: the caller invokes acquire, extend and release. */
  "redis-kit-lock": redisKitLock("redis-kit-lock", "manual", redisKitChanges),
  /** Automatic renewal by the library, which does not tell the holder when a renewal fails. */
  "redis-kit-lock-auto": redisKitLock("redis-kit-lock-auto", "auto", redisKitAutoChanges),
};

function redisKitLock(
  name: string,
  renewal: "auto" | "manual",
  changedDefaults: readonly ChangedDefault[],
): LockModule {
  return {
    capabilities: redisKitCapabilities(renewal),
    changedDefaults,
    packages: [npmPackages.redisKitLock, npmPackages.nodeRedis5],
    createLock: (context) => createRedisKitLock(context, { name, renewal }),
  };
}

/**
 * The adapter for @redis-kit/lock 0.1.0-3, a Redlock on node-redis clients. The library hides its nodes' errors, so the
 * adapter records them on the Redis clients. If an automatic renewal fails, the library stops renewing and prints a
 * warning, but does not tell the holder.
 */
async function createRedisKitLock(
  context: LockContext,
  { name, renewal }: { name: string; renewal: "auto" | "manual" },
): Promise<Lock> {
  const maxRetryAttempts = readRetries(name, context, DEFAULT_RETRIES);
  const { Redlock } = loadPackage<RedisKit>(npmPackages.redisKitLock);
  if (context.nodes.length === 0) throw new Error(`${name} needs at least one Redis node, but was given none`);
  const clients = await Promise.all(
    context.nodes.map((node) => connectNodeRedis(npmPackages.nodeRedis5, node, context)),
  );
  const log = createNodeLog();
  for (const [index, client] of clients.entries()) log.watch(index + 1, client, "eval");
  const redlock = new Redlock(clients, { maxRetryAttempts });
  const nameOf = (key: string) => `${context.keyPrefix}lock:${key}`;
  const holds = new Map<string, RedisKitHold>();
  const capabilities = redisKitCapabilities(renewal);

  const extend: NonNullable<Lock["extend"]> = async (_key, token, ttlMs) => {
    const hold = holds.get(token);
    if (!hold) return { outcome: "not-owner" };
    const tape = log.tape();
    try {
      if (await tape.record(() => hold.extend(ttlMs))) {
        return { outcome: "extended", validUntil: hold.expirationTime.getTime() };
      }
    } catch (error) {
      return { outcome: "unknown", error };
    }
    return failureOf(tape);
  };

  return {
    capabilities,
    async acquire(key, ttlMs) {
      const tape = log.tape();
      try {
        const hold = await tape.record(() => redlock.acquire(nameOf(key), ttlMs));
        if (!hold) {
          return notGranted(new Error("the library gave null"), { nodes: clients.length, nodeErrors: tape.errors() });
        }
        if (renewal === "auto") hold.startAutoExtension(Math.min(EXTENSION_THRESHOLD_MS, Math.floor(ttlMs / 2)));
        holds.set(hold.token, hold);
        return { outcome: "granted", token: hold.token, validUntil: hold.expirationTime.getTime() };
      } catch (error) {
        return { outcome: "failed", error };
      }
    },
    ...(renewal === "manual" ? { extend } : {}),
    async release(_key, token) {
      const hold = holds.get(token);
      if (!hold) return { outcome: "not-owner" };
      holds.delete(token);
      const tape = log.tape();
      if (await tape.record(() => hold.release())) return { outcome: "released" };
      return failureOf(tape);
    },
    redisKeys: (key) => context.nodes.map(({ db }, index) => ({ node: index + 1, db, key: nameOf(key) })),
    async close() {
      await Promise.allSettled([...holds.values()].map((hold) => hold.release()));
      for (const client of clients) client.destroy();
    },
  };
}
