/** The nearest-rank quantile of sorted values, or null if there are none. */
export function quantile(sorted: ArrayLike<number>, share: number): number | null {
  if (sorted.length === 0) return null;
  const rank = Math.max(1, Math.ceil(share * sorted.length));
  return sorted[Math.min(rank, sorted.length) - 1]!;
}

const MIN_SAMPLES_BEYOND = 10;

/**
 * Whether at least ten samples lie beyond the quantile: a p99 needs 1,000. With fewer, single outliers decide its
 * value.
 */
export const hasEnoughSamples = (count: number, share: number): boolean =>
  count - Math.ceil(share * count - 1e-9) >= MIN_SAMPLES_BEYOND;

/** Like `quantile`, but null if there are too few values. For example, the P99 of two values is only their maximum. */
export function tailQuantile(sorted: ArrayLike<number>, share: number): number | null {
  return hasEnoughSamples(sorted.length, share) ? quantile(sorted, share) : null;
}

/** The width of a quantile's confidence bounds, in standard errors of its rank. Two give about 95%. */
const STANDARD_ERRORS = 2;

/** The two quantile levels whose values form a distribution-free confidence interval for the given quantile. */
export function quantileConfidenceBounds(count: number, share: number): [lower: number, upper: number] {
  const margin = STANDARD_ERRORS * Math.sqrt((share * (1 - share)) / count);
  return [Math.max(0, share - margin), Math.min(1, share + margin)];
}

/** The values in ascending order, in a new array. */
export function sorted(values: Iterable<number>): Float64Array {
  return Float64Array.from(values).sort();
}

/** The arithmetic mean, or null if there are no values. */
export function mean(values: readonly number[]): number | null {
  return values.length === 0 ? null : values.reduce((sum, value) => sum + value, 0) / values.length;
}
