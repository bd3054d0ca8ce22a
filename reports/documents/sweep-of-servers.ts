// The report of `--sweep topology` and `--sweep redis-bin`: the figures of an ordinary run, with a column for each
// choice of servers. It ranks nothing, so only a check or a limit can fail.

import { allLockFigures, hasFigure } from "../../harness/results/figures/lock.ts";
import {
  collectLockMeasurements,
  isClosedLoop,
  type LockFigure,
  type LockMeasurements,
  loadOf,
  MEASUREMENT_PHASES,
} from "../../harness/results/figures/lock-figure.ts";
import type { LockResult, ParameterSweep, SweepPoint } from "../../harness/results/lock-schema.ts";
import { type ReportBlock, type ReportDocument, type ReportTable, repeatColumn, type TableCell } from "../document.ts";
import { escapeAndTruncate, formatRunDuration } from "../format.ts";
import { assertionTable } from "../summary/assertions.ts";
import { findBottleneck } from "../summary/bottleneck.ts";
import { describeMeasurementPhase, warnOfFailedCalls, warnOfStalls } from "../summary/lock-benchmarks.ts";
import { explainBacklog, lockColumnHeading } from "../summary/lock-figures.ts";
import { propertyDisplayName } from "../summary/properties.ts";
import { describeSweep, formatSweepPoint } from "../summary/sweep.ts";
import { buildLockReport } from "./lock.ts";
import { indent, rowsOf } from "./lock-metric-table.ts";
import { stageTables } from "./lock-stages.ts";

/** One lock on one choice of servers. */
interface Column {
  point: SweepPoint;
  servers: string;
  /** Its `result` is what a run of only this lock on these servers would have stored. */
  from: LockMeasurements;
}

function listColumns(whole: LockResult, { of, points }: ParameterSweep): Column[] {
  const locks = points.filter(({ role }) => role === "lock");
  return [...Map.groupBy(locks, ({ name }) => name).values()].flat().map((point) => {
    const { topology = whole.topology, faults = [], latency, fullLoad } = point.servers ?? {};
    const arm = { ...point, seriesStepMs: 0, series: [] };
    const benchmarks = { latency: latency && [latency], fullLoad: fullLoad && [fullLoad] };
    const result = { ...whole, ...benchmarks, topology, faults, arms: [arm], sweep: undefined };
    return { point, servers: formatSweepPoint(of, point), from: collectLockMeasurements(result, arm) };
  });
}

export function buildServerSweepReport(result: LockResult, sweep: ParameterSweep): ReportDocument {
  const { seed, durationMs, status } = result;
  const usual = buildLockReport(result);
  const columns = listColumns(result, sweep);
  const stored = columns.find(({ point }) => point.value === sweep.stored);
  const history = stored && status !== "passed" ? ` The stored plan and history cover only ${stored.servers}.` : "";
  const ofEach = (describe: (column: Column) => readonly string[]): string[] =>
    columns.flatMap((column) => describe(column).map((text) => `With ${column.servers}: ${text}`));
  const notes = [...ofEach(({ from }) => explainBacklog(from.result)), ...ofEach(nameBottleneck)];
  const table = tableOf(columns, isOnScreen);
  const detailed = tableOf(columns, () => true);
  const stages = columns.flatMap(({ servers, from }): ReportBlock[] =>
    stageTables(from.result).flatMap((block) => [`With ${servers}:`, block]),
  );
  const blocksOf = (one: ReportTable | undefined): ReportBlock[] => (one ? [{ table: one }] : []);
  const figures = [...blocksOf(table), ...stages, ...blocksOf(assertionTable(result))];
  return {
    ...usual,
    kind: "sweep",
    setting: `${escapeAndTruncate(describeSweep(result, sweep), 400)}, seed ${seed}, ${formatRunDuration(durationMs)}.${history}`,
    charts: undefined,
    figures: table,
    figureNotes: notes,
    warnings: [
      ...(usual.warnings ?? []),
      ...ofEach(({ from }) => [...warnOfFailedCalls(from.result), ...warnOfStalls(from.result)]),
    ],
    terminalSummary: { figures, notes, isForEveryVerdict: true },
    sections: [
      ...usual.sections.filter(({ id }) => id === "findings"),
      { id: "stages", title: "Stages of the load", blocks: stages },
      { id: "table", title: "Every figure", notInTerminal: true, blocks: blocksOf(detailed) },
    ],
  };
}

/** The figures that the screen of an ordinary run has. */
const isOnScreen = (figure: LockFigure, from: LockMeasurements): boolean =>
  Boolean(isClosedLoop(from.result) ? figure.tables?.[loadOf(from.arm)] : figure.isOnScreen?.(from));

/** If the machine or Holdfast limits a rate, equal columns do not mean equal servers. */
function nameBottleneck({ point, from: { result } }: Column): string[] {
  const bottleneck = isClosedLoop(result) ? findBottleneck(point, result.plan.hotKeys?.holdMs) : undefined;
  return bottleneck
    ? [`The ${bottleneck.what} was the bottleneck for ${lockColumnHeading(point)}: ${bottleneck.why}.`]
    : [];
}

function tableOf(columns: readonly Column[], isShown: typeof isOnScreen): ReportTable | undefined {
  if (columns.length === 0) return undefined;
  const sources = columns.map(({ from }) => from);
  const figures = allLockFigures.filter((figure) =>
    sources.some((from) => hasFigure(figure, from) && isShown(figure, from)),
  );
  const rows = MEASUREMENT_PHASES.flatMap((phase): TableCell[][] => {
    const own = figures.filter((figure) => figure.phase === phase).flatMap((figure) => rowsOf(figure, sources));
    if (own.length === 0) return [];
    // A fault may mean something else on another topology, and each benchmark has its own share of stalls.
    const conditions = Map.groupBy(columns, ({ from }) => describeMeasurementPhase(phase, from.result));
    const headings = [...conditions].map(([text, same]) =>
      conditions.size === 1 ? text : `${[...new Set(same.map(({ servers }) => servers))].join(", ")}: ${text}`,
    );
    return [...headings.map((text): TableCell[] => [{ text, tone: "strong" }]), ...own.map(indent)];
  });
  const table: ReportTable = {
    head: ["", ...columns.map(({ point, servers }) => ({ small: lockColumnHeading(point), text: servers }))],
    align: ["left", ...repeatColumn("right", columns.length)],
    rows: [...listFailures(columns), ...rows],
  };
  return { ...table, narrow: { ...table, align: table.align.with(0, "text") } };
}

/** A row for each check or limit that failed somewhere, because the findings do not say on which servers. */
function listFailures(columns: readonly Column[]): TableCell[][] {
  const failures = columns.map(({ point: { servers, assertions = [] } }) => [
    ...(servers?.violated ?? []).map(propertyDisplayName),
    ...assertions.filter(({ state }) => state === "violated").map(({ text }) => text),
  ]);
  return [...new Set(failures.flat())].map((name) => [
    escapeAndTruncate(name, 60),
    ...failures.map((own): TableCell => (own.includes(name) ? { text: "failed", tone: "bad" } : "not failed")),
  ]);
}
