import type { ScenarioJob, ScenarioLock, ScenarioPlan } from "../../harness/contracts/scenario.ts";

/** Most scenarios use these times: a job that was refused comes again soon. */
export const quick = { visibilityMs: 100, claimIntervalMs: 30 } as const satisfies Partial<ScenarioPlan>;

/**
 * A fault by which worker 1 gets the lock first: the requests of the other workers take 150 ms longer. The faults of a
 * scenario can then be aimed at worker 1 as the holder.
 */
export const worker1First = (others: number, forTime = "600ms", at?: string): string =>
  `latency(base=150ms, direction=requests, target=client:2${others > 1 ? `..${others + 1}` : ""}, for=${forTime}${at ? `, at=${at}` : ""})`;

/**
 * The same for two workers and any lock. The proxy cannot delay a lock that does not use Redis. For such a lock worker 2 is
 * stopped until worker 1 has had time to acquire. Jobs may begin at `fromMs`.
 */
function worker1FirstOfTwo({ capabilities }: ScenarioLock): { faults: string; fromMs: number } {
  return capabilities.usesRedis === false
    ? { faults: "worker-stop(target=worker:2, at=50ms, for=400ms)", fromMs: 250 }
    : { faults: worker1First(1), fromMs: 0 };
}

/** The plan of a scenario about one holder: two workers get one job each, both with the same key, and worker 1 is first. */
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

/** One job every `everyMs`, each with a key of its own. */
export function steadyJobs(times: { everyMs: number; untilMs: number; forMs: number }): ScenarioJob[] {
  const { everyMs, untilMs, forMs } = times;
  const jobs: ScenarioJob[] = [];
  for (let atMs = everyMs; atMs < untilMs; atMs += everyMs) jobs.push({ key: `k${jobs.length + 1}`, atMs, forMs });
  return jobs;
}

// The Redis commands that locks use. The proxy cannot distinguish a renewal from a release if both use EVAL. So a
// scenario selects the command by the time of its fault.

export const ACQUIRE = "SET|SETNX|EVAL";
export const RENEW = "EVAL|PEXPIRE|SET";
/** Creates a fencing token, by itself or within the script that takes the lock. */
export const MINT = "INCR|HINCRBY|EVAL";
export const DELETE = "DEL|UNLINK|EVAL";

/**
 * How long a fault waits for another worker to take over a key. A lock may ignore the TTL that it is given. The search in virtual
 * time waits for such a lock's own TTL at no cost, but any other lock needs the real wait.
 */
export const takeoverWaitMs = (lock: ScenarioLock): number => (isSearched(lock) ? 3_000 : 65_000);

export const isSearched = ({ isBridged, isUnsimulated }: ScenarioLock): boolean => !isBridged && !isUnsimulated;
