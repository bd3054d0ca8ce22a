// Tells whether work moves, stands still or is done.

import { waitUntil } from "../../program/clock.ts";
import { isUndone } from "../judge/guarantee.ts";
import { findsOwnWork, msToNs, nsToMs, type Testbed } from "./testbed.ts";

/** How long a job may take while Redis shows no trace of it, in addition to the program's timeouts. */
export const UNTRACED_JOB_WAIT_MS = 5_000;
/** How long to wait for the last effects when no work is left. */
export const SETTLE_MS = 500;
/** Effects that do not reduce the open work, as from an endlessly retried job, extend a wait by at most this. */
const MAX_WITHOUT_PROGRESS_MS = 120_000;

export const sum = (numbers: Iterable<number>): number => [...numbers].reduce((total, number) => total + number, 0);

/** `UNTRACED_JOB_WAIT_MS`, scaled for the job duration and the machine's load. */
export const untracedJobWaitMs = ({ expected, clock }: Testbed): number =>
  (UNTRACED_JOB_WAIT_MS + 2 * expected.paceMs) * clock.slowdown();

/** The number of jobs that Redis has, by key. If a server does not answer, there is no known work. */
export const readOpenWork = ({ stored }: Testbed, areJobsMissing: boolean): Promise<ReadonlyMap<string, number>> =>
  stored.open({ areJobsMissing }).catch(() => new Map());

/** Whether a running worker has the lock of a job. A leader has its lock all the time, so it shows nothing. */
export function holdsJobLock(testbed: Testbed): boolean {
  if (testbed.expected.locks === "leader") return false;
  const nowNs = testbed.recorder.now();
  return testbed.activity.heldLocks().some((lock) => lock.untilNs > nowNs && testbed.isRunning(lock));
}

/** Whether nothing has happened for so long that no job can be in progress. Without locks, this takes longer. */
export function isQuiet(testbed: Testbed, sinceNs: number, paceMs: number): boolean {
  const settleMs = SETTLE_MS + (testbed.expected.locks === "none" ? 2 * paceMs : 0);
  const lastNs = Math.max(sinceNs, testbed.activity.workedNs());
  return testbed.recorder.now() - lastNs > msToNs(settleMs) && !holdsJobLock(testbed);
}

interface WaitOptions {
  /** Only work that was offered from then on is awaited. */
  offeredNs: number;
  /** The timeout without progress while the jobs are still in Redis. */
  stuckMs(): number;
  /** The timeout without progress if the jobs are no longer in Redis. */
  goneMs: number;
  /** An extra end condition. If given, the wait also requires an empty queue in Redis. */
  isOver?(): boolean;
}

export interface WaitEnd {
  /** Where work still waits. If that is nowhere, all work is done or lost. */
  waiting: string[];
  /** The longest time for which work stood still, and then went on. */
  standstillMs: number;
}

export async function awaitWork(testbed: Testbed, wait: WaitOptions): Promise<WaitEnd> {
  const { plan, expected, clock, recorder, activity, load } = testbed;
  const stalledBeforeMs = clock.stalledMs();
  const countMissing = () =>
    testbed.ledger().filter((unit) => unit.offeredNs >= wait.offeredNs && isUndone(unit)).length;
  let progressNs = recorder.now();
  let leastOpen = Number.POSITIVE_INFINITY;
  let idleMs = 0;
  const end: WaitEnd = { waiting: [], standstillMs: 0 };

  function noteIdle(ms: number): void {
    if (ms < idleMs) end.standstillMs = Math.max(end.standstillMs, idleMs);
    idleMs = ms;
  }

  /** Workers that only put a job back repeatedly make no progress. So the amount of open work must reach a new low. */
  function measureIdleMs(open: number): number {
    if (open < leastOpen) progressNs = recorder.now();
    leastOpen = load.pending() > 0 ? open : Math.min(leastOpen, open);
    // Effects of later ticks are not progress on a missed tick.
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
    const stored = findsOwnWork(testbed) ? new Map<string, number>() : await readOpenWork(testbed, missing > 0);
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
