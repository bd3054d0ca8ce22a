// Detects whether jobs are progressing, stuck or finished.

import { waitUntil } from "../../service/clock.ts";
import { isRepeated, lacksEffect } from "../judge/guarantee.ts";
import { createsOwnJobs, msToNs, nsToMs, type TrialTestbed } from "./trial-testbed.ts";

/**
 * How long to wait for an unfinished job that is no longer visible in Redis, in addition to the program's own timeouts.
 */
export const MISSING_JOB_WAIT_MS = 5_000;
/** How long to wait for trailing side effects, such as delayed log lines, after the queue is empty. */
export const LAST_OUTPUT_WAIT_MS = 500;
/**
 * Worker activity that does not reduce the number of unfinished jobs, such as endless retries, extends a wait by at
 * most this long.
 */
const MAX_WITHOUT_PROGRESS_MS = 120_000;

export const sum = (numbers: Iterable<number>): number => [...numbers].reduce((total, number) => total + number, 0);

/**
 * How long to wait for an unfinished job that is no longer in Redis, since a worker may still be running it. Longer for
 * slow jobs and on a busy machine.
 */
export const missingJobWaitMs = ({ expected, clock }: TrialTestbed): number =>
  (MISSING_JOB_WAIT_MS + 2 * expected.paceMs) * clock.slowdown();

/** Counts the waiting and running jobs in each Redis key. Returns none if a server does not respond. */
export function readQueueSizes(testbed: TrialTestbed, areJobsMissing: boolean): Promise<ReadonlyMap<string, number>> {
  // A job that was killed before its acknowledgement can wait in any set, just as a missing one can.
  const awaitsRepeat = testbed.hasCutOffAcknowledgement === true && !testbed.ledger().some(isRepeated);
  return testbed.stored.open({ areJobsMissing: areJobsMissing || awaitsRepeat }).catch(() => new Map());
}

/**
 * Whether a running worker holds a per-job lock. A leader-election lock does not count, because it is held even without
 * a job.
 */
export function holdsJobLock(testbed: TrialTestbed): boolean {
  if (testbed.expected.locks === "leader") return false;
  const nowNs = testbed.recorder.now();
  return testbed.activity.heldLocks().some((lock) => lock.untilNs > nowNs && testbed.isRunning(lock));
}

/**
 * Whether nothing has happened for so long that no job can be in progress. Programs without job locks need a longer
 * wait, because their running jobs are invisible.
 */
export function areWorkersIdle(testbed: TrialTestbed, sinceNs: number, paceMs: number): boolean {
  const settleMs = LAST_OUTPUT_WAIT_MS + (testbed.expected.locks === "none" ? 2 * paceMs : 0);
  const lastNs = Math.max(sinceNs, testbed.activity.workedNs());
  return testbed.recorder.now() - lastNs > msToNs(settleMs) && !holdsJobLock(testbed);
}

interface JobWaitOptions {
  /** Only jobs that were submitted at or after this time are awaited. */
  offeredNs: number;
  /** How long to wait without progress for jobs that are still queued in Redis, before they count as stuck. */
  stuckMs(): number;
  /** How long to wait without progress for unfinished jobs that are no longer in Redis, before they count as lost. */
  goneMs: number;
  /**
   * An extra condition for ending the wait, besides all jobs being done. If it is given, the Redis queue must be empty
   * too.
   */
  isOver?(): boolean;
}

export interface JobWaitResult {
  /** The Redis keys in which jobs were still queued when the wait ended. If empty, every job is either done or lost. */
  waiting: string[];
  /** The longest period without progress after which work resumed. */
  standstillMs: number;
}

export async function waitForJobs(testbed: TrialTestbed, wait: JobWaitOptions): Promise<JobWaitResult> {
  const { plan, expected, clock, recorder, activity, load } = testbed;
  const stalledBeforeMs = clock.stalledMs();
  const countMissing = () =>
    testbed.ledger().filter((unit) => unit.offeredNs >= wait.offeredNs && lacksEffect(unit)).length;
  let progressNs = recorder.now();
  let leastOpen = Number.POSITIVE_INFINITY;
  let idleMs = 0;
  const end: JobWaitResult = { waiting: [], standstillMs: 0 };

  function noteIdle(ms: number): void {
    if (ms < idleMs) end.standstillMs = Math.max(end.standstillMs, idleMs);
    idleMs = ms;
  }

  /**
   * The time since the last progress. The number of unfinished jobs must reach a new low, so that endlessly requeueing
   * a job does not count.
   */
  function measureIdleMs(open: number): number {
    if (open < leastOpen) progressNs = recorder.now();
    leastOpen = load.pending() > 0 ? open : Math.min(leastOpen, open);
    // Count any job's side effect as progress, except for cron jobs, where a later run does not make up for a missed
    // one.
    const workedNs = (plan.effects && !testbed.ticker) || load.isClient() ? activity.workedNs() : 0;
    const movedNs = Math.max(progressNs, Math.min(workedNs, progressNs + msToNs(MAX_WITHOUT_PROGRESS_MS)));
    return nsToMs(recorder.now() - movedNs) - (clock.stalledMs() - stalledBeforeMs);
  }

  async function hasEnded(): Promise<boolean> {
    const missing = countMissing();
    const isLedgerOpen = missing + load.pending() > 0;
    if (!isLedgerOpen && !wait.isOver?.()) {
      noteIdle(0);
      return wait.isOver === undefined;
    }
    const stored = createsOwnJobs(testbed) ? new Map<string, number>() : await readQueueSizes(testbed, missing > 0);
    const depth = sum(stored.values());
    if (!isLedgerOpen && depth === 0) {
      noteIdle(0);
      return true;
    }
    noteIdle(measureIdleMs(missing + depth + load.pending()));
    const isLocked = activity.heldLocks().some(({ untilNs }) => untilNs > recorder.now());
    const isGone = expected.queue !== "hidden" && depth + load.pending() === 0 && !isLocked;
    if (idleMs < (isGone ? Math.min(wait.goneMs, wait.stuckMs()) : wait.stuckMs())) return false;
    await testbed.catchUp();
    if (countMissing() < missing) return false;
    end.waiting = [...stored.keys(), ...(load.pending() > 0 && load.isClient() ? ["a request"] : [])];
    return true;
  }

  await waitUntil(clock, hasEnded);
  return end;
}

/** Whether Holdfast is the program's HTTP client, and still waits for a response. */
export const hasPendingRequests = ({ load }: TrialTestbed): boolean => load.isClient() && load.pending() > 0;
