import type { HistoryEvent } from "../../contracts/history.ts";
import { memoizePerObject } from "../../core/collections.ts";
import { endOfRoundNs, faultWindows } from "../../history/fault-windows.ts";
import {
  clockErrorNs,
  findWorkerIncarnation,
  type JobExecution,
  type RecordedCall,
  type RoundIndex,
  type WorkerIncarnation,
} from "../../history/round-index.ts";

/**
 * The time in which a worker believes that it has the lock, for one execution of a job. It starts when acquire returns,
 * and ends when release is called or the lock reports a loss. The time on the network lies outside. So two holds that
 * overlap prove that two workers had the lock at once.
 */
export interface LockHold {
  key: string;
  execution: JobExecution;
  acquire: RecordedCall & { end: HistoryEvent };
  startNs: number;
  endNs: number;
  /** The maximum clock error of `startNs` and `endNs`. 0 for a worker on this machine. */
  errorNs: number;
  /**
   * What ended the hold. `gave up`: the job ended without a release, because nobody knows whether it was acknowledged.
   */
  endedBy: "release" | "lost" | "gave up" | "planned kill" | "death" | "end of round";
  /** The history event that ended the hold, if any. */
  endEvent?: HistoryEvent;
}

/** Lists each period in which a worker believed that it held a lock, ordered by start time. */
export const listLockHolds = memoizePerObject((index: RoundIndex): readonly LockHold[] => readHolds(index));

function readHolds(index: RoundIndex): LockHold[] {
  const holds: LockHold[] = [];
  for (const execution of index.executions.values()) {
    const granted = execution.acquires.filter(isGranted);
    granted.forEach((acquire, position) => {
      const { end } = acquire;
      const key = end.key ?? execution.key;
      if (key === undefined) return;
      const next = granted[position + 1]?.end.atNs ?? Number.POSITIVE_INFINITY;
      const errorNs = clockErrorNs(index, execution);
      holds.push({
        key,
        execution,
        acquire,
        errorNs,
        startNs: end.atNs,
        ...endOfHold(index, execution, end, next),
      });
    });
  }
  return holds.sort((a, b) => a.startNs - b.startNs);
}

/**
 * Shrinks a lock-holding period by the worker's clock error at both ends, so that clock error cannot make two holders
 * appear to overlap.
 */
export function trimClockError<Some extends Pick<LockHold, "startNs" | "endNs" | "errorNs">>(hold: Some): Some {
  const { startNs, endNs, errorNs } = hold;
  return errorNs === 0 ? hold : { ...hold, startNs: startNs + errorNs, endNs: endNs - errorNs };
}

export function isGranted(acquire: RecordedCall): acquire is RecordedCall & { end: HistoryEvent } {
  return acquire.end?.phase === "ok";
}

function endOfHold(
  index: RoundIndex,
  execution: JobExecution,
  granted: HistoryEvent,
  nextGrantNs: number,
): Pick<LockHold, "endNs" | "endedBy" | "endEvent"> {
  const incarnation = findWorkerIncarnation(index, execution);
  const reported = reportedEnd(index, execution, granted, nextGrantNs);
  const kill = incarnation && findInjectedKill(index, incarnation);
  // A kill is timestamped before its signal is sent, and the worker may record events in between. The earlier time ends
  // the hold.
  if (kill && kill.atNs >= granted.atNs && (!reported || kill.atNs < reported.endEvent.atNs)) {
    return { endNs: kill.atNs, endedBy: "planned kill", endEvent: kill.event };
  }
  if (reported) return { endNs: reported.endEvent.atNs, ...reported };
  const lastOwn = incarnation?.lastOwn;
  if (incarnation?.ended && lastOwn) {
    // A real process's exit is noticed late, so use its last event instead. A simulated process's exit time is exact.
    const last = incarnation.ready?.detail?.simulated === true ? incarnation.ended : lastOwn;
    return { endNs: Math.max(granted.atNs, last.atNs), endedBy: "death", endEvent: incarnation.ended };
  }
  return { endNs: endOfRoundNs(index), endedBy: "end of round" };
}

function reportedEnd(
  { armRound: { events } }: RoundIndex,
  execution: JobExecution,
  granted: HistoryEvent,
  nextGrantNs: number,
): { endedBy: LockHold["endedBy"]; endEvent: HistoryEvent } | undefined {
  const within = (event: HistoryEvent | undefined) =>
    event !== undefined && event.atNs >= granted.atNs && event.atNs <= nextGrantNs;
  const release = execution.releases.map(({ invoke, end }) => invoke ?? end).find(within);
  const lost = execution.lost.find(within);
  // In virtual time, a job that is aborted calls release at the same moment. Then the order of the events decides.
  const isBefore = (one: HistoryEvent, other: HistoryEvent) =>
    one.atNs === other.atNs ? events.indexOf(one) < events.indexOf(other) : one.atNs < other.atNs;
  if (release && (!lost || isBefore(release, lost))) return { endedBy: "release", endEvent: release };
  if (lost) return { endedBy: "lost", endEvent: lost };
  const unknownAck = execution.acks.some(({ end }) => end?.phase === "info" && end.outcome === "unknown");
  const skipped = execution.skips.some(within);
  return unknownAck || skipped ? { endedBy: "gave up", endEvent: execution.last } : undefined;
}

/**
 * The last time at which a deliberately killed worker was certainly alive: the kill fault's timestamp, which precedes
 * the signal. For a worker that was killed for ignoring a shutdown request, it is the worker's last event.
 */
export function findInjectedKill(
  index: RoundIndex,
  { killed, worker, started, lastOwn }: WorkerIncarnation,
): { atNs: number; event: HistoryEvent } | undefined {
  if (!killed) return undefined;
  const injected = faultWindows(index).findLast(
    (window) =>
      window.effects.worker === "killed" &&
      window.workers.includes(worker) &&
      window.startNs <= killed.atNs &&
      window.startNs >= (started?.atNs ?? 0),
  )?.injected;
  if (injected) return { atNs: injected.atNs, event: injected };
  return { atNs: Math.min(killed.atNs, lastOwn?.atNs ?? killed.atNs), event: killed };
}

/** The lease that a lock reported to its holder, on the monotonic clock. */
export interface PromisedLease {
  /** When the lease ends. Infinite for a self-renewing lock, until it reports a loss. */
  endNs: number;
  /** The event from which the lease's end was derived. */
  from: HistoryEvent;
  basis: "validUntil" | "ttl" | "automatic renewal";
}

/**
 * Computes when a holder's lease ends, as known at `atNs`, for a lock that does not renew itself.
 * - If the lock returned `validUntil`, that time counts. It is converted to the monotonic clock when the call returns,
 *   so that later
 * jumps of the worker's clock do not change it.
 * - Otherwise the lease lasts one TTL from the call of acquire, or of the last successful extend.
 */
export function promisedLeaseOf(
  { acquire, execution }: LockHold,
  { ttlMs, atNs }: { ttlMs: number; atNs: number },
): PromisedLease {
  const extension = execution.extends.findLast(
    ({ end }) => end?.phase === "ok" && end.atNs >= acquire.end.atNs && end.atNs <= atNs,
  );
  return promiseIn(extension ?? acquire, extension?.end ?? acquire.end, ttlMs);
}

function promiseIn({ invoke }: RecordedCall, returned: HistoryEvent, ttlMs: number): PromisedLease {
  const { validUntilMs, wallMs, atNs } = returned;
  if (validUntilMs !== undefined && wallMs !== undefined) {
    return { endNs: atNs + Math.round((validUntilMs - wallMs) * 1e6), from: returned, basis: "validUntil" };
  }
  return { endNs: (invoke ?? returned).atNs + ttlMs * 1e6, from: invoke ?? returned, basis: "ttl" };
}
