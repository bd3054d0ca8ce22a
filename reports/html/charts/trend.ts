import { scaleLinear } from "d3-scale";
import { line } from "d3-shape";
import type { Trend, TrendFigure } from "../../../harness/results/compare-schema.ts";
import type { RowWord } from "../../summary/compare-rows.ts";
import { formatRunCommit, formatRunTime } from "../../summary/compare-trend.ts";
import { html, type Markup, validatedSvgPathData } from "../markup.ts";
import { type ChartSize, chartSvg, type PlotArea, renderChartFigure, valueAxis } from "./figure.ts";

export interface TrendLine extends Omit<TrendFigure, "metric"> {
  word: RowWord | undefined;
  format(value: number | null): string;
}

/** Plots one figure over the runs, and marks the run in which it began to get worse. */
export function trendChart(id: string, figure: TrendLine, runs: Trend["runs"]): Markup {
  const { name, word, values, measured, beganAt, isGradual, format } = figure;
  const beginning = beganAt !== undefined && `${isGradual ? "a drift since" : "a step at"} run ${beganAt + 1}`;
  return renderChartFigure({
    id,
    title: name,
    note: [word, beginning].filter(Boolean).join(": "),
    width: 320,
    draw: (size) => draw(size, figure, runs),
    table: {
      head: ["Run", "started", "commit", ...(measured ? ["corrected", "measured"] : ["value"])],
      rows: runs.map((run, index) => [
        `run ${index + 1}`,
        formatRunTime(run),
        formatRunCommit(run) || "unknown",
        format(values[index] ?? null),
        ...(measured ? [format(measured[index] ?? null)] : []),
      ]),
    },
  });
}

function draw(size: ChartSize, { name, word, values, beganAt, format }: TrendLine, runs: Trend["runs"]): Markup {
  const height = 185;
  const plot: PlotArea = { left: 64, right: size.width - 8, top: 12, bottom: height - 55 };
  const x = scaleLinear([0, runs.length - 1], [plot.left + 8, plot.right - 8]);
  // The axis starts at zero, so that noise of a few percent does not look like a change.
  const y = scaleLinear([0, Math.max(...values.map((value) => value ?? 0)) || 1], [plot.bottom, plot.top]).nice(3);
  const ticks = y.ticks(3).filter((value) => Number.isInteger(value) || !values.every(Number.isInteger));
  const axis = valueAxis({ at: y, ticks: ticks.map((value) => ({ value, label: format(value) })) }, plot);
  const points = values.flatMap((value, run): [number, number][] => (value === null ? [] : [[x(run), y(value)]]));
  const labels = [0, runs.length - 1].map((index) => {
    const [at, anchor] = index === 0 ? [plot.left, "start"] : [plot.right, "end"];
    const run = runs[index]!;
    return html`<text class="tick" x="${at}" y="${plot.bottom + 31}" text-anchor="${anchor}">${formatRunTime(run)}</text><text class="tick" x="${at}" y="${plot.bottom + 46}" text-anchor="${anchor}">${formatRunCommit(run)}</text>`;
  });
  const numbers = scaleLinear([1, runs.length], x.range())
    .ticks(Math.min(runs.length - 1, 6))
    .filter(Number.isInteger)
    .map(
      (run) => html`<text class="tick" x="${x(run - 1)}" y="${plot.bottom + 16}" text-anchor="middle">${run}</text>`,
    );
  const axisTitle = html`<text class="tick" x="${plot.left - 6}" y="${plot.bottom + 16}" text-anchor="end">run</text>`;
  const step =
    beganAt !== undefined &&
    html`<line class="step-mark" x1="${x(beganAt)}" x2="${x(beganAt)}" y1="${plot.top}" y2="${plot.bottom}"/>`;
  const dots = points.map(([cx, cy]) => html`<circle class="effect-dot" cx="${cx}" cy="${cy}" r="4"/>`);
  const curve = html`<g class="m-${word ?? "same"}"><path class="interval" d="${validatedSvgPathData(line().digits(1)(points))}"/>${dots}</g>`;
  const xs = runs.map((_, index) => x(index));
  return chartSvg(size, height, `${name}, by run`, html`${axis}${axisTitle}${numbers}${labels}${step}${curve}`, xs);
}
