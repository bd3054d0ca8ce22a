import { scaleLinear } from "d3-scale";
import { line } from "d3-shape";
import { formatDuration, formatMs, formatNumber, MISSING_VALUE_DASH } from "../../format.ts";
import { html, type Markup, validatedSvgPathData } from "../markup.ts";
import type { SeriesName } from "../style.ts";
import {
  type ChartSize,
  chartSvg,
  countAxisScale,
  latencyScale,
  lineSwatch,
  type PlotArea,
  renderChartFigure,
  valueAxis,
} from "./figure.ts";

export interface LongRunLine {
  label: string;
  series: SeriesName;
  /** One value for each of the chart's times, or undefined where it was not measured. */
  values: readonly (number | undefined)[];
}

/** The points of a chart, in ascending order: the load time at the end of each, or the number of actions so far. */
type Points = { timesMs: readonly number[] } | { actions: readonly number[] };

export type LongRunChart = Points & {
  id: string;
  title: string;
  note: string;
  unit: "ms" | "kB" | "MB" | "jobs";
  lines: readonly LongRunLine[];
};

function describeAxis(points: Points) {
  if ("actions" in points) {
    const labels = points.actions.map((count) => formatNumber(count));
    return { title: "Actions", labels, positions: points.actions, suffix: "" };
  }
  const { timesMs } = points;
  const [unitMs, suffix] = timesMs.at(-1)! >= 3 * 3_600_000 ? [3_600_000, " h"] : [60_000, " min"];
  return {
    title: "Load time",
    labels: timesMs.map(formatDuration),
    positions: timesMs.map((ms) => ms / unitMs),
    suffix,
  };
}

/** Plots figures against the progress of a long run. Empty if nothing was measured. */
export function longRunChart(all: LongRunChart): Markup {
  const chart = { ...all, lines: all.lines.filter(({ values }) => values.some((value) => value !== undefined)) };
  const { id, title, note, unit, lines } = chart;
  const axis = describeAxis(chart);
  if (lines.length === 0) return html``;
  return renderChartFigure({
    id,
    title,
    note,
    legend: lines.map(({ label, series }) => ({ label, swatch: lineSwatch(series) })),
    draw: (size) => draw(size, chart),
    table: {
      head: [axis.title, ...lines.map(({ label }) => label)],
      rows: axis.labels.map((label, at) => [label, ...lines.map(({ values }) => formatValue(values[at], unit))]),
    },
  });
}

function formatValue(value: number | undefined, unit: LongRunChart["unit"]): string {
  if (value === undefined) return MISSING_VALUE_DASH;
  if (unit === "ms") return formatMs(value);
  return unit === "jobs" ? formatNumber(value) : `${formatNumber(value, 1)} ${unit}`;
}

/** With more points than this, dots would hide the line. */
const MAX_DOTS = 40;

function draw(size: ChartSize, chart: LongRunChart): Markup {
  const { title, unit, lines } = chart;
  const height = size.compact ? 200 : 220;
  const plot: PlotArea = { left: 62, right: size.width - 24, top: 12, bottom: height - 28 };
  const { positions, suffix } = describeAxis(chart);
  const x = scaleLinear([0, positions.at(-1)!], [plot.left, plot.right]);
  const xs = positions.map((position) => x(position));
  const measured = lines.flatMap(({ values }) => values.filter((value) => value !== undefined));
  const y = unit === "ms" ? latencyScale(measured, plot) : countAxisScale(Math.max(...measured), plot);
  const path = line<number | undefined>(
    (_, at) => xs[at]!,
    (value = 0) => y.at(value),
  )
    .defined((value) => value !== undefined)
    .digits(1);
  const ticks = x
    .ticks(size.compact ? 4 : 10)
    .map(
      (value) =>
        html`<line class="grid" x1="${x(value)}" x2="${x(value)}" y1="${plot.top}" y2="${plot.bottom}"/><text class="tick" x="${x(value)}" y="${plot.bottom + 18}" text-anchor="middle">${formatNumber(value, 2)}${suffix}</text>`,
    );
  const dot = (value: number | undefined, at: number) =>
    value !== undefined && html`<circle class="dot" cx="${xs[at]}" cy="${y.at(value)}" r="3"/>`;
  const curves = lines.map(
    ({ series, values }) =>
      html`<g class="${series}"><path class="line ${series}" d="${validatedSvgPathData(path(values))}"/>${values.length <= MAX_DOTS && values.map(dot)}</g>`,
  );
  const axis = html`<line class="axis" x1="${plot.left}" x2="${plot.right}" y1="${plot.bottom}" y2="${plot.bottom}"/>`;
  return chartSvg(size, height, `${title} over the run`, html`${valueAxis(y, plot)}${ticks}${axis}${curves}`, xs);
}
