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

export interface LongRunChart {
  id: string;
  title: string;
  note: string;
  unit: "ms" | "MB" | "jobs";
  /** The load time at the end of each point, in ascending order. */
  timesMs: readonly number[];
  lines: readonly LongRunLine[];
}

/** Plots figures against the load time of a long run. Empty if nothing was measured. */
export function longRunChart(all: LongRunChart): Markup {
  const chart = { ...all, lines: all.lines.filter(({ values }) => values.some((value) => value !== undefined)) };
  const { id, title, note, unit, timesMs, lines } = chart;
  if (lines.length === 0) return html``;
  return renderChartFigure({
    id,
    title,
    note,
    legend: lines.map(({ label, series }) => ({ label, swatch: lineSwatch(series) })),
    draw: (size) => draw(size, chart),
    table: {
      head: ["Load time", ...lines.map(({ label }) => label)],
      rows: timesMs.map((ms, at) => [formatDuration(ms), ...lines.map(({ values }) => formatValue(values[at], unit))]),
    },
  });
}

function formatValue(value: number | undefined, unit: LongRunChart["unit"]): string {
  if (value === undefined) return MISSING_VALUE_DASH;
  if (unit === "ms") return formatMs(value);
  return unit === "MB" ? `${formatNumber(value, 1)} MB` : formatNumber(value);
}

/** With more points than this, dots would hide the line. */
const MAX_DOTS = 40;

function draw(size: ChartSize, { title, unit, timesMs, lines }: LongRunChart): Markup {
  const height = size.compact ? 200 : 220;
  const plot: PlotArea = { left: 62, right: size.width - 24, top: 12, bottom: height - 28 };
  const endMs = timesMs.at(-1)!;
  const [unitMs, unitName] = endMs >= 3 * 3_600_000 ? [3_600_000, "h"] : [60_000, "min"];
  const x = scaleLinear([0, endMs / unitMs], [plot.left, plot.right]);
  const xs = timesMs.map((ms) => x(ms / unitMs));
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
        html`<line class="grid" x1="${x(value)}" x2="${x(value)}" y1="${plot.top}" y2="${plot.bottom}"/><text class="tick" x="${x(value)}" y="${plot.bottom + 18}" text-anchor="middle">${formatNumber(value, 2)} ${unitName}</text>`,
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
