// Counts a worker's lock calls, so that a benchmark can compare them with Redis's counters.
import type { Lock } from "../../contracts/lock-adapter.ts";

/**
 * How often a benchmark called the lock. Only an acquired lock is released, so `releases` also counts the successful
 * acquires whose jobs have ended.
 */
export interface LockCallCounts {
  acquires: number;
  releases: number;
}

/** Counts the calls of a lock without delaying their promises. */
export function withLockCallCounts(lock: Lock, counts: LockCallCounts): Lock {
  return {
    capabilities: lock.capabilities,
    acquire(key, ttlMs, options) {
      counts.acquires += 1;
      return lock.acquire(key, ttlMs, options);
    },
    release(key, token, options) {
      counts.releases += 1;
      return lock.release(key, token, options);
    },
    ...(lock.extend && { extend: lock.extend.bind(lock) }),
    redisKeys: (key) => lock.redisKeys(key),
    close: () => lock.close(),
  };
}
