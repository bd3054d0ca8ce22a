// The worker's side of the latency benchmark.
import { setTimeout as sleep } from "node:timers/promises";
import { withinTime } from "../../core/waiting.ts";
import { lockName } from "../plan/lock-name.ts";
import type { ConnectedWorker } from "../worker/connected-worker.ts";
import { promised, readOwnTime } from "../worker/contract-answers.ts";

/** When the workers request locks. Times are ns since the start of the run, on a clock that all processes share. */
export interface CallSchedule {
  startNs: number;
  endNs: number;
  /** The time between two requests of all workers together. 0: as fast as possible. */
  gapNs: number;
  /** How long after `endNs` a worker still sends requests that are overdue. */
  catchUpNs: number;
}

/** One acquire and its release. A duration is absent if its call was not made or did not return. */
export interface TimedCycle {
  dueNs: number;
  /** When acquire returned. */
  returnedNs?: number;
  /** Absent unless the lock was granted. */
  acquireNs?: number;
  releaseNs?: number;
  pingAfterAcquireNs?: number | undefined;
  pingAfterReleaseNs?: number | undefined;
}

type Caller = Pick<ConnectedWorker, "lock" | "journal" | "assignment" | "reference" | "ending">;

/** How long a phase waits for calls that are still in flight at its end. */
export const LAST_CALLS_MS = 3_000;

/** Acquires and releases unused keys on schedule, with at most `--concurrency` calls in flight. */
export async function timeCalls(worker: Caller, schedule: CallSchedule): Promise<TimedCycle[]> {
  const { startNs, endNs, gapNs, catchUpNs } = schedule;
  const { journal, assignment } = worker;
  const { workers, concurrency } = assignment.plan;
  const cycles: TimedCycle[] = [];

  async function runSlot(): Promise<void> {
    while (journal.now() < endNs + catchUpNs) {
      const index = cycles.length;
      // Workers take turns, so that they do not compete for a processor.
      const cycle: TimedCycle = { dueNs: startNs + (index * workers + assignment.worker - 1) * gapNs };
      if (cycle.dueNs >= endNs) return;
      cycles.push(cycle);
      // Node's timers can fire up to 1 ms early.
      while (journal.now() < cycle.dueNs) await sleep(Math.ceil((cycle.dueNs - journal.now()) / 1e6));
      await timeCycle(worker, lockName(`b${startNs}-${assignment.worker}-${index}`), cycle, index % 2 === 0);
    }
  }

  const limitMs = (endNs + catchUpNs - journal.now()) / 1e6 + LAST_CALLS_MS;
  await withinTime(limitMs, Promise.all(Array.from({ length: concurrency }, runSlot)), () => []);
  return cycles;
}

/** Fills in `cycle` step by step, so that a call that never returns still leaves a record. */
async function timeCycle(worker: Caller, key: string, cycle: TimedCycle, pingsFirst: boolean): Promise<void> {
  const { lock, journal, assignment, reference, ending: signal } = worker;
  const calledNs = journal.now();
  const grant = await promised(() => lock.acquire(key, assignment.plan.ttlMs, { signal })).catch(() => undefined);
  cycle.returnedNs = journal.now();
  // A lock that refuses without any I/O would otherwise block the event loop.
  if (grant?.outcome !== "granted") return await sleep(1);
  cycle.acquireNs = readOwnTime(grant)?.tookNs ?? cycle.returnedNs - calledNs;
  if (pingsFirst) cycle.pingAfterAcquireNs = await reference?.ping();
  const releasingNs = journal.now();
  const released = await promised(() => lock.release(key, grant.token, { done: true })).catch(() => undefined);
  if (released) cycle.releaseNs = readOwnTime(released)?.tookNs ?? journal.now() - releasingNs;
  if (!pingsFirst) cycle.pingAfterReleaseNs = await reference?.ping();
}
