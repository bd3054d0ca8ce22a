// Words a trend: which runs it covers, and in which of them a figure began to get worse.

import type { CompareResult, Trend } from "../../harness/results/compare-schema.ts";
import { escapeAndTruncate, lowerFigureName, plural } from "../format.ts";
import { isFigureRow, listComparisonRows } from "./compare-rows.ts";

type TrendRun = Trend["runs"][number];

/** `2026-01-31 03:17` */
export const formatRunTime = ({ startedAt }: TrendRun): string =>
  escapeAndTruncate(startedAt.slice(0, 16).replace("T", " "));

export const formatRunCommit = ({ commit = "" }: TrendRun): string => escapeAndTruncate(commit.slice(0, 7));

export function describeTrendRuns({ runs }: Trend): string {
  const [oldest, newest] = [runs[0]!, runs.at(-1)!];
  return `The newest run, ${escapeAndTruncate(newest.label, 120)}, against ${plural(runs.length - 1, "earlier run")} since ${formatRunTime(oldest).slice(0, 10)}.`;
}

function nameRun({ runs }: Trend, index: number): string {
  const run = runs[index]!;
  const commit = formatRunCommit(run);
  return `run ${index + 1} of ${runs.length} (${escapeAndTruncate(run.label, 120)}, ${formatRunTime(run)}${commit && `, commit ${commit}`})`;
}

/** Names the run in which the worst change of a failed trend began. */
export function describeTrendBeginning(result: CompareResult): string | undefined {
  const { trend } = result;
  if (!trend) return undefined;
  if (trend.failuresBeganAt !== undefined) return `It began with ${nameRun(trend, trend.failuresBeganAt)}.`;
  const worst = listComparisonRows(result).find(isFigureRow);
  const { beganAt, isGradual } = trend.figures.find(({ name }) => name === worst?.metric.name) ?? {};
  if (!worst || beganAt === undefined) return undefined;
  return isGradual
    ? `Small steps in ${lowerFigureName(worst.name)} added up, beginning with ${nameRun(trend, beganAt)}.`
    : `The step came with ${nameRun(trend, beganAt)}.`;
}
