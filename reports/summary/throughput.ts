import type { PeakThroughputSamples } from "../../harness/results/lock-schema.ts";
import { ratioMargin95 } from "../../harness/statistics/intervals.ts";
import { mean } from "../../harness/statistics/quantiles.ts";
import { formatNumber } from "../format.ts";

/** Peak jobs per second with and without the lock, and the relative change. */
export interface Throughput {
  withLock: number;
  withoutLock: number;
  /** The relative throughput change that the lock causes: withLock / withoutLock - 1. */
  change: number;
  /**
   * The 95% confidence interval of the throughput change. Undefined if there is only one sample with the lock and one
   * without.
   */
  interval: readonly [low: number, high: number] | undefined;
}

/** Averages the throughput samples taken with and without the lock. Undefined if no job completed without the lock. */
export function summariseThroughput(slices: PeakThroughputSamples): Throughput | undefined {
  const [withLock, withoutLock] = [mean(slices.withLock), mean(slices.withoutLock)];
  if (withLock === null || !withoutLock) return undefined;
  const ratio = withLock / withoutLock;
  const margin = ratioMargin95(slices.withLock, slices.withoutLock);
  const figures = { withLock, withoutLock, change: ratio - 1 };
  return {
    ...figures,
    interval: margin === undefined ? undefined : [Math.max(0, ratio - margin) - 1, ratio + margin - 1],
  };
}

/** Formats the lock's effect on throughput, such as "−24% (95% CI −31 to −18)". */
export function describeThroughputChange({ change, interval }: Throughput): string {
  const signed = (share: number) => `${share < 0 ? "−" : "+"}${formatNumber(Math.abs(100 * share))}`;
  return `${signed(change)}%${interval ? ` (95% CI ${interval.map(signed).join(" to ")})` : ""}`;
}

/** Rounds a throughput to two significant digits, because a measurement of a few seconds supports no more. */
export const formatJobsPerSecond = (rate: number | undefined): string =>
  formatNumber(rate && Number(rate.toPrecision(2)));
