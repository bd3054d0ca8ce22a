// Heuristic extensions of the deadline by which a program must recover from a fault. None applies if the user sets
// `--recover-within`.
import { formatMilliseconds } from "../../core/words.ts";
import type { Allowance } from "../../service/record/events.ts";

/** A fully loaded machine adds this much to the recovery deadline. */
const BUSY_MACHINE_EXTRA_MS = 15_000;
/**
 * A Redis key with a TTL above this is assumed to be a cache entry, and not a lock whose expiry a job may be waiting
 * for.
 */
const MAX_LEASE_MS = 60_000;

export function extraTimeForCpuLoad(slowdown: number): Allowance | undefined {
  if (slowdown <= 1) return undefined;
  const ms = (slowdown - 1) * BUSY_MACHINE_EXTRA_MS;
  return {
    name: "busy-machine",
    ms,
    evidence: `This machine was overloaded, so the deadline was extended by ${formatMilliseconds(ms)}.`,
  };
}

export function extraTimeForQueueTimeout(ms = 0): Allowance | undefined {
  if (ms === 0) return undefined;
  const evidence = `In virtual time, Holdfast does not detect the program's timeouts, so it allows a job to wait for up to ${formatMilliseconds(ms)}.`;
  return { name: "unseen-timeout", ms, evidence };
}

/**
 * Extends the recovery deadline by the longest TTL that could be a lock's, because a job may have to wait for a dead
 * worker's lock to expire.
 */
export function extraTimeForLockExpiry(ttlsMs: Iterable<number>, longestMs = MAX_LEASE_MS): Allowance | undefined {
  const ms = Math.max(0, ...[...ttlsMs].filter((ttlMs) => ttlMs <= longestMs));
  if (ms === 0) return undefined;
  return {
    name: "lease",
    ms,
    evidence: `A TTL of ${formatMilliseconds(ms)} was added to the deadline, because a job may have to wait for a lock with that TTL to expire.`,
  };
}
