// The figures of a closed loop or a sweep, as the columns of a table or the tabs of a chart.

import type { FigureUnit } from "../../harness/results/assertion-schema.ts";
import { type Aggregate, listAggregates, readAggregate } from "../../harness/results/figures/figure.ts";
import { allLockFigures, lockFigures } from "../../harness/results/figures/lock.ts";
import { type LoadTable, type LockFigure, loadOf, sourceOfRounds } from "../../harness/results/figures/lock-figure.ts";
import type { ArmFigures, ArmResult } from "../../harness/results/lock-schema.ts";
import { formatMs, formatNumber, formatPercent, MISSING_VALUE_DASH } from "../format.ts";

export type FigureColumn = Aggregate<LockFigure>;

/** A lock or baseline, in a whole run or in one step of a sweep. */
export type MeasuredArm = ArmFigures & Pick<ArmResult, "role" | "rounds">;

export function formatFigureValue({ unit }: { unit: FigureUnit }, value: number | undefined): string {
  if (value === undefined) return MISSING_VALUE_DASH;
  if (unit === "ms") return formatMs(value);
  if (unit === "share") return formatPercent(value);
  if (unit === "index") return value.toFixed(3);
  const number = formatNumber(value, value >= 100 ? 0 : value >= 10 ? 1 : 2);
  return unit === "times" || unit === "bytes" ? `${number} ${unit}` : number;
}

/** A column shows a median of any number of samples, and a higher percentile only with enough. */
export const readColumn = (column: FigureColumn, arm: MeasuredArm): number | undefined =>
  readAggregate(column, sourceOfRounds(arm, arm), column.percentile === "p50" ? 1 : undefined);

export const formatColumn = (column: FigureColumn, arm: MeasuredArm): string =>
  formatFigureValue(column, readColumn(column, arm));

/** Splits a column's label in the middle, for a heading of two lines. */
export function splitLabel({ label }: FigureColumn): { small: string; text: string } {
  const words = label.split(" ");
  const middle = /^(p\d+|max)$/.test(words.at(-1)!) ? words.length - 1 : Math.floor(words.length / 2);
  return { small: words.slice(0, middle).join(" "), text: words.slice(middle).join(" ") };
}

/** Every column that the list of figures assigns to a table. */
export const listColumns = (table: LoadTable): FigureColumn[] =>
  allLockFigures.flatMap((figure) => {
    const shown = figure.tables?.[table];
    return listAggregates(figure).filter(({ percentile }) => shown === true || shown?.includes(percentile!));
  });

/** The columns for this kind of load that have a value. */
export function chooseColumns(arms: readonly MeasuredArm[], hasFaults = false): FigureColumn[] {
  const table = hasFaults ? "faults" : arms[0] ? loadOf(arms[0]) : "jobs";
  // If no job waited for its lock, that wait is only the acquire call.
  const redundant = arms.some(({ jobs }) => jobs.skipped > 0) ? lockFigures.acquireInRounds : lockFigures.grant;
  return listColumns(table).filter(
    (column) =>
      !(table === "jobs" && column.figure === redundant) && arms.some((arm) => readColumn(column, arm) !== undefined),
  );
}

/** The minimum samples for one round's p99. It is lower than for a reported p99, because it only feeds a range. */
const MIN_SAMPLES_FOR_ROUND_P99 = 100;

/** The lowest and the highest value of the rounds. Undefined: no round has the figure. */
export function spreadOverRounds(column: FigureColumn, arm: MeasuredArm): [number, number] | undefined {
  const minSamples = column.percentile === "p99" ? MIN_SAMPLES_FOR_ROUND_P99 : 1;
  const values = arm.rounds.flatMap((round) => readAggregate(column, sourceOfRounds(round, arm), minSamples) ?? []);
  return values.length === 0 ? undefined : [Math.min(...values), Math.max(...values)];
}
