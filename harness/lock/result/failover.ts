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
 * The longest time in which some job could not get its lock: that of the slowest acquire, or from an acquire that
 * failed until the next grant. In a cluster, the other shards keep granting, so only a grant after the last failure
 * ends the outage.
 */
function measureDowntimeNs({ index, plan }: LockRound, fromNs: number, untilNs: number): number {
  const calls = [...index.executions.values()]
    .flatMap(({ acquires }) => acquires)
    .flatMap(({ invoke, end }) => (invoke ? { startNs: invoke.atNs, endNs: end?.atNs ?? untilNs, end } : []))
    .filter(({ startNs, endNs }) => endNs > fromNs && startNs < untilNs)
    .map((call) => ({ ...call, startNs: Math.max(fromNs, call.startNs) }))
    .sort((a, b) => a.startNs - b.startNs);
  const hasFailed = ({ end }: (typeof calls)[number]): boolean =>
    end?.outcome !== "granted" && end?.outcome !== "refused";
  const lastFailure = calls.findLastIndex(hasFailed);
  let longestNs = 0;
  let outageStartNs: number | undefined;
  for (const [position, call] of calls.entries()) {
    if (hasFailed(call)) outageStartNs ??= call.startNs;
    longestNs = Math.max(longestNs, call.endNs - (outageStartNs ?? call.startNs));
    const mayBeOtherShard = plan.topology === "cluster" && position < lastFailure;
    if (call.end?.outcome === "granted" && !mayBeOtherShard) outageStartNs = undefined;
  }
  return longestNs;
}
