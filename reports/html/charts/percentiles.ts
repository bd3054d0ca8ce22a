import { line } from "d3-shape";
import type { Latency } from "../../../harness/results/lock-schema.ts";
import { latencyAtPercentiles } from "../../../harness/statistics/histogram.ts";
import { hasEnoughSamples } from "../../../harness/statistics/quantiles.ts";
import { formatMs, formatPercentile } from "../../format.ts";
import { html, type Markup, validatedSvgPathData } from "../markup.ts";
import type { SeriesName } from "../style.ts";
import {
  type ChartFigure,
  type ChartLimit,
  type ChartSize,
  chartSvg,
  latencyScale,
  limitLines,
  lineSwatch,
  type PlotArea,
  renderChartFigure,
  valueAxis,
} from "./figure.ts";

interface SpectrumSeries {
  label: string;
  series: SeriesName;
  latency: Latency;
}

const shares = [0, 0.5, 0.9, 0.99, 0.999, 0.9999, 0.99999, 0.999999];
const shareNames = ["0", "50%", "90%", "99%", "99.9%", "99.99%", "99.999%", "99.9999%"];

/**
 * Plots latency by percentile, with one line per series. As in HdrHistogram plots, each step to the right is ten times
 * rarer.
 */
export function percentileSpectrum(
  { id, title, width = 1040 }: Pick<ChartFigure, "id" | "title" | "width">,
  all: readonly SpectrumSeries[],
  limits: readonly ChartLimit[] = [],
): Markup {
  const series = all.filter(({ latency }) => latency.count > 0);
  if (series.length === 0) return html``;
  const curves = series.map(({ latency }) => percentileCurve(latency));
  const reach = Math.max(2, ...series.map(({ latency }) => rarity(1 - 1 / (latency.count + 1))));
  const table = {
    head: ["Percentile", ...series.map(({ label }) => label)],
    rows: rowsOf(series),
  };
  return renderChartFigure({
    id,
    title,
    width,
    legend: series.map(({ label, series: name }) => ({ label, swatch: lineSwatch(name) })),
    draw: (size) => draw(size, title, series, curves, reach, limits),
    table,
  });
}

function draw(
  size: ChartSize,
  title: string,
  series: readonly SpectrumSeries[],
  curves: readonly CurvePoint[][],
  reach: number,
  limits: readonly ChartLimit[],
): Markup {
  const height = size.compact ? 246 : 316;
  const plot: PlotArea = { left: 62, right: size.width - 14, top: 12, bottom: height - 46 };
  const x = (share: number) => plot.left + (Math.min(rarity(share), reach) / reach) * (plot.right - plot.left);
  const y = latencyScale([...curves.flat().map(({ ms }) => ms), ...limits.map(({ value }) => value)], plot);
  const ticks = shares
    .map((share, index) => ({ share, name: shareNames[index] ?? "" }))
    .filter(({ share }) => share === 0 || series.some(({ latency }) => hasEnoughSamples(latency.count, share)));
  const path = line<CurvePoint>(
    (point) => x(point.share),
    (point) => y.at(point.ms),
  ).digits(1);
  const content = html`${valueAxis(y, plot)}${limitLines(limits, y, plot)}${ticks.map(({ share, name }) => html`<line class="grid" x1="${x(share)}" x2="${x(share)}" y1="${plot.top}" y2="${plot.bottom}"/><text class="tick" x="${x(share)}" y="${plot.bottom + 18}" text-anchor="${share === 0 ? "start" : "middle"}">${name}</text>`)}<text class="tick" x="${(plot.left + plot.right) / 2}" y="${plot.bottom + 36}" text-anchor="middle">share that is as fast or faster</text><line class="axis" x1="${plot.left}" x2="${plot.right}" y1="${plot.bottom}" y2="${plot.bottom}"/>${curves.map((curve, index) => html`<path class="line ${series[index]?.series ?? "s1"}" d="${validatedSvgPathData(path(curve))}"/>`)}`;
  return chartSvg(size, height, `${title}: ${summary(series)}`, content, [0.5, 0.9, 0.99, 0.999, 1].map(x));
}

function rowsOf(series: readonly SpectrumSeries[]): string[][] {
  const row = (label: string, text: (latency: Latency) => string) => [
    label,
    ...series.map(({ latency }) => text(latency)),
  ];
  return [
    row("p50", (latency) => formatPercentile(latency, "p50Ms")),
    row("p90", (latency) => formatPercentile(latency, "p90Ms")),
    row("p99", (latency) => formatPercentile(latency, "p99Ms")),
    row("p99.9", (latency) => formatPercentile(latency, "p999Ms")),
    row("Maximum", ({ maxMs }) => formatMs(maxMs)),
    ["Samples", ...series.map(({ latency }) => latency.count.toLocaleString("en-US"))],
  ];
}

function summary(series: readonly SpectrumSeries[]): string {
  return series
    .map(
      ({ label, latency }) =>
        `${label} p50 ${formatPercentile(latency, "p50Ms")}, p99 ${formatPercentile(latency, "p99Ms")}`,
    )
    .join("; ");
}

/** A quantile's position on the percentile axis: log10(1 / (1 - share)). */
function rarity(share: number): number {
  return share >= 1 ? Number.POSITIVE_INFINITY : -Math.log10(1 - share);
}

interface CurvePoint {
  /** The quantile, from 0 to 1. */
  share: number;
  ms: number;
}

const points = 140;

/**
 * The curve of a latency's percentiles, up to its maximum. Its points are evenly spaced on the axis of HdrHistogram.
 * If the histogram cannot be read, it shows the percentiles that the result gives.
 */
export function percentileCurve(latency: Latency): CurvePoint[] {
  const reach = Math.log10(latency.count + 1);
  const shares = Array.from({ length: points + 1 }, (_, index) => 1 - 10 ** (-reach * (index / points)));
  return fromHistogram(latency.hdr, shares) ?? fromFigures(latency);
}

function fromHistogram(hdr: string, shares: readonly number[]): CurvePoint[] | undefined {
  if (hdr === "") return undefined;
  try {
    const values = latencyAtPercentiles(
      hdr,
      shares.map((share) => share * 100),
    );
    if (values.length === 0) return undefined;
    return withoutRepeats(values.map(({ valueMs }, index) => ({ share: shares[index] ?? 0, ms: valueMs })));
  } catch {
    // If the stored histogram is damaged or in another format, the chart falls back to the stored percentiles.
    return undefined;
  }
}

/** Keeps only the first and the last of consecutive points with the same value. */
function withoutRepeats(curve: readonly CurvePoint[]): CurvePoint[] {
  return curve.filter(
    ({ ms }, index) =>
      index === 0 || index === curve.length - 1 || ms !== curve[index - 1]?.ms || ms !== curve[index + 1]?.ms,
  );
}

function fromFigures({ p50Ms, p90Ms, p99Ms, p999Ms, maxMs, count }: Latency): CurvePoint[] {
  const last = 1 - 1 / (count + 1);
  const known: [number, number | null][] = [
    [0, p50Ms],
    [0.5, p50Ms],
    [0.9, p90Ms],
    [0.99, p99Ms],
    [0.999, p999Ms],
    [last, maxMs],
  ];
  return known
    .filter((point): point is [number, number] => point[1] !== null && point[0] <= last)
    .map(([share, ms]) => ({ share, ms }));
}
