import { memoizePerObject } from "../../core/collections.ts";
import { endOfRoundNs, type TimeSpan } from "../../history/fault-windows.ts";
import { keyChangeOf } from "../../history/key-changes.ts";
import {
  clockErrorNs,
  type FailedAcquire,
  findWorkerIncarnation,
  type JobExecution,
} from "../../history/round-index.ts";
import { isCommandEvent } from "../../history/trace-events.ts";
import { isGranted, type LockHold } from "./holds.ts";
import { LONG_LEASE_FACTOR, type LockRound, lockNameOf } from "./round.ts";

/** A period in which a lock may have been held, so that a refusal is correct. It errs on the long side. */
export interface LockedPeriod extends TimeSpan {
  /** The job execution that held the lock. Absent if the trace shows a key, but not its owner. */
  execution?: JobExecution | undefined;
  /** The worker that wrote the key without being granted the lock. */
  writer?: number | undefined;
  /**
   * True for an acquire with an unknown outcome and no traced commands. It may have held the key for one lease within
   * the period.
   */
  isGuess?: boolean;
}

/**
 * Returns, by lock name, the periods in which a refusal is legitimate: while a holder's lease is valid and unreleased,
 * or after an unsuccessful acquire wrote the key. A key that stays beyond these periods excuses no refusal.
 */
export const lockedPeriodsOf = memoizePerObject((round: LockRound): ((name: string) => readonly LockedPeriod[]) => {
  const leaseNs = longestLeaseMs(round) * 1e6;
  const byName = new Map<string, LockedPeriod[]>();
  const add = (name: string, taken: LockedPeriod) => {
    if (!byName.has(name)) byName.set(name, []);
    byName.get(name)!.push(taken);
  };
  for (const hold of round.holds) add(hold.key, takenBy(round, hold, leaseNs));
  for (const entry of round.entries) {
    const { startNs, endNs, changes } = entry;
    const hold = round.holderOf(entry);
    // Count the lock as taken for up to one more lease if the release changed the key, because it may deliberately keep
    // the key or pass it to a waiter.
    const sinceNs = hold
      ? (changes.findLast(({ atNs }) => atNs >= hold.endNs && atNs <= hold.execution.last.atNs + round.errorNs)?.atNs ??
        (entry.end?.by ? hold.endNs : undefined))
      : startNs;
    if (sinceNs !== undefined)
      add(lockNameOf(entry), {
        startNs,
        endNs: Math.min(endNs, sinceNs + leaseNs) + round.errorNs,
        writer: hold ? undefined : entry.written.worker,
      });
  }
  for (const execution of round.index.executions.values()) {
    for (const acquire of execution.acquires) {
      const { key = "" } = execution;
      if (!acquire.invoke || isGranted(acquire)) continue;
      const call = { startNs: acquire.invoke.atNs, endNs: acquire.end?.atNs ?? processOrRoundEndNs(round, execution) };
      const faults = round.faultsDuring(call, execution.worker);
      const isClean =
        acquire.end?.phase === "fail" &&
        (faults.length === 0 || round.capabilities.nodes > 1) &&
        (round.capabilities.isSimulated || call.endNs - call.startNs < leaseNs / 4);
      if (isClean) continue;
      // A failed acquire may hold the key until one lease after the last fault, because a paused Redis runs pending
      // commands when it resumes, even if their sender is gone.
      const endNs =
        Math.max(call.endNs, ...faults.map((fault) => fault.endNs)) + leaseNs + clockErrorNs(round.index, execution);
      if (!round.isFollowed || round.isUnknown(key, { ...call, endNs }))
        add(key, { execution, startNs: call.startNs, endNs, isGuess: true });
    }
  }
  for (const times of byName.values()) times.sort((a, b) => a.startNs - b.startNs);
  return (name) => byName.get(name) ?? [];
});

function takenBy(round: LockRound, { execution, acquire, endNs, errorNs }: LockHold, leaseNs: number): LockedPeriod {
  const [release] = execution.releases;
  const calledNs = acquire.invoke?.atNs ?? acquire.end.atNs;
  const startNs =
    Math.max(
      calledNs,
      Math.min(
        acquire.end.atNs - leaseNs,
        ...round.faultsDuring({ startNs: calledNs, endNs: acquire.end.atNs }).map((fault) => fault.startNs),
      ),
    ) - errorNs;
  const lastNs = Math.max(
    endNs,
    ...execution.extends.map(({ end }) => end?.atNs ?? processOrRoundEndNs(round, execution)),
  );
  // Look for faults around the release. A wrapper such as `withLock` may swallow a release error or release later, so
  // its success then does not prove that the key is free.
  const faults = round.faultsDuring(
    { startNs: endNs, endNs: (release?.end?.atNs ?? lastNs) + leaseNs },
    execution.worker,
  );
  const isReleased = release?.end?.phase === "ok" && (round.capabilities.tellsLoss || faults.length === 0);
  if (isReleased) return { execution, startNs, endNs: release.end!.atNs + errorNs };
  // Find the latest time at which the key could have been renewed. A fault may deliver a renewal late, and a lock may
  // renew until its release returns.
  const renewedNs = Math.max(
    lastNs,
    release?.end?.atNs ?? 0,
    ...faults.filter((fault) => fault.startNs <= lastNs && !fault.effects.hitsOneCommand).map((fault) => fault.endNs),
  );
  const mayRenew = round.renewal !== "none" || !round.isFollowed;
  return { execution, startNs, endNs: Math.max(endNs, (mayRenew ? renewedNs : acquire.end.atNs) + leaseNs) + errorNs };
}

export const processEndNs = ({ index }: LockRound, execution: JobExecution): number | undefined =>
  findWorkerIncarnation(index, execution)?.ended?.atNs;

/** When a job execution's process exited, or the end of the round if it did not. */
export const processOrRoundEndNs = (round: LockRound, execution: JobExecution): number =>
  processEndNs(round, execution) ?? endOfRoundNs(round.index);

/**
 * The longest lease that the lock may use. If its TTL is unknown, the TTL of any traced key may be the lease. A gap in
 * the trace, such as the time after a failover, may hide a lease of any length.
 */
function longestLeaseMs(round: LockRound): number {
  const { choosesTtl, keepsTtl } = round.capabilities;
  if (!choosesTtl || round.chosenTtlMs !== undefined) return round.ttlMs;
  if (!keepsTtl && round.holds.some((hold) => round.isUnknown(hold.key, hold))) return Number.POSITIVE_INFINITY;
  return round.trace.reduce((longestMs, event) => {
    const change = isCommandEvent(event) ? keyChangeOf(event.detail) : undefined;
    const ttlMs = (change && "ttlMs" in change && change.ttlMs) || 0;
    return ttlMs < LONG_LEASE_FACTOR * round.ttlMs ? Math.max(longestMs, ttlMs) : longestMs;
  }, round.ttlMs);
}

/** True if a failed acquire was blocked by a key that it wrote itself. Such a key does not justify the failure. */
export const isBlockedByOwnKey = (time: LockedPeriod, { execution, invoke }: Omit<FailedAcquire, "end">): boolean =>
  (time.writer === execution.worker || time.execution === execution) && time.startNs >= invoke.atNs;
