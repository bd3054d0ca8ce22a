import type { ScenarioJob, ScenarioLock, ScenarioPlan } from "../../harness/contracts/scenario.ts";

/** Queue settings for fast redelivery, so that a job that failed to get its lock is retried soon. */
export const quick = { visibilityMs: 100, claimIntervalMs: 30 } as const satisfies Partial<ScenarioPlan>;

/**
 * Returns a latency fault that delays the other workers' requests by 150 ms, so that worker 1 acquires first. A
 * scenario can then target worker 1 as the holder.
 */
export const worker1First = (others: number, forTime = "600ms", at?: string): string =>
  `latency(base=150ms, direction=requests, target=client:2${others > 1 ? `..${others + 1}` : ""}, for=${forTime}${at ? `, at=${at}` : ""})`;

/**
 * Returns faults that let worker 1 acquire before worker 2, and the earliest job start. The proxy cannot delay a lock
 * that does not use Redis, so in that case worker 2 is paused instead.
 */
function worker1FirstOfTwo({ capabilities }: ScenarioLock): { faults: string; fromMs: number } {
  return capabilities.usesRedis === false
    ? { faults: "worker-stop(target=worker:2, at=50ms, for=400ms)", fromMs: 250 }
    : { faults: worker1First(1), fromMs: 0 };
}

/**
 * Builds a scenario plan in which two workers each get one job with the same key, and worker 1 acquires the lock first.
 */
export function firstHolderOfTwo(
  lock: ScenarioLock,
  { ttlMs, forMs, faults, roundMs }: { ttlMs: number; forMs: number; faults: string; roundMs: number },
): ScenarioPlan {
  const first = worker1FirstOfTwo(lock);
  const time = { atMs: first.fromMs, forMs };
  return {
    ...quick,
    workers: 2,
    ttlMs,
    roundMs,
    load: { jobs: jobsOfOneKey([time, time]) },
    faults: `${first.faults}, ${faults}`,
  };
}

export function jobsOfOneKey(times: readonly { atMs: number; forMs: number }[]): ScenarioJob[] {
  return times.map((time) => ({ key: "k1", ...time }));
}

/** Lists jobs that start every `everyMs`, each with its own lock key. */
export function steadyJobs(times: { everyMs: number; untilMs: number; forMs: number }): ScenarioJob[] {
  const { everyMs, untilMs, forMs } = times;
  const jobs: ScenarioJob[] = [];
  for (let atMs = everyMs; atMs < untilMs; atMs += everyMs) jobs.push({ key: `k${jobs.length + 1}`, atMs, forMs });
  return jobs;
}

// Fault filters for the commands of each lock operation. The proxy cannot tell a renewal from a release if both use
// EVAL, so scenarios distinguish them by timing.

export const ACQUIRE = "SET|SETNX|EVAL";
export const RENEW = "EVAL|PEXPIRE|SET";
/** The commands that may generate a fencing token, either separately or within the acquire script. */
export const MINT = "INCR|HINCRBY|EVAL";
export const DELETE = "DEL|UNLINK|EVAL";

/**
 * How long a fault waits for another worker to take over a key. A lock may ignore the requested TTL and use a longer
 * one. The virtual-time search covers that case cheaply, so only locks that cannot be simulated need the long wait.
 */
export const takeoverWaitMs = (lock: ScenarioLock): number => (isSearched(lock) ? 3_000 : 65_000);

export const isSearched = ({ isBridged, isUnsimulated }: ScenarioLock): boolean => !isBridged && !isUnsimulated;
