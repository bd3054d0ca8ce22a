import type { Latency } from "../../harness/results/lock-schema.ts";
import { latencyAtPercentiles } from "../../harness/statistics/histogram.ts";

/** Several latency distributions in the same bins. The bins have equal widths on a logarithmic axis. */
export interface LatencyBins {
  /** The bin edges, so one more entry than there are bins. */
  edgesMs: number[];
  /** For each distribution: the share of its values in each bin. */
  shares: number[][];
}

/** Larger distributions are sampled at this many evenly spaced ranks, which makes each bin's share accurate to 0.1%. */
const MOST_RANKS = 1_000;
/** The bins span at least this factor, so that nearly equal values do not look far apart. */
const LEAST_SPAN = 4;
const SHORTEST_MS = 0.001;

/** Sorts latency distributions into shared logarithmic bins. Undefined if none has readable values. */
export function binLatencies(latencies: readonly Latency[], bins: number): LatencyBins | undefined {
  const values = latencies.map(readValuesMs);
  const all = values.flat();
  if (all.length === 0) return undefined;
  const [lowest, highest] = [Math.min(...all), Math.max(...all)];
  const margin = Math.sqrt(Math.max(1, (LEAST_SPAN * lowest) / highest));
  const fromMs = lowest / margin;
  const step = Math.log((highest * margin) / fromMs) / bins;
  const binOf = (ms: number) => Math.min(bins - 1, Math.floor(Math.log(ms / fromMs) / step));
  return {
    edgesMs: Array.from({ length: bins + 1 }, (_, edge) => fromMs * Math.exp(edge * step)),
    shares: values.map((own) => {
      const counts = Array<number>(bins).fill(0);
      for (const ms of own) counts[binOf(ms)]! += 1;
      return counts.map((count) => count / Math.max(1, own.length));
    }),
  };
}

function readValuesMs({ hdr, count }: Latency): number[] {
  const ranks = Math.min(count, MOST_RANKS);
  const percentiles = Array.from({ length: ranks }, (_, rank) => (100 * (rank + 0.5)) / ranks);
  try {
    return latencyAtPercentiles(hdr, percentiles).map(({ valueMs }) => Math.max(valueMs, SHORTEST_MS));
  } catch {
    // Omit the chart data if the stored histogram is missing or damaged. The stored percentiles remain valid.
    return [];
  }
}

const LEVELS = "▁▂▃▄▅▆▇█";

/** A histogram as one line of text. A dot is an empty bin. */
export function formatTextHistogram(shares: readonly number[]): string {
  const most = Math.max(...shares);
  return shares.map((share) => (share === 0 ? "·" : LEVELS[Math.ceil(LEVELS.length * (share / most)) - 1])).join("");
}
