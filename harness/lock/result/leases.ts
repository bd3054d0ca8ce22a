import { maxBy } from "../../core/collections.ts";
import type { LeaseFigures } from "../../results/lock-schema.ts";
import { summariseLatencies } from "../../statistics/histogram.ts";
import type { LockHold } from "../checks/holds.ts";
import type { LockRound } from "../checks/round.ts";

/**
 * Measures both sides of the choice of a TTL: how long a lease must last, and how long it blocks a job after a crash.
 */
export function measureLeases(round: LockRound): LeaseFigures | undefined {
  const finished = round.holds.filter(({ endedBy }) => ["release", "gave up", "lost"].includes(endedBy));
  if (round.plan.load.kind === "max" || finished.length === 0) return undefined;
  const unrenewedNs = finished.map((hold) => longestUnrenewedNs(round, hold));
  return {
    longestUnrenewedMs: maxBy(unrenewedNs, (ns) => ns) / 1e6,
    crashWait: summariseLatencies(round.holds.flatMap((hold) => waitAfterCrashNs(round, hold) ?? [])),
  };
}

/**
 * The longest time between a hold's start, its renewals and its end. Without a command trace, that is the whole hold.
 */
function longestUnrenewedNs(round: LockRound, hold: LockHold): number {
  const { startNs, endNs, execution } = hold;
  const renewedNs = (round.decidingKeyOf(hold)?.changes ?? [])
    .filter(({ worker, setsTtl, ttlMs }) => worker === execution.worker && (setsTtl || ttlMs === null))
    .map(({ atNs }) => atNs)
    .filter((atNs) => atNs > startNs && atNs < endNs);
  const timesNs = [startNs, ...renewedNs, endNs];
  return timesNs.reduce((longest, atNs, at) => Math.max(longest, atNs - (timesNs[at - 1] ?? atNs)), 0);
}

/**
 * The time from a holder's crash until the next grant of its lock. Undefined if the holder did not crash, or no grant
 * followed.
 */
function waitAfterCrashNs(round: LockRound, { key, endedBy, endNs }: LockHold): number | undefined {
  if (endedBy !== "planned kill") return undefined;
  const next = round.holdsNamed(key).find(({ startNs }) => startNs > endNs);
  return next && next.startNs - endNs;
}
