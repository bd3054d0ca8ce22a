// A lock's processor time. Unlike its latency, it does not include the wait for a busy machine.

import { groupBy } from "../../core/collections.ts";
import type { LatencyBenchmark } from "../../results/lock-schema.ts";
import { type Estimate, intervalOfRatio } from "../../statistics/intervals.ts";
import { confidenceShares, quantile, sorted } from "../../statistics/quantiles.ts";
import type { TimedCycle } from "./time-calls.ts";

/** A sample spans this many of a worker's cycles, so it includes the lock's background work between them. */
const CYCLES_PER_SAMPLE = 10;
const MIN_SAMPLES = 10;

/**
 * Compares the CPU time of an acquire and release with that of two PINGs. Uses medians, because V8 compiles in bursts. Undefined if
 * either has too few samples.
 */
export function summariseCpu(cycles: readonly TimedCycle[], pings: readonly TimedCycle[]): LatencyBenchmark["cpu"] {
  const [lock, reference] = [estimateCycleMs(cycles), estimateCycleMs(pings)];
  return (
    lock &&
    reference && { cycleMs: lock.value, referenceMs: reference.value, interval: intervalOfRatio(lock, reference) }
  );
}

function estimateCycleMs(cycles: readonly TimedCycle[]): Estimate | undefined {
  const samplesMs = sorted([...groupBy(cycles, ({ worker }) => worker).values()].flatMap(sampleWorker));
  if (samplesMs.length < MIN_SAMPLES) return undefined;
  const [low, high] = confidenceShares(samplesMs.length, 0.5);
  const at = (share: number): number => quantile(samplesMs, share) ?? 0;
  // A coarse CPU clock can report zero time for a sample.
  return at(low) > 0 ? { value: at(0.5), interval: [at(low), at(high)] } : undefined;
}

function sampleWorker(cycles: readonly TimedCycle[]): number[] {
  const readingsNs = sorted(cycles.flatMap(({ workerCpuNs }) => workerCpuNs ?? []));
  const edgesNs = [...readingsNs].filter((_, index) => index % CYCLES_PER_SAMPLE === 0);
  return edgesNs.slice(1).map((endNs, index) => (endNs - edgesNs[index]!) / CYCLES_PER_SAMPLE / 1e6);
}
