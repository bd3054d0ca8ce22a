// The metrics of a lock run as a table, each under the conditions in which it was measured.

import { allLockFigures, hasFigure, lockFigures } from "../../harness/results/figures/lock.ts";
import {
  collectLockMeasurements,
  type LockCount,
  type LockFigure,
  type LockLatency,
  type LockMeasurements,
  labelWithScope,
  loadDurationMinutes,
  MEASUREMENT_PHASES,
} from "../../harness/results/figures/lock-figure.ts";
import type { ArmResult, Latency, LockResult } from "../../harness/results/lock-schema.ts";
import { hasEnoughSamples } from "../../harness/statistics/quantiles.ts";
import { type ReportTable, repeatColumn, type TableCell } from "../document.ts";
import { formatMs, formatNumber, formatPercent, formatPercentile, MISSING_VALUE_DASH } from "../format.ts";
import { formatFigureValue } from "../summary/figure-columns.ts";
import { ALREADY_DONE_CHECK_LABEL } from "../summary/handler.ts";
import { binLatencies, formatTextHistogram } from "../summary/histogram.ts";
import { describeMeasurementPhase } from "../summary/lock-benchmarks.ts";
import {
  describeDuplicates,
  duplicateCauseLabel,
  listDuplicateCauses,
  lockColumnHeading,
  locksAndMainBaseline,
} from "../summary/lock-figures.ts";
import { describeThroughputChange, formatJobsPerSecond, summariseThroughput } from "../summary/throughput.ts";
import { countTableCell, emptyTableCell, plainTableCell, toneOfDuplicates } from "./lock-tables.ts";

/**
 * The indent of a table's sub-rows. It uses no-break spaces, because HTML and Markdown would drop ordinary ones. The
 * terminal prints ordinary spaces.
 */
const INDENT = "\u00a0\u00a0";

/** The table of headline metrics. Undefined if nothing was measured. */
export const headlineTable = (result: LockResult): ReportTable | undefined =>
  tableOf(
    result,
    allLockFigures.filter((metric) => isOnScreen(metric, result)),
  );

/** Builds a lock report's detailed table: every metric, and the duplicate jobs by cause. */
export const metricTable = (result: LockResult): ReportTable | undefined => tableOf(result, allLockFigures, true);

export const lockOrBaselineLabel = (arm: ArmResult): string =>
  arm.role === "lock" ? lockColumnHeading(arm) : "no lock";

/**
 * Chooses the acquire latency for the report's histogram: from the latency benchmark if there was one, or else from the
 * job rounds.
 */
export const chooseAcquireLatencyMetric = (result: LockResult): LockLatency =>
  isOnScreen(lockFigures.acquire, result) ? lockFigures.acquire : lockFigures.acquireInRounds;

const columnsOf = (result: LockResult): LockMeasurements[] =>
  locksAndMainBaseline(result).map((arm) => collectLockMeasurements(result, arm));

const isOnScreen = (metric: LockFigure, result: LockResult): boolean =>
  columnsOf(result).some((from) => hasFigure(metric, from) && metric.isOnScreen?.(from));

type Row = [label: string, ...cells: TableCell[]];

export const indent = ([label, ...cells]: Row): Row => [INDENT + label, ...cells];

function tableOf(result: LockResult, metrics: readonly LockFigure[], isDetailed = false): ReportTable | undefined {
  const columns = columnsOf(result);
  const rowsWithDetails = (metric: LockFigure): Row[] => {
    const rows = rowsOf(metric, columns);
    if (metric === lockFigures.duplicates)
      return duplicateRows(result, rows[0]!, isDetailed ? causeRows(locksAndMainBaseline(result)) : []);
    // Omit the text histogram from the detailed table, because the HTML report draws it as a chart.
    if (metric === chooseAcquireLatencyMetric(result) && !isDetailed)
      return [...rows, ...histogramRows(metric, columns).map(indent)];
    return metric === lockFigures.fullLoad ? [...rows, ...changeRows(columns).map(indent)] : rows;
  };
  const rows = MEASUREMENT_PHASES.flatMap((phase): TableCell[][] => {
    const own = metrics
      .filter((metric) => metric.phase === phase && columns.some((from) => hasFigure(metric, from)))
      .flatMap(rowsWithDetails)
      .concat(phase === "latency" ? costRows(columns) : []);
    return own.length === 0
      ? []
      : [[{ text: describeMeasurementPhase(phase, result), tone: "strong" }], ...own.map(indent)];
  });
  if (rows.length === 0) return undefined;
  const table: ReportTable = {
    head: [
      "",
      ...locksAndMainBaseline(result).map((arm) => {
        const label = lockOrBaselineLabel(arm);
        // A user's module is often named lock.ts.
        return arm.role !== "lock" ? label : label === "lock" ? "with lock" : `lock ${label}`;
      }),
    ],
    align: ["left", ...repeatColumn("right", columns.length)],
    rows,
  };
  return { ...table, narrow: { ...table, align: table.align.with(0, "text") } };
}

/** The rows of one figure, with a cell for each column. */
export function rowsOf(metric: LockFigure, columns: readonly LockMeasurements[]): Row[] {
  if (metric.type === "latency") return latencyRows(metric, columns);
  const cells = columns.map((from): TableCell => {
    if (metric.type === "count") return countCell(metric, from);
    const value = metric.read(from);
    if (value === undefined) return emptyTableCell();
    return plainTableCell(metric.unit === "jobs/s" ? formatJobsPerSecond(value) : formatFigureValue(metric, value));
  });
  return [[labelOf(metric, columns), ...cells]];
}

const labelOf = (metric: LockFigure, columns: readonly LockMeasurements[]): string =>
  labelWithScope(metric, columns.at(-1)!);

function countCell(metric: LockCount, from: LockMeasurements): TableCell {
  const value = metric.read(from);
  if (!value) return emptyTableCell();
  if (metric === lockFigures.duplicates)
    return { text: describeDuplicates(from.arm.jobs), tone: toneOfDuplicates(from.arm) };
  if (metric === lockFigures.lostLocks)
    return { text: `${formatNumber(value.seen)} of ${formatNumber(value.n)}`, tone: value.seen > 0 ? "bad" : "good" };
  return countTableCell(value.seen, metric.phase === "rounds");
}

/** The duplicates of the plain handler, if it ran, above those of the handler that the verdict judges. */
function duplicateRows(result: LockResult, [label, ...judged]: Row, causes: readonly Row[]): Row[] {
  const counts = locksAndMainBaseline(result).map(({ name }) => result.plainHandler?.find(({ arm }) => arm === name));
  if (!counts.some(Boolean)) return [[label, ...judged], ...causes.map(indent)];
  return [
    [
      `${label} (faults cause redelivery)`,
      ...counts.map((jobs) => (jobs ? plainTableCell(describeDuplicates(jobs)) : emptyTableCell())),
    ],
    indent([`with ${ALREADY_DONE_CHECK_LABEL}`, ...judged]),
    ...causes.map(indent).map(indent),
  ];
}

const causeRows = (arms: readonly ArmResult[]): Row[] =>
  listDuplicateCauses(arms).map((cause) => [
    duplicateCauseLabel(cause),
    ...arms.map(({ jobs }) => countTableCell(jobs.duplicatesByCause?.[cause] ?? 0, false)),
  ]);

function changeRows(columns: readonly LockMeasurements[]): Row[] {
  const changes = columns.map(({ fullLoad }) => fullLoad?.slices && summariseThroughput(fullLoad.slices));
  if (!changes.some(Boolean)) return [];
  return [
    [
      "change with the lock",
      ...changes.map((one) => (one ? plainTableCell(describeThroughputChange(one)) : emptyTableCell())),
    ],
  ];
}

/** What the lock costs for one job, and at the rate of this run. */
function costRows(columns: readonly LockMeasurements[]): Row[] {
  const costs = columns.map((from) => ({
    roundTrips: from.costs && from.costs.acquire.roundTrips + from.costs.release.roundTrips,
    cpuMs: lockFigures.cpu.read(from),
  }));
  const perMinute = columns.map(({ arm, result }) => arm.jobs.offered / loadDurationMinutes(result)).at(-1);
  if (!perMinute || costs.every(({ roundTrips, cpuMs }) => (roundTrips ?? cpuMs) === undefined)) return [];
  const cellsOf = (ofRoundTrips: (count: number) => string, ofCpu: (ms: number) => string): TableCell[] =>
    costs.map(({ roundTrips, cpuMs }) => {
      const parts = [
        roundTrips === undefined ? [] : ofRoundTrips(roundTrips),
        cpuMs === undefined ? [] : ofCpu(cpuMs),
      ].flat();
      return parts.length === 0 ? emptyTableCell() : plainTableCell(parts.join(", "));
    });
  const perJob = cellsOf(
    (count) => `${formatNumber(count, 1)} round trips`,
    (ms) => `${formatMs(ms)} CPU`,
  );
  const inTotal = cellsOf(
    (count) => `${formatNumber((count * perMinute) / 60, 1)}/s`,
    (ms) => `${formatPercent((ms * perMinute) / 60_000)} of a core`,
  );
  return [["Cost per job", ...perJob], indent([`at ${formatNumber(perMinute)} jobs/min`, ...inTotal])];
}

const TEXT_BINS = 16;

function histogramRows({ read }: LockLatency, columns: readonly LockMeasurements[]): Row[] {
  const timed = columns.filter((from) => read(from)?.count);
  const bins = binLatencies(
    timed.flatMap((from) => read(from) ?? []),
    TEXT_BINS,
  );
  if (!bins) return [];
  const cells = columns.map((from) => {
    const shares = bins.shares[timed.indexOf(from)];
    return shares?.some(Boolean) ? plainTableCell(formatTextHistogram(shares)) : emptyTableCell();
  });
  return [[`histogram, ${formatMs(bins.edgesMs[0])} to ${formatMs(bins.edgesMs.at(-1))}`, ...cells]];
}

export const TAIL_PERCENTILE_LABELS = { p99Ms: "p99", p90Ms: "p90", maxMs: "max" } as const;
type Tail = keyof typeof TAIL_PERCENTILE_LABELS;

/** The highest percentile for which every distribution has enough samples, or else the maximum. */
export function chooseTailPercentile(latencies: readonly Pick<Latency, "count">[]): Tail {
  const fewest = Math.min(...latencies.map(({ count }) => count));
  if (hasEnoughSamples(fewest, 0.99)) return "p99Ms";
  return hasEnoughSamples(fewest, 0.9) ? "p90Ms" : "maxMs";
}

function latencyRows(metric: LockLatency, columns: readonly LockMeasurements[]): Row[] {
  const measured = columns.flatMap((from) => metric.read(from) ?? []).filter(({ count }) => count > 0);
  if (measured.length === 0) return [];
  const key = metric.showsMaximum ? "maxMs" : chooseTailPercentile(measured);
  const cells = columns.map(metric.read).map((latency) => {
    if (latency === undefined || latency.count === 0) return emptyTableCell();
    // A run has few failovers, and its heading says how many.
    const middle = metric === lockFigures.downtime ? formatMs(latency.p50Ms) : formatPercentile(latency, "p50Ms");
    const tail = formatMs(latency[key]);
    if (middle === MISSING_VALUE_DASH) return plainTableCell(`max ${formatMs(latency.maxMs)}`);
    const hasOneUnit = middle.split(" ")[1] === tail.split(" ")[1];
    return plainTableCell(`${hasOneUnit ? middle.split(" ")[0] : middle} / ${tail}`);
  });
  return [[`${labelOf(metric, columns)} p50 / ${TAIL_PERCENTILE_LABELS[key]}`, ...cells]];
}
