import type { Redis } from "ioredis";
import type { LockOptions, Mutex, RedlockMutex } from "redis-semaphore";
import type {
  AcquireOutcome,
  ChangedDefault,
  Lock,
  LockCapabilities,
  LockContext,
  LockModule,
  LostListener,
} from "../../../harness/contracts/lock-adapter.ts";
import { loadPackage } from "../../load-package.ts";
import { majorityOf } from "../quorum.ts";
import { acquireError, readRetries, updateError } from "../support.ts";
import {
  connectIoredisNodes,
  type IoredisNodes,
  type NodeTape,
  notGranted,
  singleAttemptSetting,
} from "./libraries.ts";
import { npmPackages } from "./registry.ts";

type SemaphoreMutex = Mutex | RedlockMutex;

const semaphoreChanges: readonly ChangedDefault[] = [
  singleAttemptSetting("acquireAttemptsLimit", "Infinity", 1),
  { option: "lockTimeout", libraryDefault: 10_000, used: "the TTL", why: "set to the run's TTL" },
  {
    option: "onLockLost",
    libraryDefault: "throws",
    used: "tells the holder",
    why: "by default, an error thrown in a timer crashes the process",
  },
];

const capabilities: LockCapabilities = { renewal: "auto", fencing: "none", nodes: 1, client: "ioredis 6" };
const redlockCapabilities: LockCapabilities = { ...capabilities, nodes: 5 };

/** The adapter for the single-server `Mutex` of redis-semaphore 6.0.0. */
const redisSemaphore: LockModule = {
  capabilities,
  changedDefaults: semaphoreChanges,
  packages: [npmPackages.redisSemaphore],
  createLock(context) {
    const { Mutex } = loadPackage<typeof import("redis-semaphore")>(npmPackages.redisSemaphore);
    return createSemaphoreLock({
      context: { ...context, nodes: context.nodes.slice(0, 1) },
      name: "redis-semaphore",
      capabilities,
      makeMutex: ({ clients }, key, options) => new Mutex(clients[0] as Redis, key, options),
      refusal: () => ({ outcome: "refused" }),
    });
  },
};

/**
 * The adapter for `RedlockMutex` of redis-semaphore 6.0.0, on independent nodes. The library counts a failed node as a
 * refusal, waits for every node, and ignores how long reaching a majority took.
 */
const redisSemaphoreRedlock: LockModule = {
  capabilities: redlockCapabilities,
  changedDefaults: semaphoreChanges,
  packages: [npmPackages.redisSemaphore],
  createLock(context) {
    const { RedlockMutex } = loadPackage<typeof import("redis-semaphore")>(npmPackages.redisSemaphore);
    return createSemaphoreLock({
      context,
      name: "redis-semaphore-redlock",
      capabilities: redlockCapabilities,
      makeMutex: ({ clients }, key, options) => new RedlockMutex(clients, key, options),
      refusal: ({ clients }, tape) =>
        notGranted(new Error("no majority of the nodes granted"), {
          nodes: clients.length,
          nodeErrors: tape.errors(),
        }),
    });
  },
};

export default { "redis-semaphore": redisSemaphore, "redis-semaphore-redlock": redisSemaphoreRedlock };

interface Made {
  context: LockContext;
  name: string;
  capabilities: LockCapabilities;
  makeMutex: (nodes: IoredisNodes, key: string, options: LockOptions) => SemaphoreMutex;
  /** Classifies an acquire for which the library returned `false`, from the Redis nodes' recorded replies. */
  refusal: (nodes: IoredisNodes, tape: NodeTape) => AcquireOutcome;
}

/**
 * The shared adapter for redis-semaphore's mutexes. The library renews every 0.8 x TTL, and reports a lock that a
 * renewal finds lost. It waits its `retryInterval` of 10 ms even after the last attempt. Its release returns no result,
 * so the adapter infers one from the nodes' replies.
 */
function createSemaphoreLock({ context, name, capabilities, makeMutex, refusal }: Made): Lock {
  const attempts = readRetries(name, context, Number.POSITIVE_INFINITY) + 1;
  const nodes = connectIoredisNodes(context, name);
  const holds = new Map<string, SemaphoreMutex>();
  let lostListener: LostListener = () => {};
  return {
    capabilities,
    async acquire(key, ttlMs, { signal }) {
      const mutex = makeMutex(nodes, nodes.keyOf(key), {
        lockTimeout: ttlMs,
        acquireAttemptsLimit: attempts,
        onLockLost: ({ message }) => lostListener({ key, token: mutex.identifier, reason: message }),
      });
      const tape = nodes.log.tape();
      try {
        if (!(await tape.record(() => mutex.tryAcquire(signal)))) return refusal(nodes, tape);
      } catch (error) {
        return acquireError(error);
      }
      holds.set(mutex.identifier, mutex);
      return { outcome: "granted", token: mutex.identifier };
    },
    async release(_key, token) {
      const mutex = holds.get(token);
      holds.delete(token);
      if (!mutex) return { outcome: "not-owner" };
      // The library does not release a lock that it considers lost. So it is not known whether the key still exists.
      if (!mutex.isAcquired)
        return { outcome: "unknown", error: new Error("the lock was considered lost, and was not released") };
      const tape = nodes.log.tape();
      try {
        await tape.record(() => mutex.release());
      } catch (error) {
        return updateError(error);
      }
      return released(tape, nodes.clients.length);
    },
    onLost(listener) {
      lostListener = listener;
    },
    redisKeys: (key) => nodes.everywhere(`mutex:${nodes.keyOf(key)}`),
    async close() {
      await Promise.allSettled([...holds.values()].map((mutex) => mutex.release()));
      await nodes.close();
    },
  };
}

function released({ calls, errors }: NodeTape, nodes: number) {
  const freed = calls.filter(({ result }) => "reply" in result && Number(result.reply) === 1).length;
  if (freed >= majorityOf(nodes)) return { outcome: "released" as const };
  const [first] = errors();
  return first ? { outcome: "unknown" as const, error: first.error } : { outcome: "not-owner" as const };
}
