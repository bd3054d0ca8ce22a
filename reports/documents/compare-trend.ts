// The section of a trend's report that follows each deciding figure over the runs.

import type { Trend } from "../../harness/results/compare-schema.ts";
import { type ReportSection, type ReportTable, repeatColumn } from "../document.ts";
import { escapeAndTruncate, formatNumber } from "../format.ts";
import { type TrendLine, trendChart } from "../html/charts/trend.ts";
import { html } from "../html/markup.ts";
import { type FigureRow, formatFigure } from "../summary/compare-rows.ts";
import { formatRunCommit, formatRunTime } from "../summary/compare-trend.ts";

/** The most figures that get a column in the table of runs. */
const MAX_COLUMNS = 3;

export function trendSection(trend: Trend, rows: readonly FigureRow[], isVirtual: boolean): ReportSection {
  const figures = rows.flatMap(({ name, word, metric }): TrendLine[] => {
    const figure = trend.figures.find((one) => one.name === metric.name);
    // A figure that was too noisy to decide this time is still worth following, unless it only informs.
    const isDeciding = word !== undefined || (metric.gated && metric.evidence !== "benchmark");
    return figure && isDeciding ? [{ ...figure, name, word, format: (value) => formatFigure(metric, value) }] : [];
  });
  const defects: TrendLine = {
    name: "Defects",
    values: trend.defects,
    beganAt: trend.failuresBeganAt,
    word: trend.failuresBeganAt === undefined ? "same" : "worse",
    format: formatNumber,
  };
  const lines = defects.word === "worse" ? [defects, ...figures] : [...figures, defects];
  const constant = lines.filter((line) => line !== defects && new Set(line.values).size === 1);
  const varying = lines.filter((line) => !constant.includes(line));
  const draw = (some: readonly TrendLine[]) => ({
    picture: () =>
      html`<div class="triple">${some.map((line) => trendChart(`trend-${lines.indexOf(line)}`, line, trend.runs))}</div>`,
  });
  return {
    id: "trend",
    title: "Over the runs",
    ...(!isVirtual && { lead: "Each timing is corrected for the speed of the newest run's machine." }),
    blocks: [
      draw(varying),
      ...(constant.length > 0
        ? [{ details: `Equal in every run (${constant.length})`, blocks: [draw(constant)] }]
        : []),
      { table: runTable(trend, varying.slice(0, MAX_COLUMNS)) },
    ],
  };
}

const runTable = ({ runs }: Trend, lines: readonly TrendLine[]): ReportTable => ({
  head: ["Run", ...lines.map(({ name }) => name), "Started (UTC)", "Commit", "Result"],
  align: ["left", ...repeatColumn("right", lines.length), "left", "left", "text"],
  rows: runs.map((run, index) => [
    String(index + 1),
    ...lines.map(({ values, format, beganAt }) => ({
      text: format(values[index] ?? null),
      tone: index === beganAt ? ("bad" as const) : ("plain" as const),
    })),
    formatRunTime(run),
    formatRunCommit(run),
    escapeAndTruncate(run.label, 120),
  ]),
});
