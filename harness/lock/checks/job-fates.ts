import type { HistoryEvent, WitnessDetail } from "../../contracts/history.ts";
import { memoizePerObject } from "../../core/collections.ts";
import { faultWindows, isInterruptingFault } from "../../history/fault-windows.ts";
import {
  isRefusedAsHeld,
  isUnsuccessfulAcquire,
  type JobExecution,
  type RoundIndex,
} from "../../history/round-index.ts";
import { effectsByJob } from "./effects.ts";
import { isGranted, listLockHolds } from "./holds.ts";
import type { LockRound } from "./round.ts";
import { lockedPeriodsOf, processOrRoundEndNs } from "./taken-times.ts";
import { findJobRetryEndNs } from "./unheld-keys.ts";

/** What happened to the jobs of a round. */
interface JobFates {
  /** The jobs that the queue accepted, or that were executed. */
  offered: ReadonlySet<string>;
  executed: ReadonlySet<string>;
  /** The jobs that `--on-skip drop` acknowledged without executing them. */
  dropped: ReadonlySet<string>;
  /** The jobs that were neither executed nor dropped when the round ended. Empty for an interrupted round. */
  lost: ReadonlySet<string>;
  /**
   * Jobs that were not executed because another job held the key at their last try, with the time of that try, ns. They
   * might have been executed in a longer round.
   */
  waiting: ReadonlyMap<string, number>;
  /**
   * Jobs that got no answer from the lock, or no further try, because the workers were busy with other jobs until the
   * end of the round.
   */
  queued: ReadonlySet<string>;
}

/** A lost update: a write replaced another one that its writer had not read. */
interface LostUpdate {
  /** The write that was lost, and the one that replaced it. */
  lost: HistoryEvent;
  by: HistoryEvent;
}

export const classifyJobOutcomes = memoizePerObject((round: LockRound): JobFates => {
  const { index } = round;
  const executed = new Set(effectsByJob(index).keys());
  const confirmed = [...index.arrivals].filter(([, { end }]) => end?.phase === "ok").map(([job]) => job);
  const offered = new Set([...confirmed, ...executed]);
  const dropped = new Set<string>();
  for (const { job, skips } of index.executions.values()) {
    if (job === undefined || executed.has(job)) continue;
    if (skips.some(({ outcome }) => outcome === "dropped")) dropped.add(job);
  }
  for (const job of dropped) offered.add(job);
  const cameToItsEnd = index.milestones.has("drained") || index.milestones.has("gave-up");
  const open = cameToItsEnd ? [...offered].filter((job) => !executed.has(job) && !dropped.has(job)) : [];
  const waiting = open.length > 0 && !neverWorked(index) ? findLockedOutJobs(round) : new Map<string, number>();
  const queued = open.length > 0 && isBusyToTheEnd(round) ? neverAnswered(index, open) : new Set<string>();
  for (const job of listStuckInQueue(round, open)) if (!waiting.has(job)) queued.add(job);
  return {
    offered,
    executed,
    dropped,
    queued,
    lost: new Set(open.filter((job) => !waiting.has(job) && !queued.has(job))),
    waiting: new Map([...waiting].filter(([job]) => open.includes(job) && !queued.has(job))),
  };
});

/**
 * True if nobody ever got the lock, and the acquires threw even before any fault. Then no job can have waited for a
 * holder.
 */
function neverWorked(index: RoundIndex): boolean {
  if (listLockHolds(index).length > 0) return false;
  const firstFaultNs = Math.min(
    ...faultWindows(index)
      .filter(isInterruptingFault)
      .map(({ startNs }) => startNs),
  );
  const calls = [...index.executions.values()].flatMap(({ acquires }) => acquires);
  // Require all early acquires to have failed before the first fault, because an acquire that a fault hit may have
  // taken the key.
  const early = calls.filter(({ invoke }) => invoke && invoke.atNs < firstFaultNs);
  return early.length > 0 && early.every(({ end }) => end?.error !== undefined && end.atNs < firstFaultNs);
}

function isNearTheEnd({ index, allowedWaitNs }: LockRound, atNs: number): boolean {
  return atNs >= (index.milestones.get("gave-up")?.atNs ?? Number.NaN) - allowedWaitNs;
}

/** The executions that waited for a key whose lease still ran when the round had to end. */
function listLeaseWaiters(round: LockRound): JobExecution[] {
  // A lease may expire while the workers shut down. An acquire that returns then is too late for the queued jobs.
  const gaveUpNs = round.index.milestones.get("gave-up")?.atNs ?? Number.POSITIVE_INFINITY;
  return [...round.index.executions.values()].filter(
    (execution) =>
      execution.acquires.some(({ end }) => !end || end.atNs > gaveUpNs) &&
      isNearTheEnd(round, processOrRoundEndNs(round, execution)) &&
      lockedPeriodsOf(round)(execution.key ?? "").some(
        (taken) => taken.execution !== execution && isNearTheEnd(round, taken.endNs),
      ),
  );
}

/** True if any worker was still working, or waiting for a lease, when the round timed out. */
const isBusyToTheEnd = (round: LockRound): boolean =>
  [...round.index.executions.values()].some(({ last }) => isNearTheEnd(round, last.atNs)) ||
  listLeaseWaiters(round).length > 0;

/** If every worker waits for a lease or retries a job, a job that went back to the queue cannot get another try. */
function listStuckInQueue(round: LockRound, open: readonly string[]): string[] {
  if (open.length === 0) return [];
  const retrying = [...round.index.executions.values()].filter((one) =>
    isNearTheEnd(round, findJobRetryEndNs(round, one) ?? Number.NaN),
  );
  if (new Set([...listLeaseWaiters(round), ...retrying].map(({ worker }) => worker)).size < round.plan.workers)
    return [];
  const acknowledged = new Set(
    [...round.index.executions.values()].filter(({ acks }) => acks.length > 0).map(({ job }) => job),
  );
  return open.filter((job) => !acknowledged.has(job));
}

/**
 * Jobs that were never delivered, or whose worker ended while it waited for the lock. A delivery that had become stale
 * by then counts as none, because the queue had handed the job on.
 */
function neverAnswered(index: RoundIndex, open: readonly string[]): Set<string> {
  const answered = new Set(
    [...index.executions.values()]
      .filter(({ looks }) => !looks.some(({ end }) => end?.outcome === "stale"))
      .filter(({ acquires, acks, skips }) => acquires.some(({ end }) => end) || acks.length + skips.length > 0)
      .map(({ job }) => job),
  );
  return new Set(open.filter((job) => !answered.has(job)));
}

/** One acquire call, from invocation to return. */
interface AcquireAttempt {
  key: string;
  atNs: number;
  endNs: number;
  execution: JobExecution;
}

/**
 * The jobs whose last try was refused, or still waited, while another job may have had the key, with the time of that
 * try.
 */
function findLockedOutJobs(round: LockRound): Map<string, number> {
  const { index } = round;
  const { tellsLoss } = round.capabilities;
  const endOfDrainNs = index.milestones.get("gave-up")?.atNs ?? Number.POSITIVE_INFINITY;
  const lastTries = new Map<string, AcquireAttempt & { refused: boolean }>();
  for (const execution of index.executions.values()) {
    const { job, key, acquires } = execution;
    const last = acquires.at(-1);
    if (job === undefined || key === undefined || !last?.invoke) continue;
    const { atNs } = last.invoke;
    // Treat a job as still waiting if it got the lock only after the round had timed out, because it had no time left
    // to run.
    const wasWaiting = !last.end || (isGranted(last) && last.end.atNs > endOfDrainNs);
    // For a wrapper such as `withLock`, count an error as a refusal too, because it may throw when the lock is taken.
    const refused = wasWaiting || (tellsLoss ? isRefusedAsHeld(last) : isUnsuccessfulAcquire(last));
    if (atNs >= (lastTries.get(job)?.atNs ?? 0))
      lastTries.set(job, {
        key,
        atNs,
        endNs: last.end?.atNs ?? processOrRoundEndNs(round, execution),
        refused,
        execution,
      });
  }
  // The holder may be an earlier delivery of the same job whose worker died, or a worker that asked slightly later and
  // won the race.
  const isHeld = ({ key, atNs, endNs, execution }: AcquireAttempt) =>
    lockedPeriodsOf(round)(key).some(
      (taken) => taken.execution !== execution && taken.startNs <= endNs && atNs < taken.endNs,
    );
  return new Map([...lastTries].flatMap(([job, last]) => (last.refused && isHeld(last) ? [[job, last.atNs]] : [])));
}

/** Finds writes that replaced a newer version than the one that their writer had read. */
export function lostUpdatesOf(index: RoundIndex): LostUpdate[] {
  const found: LostUpdate[] = [];
  const latest = new Map<string, HistoryEvent>();
  for (const entry of index.witness) {
    const { document, version, readVersion }: WitnessDetail = entry.detail ?? {};
    if (typeof document !== "string" || entry.outcome === "fenced") continue;
    const before = latest.get(document);
    const stale = typeof version === "number" && typeof readVersion === "number" && readVersion < version - 1;
    if (before && stale) found.push({ lost: before, by: entry });
    latest.set(document, entry);
  }
  return found;
}
