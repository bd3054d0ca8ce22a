// A small summary of latencies that can be merged. An HdrHistogram is more precise, but encoding one takes about 1 ms,
// and a chart needs hundreds.
import { sum } from "./sums.ts";

export interface RankSample {
  /** How many latencies the sample represents. */
  count: number;
  /** The latencies at evenly spaced ranks. A small sample has all of them. */
  valuesMs: number[];
}

/** With this many values, a merged median is between the 47th and the 53rd percentile. */
const MAX_VALUES = 20;

/** @param readMs returns the latencies at the given quantiles, which are between 0 and 1 */
export function sampleByRank(count: number, readMs: (shares: number[]) => number[]): RankSample | undefined {
  if (count === 0) return undefined;
  const length = Math.min(count, MAX_VALUES);
  const shares = Array.from({ length }, (_, index) => (index + 0.5) / length);
  return { count, valuesMs: readMs(shares).map((ms) => Number(ms.toPrecision(4))) };
}

/** The median of all latencies that the samples represent, or null if there are none. */
export function medianOfSamples(samples: readonly RankSample[]): number | null {
  const weighted = samples.flatMap(({ count, valuesMs }) =>
    valuesMs.map((ms) => ({ ms, weight: count / valuesMs.length })),
  );
  let remaining = sum(samples, ({ count }) => count) / 2;
  for (const { ms, weight } of weighted.sort((a, b) => a.ms - b.ms)) {
    remaining -= weight;
    if (remaining <= 0) return ms;
  }
  return null;
}
