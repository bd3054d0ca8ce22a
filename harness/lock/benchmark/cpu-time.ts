// Estimates the CPU time that a lock uses. Unlike latency, CPU time does not include the wait for a busy machine.

import type { LatencyBenchmark } from "../../results/lock-schema.ts";
import { confidenceIntervalOfRatio, type EstimateWithInterval } from "../../statistics/intervals.ts";
import { quantile, quantileConfidenceBounds, sorted } from "../../statistics/quantiles.ts";
import type { TimedLockCycle } from "./time-calls.ts";

/**
 * Each CPU time sample spans this many acquire-release cycles, so that it includes the lock's background work between
 * them.
 */
const CYCLES_PER_SAMPLE = 10;
const MIN_SAMPLES = 10;

/**
 * Compares the CPU time of an acquire and release with that of two PINGs. Uses medians, because V8 compiles in bursts.
 * Undefined if either has too few samples.
 */
export function summariseCpu(
  cycles: readonly TimedLockCycle[],
  pings: readonly TimedLockCycle[],
): LatencyBenchmark["cpu"] {
  const [lock, reference] = [estimateCycleMs(cycles), estimateCycleMs(pings)];
  return (
    lock &&
    reference && {
      cycleMs: lock.value,
      referenceMs: reference.value,
      interval: confidenceIntervalOfRatio(lock, reference),
    }
  );
}

function estimateCycleMs(cycles: readonly TimedLockCycle[]): EstimateWithInterval | undefined {
  const samplesMs = sorted([...Map.groupBy(cycles, ({ worker }) => worker).values()].flatMap(sampleWorker));
  if (samplesMs.length < MIN_SAMPLES) return undefined;
  const [low, high] = quantileConfidenceBounds(samplesMs.length, 0.5);
  const at = (share: number): number => quantile(samplesMs, share) ?? 0;
  // Give no estimate if the confidence interval reaches zero, which happens when the CPU clock is too coarse.
  return at(low) > 0 ? { value: at(0.5), interval: [at(low), at(high)] } : undefined;
}

function sampleWorker(cycles: readonly TimedLockCycle[]): number[] {
  const readingsNs = sorted(cycles.flatMap(({ workerCpuNs }) => workerCpuNs ?? []));
  const edgesNs = [...readingsNs].filter((_, index) => index % CYCLES_PER_SAMPLE === 0);
  return edgesNs.slice(1).map((endNs, index) => (endNs - edgesNs[index]!) / CYCLES_PER_SAMPLE / 1e6);
}
