import { scaleLinear, scaleLog } from "d3-scale";
import { line } from "d3-shape";
import { hasGrowingBacklog } from "../../../harness/results/backlog.ts";
import type { SweepPoint, SweptOption } from "../../../harness/results/lock-schema.ts";
import { formatNumber } from "../../format.ts";
import { type FigureColumn, formatFigureValue, readColumn, spreadOverRounds } from "../../summary/figure-columns.ts";
import { formatSweptTick, formatSweptValue, nameSweptOption } from "../../summary/sweep.ts";
import { html, type Markup, validatedSvgPathData } from "../markup.ts";
import type { SeriesName } from "../style.ts";
import {
  type ChartLimit,
  type ChartSize,
  chartSvg,
  latencyScale,
  limitLines,
  lineSwatch,
  type PlotArea,
  renderChartFigure,
  type ValueScale,
  valueAxis,
} from "./figure.ts";

export interface SweepLine {
  label: string;
  series: SeriesName;
  /** The line's points, sorted by the swept value. */
  points: readonly SweepPoint[];
}

interface Mark {
  value: number;
  figure: number;
  range: readonly [number, number];
  isOverloaded: boolean;
}

type Curve = Omit<SweepLine, "points"> & { marks: readonly Mark[] };

/** Plots one metric against the option that `--sweep` varies, with a line for each lock or baseline. */
export function sweepChart(
  id: string,
  of: SweptOption,
  shown: FigureColumn,
  lines: readonly SweepLine[],
  limits: readonly ChartLimit[] = [],
): Markup {
  const curves = lines
    .map(({ points, ...curve }) => ({ ...curve, marks: points.flatMap((point) => markPoint(point, shown)) }))
    .filter(({ marks }) => marks.length > 0);
  if (curves.length === 0) return html``;
  const values = [...new Set(curves.flatMap(({ marks }) => marks.map(({ value }) => value)))].sort((a, b) => a - b);
  const hasRings = curves.some(({ marks }) => marks.some(({ isOverloaded }) => isOverloaded));
  const hasRanges = curves.some(({ marks }) => marks.some(({ range: [low, high] }) => low < high));
  const cell = ({ marks }: Curve, value: number) =>
    formatFigureValue(shown, marks.find((mark) => mark.value === value)?.figure);
  return renderChartFigure({
    id,
    title: shown.label,
    note: [
      hasRanges && "A vertical line goes from the lowest round to the highest.",
      hasRings && "A ring marks a step where the backlog grew.",
    ]
      .filter(Boolean)
      .join(" "),
    legend: curves.map(({ label, series }) => ({ label, swatch: lineSwatch(series) })),
    draw: (size) => draw(size, { of, shown, curves, values, limits }),
    table: {
      head: [nameSweptOption(of), ...curves.map(({ label }) => label)],
      rows: values.map((value) => [formatSweptValue(of, value), ...curves.map((curve) => cell(curve, value))]),
    },
  });
}

function markPoint(point: SweepPoint, shown: FigureColumn): Mark[] {
  const figure = readColumn(shown, point);
  if (figure === undefined) return [];
  const range = spreadOverRounds(shown, point) ?? [figure, figure];
  return [{ value: point.value, figure, range, isOverloaded: hasGrowingBacklog(point) }];
}

interface Drawn {
  of: SweptOption;
  shown: FigureColumn;
  curves: readonly Curve[];
  values: readonly number[];
  limits: readonly ChartLimit[];
}

function draw(size: ChartSize, { of, shown, curves, values, limits }: Drawn): Markup {
  const height = size.compact ? 246 : 316;
  const plot: PlotArea = { left: 62, right: size.width - 8, top: 12, bottom: height - 46 };
  // A logarithmic axis has no place for a fault that is turned off, or for a clock that is behind.
  const x = (values[0]! > 0 ? scaleLog() : scaleLinear())
    .domain([values[0]!, values.at(-1)!])
    .range([plot.left + 16, plot.right - 16]);
  const measured = curves.flatMap(({ marks }) => marks.flatMap(({ figure, range }) => [figure, ...range]));
  const heights = [...measured, ...limits.map(({ value }) => value)];
  const y = shown.unit === "ms" ? latencyScale(heights, plot) : linearScale(shown, Math.max(...heights), plot);
  const path = line<Mark>(
    ({ value }) => x(value),
    ({ figure }) => y.at(figure),
  ).digits(1);
  const ticks = withRoom(values, x).map(
    (value) =>
      html`<line class="grid" x1="${x(value)}" x2="${x(value)}" y1="${plot.top}" y2="${plot.bottom}"/><text class="tick" x="${x(value)}" y="${plot.bottom + 18}" text-anchor="middle">${formatSweptTick(of, value)}</text>`,
  );
  const drawMark = ({ value, figure, range: [low, high], isOverloaded }: Mark) =>
    html`<line class="line" x1="${x(value)}" x2="${x(value)}" y1="${y.at(low)}" y2="${y.at(high)}"/><circle class="${isOverloaded ? "ring" : "dot"}" cx="${x(value)}" cy="${y.at(figure)}" r="4"/>`;
  const lines = curves.map(
    ({ series, marks }) =>
      html`<g class="${series}"><path class="line ${series}" d="${validatedSvgPathData(path(marks))}"/>${marks.map(drawMark)}</g>`,
  );
  const axis = html`<line class="axis" x1="${plot.left}" x2="${plot.right}" y1="${plot.bottom}" y2="${plot.bottom}"/><text class="tick" x="${(plot.left + plot.right) / 2}" y="${plot.bottom + 36}" text-anchor="middle">${nameSweptOption(of)}</text>`;
  const label = `${shown.label} against ${nameSweptOption(of)}`;
  return chartSvg(
    size,
    height,
    label,
    html`${valueAxis(y, plot)}${ticks}${axis}${limitLines(limits, y, plot)}${lines}`,
    values.map(x),
  );
}

/** A linear scale from zero to at least one, the full range of a share or an index. */
function linearScale({ unit }: FigureColumn, highest: number, { top, bottom }: PlotArea): ValueScale {
  const scale = scaleLinear()
    .domain([0, Math.max(1, highest)])
    .nice(4)
    .range([bottom, top]);
  const label = (value: number) => (unit === "share" ? `${formatNumber(100 * value)}%` : formatNumber(value, 2));
  return { at: scale, ticks: scale.ticks(4).map((value) => ({ value, label: label(value) })) };
}

/** The minimum distance between axis ticks, which is the width of the longest tick label. */
const TICK_ROOM = 48;

/** Leaves out the values whose labels would touch the one before. */
function withRoom(values: readonly number[], at: (value: number) => number): number[] {
  const kept: number[] = [];
  for (const value of values) if (kept.length === 0 || at(value) - at(kept.at(-1)!) >= TICK_ROOM) kept.push(value);
  return kept;
}
