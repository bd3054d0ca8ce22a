// What the failovers of one round cost a lock.

import { endOfRoundNs, faultWindows, overlapsInterval, type TimeSpan } from "../../history/fault-windows.ts";
import type { JobExecution, RecordedCall } from "../../history/round-index.ts";
import type { FailoverFigures } from "../../results/lock-schema.ts";
import { summariseLatencies } from "../../statistics/histogram.ts";
import { sum } from "../../statistics/sums.ts";
import { assumesDetectionTime, listFailovers } from "../checks/failover.ts";
import type { LockRound } from "../checks/round.ts";

/** Undefined for a baseline, and for a round without a failover. */
export function measureFailovers(round: LockRound): FailoverFigures | undefined {
  const failovers = round.isControl ? [] : listFailovers(round);
  if (failovers.length === 0) return undefined;
  const downtimesNs = failovers.map(({ serverEndedNs }, index) =>
    measureDowntimeNs(round, serverEndedNs, failovers[index + 1]?.window.startNs ?? endOfRoundNs(round.index)),
  );
  const detectionsMs = failovers.flatMap(({ loss }) => loss?.detectMs ?? []);
  return {
    downtime: summariseLatencies(downtimesNs),
    heldLocks: sum(failovers, ({ held }) => held.length),
    lostLocks: sum(failovers, ({ lost }) => lost.length),
    ...(failovers.some(({ window }) => assumesDetectionTime(window.name, window.params)) && { assumesDetection: true }),
    ...(detectionsMs.length > 0 && { detectMs: [...new Set(detectionsMs)] }),
  };
}

/** What a worker got from one acquire. `nothing` is an error, no answer, or the refusal of a lock that nobody had. */
interface Attempt extends TimeSpan {
  got: "lock" | "nothing" | "no evidence";
}

/**
 * The longest time in which some job could not get a free lock: that of the slowest acquire, or from an acquire that
 * failed until the next grant. In a cluster, the other shards keep granting, so only a grant after the last failure
 * ends the outage.
 */
function measureDowntimeNs(round: LockRound, fromNs: number, untilNs: number): number {
  const attempts = [...round.index.executions.values()]
    .flatMap((execution) =>
      execution.acquires.flatMap(
        (call) => readAttempt(round, execution, call, { startNs: fromNs, endNs: untilNs }) ?? [],
      ),
    )
    .sort((a, b) => a.startNs - b.startNs);
  const lastFailure = attempts.findLastIndex(({ got }) => got === "nothing");
  let longestNs = 0;
  let outageStartNs: number | undefined;
  for (const [position, { got, startNs, endNs }] of attempts.entries()) {
    if (got === "nothing") outageStartNs ??= startNs;
    const sinceNs = got === "no evidence" ? startNs : (outageStartNs ?? startNs);
    longestNs = Math.max(longestNs, endNs - sinceNs);
    const mayBeOtherShard = round.plan.topology === "cluster" && position < lastFailure;
    if (got === "lock" && !mayBeOtherShard) outageStartNs = undefined;
  }
  // If no grant followed, the outage has lasted at least as long as the round.
  return Math.max(longestNs, untilNs - (outageStartNs ?? untilNs));
}

/** The part of an acquire in which the lock was free and the worker was running. Undefined if there is none. */
function readAttempt(
  round: LockRound,
  execution: JobExecution,
  { invoke, end }: RecordedCall,
  period: TimeSpan,
): Attempt | undefined {
  const call = { startNs: Math.max(period.startNs, invoke?.atNs ?? period.endNs), endNs: end?.atNs ?? period.endNs };
  if (call.endNs <= period.startNs || call.startNs >= period.endNs) return undefined;
  const interruption = faultWindows(round.index).find(
    (fault) =>
      fault.effects.worker &&
      fault.workers.includes(execution.worker) &&
      overlapsInterval(fault, call.startNs, call.endNs),
  );
  const taken = listTakenPeriods(round, execution).filter((one) => overlapsInterval(one, call.startNs, call.endNs));
  const isGranted = end?.outcome === "granted";
  const endNs = Math.max(call.startNs, Math.min(call.endNs, interruption?.startNs ?? call.endNs));
  const startNs = Math.min(endNs, Math.max(call.startNs, ...taken.map((one) => one.endNs)));
  // An earlier delivery may have left its own key behind, which blocks this one job while Redis serves all others.
  const mayBeTaken = taken.length > 0 || (invoke?.attempt ?? 1) > 1;
  if (interruption || (mayBeTaken && end?.outcome === "refused")) return { startNs, endNs, got: "no evidence" };
  return { startNs, endNs, got: isGranted ? "lock" : "nothing" };
}

/**
 * When other deliveries had a job's lock: from the grant until the release, and while their commands were under way.
 * A holder that never released keeps the lock for its TTL.
 */
function listTakenPeriods(round: LockRound, execution: JobExecution): TimeSpan[] {
  const rivals = round.holdsNamed(execution.key ?? "").filter((hold) => hold.execution !== execution);
  return rivals.map(({ startNs, endNs, endedBy }) => ({
    startNs: startNs - IN_FLIGHT_NS,
    endNs: endNs + (endedBy === "release" ? IN_FLIGHT_NS : round.ttlMs * 1e6),
  }));
}

const IN_FLIGHT_NS = 100e6;
