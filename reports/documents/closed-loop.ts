import type { ArmResult, LockResult } from "../../harness/results/lock-schema.ts";
import { type ReportSection, type ReportTable, repeatColumn } from "../document.ts";
import { formatDuration, formatMs, formatNumber, joinWithAnd, plural } from "../format.ts";
import { dotPlotWithRanges } from "../html/charts/bars.ts";
import { renderTabGroup } from "../html/components.ts";
import { findBottleneck } from "../summary/bottleneck.ts";
import {
  chooseColumns,
  type FigureColumn,
  formatColumn,
  formatFigureValue,
  readColumn,
  spreadOverRounds,
} from "../summary/figure-columns.ts";
import { lockColumnHeading } from "../summary/lock-figures.ts";
import { listWaiterNotes } from "../summary/long-use.ts";

// The parts of a report that only `--rate max` has.

/** Builds the results table of `--rate max`, with a row for each metric and a column for each lock. */
export function closedLoopTable({ arms }: LockResult): ReportTable {
  return {
    head: ["", ...arms.map(lockColumnHeading)],
    align: ["left", ...repeatColumn("right", arms.length)],
    rows: chooseColumns(arms).map((figure) => [figure.label, ...arms.map((arm) => formatColumn(figure, arm))]),
  };
}

/** The explanatory notes below the `--rate max` table. */
export function explainClosedLoop(result: LockResult): string[] {
  const { arms, plan } = result;
  if (!plan.hotKeys) return [...describeBenchmarkConditions(result), ...nameBottlenecks(result)];
  return [
    describeCeiling(result),
    ...describeRetries(arms, plan.hotKeys.retryAfterMs),
    ...nameUnfair(arms),
    ...listWaiterNotes(result),
    ...nameEmptyRounds(arms),
    ...nameBottlenecks(result),
  ];
}

/** Describes the benchmark conditions. */
export function describeBenchmarkConditions({ arms }: LockResult): string[] {
  // Omit the note on command batching for a result without machine usage, because its run batched only the
  // built-in locks.
  if (arms.some(({ machine }) => machine === undefined)) return [];
  return [
    "For every lock in JavaScript, commands from the same event loop iteration are batched into one socket write. An application that writes each command separately may reach a lower rate.",
  ];
}

function describeCeiling({ arms, plan }: LockResult): string {
  const heldMs = arms.flatMap(({ hotKeys }) => hotKeys?.meanHoldMs ?? []);
  const range = [...new Set([Math.min(...heldMs), Math.max(...heldMs)].map(formatMs))].join(" to ");
  const measured =
    heldMs.length === 0
      ? ""
      : ` Because timers fire late, holding the lock for ${formatDuration(plan.hotKeys?.holdMs)} actually took ${range}.`;
  return `The ceiling is the theoretical maximum acquisition rate, with no delay between one holder and the next.${measured}`;
}

/** Describes the workers' retry policy, if any lock needed retries. */
export function describeRetries(
  arms: readonly Pick<ArmResult, "name" | "role" | "lock" | "hotKeys">[],
  afterMs: number,
): string[] {
  const retried = new Set(arms.filter(({ hotKeys }) => hotKeys?.retries).map(lockColumnHeading));
  if (retried.size === 0) return [];
  const pause = `${formatDuration(0.5 * afterMs)} to ${formatDuration(1.5 * afterMs)}`;
  return [
    `If acquire returns without the lock, the worker retries after a random ${pause} (--retry-after). Waiting inside an acquire call does not count as a retry.`,
  ];
}

/** The Jain index below which a lock is reported as unfair. It is equivalent to starving a fifth of the workers. */
const UNFAIR = 0.8;

function nameUnfair(arms: readonly ArmResult[]): string[] {
  const unfair = arms.filter(({ hotKeys }) => (hotKeys?.fairness ?? 1) < UNFAIR);
  if (unfair.length > 3)
    return [`Unfair, with a fairness index below ${UNFAIR}: ${joinWithAnd(unfair.map(lockColumnHeading))}.`];
  return unfair.map((arm) => {
    const share = `${formatNumber(100 * (arm.hotKeys?.fairness ?? 0))}%`;
    return `${lockColumnHeading(arm)} was unfair: its fairness index is the same as if only ${share} of the workers ever got the lock. One worker waited at least ${formatMs(arm.hotKeys?.longestStarvationMs)}.`;
  });
}

/** Reports rounds in which the workers blocked each other completely, which the mean over all rounds would hide. */
function nameEmptyRounds(arms: readonly ArmResult[]): string[] {
  return arms.flatMap((arm) => {
    const empty = arm.rounds.filter(({ cyclesPerSecond }) => cyclesPerSecond === 0).length;
    if (empty === 0) return [];
    return `With ${lockColumnHeading(arm)}, no worker acquired and released the lock in ${formatNumber(empty)} of ${plural(arm.rounds.length, "round")}.`;
  });
}

function nameBottlenecks({ arms, plan }: LockResult): string[] {
  const limited = arms.flatMap((arm) => {
    const bottleneck = findBottleneck(arm, plan.hotKeys?.holdMs);
    return bottleneck ? [{ ...bottleneck, name: lockColumnHeading(arm) }] : [];
  });
  return [...Map.groupBy(limited, ({ what }) => what)].map(([what, own]) => {
    const names = own.length > 3 ? plural(own.length, "lock") : joinWithAnd(own.map(({ name }) => name));
    const example = own.length > 1 ? `with ${own[0]!.name}, ` : "";
    return `The ${what} was the bottleneck for ${names}: ${example}${own[0]!.why}.`;
  });
}

/** Builds the chart section of a `--rate max` report, with one chart per metric that compares all locks. */
export function closedLoopSection({ arms }: LockResult): ReportSection {
  const chart = (figure: FigureColumn) => ({
    title: figure.label,
    content: dotPlotWithRanges({
      title: `${figure.label}, ${figure.better} is better`,
      note: "Dot: all rounds together. Line: from the lowest round to the highest.",
      format: (value) => formatFigureValue(figure, value),
      rows: arms.flatMap((arm) => {
        const value = readColumn(figure, arm);
        return value === undefined ? [] : { name: lockColumnHeading(arm), value, range: spreadOverRounds(figure, arm) };
      }),
    }),
  });
  return {
    id: "locks",
    title: "Lock by lock",
    blocks: [{ picture: () => renderTabGroup("figure-of", chooseColumns(arms).map(chart)) }],
  };
}
