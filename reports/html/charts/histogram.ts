import type { Latency } from "../../../harness/results/lock-schema.ts";
import { formatMs, formatPercent, formatPercentile } from "../../format.ts";
import { binLatencies, type LatencyBins } from "../../summary/histogram.ts";
import { html, type Markup, validatedSvgPathData } from "../markup.ts";
import type { SeriesName } from "../style.ts";
import {
  areaSwatch,
  type ChartFigure,
  type ChartLimit,
  type ChartSize,
  chartSvg,
  countAxisScale,
  latencyScale,
  type PlotArea,
  renderChartFigure,
  valueAxis,
} from "./figure.ts";

export interface HistogramSeries {
  label: string;
  series: SeriesName;
  latency: Latency;
  /** Extra legend text, shown after the p50. */
  more?: string;
  /** True if a table beside the chart states the p50. */
  hidesMedian?: boolean;
}

/** The width of a chart that stands beside two others. */
export const CARD_WIDTH = 320;

const BINS = 28;
const HEIGHT = 164;
const TICKS_APART_PX = 52;

/** Overlaid latency histograms on one logarithmic axis. Each is normalized, so their sample counts may differ. */
export function latencyHistogram(
  { id, title, note, width = 1040 }: Pick<ChartFigure, "id" | "title" | "note" | "width">,
  all: readonly HistogramSeries[],
  limits: readonly ChartLimit[] = [],
): Markup {
  const series = all.filter(({ latency }) => latency.count > 0);
  const bins = binLatencies(
    series.map(({ latency }) => latency),
    BINS,
  );
  if (!bins) return html``;
  const described = series.map(({ label, latency, more, hidesMedian }) =>
    hidesMedian ? label : `${label}: p50 ${formatPercentile(latency, "p50Ms")}${more ? `, ${more}` : ""}`,
  );
  return renderChartFigure({
    id,
    title,
    note,
    width,
    legend: series.map(({ series: name }, index) => ({
      label: described[index]!,
      swatch: areaSwatch(`histogram ${name}`),
    })),
    draw: (size) => draw(size, `${title}. ${described.join("; ")}`, series, bins, limits),
    table: {
      head: ["Up to", ...series.map(({ label }) => label)],
      rows: bins.edgesMs
        .slice(1)
        .map((ms, bin) => [formatMs(ms), ...bins.shares.map((own) => formatPercent(own[bin]))]),
    },
  });
}

function draw(
  size: ChartSize,
  label: string,
  series: readonly HistogramSeries[],
  { edgesMs, shares }: LatencyBins,
  limits: readonly ChartLimit[],
): Markup {
  // The right margin has room for half of a label, which is centred on its tick.
  const plot: PlotArea = { left: 40, right: size.width - TICKS_APART_PX / 2, top: 20, bottom: HEIGHT - 38 };
  // `latencyScale` is vertical, so pass the left and right edges as its bottom and top.
  const x = latencyScale([...edgesMs, ...limits.map(({ value }) => value)], {
    ...plot,
    bottom: plot.left,
    top: plot.right,
  });
  const percent = countAxisScale(100 * Math.max(...shares.flat()), plot, 3);
  const y = { ...percent, ticks: percent.ticks.map(({ value }) => ({ value, label: `${value}%` })) };
  const xs = edgesMs.map(x.at);
  const outlines = shares.map((own, index) => {
    const steps = own.map((share, bin) => `V${y.at(100 * share).toFixed(1)}H${xs[bin + 1]!.toFixed(1)}`).join("");
    return html`<path class="histogram ${series[index]!.series}" d="${validatedSvgPathData(`M${xs[0]!.toFixed(1)} ${plot.bottom}${steps}V${plot.bottom}`)}"/>`;
  });
  let lastX = Number.NEGATIVE_INFINITY;
  const ticks = x.ticks.flatMap(({ value, label: text }) => {
    if (x.at(value) - lastX < TICKS_APART_PX) return [];
    lastX = x.at(value);
    return html`<line class="axis" x1="${lastX}" x2="${lastX}" y1="${plot.bottom}" y2="${plot.bottom + 4}"/><text class="tick" x="${lastX}" y="${plot.bottom + 18}" text-anchor="middle">${text}</text>`;
  });
  const axis = html`<line class="axis" x1="${plot.left}" x2="${plot.right}" y1="${plot.bottom}" y2="${plot.bottom}"/>`;
  const titles = html`<text class="label" x="0" y="12">Share of calls</text><text class="label" x="${(plot.left + plot.right) / 2}" y="${HEIGHT - 4}" text-anchor="middle">Latency (log scale)</text>`;
  const marks = limits.map(({ value, label: text }, index) => {
    const at = x.at(value);
    const isOnRight = at > (plot.left + plot.right) / 2;
    return html`<line class="limit" x1="${at}" x2="${at}" y1="${plot.top}" y2="${plot.bottom}"/><text class="label" x="${at + (isOnRight ? -4 : 4)}" y="${plot.top + 12 + 14 * index}" text-anchor="${isOnRight ? "end" : "start"}">${text}</text>`;
  });
  const middles = xs.slice(1).map((right, bin) => (xs[bin]! + right) / 2);
  return chartSvg(size, HEIGHT, label, html`${valueAxis(y, plot)}${outlines}${marks}${axis}${ticks}${titles}`, middles);
}
