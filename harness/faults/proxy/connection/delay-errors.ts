import { build } from "hdr-histogram-js";

const longestErrorNs = 60_000_000_000;

/**
 * A histogram of the proxy's delay accuracy: the actual write time minus the intended one (read time plus requested
 * delay).
 */
export class DelayErrors {
  private readonly histogramNs = build({
    lowestDiscernibleValue: 1,
    highestTrackableValue: longestErrorNs,
    numberOfSignificantValueDigits: 3,
    useWebAssembly: false,
  });

  record(errorMs: number): void {
    this.histogramNs.recordValue(Math.max(0, Math.min(longestErrorNs, Math.round(errorMs * 1e6))));
  }

  get summary(): { count: number; p50Ms: number; p99Ms: number; maxMs: number } {
    const atMs = (percentile: number) => this.histogramNs.getValueAtPercentile(percentile) / 1e6;
    const { totalCount, maxValue } = this.histogramNs;
    return { count: totalCount, p50Ms: atMs(50), p99Ms: atMs(99), maxMs: maxValue / 1e6 };
  }

  reset(): void {
    this.histogramNs.reset();
  }
}
