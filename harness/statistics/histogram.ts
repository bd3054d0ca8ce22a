import { deflateSync, inflateSync } from "node:zlib";
import {
  build,
  decodeFromCompressedBase64,
  encodeIntoCompressedBase64,
  type Histogram,
  initWebAssemblySync,
} from "hdr-histogram-js";

/** A latency distribution in a result. `hdr` has the values in ns, as HdrHistogram V2, compressed, in base64. */
interface LatencySummary {
  count: number;
  /** Percentiles in ms; null when there are no values. */
  p50Ms: number | null;
  p90Ms: number | null;
  p99Ms: number | null;
  p999Ms: number | null;
  maxMs: number | null;
  hdr: string;
}

/**
 * The latency histogram's range: from 1 ns to 24 h, with three significant digits. So a value is wrong by at most 0.1
 * %. Longer values count as 24 h.
 */
const HISTOGRAM_RANGE = { lowestNs: 1, highestNs: 86_400e9, significantDigits: 3 } as const;

/** The distribution of durations in ns. */
export function summariseLatencies(valuesNs: Iterable<number>): LatencySummary {
  return withHistogram((histogram) => {
    for (const value of valuesNs) histogram.recordValue(clamp(value));
    return summaryOf(histogram);
  });
}

/** Joins several distributions into one. This loses nothing. An empty `hdr` has no values. */
export function mergeLatencies(summaries: readonly Pick<LatencySummary, "hdr">[]): LatencySummary {
  return withHistogram((sum) => {
    for (const { hdr } of summaries) if (hdr !== "") withDecoded(hdr, (part) => sum.add(part));
    return summaryOf(sum);
  });
}

/** The values at these percentiles (0 to 100), in ms. Empty if there are no values. */
export function latencyAtPercentiles(
  hdr: string,
  percentiles: readonly number[],
): { percentile: number; valueMs: number }[] {
  return withDecoded(hdr, (histogram) =>
    histogram.totalCount === 0
      ? []
      : percentiles.map((percentile) => ({ percentile, valueMs: histogram.getValueAtPercentile(percentile) / 1e6 })),
  );
}

/** How many values are at most each of these bounds, and the sum of all values. */
export function countUpTo(
  { hdr }: Pick<LatencySummary, "hdr">,
  boundsNs: readonly number[],
): { counts: number[]; sumNs: number } {
  return withDecoded(hdr, (histogram) => {
    const total = histogram.totalCount;
    // The WebAssembly histogram cannot list its buckets, so each count is found by bisecting the ranks.
    const counts = boundsNs.map((boundNs) => {
      let [low, high] = [0, total];
      while (low < high) {
        const rank = Math.ceil((low + high) / 2);
        if (histogram.getValueAtPercentile((100 * (rank - 0.5)) / total) <= boundNs) low = rank;
        else high = rank - 1;
      }
      return low;
    });
    return { counts, sumNs: histogram.mean * total };
  });
}

function clamp(valueNs: number): number {
  return Math.min(HISTOGRAM_RANGE.highestNs, Math.max(0, Math.round(valueNs)));
}

function summaryOf(histogram: Histogram): LatencySummary {
  const empty = histogram.totalCount === 0;
  const at = (percentile: number) => (empty ? null : histogram.getValueAtPercentile(percentile) / 1e6);
  return {
    count: histogram.totalCount,
    p50Ms: at(50),
    p90Ms: at(90),
    p99Ms: at(99),
    p999Ms: at(99.9),
    maxMs: at(100),
    hdr: repairHdrHistogramHeader(encodeIntoCompressedBase64(histogram)),
  };
}

/**
 * A compressed HdrHistogram has an 8-byte header (cookie and length). The conversion ratio is at byte 32 of the
 * inflated payload.
 */
const [PREFIX_BYTES, RATIO_OFFSET] = [8, 32];

/**
 * Repairs an encoded histogram for other HdrHistogram tools. hdr-histogram-js writes the header's conversion ratio as
 * the integer 1, but the format expects a double, so they read 5e-324.
 */
export function repairHdrHistogramHeader(hdr: string): string {
  const bytes = Buffer.from(hdr, "base64");
  const content = inflateSync(bytes.subarray(PREFIX_BYTES));
  content.writeDoubleBE(1, RATIO_OFFSET);
  const compressed = deflateSync(content);
  bytes.writeUInt32BE(compressed.length, 4);
  return Buffer.concat([bytes.subarray(0, PREFIX_BYTES), compressed]).toString("base64");
}

// Calls `use` with a new WebAssembly histogram, which records four times as fast as the JavaScript one. Frees it
// afterwards, because the garbage collector does not.
function withHistogram<Value>(use: (histogram: Histogram) => Value): Value {
  initWebAssemblySync();
  const histogram = build({
    lowestDiscernibleValue: HISTOGRAM_RANGE.lowestNs,
    highestTrackableValue: HISTOGRAM_RANGE.highestNs,
    numberOfSignificantValueDigits: HISTOGRAM_RANGE.significantDigits,
    bitBucketSize: 64,
    autoResize: false,
    useWebAssembly: true,
  });
  try {
    return use(histogram);
  } finally {
    histogram.destroy();
  }
}

function withDecoded<Value>(hdr: string, use: (histogram: Histogram) => Value): Value {
  initWebAssemblySync();
  const histogram = decodeFromCompressedBase64(hdr, 64, true, HISTOGRAM_RANGE.highestNs);
  try {
    return use(histogram);
  } finally {
    histogram.destroy();
  }
}
