import type { FullLoadSlices } from "../../harness/results/lock-schema.ts";
import { studentT975 } from "../../harness/statistics/intervals.ts";
import { mean } from "../../harness/statistics/quantiles.ts";
import { sum } from "../../harness/statistics/sums.ts";
import { formatNumber } from "../format.ts";

/** Jobs a second at full load, and what the lock changes. */
export interface Throughput {
  withLock: number;
  withoutLock: number;
  /** withLock / withoutLock - 1. */
  change: number;
  /** The 95 % interval of the change. Undefined: there is only one pair of slices. */
  interval: readonly [low: number, high: number] | undefined;
}

/** The interval is that of a ratio of two means from paired values, by Student's t. Undefined: no job was done without the lock. */
export function summariseThroughput(slices: FullLoadSlices): Throughput | undefined {
  const [withLock, withoutLock] = [mean(slices.withLock), mean(slices.withoutLock)];
  if (withLock === null || !withoutLock) return undefined;
  const ratio = withLock / withoutLock;
  const residuals = slices.withLock.map((rate, pair) => rate - ratio * (slices.withoutLock[pair] ?? withoutLock));
  const pairs = residuals.length;
  const figures = { withLock, withoutLock, change: ratio - 1 };
  if (pairs < 2) return { ...figures, interval: undefined };
  const error = Math.sqrt(sum(residuals, (residual) => residual ** 2) / (pairs - 1) / pairs) / withoutLock;
  const half = studentT975(pairs - 1) * error;
  return { ...figures, interval: [Math.max(0, ratio - half) - 1, ratio + half - 1] };
}

/** "−24% (95% CI −31 to −18)". */
export function describeThroughputChange({ change, interval }: Throughput): string {
  const signed = (share: number) => `${share < 0 ? "−" : "+"}${formatNumber(Math.abs(100 * share))}`;
  return `${signed(change)}%${interval ? ` (95% CI ${interval.map(signed).join(" to ")})` : ""}`;
}

/** A measurement of a few seconds supports only two significant digits. */
export const formatJobsPerSecond = (rate: number | undefined): string =>
  formatNumber(rate && Number(rate.toPrecision(2)));
