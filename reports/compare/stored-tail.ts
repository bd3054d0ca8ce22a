// Compares the latency percentiles of a lock in two stored results.
//
// A busy machine adds rare, long stalls, so a tail does not scale with the machine's speed as a median does. The PING
// round trips of the head's run suffer the same stalls. A tail has regressed only if neither the base's tail nor those
// stalls can account for it.

import type { LockCall } from "../../harness/results/figures/lock.ts";
import type { Latency, LatencyBenchmark } from "../../harness/results/lock-schema.ts";
import { latencyAtPercentiles, mergeLatencies } from "../../harness/statistics/histogram.ts";
import { hasEnoughSamples, quantileConfidenceBounds } from "../../harness/statistics/quantiles.ts";

/**
 * The lock calls of one round or benchmark slice, and the PING round trips sent with them. Virtual time has no PINGs.
 */
export interface LockAndPingLatencies {
  calls: Latency;
  reference: Latency | undefined;
}

export interface TailComparison {
  baseMs: number;
  headMs: number;
  /** The highest value that the base's code could plausibly have had on the head's machine. */
  expectedAtMostMs: number;
  /** The lowest plausible tail latency of the head run, given its sampling error and its variation over time. */
  headAtLeastMs: number;
}

/**
 * Compares a tail latency quantile between base and head. Undefined if either run has too few samples, or lacks a
 * histogram.
 */
export function compareTailLatency(
  baseSlices: readonly LockAndPingLatencies[],
  headSlices: readonly LockAndPingLatencies[],
  share: number,
): TailComparison | undefined {
  const [base, head] = [pool(baseSlices), pool(headSlices)];
  if (!base || !head || ![base, head].every(({ calls }) => hasEnoughSamples(calls.count, share))) return undefined;
  return {
    baseMs: quantileMs(base.calls, share),
    headMs: quantileMs(head.calls, share),
    expectedAtMostMs: Math.max(upperBoundMs(base.calls, share), explainedByMachineMs(base, head, share)),
    headAtLeastMs: boundsMs(head, headSlices, share)[0],
  };
}

/**
 * Compares one latency quantile. The head/base interval allows for sampling error, variation between slices, and
 * changes in PING latency.
 */
export function compareQuantile(
  baseSlices: readonly LockAndPingLatencies[],
  headSlices: readonly LockAndPingLatencies[],
  share: number,
  includesStalls: boolean,
): { base: number; head: number; interval: [number, number] } | undefined {
  const [base, head] = [pool(baseSlices), pool(headSlices)];
  if (!base || !head || ![base, head].every(({ calls }) => hasEnoughSamples(calls.count, share))) return undefined;
  const [baseLow, baseHigh] = boundsMs(base, baseSlices, share);
  const [headLow, headHigh] = boundsMs(head, headSlices, share);
  // Estimate the machine's speed from the PING latency at p90 or below, because there are too few PINGs for a p99.
  const pingMs = ({ reference }: LockAndPingLatencies): number =>
    reference ? quantileMs(reference, Math.min(share, 0.9)) : 0;
  const machine = pingMs(base) && pingMs(head) ? pingMs(head) / pingMs(base) : 1;
  const expectedAtMostMs = Math.max(
    baseHigh,
    baseHigh * machine,
    includesStalls ? explainedByMachineMs(base, head, share) : 0,
  );
  const interval: [number, number] = [headLow / expectedAtMostMs, headHigh / baseLow / Math.min(1, machine)];
  return { base: quantileMs(base.calls, share), head: quantileMs(head.calls, share), interval };
}

/**
 * The confidence bounds of a latency quantile, widened to be consistent with every time slice of the run. A machine
 * stall delays calls in only one slice, while slower code shows in all.
 */
const boundsMs = (
  all: LockAndPingLatencies,
  slices: readonly LockAndPingLatencies[],
  share: number,
): [low: number, high: number] => [
  Math.min(lowerBoundMs(all.calls, share), ...slices.map(({ calls }) => upperBoundMs(calls, share))),
  Math.max(upperBoundMs(all.calls, share), ...slices.map(({ calls }) => lowerBoundMs(calls, share))),
];

export const listBenchmarkSlices = (benchmark: LatencyBenchmark | undefined, call: LockCall): LockAndPingLatencies[] =>
  (benchmark?.slices ?? [])
    .map((slice) => ({
      calls: slice[call],
      reference: slice.reference[call === "acquire" ? "besideAcquire" : "besideRelease"],
    }))
    .filter(({ calls }) => calls.count > 0);

/**
 * The highest tail latency that stalls of the head's machine can explain. A call that lasts n round trips is n times as
 * likely as a PING to be hit by a stall, and can be hit n times.
 */
function explainedByMachineMs(base: LockAndPingLatencies, head: LockAndPingLatencies, share: number): number {
  if (!base.reference || !head.reference) return 0;
  const roundTrips = Math.max(1, quantileMs(base.calls, 0.5) / quantileMs(base.reference, 0.5));
  return roundTrips * upperBoundMs(head.reference, 1 - (1 - share) / roundTrips);
}

function pool(slices: readonly LockAndPingLatencies[]): LockAndPingLatencies | undefined {
  const references = slices.flatMap(({ reference }) => reference ?? []);
  const calls = slices.map((slice) => slice.calls);
  if ([...calls, ...references].some(({ hdr }) => !hdr)) return undefined;
  try {
    return { calls: mergeLatencies(calls), reference: references.length > 0 ? mergeLatencies(references) : undefined };
  } catch {
    // Skip the tail latency comparison if a histogram is damaged. The stored medians can still be compared.
    return undefined;
  }
}

const lowerBoundMs = (latency: Latency, share: number): number =>
  quantileMs(latency, quantileConfidenceBounds(latency.count, share)[0]);

const upperBoundMs = (latency: Latency, share: number): number =>
  quantileMs(latency, quantileConfidenceBounds(latency.count, share)[1]);

const quantileMs = ({ hdr }: Latency, share: number): number =>
  latencyAtPercentiles(hdr, [100 * share])[0]?.valueMs ?? 0;
