// The first screen of a sweep under faults, such as `--sweep ttl`: for each value, the duplicates and the wait after a
// crash.

import type { LockResult, ParameterSweep, SweepPoint } from "../../harness/results/lock-schema.ts";
import { countPreventableDuplicates, TTL_MARGIN } from "../../harness/results/ttl.ts";
import { cellText, type ReportDocument, type ReportTable, repeatColumn, type TableCell } from "../document.ts";
import { formatDuration, formatNumber, joinWithAnd, MISSING_VALUE_DASH, plural } from "../format.ts";
import { describeDuplicates, explainBacklog, lockColumnHeading } from "../summary/lock-figures.ts";
import { formatSweepStep, formatSweptValue, listSweepSeries, nameSweptOption } from "../summary/sweep.ts";

export function summariseSweepUnderFaults(
  result: LockResult,
  sweep: ParameterSweep,
): Pick<ReportDocument, "figures" | "figureNotes" | "terminalSummary"> {
  const table = tableOf(sweep);
  const locks = result.arms.filter(({ role }) => role === "lock");
  const notes = [
    ...(result.status === "passed" ? explainChoice(sweep) : []),
    ...nameCheckedTtls(sweep),
    ...explainBacklog({ ...result, arms: locks }),
  ];
  return {
    figures: table,
    figureNotes: notes,
    terminalSummary: { figures: [{ table }], notes, isForEveryVerdict: true },
  };
}

interface Column {
  name: string;
  isShown(point: SweepPoint): boolean;
  cell(point: SweepPoint): TableCell;
}

const COLUMNS: readonly Column[] = [
  {
    name: "duplicates",
    isShown: () => true,
    cell(point) {
      const duplicated = countPreventableDuplicates(point);
      const text = describeDuplicates({ executed: point.jobs.executed, duplicated });
      return { text, tone: duplicated > 0 && point.role === "lock" ? "bad" : "plain" };
    },
  },
  { name: "lost", isShown: ({ jobs }) => jobs.lost > 0, cell: ({ jobs }) => formatNumber(jobs.lost) },
  {
    name: "wait after a crash",
    isShown: ({ role, leases }) => role === "lock" && Boolean(leases?.crashWait.count),
    cell: ({ leases }) => formatDuration(leases?.crashWait.maxMs),
  },
];

function tableOf(sweep: ParameterSweep): ReportTable {
  const { of, points, ttls = [] } = sweep;
  const columns = listSweepSeries(sweep).flatMap((series) =>
    COLUMNS.filter(({ isShown }) => series.some(isShown)).map((column) => ({ ...column, series })),
  );
  const rows = [...new Set(points.map(({ value }) => value))].map((value) => [
    formatSweptValue(of, value),
    ...columns.map(({ series, name, cell }): TableCell => {
      const point = series.find((one) => one.value === value);
      if (!point) return MISSING_VALUE_DASH;
      const isChosen = name === "duplicates" && ttls.some(({ arm, ttlMs }) => arm === point.name && ttlMs === value);
      return isChosen ? { text: `→ ${cellText(cell(point))}`, tone: "good" } : cell(point);
    }),
  ]);
  return {
    head: [
      nameSweptOption(of),
      ...columns.map(({ series, name }) => ({ small: lockColumnHeading(series[0]!), text: name })),
    ],
    align: ["left", ...repeatColumn("right", columns.length)],
    rows,
  };
}

/** A search for a TTL expects its shorter candidates to fail, so the verdict does not cover them. */
function nameCheckedTtls({ ttls = [], points }: ParameterSweep): string[] {
  const checked = ttls.flatMap(({ arm, ttlMs }) => {
    const point = points.findLast(({ name, value }) => name === arm && value === (ttlMs ?? value));
    if (!point) return [];
    return `${formatSweepStep("ttl", point.value)}${ttls.length > 1 ? ` with ${lockColumnHeading(point)}` : ""}`;
  });
  if (checked.length === 0) return [];
  return [`The checks cover only ${joinWithAnd(checked)}. Duplicates with other TTLs do not fail the run.`];
}

function explainChoice({ ttls, points }: ParameterSweep): string[] {
  const [first] = ttls ?? [];
  const point = points.find(({ name, value }) => name === first?.arm && value === first.ttlMs);
  if (!first || !point?.leases) return [];
  return [
    `A holder went up to ${formatDuration(point.leases.longestUnrenewedMs)} without a renewal, including pauses. The marked TTL is the first that is at least ${TTL_MARGIN} times as long, and ${plural(first.confirmedJobs, "job")} from other seeds confirmed it.`,
    "Not guaranteed: exclusion if a job or a pause is longer than those tested. Use fencing tokens.",
  ];
}
