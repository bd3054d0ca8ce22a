// What the failovers of one round cost a lock.

import { endOfRoundNs } from "../../history/fault-windows.ts";
import type { FailoverFigures } from "../../results/lock-schema.ts";
import { summariseLatencies } from "../../statistics/histogram.ts";
import { sum } from "../../statistics/sums.ts";
import { listFailovers } from "../checks/failover.ts";
import type { LockRound } from "../checks/round.ts";

/** Undefined for a baseline, and for a round without a failover. */
export function measureFailovers(round: LockRound): FailoverFigures | undefined {
  const failovers = round.isControl ? [] : listFailovers(round);
  if (failovers.length === 0) return undefined;
  const downtimesNs = failovers.map(({ serverEndedNs }, index) =>
    measureDowntimeNs(round, serverEndedNs, failovers[index + 1]?.window.startNs ?? endOfRoundNs(round.index)),
  );
  return {
    downtime: summariseLatencies(downtimesNs),
    heldLocks: sum(failovers, ({ held }) => held.length),
    lostLocks: sum(failovers, ({ lost }) => lost.length),
  };
}

/**
 * The longest time in which some job could not get its lock: that of the slowest acquire, or from the first acquire
 * that failed until the first grant after the last one that failed. In a cluster, the other shards keep granting, so
 * the gap between any two grants would hide the outage.
 */
function measureDowntimeNs({ index }: LockRound, fromNs: number, untilNs: number): number {
  const calls = [...index.executions.values()]
    .flatMap(({ acquires }) => acquires)
    .flatMap(({ invoke, end }) => (invoke ? { startNs: invoke.atNs, endNs: end?.atNs ?? untilNs, end } : []))
    .filter(({ startNs, endNs }) => endNs > fromNs && startNs < untilNs)
    .map((call) => ({ ...call, startNs: Math.max(fromNs, call.startNs) }))
    .sort((a, b) => a.startNs - b.startNs);
  const slowestNs = calls.reduce((longest, { startNs, endNs }) => Math.max(longest, endNs - startNs), 0);
  const failed = calls.filter(({ end }) => end?.outcome !== "granted" && end?.outcome !== "refused");
  const [first, last] = [failed[0], failed.at(-1)];
  if (!first || !last) return slowestNs;
  const recovered = calls.find(({ startNs, end }) => startNs > last.startNs && end?.outcome === "granted");
  return Math.max(slowestNs, (recovered ?? last).endNs - first.startNs);
}
