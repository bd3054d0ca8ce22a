import { hasGrowingBacklog } from "../../harness/results/backlog.ts";
import { listAggregates } from "../../harness/results/figures/figure.ts";
import { allLockFigures } from "../../harness/results/figures/lock.ts";
import { isClosedLoop } from "../../harness/results/figures/lock-figure.ts";
import {
  isSweptUnderFaults,
  type LockResult,
  type ParameterSweep,
  type SweepPoint,
} from "../../harness/results/lock-schema.ts";
import { findMissedLimit } from "../../harness/results/sweep.ts";
import {
  type ReportBlock,
  type ReportDocument,
  type ReportSection,
  type ReportTable,
  repeatColumn,
  type TableCell,
} from "../document.ts";
import { escapeAndTruncate, formatDuration, formatRunDuration, joinWithAnd, MISSING_VALUE_DASH } from "../format.ts";
import type { ChartLimit } from "../html/charts/figure.ts";
import { type SweepLine, sweepChart } from "../html/charts/sweep.ts";
import { renderTabGroup } from "../html/components.ts";
import type { SeriesName } from "../html/style.ts";
import { listChartLimits } from "../summary/assertions.ts";
import { findBottleneck } from "../summary/bottleneck.ts";
import { chooseColumns, formatColumn, readColumn, splitLabel } from "../summary/figure-columns.ts";
import { lockColumnHeading } from "../summary/lock-figures.ts";
import {
  describeSweep,
  endsAtUnclearStep,
  findBottleneckAtSaturation,
  findEndingLimit,
  formatHighestSustainedRate,
  formatSweepStep,
  formatSweptValue,
  listSweepSeries,
  nameSweptOption,
} from "../summary/sweep.ts";
import { describeBenchmarkConditions, describeRetries } from "./closed-loop.ts";
import { buildLockReport } from "./lock.ts";
import { summariseSweepUnderFaults } from "./sweep-under-faults.ts";

/** The report of `harness lock --sweep`. Its findings are shown as those of any run. */
export function buildSweepReport(result: LockResult, sweep: ParameterSweep): ReportDocument {
  const { seed, durationMs, plan, status } = result;
  const usual = buildLockReport(result);
  const stored =
    sweep.stored === undefined
      ? ""
      : ` The stored plan and history cover only the step with ${formatSweepStep(sweep.of, sweep.stored)}.`;
  const retries = plan.hotKeys ? describeRetries(sweep.points, plan.hotKeys.retryAfterMs) : [];
  return {
    ...usual,
    kind: "sweep",
    setting: `${escapeAndTruncate(describeSweep(result, sweep), 400)}, seed ${seed}, ${formatRunDuration(durationMs)}.${status === "passed" ? "" : stored}`,
    charts: undefined,
    ...(isSweptUnderFaults(sweep.of)
      ? summariseSweepUnderFaults(result, sweep)
      : {
          figures: kneeTable(sweep),
          figureNotes: [
            ...(isClosedLoop(result) && !plan.hotKeys ? describeBenchmarkConditions(result) : retries),
            ...describeRedelivery(result, sweep),
            ...(sweep.knees ? nameLimitsOfKnees(sweep) : nameLimitedPoints(result, sweep)),
          ],
        }),
    evidence: status === "failed" ? usual.evidence : [],
    sections: [
      ...usual.sections.filter(({ id }) => id === "findings"),
      sweepChartSection(
        sweep.of,
        listSweepSeries(sweep).map((points) => ({ points, label: lockColumnHeading(points[0]!) })),
        (figure) => listChartLimits(result, figure),
      ),
      {
        id: "steps",
        title: "Step by step",
        blocks: listSweepSeries(sweep).flatMap((points): ReportBlock[] => [
          { table: stepTable(sweep, points) },
          ...explainUnclearSteps(sweep, points),
        ]),
      },
    ],
  };
}

/** Plots each metric against the swept option. Those with a limit come first. */
export function sweepChartSection(
  of: ParameterSweep["of"],
  arms: readonly Omit<SweepLine, "series">[],
  limitsOf: (figure: string) => ChartLimit[] = () => [],
): ReportSection {
  let locks = 0;
  const lines = arms.map((arm) => ({
    ...arm,
    series: arm.points[0]?.role === "lock" ? (`s${(locks++ % 6) + 1}` as SeriesName) : "s-control",
  }));
  const points = lines.flatMap((line) => line.points);
  const limited = allLockFigures
    .flatMap(listAggregates)
    .filter(
      (column) => limitsOf(column.name).length > 0 && points.some((point) => readColumn(column, point) !== undefined),
    );
  const others = chooseColumns(points, isSweptUnderFaults(of)).filter(
    ({ name }) => !limited.some((column) => column.name === name),
  );
  const figures = [...limited, ...others];
  const charts = () =>
    figures.map((shown, index) => ({
      title: shown.label,
      content: sweepChart(`sweep-${index}`, of, shown, lines, shown.unit === "ms" ? limitsOf(shown.name) : []),
    }));
  return {
    id: "sweep",
    title: `Against ${nameSweptOption(of)}`,
    blocks: figures.length === 0 ? [] : [{ picture: () => renderTabGroup("sweep-of", charts()) }],
  };
}

function stepTable({ of }: ParameterSweep, points: readonly SweepPoint[]): ReportTable {
  const figures = chooseColumns(points, isSweptUnderFaults(of));
  // Under faults, a step with many duplicates also sustains its rate, so that word would read as a pass.
  const usual = isSweptUnderFaults(of) ? "" : "sustained";
  const backlog = (point: SweepPoint): TableCell => {
    const missed = findMissedLimit(point);
    if (missed) return { text: missed.state === "violated" ? "over a limit" : "unclear", tone: "strong" };
    return hasGrowingBacklog(point) ? { text: "not sustained", tone: "strong" } : usual;
  };
  const hasStates = points.some((point) => point.jobs.offered > 0 && backlog(point) !== "");
  return {
    head: [lockColumnHeading(points[0]!), ...(hasStates ? [""] : []), ...figures.map(splitLabel)],
    align: ["left", ...repeatColumn("right", figures.length + 1)],
    rows: points.map((point) => [
      `${formatSweptValue(of, point.value)}${point.confirmedMs ? ` for ${formatDuration(point.confirmedMs)}` : ""}`,
      ...(hasStates ? [backlog(point)] : []),
      ...figures.map((figure) => formatColumn(figure, point)),
    ]),
  };
}

function explainUnclearSteps({ of }: ParameterSweep, points: readonly SweepPoint[]): string[] {
  return points.flatMap((point) => {
    const missed = findMissedLimit(point);
    if (missed?.state !== "not tested") return [];
    return `The step with ${formatSweepStep(of, point.value)} is unclear: ${escapeAndTruncate(missed.message, 400)}`;
  });
}

function kneeTable(sweep: ParameterSweep): ReportTable | undefined {
  const rows = listSweepSeries(sweep).flatMap(([point]) => {
    const knee = sweep.knees?.find(({ arm }) => arm === point!.name);
    if (!knee) return [];
    const { failedPerSecond: failed } = knee;
    const limit =
      failed === null
        ? MISSING_VALUE_DASH
        : (findEndingLimit(sweep, knee)?.text ?? findBottleneckAtSaturation(sweep, knee)?.what ?? "lock");
    return [
      [
        lockColumnHeading(point!),
        formatHighestSustainedRate(sweep, knee),
        failed === null || endsAtUnclearStep(sweep, knee) ? MISSING_VALUE_DASH : formatSweptValue("rate", failed),
        limit,
      ],
    ];
  });
  return rows.length === 0
    ? undefined
    : { head: ["", "Sustained", "Not sustained", "Bottleneck"], align: ["left", "right", "right", "left"], rows };
}

/**
 * Explains that at a fixed rate, a refused job waits for the queue's redelivery, so that the lock is not blamed for the
 * delay.
 */
function describeRedelivery({ config }: LockResult, { of, points }: ParameterSweep): string[] {
  // In a rate sweep with shared keys, a refused worker asks again.
  if (of === "rate" && (config.keys ?? "per-job") !== "per-job") return [];
  const isRedelivered = ({ jobs }: SweepPoint) => jobs.offered > 0 && jobs.skipped > jobs.dropped;
  if (!points.some(isRedelivered)) return [];
  return [
    `A job whose lock is already held waits until the queue delivers it again, after ${escapeAndTruncate(String(config.visibility))} (--visibility). The times and the backlog include this wait. With --rate max, workers use the lock's own retry logic instead.`,
  ];
}

function nameLimitsOfKnees(sweep: ParameterSweep): string[] {
  return listSweepSeries(sweep).flatMap(([point]) => {
    const knee = sweep.knees?.find(({ arm }) => arm === point!.name);
    if (!knee?.failedPerSecond) return [];
    const [limit, name] = [findBottleneckAtSaturation(sweep, knee), lockColumnHeading(point!)];
    const missed = findEndingLimit(sweep, knee);
    if (missed)
      return `${name} at ${formatSweptValue("rate", knee.failedPerSecond)}: ${escapeAndTruncate(missed.message, 400)}`;
    if (limit)
      return `${name} at ${formatSweptValue("rate", knee.failedPerSecond)}: the ${limit.what} was the bottleneck: ${limit.why}.`;
    return `${name}: a job takes up a worker's slot while it waits for the lock, so more workers or a higher concurrency may sustain a higher rate.`;
  });
}

function nameLimitedPoints({ plan }: LockResult, sweep: ParameterSweep): string[] {
  return listSweepSeries(sweep).flatMap((points) => {
    const limited = points.flatMap((point) => {
      const bottleneck = findBottleneck(point, plan.hotKeys?.holdMs);
      return bottleneck ? [{ ...bottleneck, at: formatSweptValue(sweep.of, point.value) }] : [];
    });
    return [...Map.groupBy(limited, ({ what }) => what)].map(
      ([what, own]) =>
        `The ${what} was the bottleneck for ${lockColumnHeading(points[0]!)} with ${joinWithAnd(own.map(({ at }) => at))}. With ${own[0]!.at}, ${own[0]!.why}.`,
    );
  });
}
