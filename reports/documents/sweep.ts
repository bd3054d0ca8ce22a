import { groupBy } from "../../harness/core/collections.ts";
import { hasGrowingBacklog } from "../../harness/results/add-figures.ts";
import type { LockResult, Sweep, SweepPoint } from "../../harness/results/lock-schema.ts";
import type { Block, ReportDocument, Section, Table } from "../document.ts";
import { enumerate, formatLength, nothing, visible } from "../format.ts";
import { type SweepLine, sweepChart } from "../html/charts/sweep.ts";
import { choice } from "../html/components.ts";
import type { SeriesName } from "../html/style.ts";
import { findBottleneck } from "../summary/bottleneck.ts";
import { chooseFigures, fitsArm, labelFigure, showFigure } from "../summary/load-figures.ts";
import { nameColumn } from "../summary/lock-figures.ts";
import { describeSweep, findKneeBottleneck, formatSweptValue, listArms, nameKnee } from "../summary/sweep.ts";
import { describeBenchmarkConditions, describeRetries, isClosedLoop } from "./closed-loop.ts";
import { lockDocument } from "./lock.ts";

/** The report of `harness lock --sweep`. Its findings are shown as those of any run. */
export function sweepDocument(result: LockResult, sweep: Sweep): ReportDocument {
  const { seed, durationMs, plan, status } = result;
  const usual = lockDocument(result);
  const stored =
    sweep.stored === undefined
      ? ""
      : ` The stored plan and history cover only the step with ${formatSweptValue(sweep.of, sweep.stored)}.`;
  const retries = plan.hotKeys ? describeRetries(sweep.points, plan.hotKeys.retryAfterMs) : [];
  return {
    ...usual,
    kind: "sweep",
    setting: `${visible(describeSweep(result, sweep), 400)}, seed ${seed}, ${formatLength(durationMs)}.${stored}`,
    charts: undefined,
    figures: kneeTable(sweep),
    figureNotes: [
      ...(isClosedLoop(result) && !plan.hotKeys ? describeBenchmarkConditions(result) : retries),
      ...describeRedelivery(result, sweep),
      ...(sweep.knees ? nameLimitsOfKnees(sweep) : nameLimitedPoints(result, sweep)),
    ],
    evidence: status === "failed" ? usual.evidence : [],
    sections: [
      ...usual.sections.filter(({ id }) => id === "findings"),
      plotSection(
        sweep.of,
        listArms(sweep).map((points) => ({ points, label: nameColumn(points[0]!) })),
      ),
      {
        id: "steps",
        title: "Step by step",
        blocks: listArms(sweep).map((points): Block => ({ table: stepTable(sweep, points) })),
      },
    ],
  };
}

/** Plots each metric against the swept option. */
export function plotSection(of: Sweep["of"], arms: readonly Omit<SweepLine, "series">[]): Section {
  let locks = 0;
  const lines = arms.map((arm) => ({
    ...arm,
    series: arm.points[0]?.role === "lock" ? (`s${(locks++ % 6) + 1}` as SeriesName) : "s-control",
  }));
  const figures = chooseFigures(lines.flatMap(({ points }) => points));
  const charts = () =>
    figures.map((shown, index) => ({
      title: labelFigure(shown),
      content: sweepChart(`sweep-${index}`, of, shown, lines),
    }));
  return {
    id: "sweep",
    title: `Against the ${of}`,
    blocks: figures.length === 0 ? [] : [{ picture: () => choice("sweep-of", charts()) }],
  };
}

function stepTable({ of }: Sweep, points: readonly SweepPoint[]): Table {
  const figures = chooseFigures(points).filter((figure) => fitsArm(figure, points[0]!));
  const hasJobs = points.some(({ jobs }) => jobs.offered > 0);
  const backlog = (point: SweepPoint) =>
    hasGrowingBacklog(point) ? ({ text: "not sustained", tone: "strong" } as const) : "sustained";
  return {
    head: [
      nameColumn(points[0]!),
      ...(hasJobs ? [""] : []),
      ...figures.map(({ name: [small, text] }) => ({ small, text })),
    ],
    align: `l${"r".repeat(figures.length + 1)}`,
    rows: points.map((point) => [
      formatSweptValue(of, point.value),
      ...(hasJobs ? [backlog(point)] : []),
      ...figures.map((figure) => showFigure(figure, point)),
    ]),
  };
}

function kneeTable(sweep: Sweep): Table | undefined {
  const rows = listArms(sweep).flatMap(([point]) => {
    const knee = sweep.knees?.find(({ arm }) => arm === point!.name);
    if (!knee) return [];
    const { failedPerSecond: failed } = knee;
    const limit = failed === null ? nothing : (findKneeBottleneck(sweep, knee)?.what ?? "lock");
    return [[nameColumn(point!), nameKnee(knee), failed === null ? nothing : formatSweptValue("rate", failed), limit]];
  });
  return rows.length === 0
    ? undefined
    : { head: ["", "Sustained", "Not sustained", "Bottleneck"], align: "lrrl", rows };
}

/** Explains that at a fixed rate, a refused job waits for the queue's redelivery, so that the lock is not blamed for the delay. */
function describeRedelivery({ config }: LockResult, { points }: Sweep): string[] {
  const isRedelivered = ({ jobs }: SweepPoint) => jobs.offered > 0 && jobs.skipped > jobs.dropped;
  if (!points.some(isRedelivered)) return [];
  return [
    `A job whose lock is already held waits until the queue delivers it again, after ${visible(String(config.visibility))} (--visibility). The times and the backlog include this wait. With --rate max, workers use the lock's own retry logic instead.`,
  ];
}

function nameLimitsOfKnees(sweep: Sweep): string[] {
  return listArms(sweep).flatMap(([point]) => {
    const knee = sweep.knees?.find(({ arm }) => arm === point!.name);
    if (!knee?.failedPerSecond) return [];
    const [limit, name] = [findKneeBottleneck(sweep, knee), nameColumn(point!)];
    if (limit)
      return `${name} at ${formatSweptValue("rate", knee.failedPerSecond)}: the ${limit.what} was the bottleneck: ${limit.why}.`;
    return `${name}: a job takes up a worker's slot while it waits for the lock, so more workers or a higher concurrency may sustain a higher rate.`;
  });
}

function nameLimitedPoints({ plan }: LockResult, sweep: Sweep): string[] {
  return listArms(sweep).flatMap((points) => {
    const limited = points.flatMap((point) => {
      const bottleneck = findBottleneck(point, plan.hotKeys?.holdMs);
      return bottleneck ? [{ ...bottleneck, at: formatSweptValue(sweep.of, point.value) }] : [];
    });
    return [...groupBy(limited, ({ what }) => what)].map(
      ([what, own]) =>
        `The ${what} was the bottleneck for ${nameColumn(points[0]!)} with ${enumerate(own.map(({ at }) => at))}. With ${own[0]!.at}, ${own[0]!.why}.`,
    );
  });
}
