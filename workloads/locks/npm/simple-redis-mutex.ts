import type { ChangedDefault, LockCapabilities, LockModule } from "../../../harness/contracts/lock-adapter.ts";
import { loadPackage } from "../../load-package.ts";
import { acquireError, onlyNode, readOptions, updateError } from "../support.ts";
import { connectNodeRedis, createNodeLog, type NodeRedisClient } from "./libraries.ts";
import { npmPackages } from "./registry.ts";

interface Release {
  (): Promise<void>;
  refreshTimeout(): Promise<void>;
  fencingToken: number;
}

interface SimpleRedisMutex {
  tryLock(client: NodeRedisClient, name: string, options: { timeout: number }): Promise<[boolean, Release]>;
  lock(client: NodeRedisClient, name: string, options: { timeout: number }): Promise<Release>;
}

const capabilities: LockCapabilities = {
  renewal: "manual",
  fencing: "non-atomic",
  nodes: 1,
  client: "redis 6",
  sentinel: false,
  cluster: false,
  commandTimeout: "unsent",
};

const changedDefaults: readonly ChangedDefault[] = [
  { option: "timeout", libraryDefault: 30_000, used: "the TTL", why: "set to the run's TTL" },
];

/** simple-redis-mutex hard-codes these key names, so they cannot start with the run's key prefix. */
const LOCK_PREFIX = "@simple-redis-mutex:lock-";
const COUNTER = "@simple-redis-mutex:fencing-tokens";

/** How long simple-redis-mutex gets to close its pub/sub connection after the main client has closed. */
const SUBSCRIBER_GRACE_MS = 1_000;

/**
 * The adapter for simple-redis-mutex 3.0.0. It calls `lock` if an acquire may wait, and otherwise `tryLock`.
 * - Fencing tokens come from one counter for all locks, by an INCR after the SET.
 * - `refreshTimeout` always renews for the acquire's TTL.
 * - The release does not report its result.
 * - The library does not return the owner token, so the adapter reads it from the SET command.
 */
const simpleRedisMutex: LockModule = {
  capabilities,
  changedDefaults,
  packages: [npmPackages.simpleRedisMutex, npmPackages.nodeRedis],
  async createLock(context) {
    readOptions("simple-redis-mutex", {}, context.options);
    const { tryLock, lock } = loadPackage<SimpleRedisMutex>(npmPackages.simpleRedisMutex);
    const node = onlyNode(context, "simple-redis-mutex");
    const client = await connectNodeRedis(npmPackages.nodeRedis, node, context);
    const subscribers = watchDuplicates(client);
    const log = createNodeLog();
    for (const method of ["set", "pExpire"]) log.watch(1, client, method);
    const nameOf = (key: string) => `${context.keyPrefix}${key}`;
    const holds = new Map<string, Release>();
    return {
      capabilities,
      async acquire(key, ttlMs) {
        const tape = log.tape();
        try {
          if (context.mayWait) {
            // A waiting `lock` sends its SET from a pub/sub handler, where the owner token cannot be recorded. Use the
            // unique fencing token instead.
            const release = await lock(client, nameOf(key), { timeout: ttlMs });
            const token = String(release.fencingToken);
            holds.set(token, release);
            return { outcome: "granted", token, fencingToken: release.fencingToken };
          }
          const [isHeld, release] = await tape.record(() => tryLock(client, nameOf(key), { timeout: ttlMs }));
          if (!isHeld) return { outcome: "refused" };
          const token = String(tape.calls.find(({ method }) => method === "set")?.args[1]);
          holds.set(token, release);
          return { outcome: "granted", token, fencingToken: release.fencingToken };
        } catch (error) {
          // The SET may have succeeded although the following INCR got no answer.
          return tape.calls.some(({ method, result }) => method === "set" && "reply" in result)
            ? { outcome: "indeterminate", error }
            : acquireError(error);
        }
      },
      async extend(_key, token) {
        const release = holds.get(token);
        if (!release) return { outcome: "not-owner" };
        const tape = log.tape();
        try {
          await tape.record(() => release.refreshTimeout());
          const renewed = tape.calls.some(({ result }) => "reply" in result && Number(result.reply) === 1);
          return { outcome: renewed ? "extended" : "not-owner" };
        } catch (error) {
          return updateError(error);
        }
      },
      async release(_key, token) {
        const release = holds.get(token);
        if (!release) return { outcome: "not-owner" };
        holds.delete(token);
        try {
          await release();
          return { outcome: "unknown", error: new Error("simple-redis-mutex does not report the result of a release") };
        } catch (error) {
          return updateError(error);
        }
      },
      redisKeys: (key) => [
        { node: 1, db: node.db, key: `${LOCK_PREFIX}${nameOf(key)}` },
        { node: 1, db: node.db, key: COUNTER, role: "counter" },
      ],
      async close() {
        client.destroy();
        // Wait for the library to close its pub/sub connection, which it does once the main client has closed.
        for (let waitedMs = 0; waitedMs < SUBSCRIBER_GRACE_MS && subscribers.some(isOpen); waitedMs += 10) {
          await new Promise((resolve) => setTimeout(resolve, 10));
        }
        for (const subscriber of subscribers.filter(isOpen)) subscriber.destroy();
      },
    };
  },
};

export default simpleRedisMutex;

const isOpen = (client: NodeRedisClient) => client.isOpen;

/** Tracks the clients that the library creates with `client.duplicate()`. The returned array grows with each call. */
function watchDuplicates(client: NodeRedisClient): NodeRedisClient[] {
  const duplicates: NodeRedisClient[] = [];
  const duplicate = client.duplicate.bind(client);
  client.duplicate = (...args) => {
    const made = duplicate(...args);
    duplicates.push(made);
    return made;
  };
  return duplicates;
}
