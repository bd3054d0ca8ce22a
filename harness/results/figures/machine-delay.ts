// How much of a latency in the rounds is the lock's own. The rounds share the machine with the jobs, so chance and the
// delays of the PINGs beside the calls are deducted.

import { latencyAtPercentiles } from "../../statistics/histogram.ts";
import { countExpectedAtMost } from "../../statistics/intervals.ts";
import { quantileConfidenceBounds } from "../../statistics/quantiles.ts";
import type { ArmFigures, Latency } from "../lock-schema.ts";

/** The most by which a busy machine multiplies a processor time, and the most round trips that a call has. */
export const MAX_MACHINE_FACTOR = 4;

/** How often the rounds may prove a miss by chance alone, for a lock that is exactly at its limit. */
export const FALSE_ALARM_RATE = 1e-3;

/** A stall of the machine can delay this many calls without delaying a PING, because a PING follows its call. */
const CALLS_IN_ONE_STALL = 2;

export const latencyAtMs = ({ hdr }: Latency, percentile: number): number =>
  latencyAtPercentiles(hdr, [percentile])[0]?.valueMs ?? 0;

export interface PingDelay {
  slowPingMs: number;
  /** By how much a slow PING exceeded a fast one. */
  delayMs: number;
  /** How many PINGs fit into a fast call. The machine can delay a call that often. */
  roundTrips: number;
}

export function measurePingDelay(calls: Latency, pings: Latency, percentile: number): PingDelay {
  const fastPingMs = latencyAtMs(pings, 10);
  const [, upperShare] = quantileConfidenceBounds(pings.count, percentile / 100);
  const slowPingMs = latencyAtMs(pings, 100 * upperShare);
  const roundTrips = Math.min(MAX_MACHINE_FACTOR, Math.max(1, latencyAtMs(calls, 10) / fastPingMs));
  return { slowPingMs, delayMs: slowPingMs - fastPingMs, roundTrips };
}

export interface OwnLatency {
  /** What remains of the percentile after the delay of the PINGs. */
  likelyMs: number;
  /** What remains if the machine delayed each round trip, and at least twice as much as a PING. */
  provenMs: number;
}

/** Undefined if the rounds have no calls or no PINGs. */
export function estimateOwnLatency(
  calls: Latency | undefined,
  { reference, coldCalls = 0 }: Pick<ArmFigures, "reference" | "coldCalls">,
  percentile: number,
  falseAlarmRate = FALSE_ALARM_RATE,
): OwnLatency | undefined {
  const pings = reference?.besideAcquire;
  if (!calls?.count || !pings?.count) return undefined;
  const { delayMs, roundTrips } = measurePingDelay(calls, pings, percentile);
  const withoutSlowest = (count: number): number =>
    count >= calls.count ? 0 : latencyAtMs(calls, 100 * (1 - count / calls.count));
  // How often workers start is Holdfast's choice, so the first call of each process does not raise a percentile.
  const beyond =
    percentile === 100 ? 0 : coldCalls + countExpectedAtMost(calls.count, 1 - percentile / 100, falseAlarmRate);
  return {
    likelyMs: withoutSlowest(beyond) - delayMs,
    provenMs: withoutSlowest(Math.max(beyond, CALLS_IN_ONE_STALL)) - Math.max(2, roundTrips) * delayMs,
  };
}
