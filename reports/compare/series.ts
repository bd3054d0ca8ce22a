import { commandsPerJob } from "../../harness/results/add-figures.ts";
import { hasGrowingBacklog } from "../../harness/results/backlog.ts";
import type { BenchResult } from "../../harness/results/bench-schema.ts";
import type { ConvergeResult } from "../../harness/results/converge-schema.ts";
import { lockMetrics } from "../../harness/results/lock-metrics.ts";
import type {
  ArmFigures,
  ArmResult,
  Latency,
  LockResult,
  ParameterSweep,
  SaturationPoint,
  SweepPoint,
} from "../../harness/results/lock-schema.ts";
import type { RunResult } from "../../harness/results/result-schema.ts";
import { findSaturationPoint } from "../../harness/results/sweep.ts";
import { hasEnoughSamples } from "../../harness/statistics/quantiles.ts";
import { MIN_SAMPLES_PER_PERCENTILE, medianOf } from "../../harness/statistics/significance.ts";
import { sum } from "../../harness/statistics/sums.ts";
import { chooseLoadMetrics, loadMetricLabel } from "../summary/load-figures.ts";
import { formatSweptValue } from "../summary/sweep.ts";

/** The smallest latency change, in ms, that a comparison can report as a regression or an improvement. */
export const MIN_LATENCY_CHANGE_MS = 0.05;

/** One metric of one result, with a value for each round. The statistical sample is a round, and never a request. */
export interface MetricSeries {
  group: string;
  metric: string;
  name: string;
  /** The `--sweep` value at which the metric was measured, such as `8 keys`. */
  step?: string | undefined;
  unit: string;
  better: "lower" | "higher";
  /** Whether the metric can fail the comparison. Ungated metrics are still shown. */
  gated: boolean;
  /** True if the metric can neither fail a comparison nor make it inconclusive. */
  isInformational?: boolean;
  /** The median number of requests per round, and the number that this percentile needs. */
  requests?: { perRound: number; needed: number } | undefined;
  /** True: fewer than ten samples of all rounds lie beyond this percentile, so it is neither shown nor tested. */
  hasTooFewSamples?: boolean;
  /** True if a single event determines the metric, so that only a drastic regression fails. */
  isExtreme?: boolean;
  /** The smallest absolute change that counts, in the metric's unit. */
  floor: number;
  /** True: a count, which does not depend on the speed of the machine. */
  isCount?: boolean;
  /** The metric's value in the run's own report, if that value is not the median of the rounds. */
  overall?: number | undefined;
  /** The metric's value in each round, keyed by round number. */
  rounds: Map<number, number>;
}

type Side = "base" | "head";

/** Extracts the per-round values of every metric from the base or head result of a comparison. */
export function extractMetricSeries(result: RunResult, side: Side = "base"): MetricSeries[] {
  switch (result.kind) {
    case "lock":
      return lockSeries(result, side);
    case "converge":
      return convergeSeries(result);
    case "bench":
      return benchSeries(result);
    case "app":
    case "explore":
    case "simulation":
    case "matrix":
      return [];
  }
}

/** The results to compare from a lock run: its locks, or its no-lock baselines if it tested no lock. */
export function locksToCompare({ arms }: LockResult): ArmResult[] {
  const locks = arms.filter(({ role }) => role === "lock");
  return locks.length > 0 ? locks : arms;
}

const percentiles = [
  { metric: "p50", label: "p50", key: "p50Ms", share: 0.5 },
  { metric: "p90", label: "p90", key: "p90Ms", share: 0.9 },
  { metric: "p99", label: "p99", key: "p99Ms", share: 0.99 },
  { metric: "p999", label: "p99.9", key: "p999Ms", share: 0.999 },
  { metric: "max", label: "maximum", key: "maxMs", share: undefined },
] as const;

function lockSeries(result: LockResult, side: Side): MetricSeries[] {
  if (result.sweep) return sweepSeries(result.sweep, side);
  if (result.plan.hotKeys) return locksToCompare(result).flatMap((arm) => figureSeries(arm));
  return locksToCompare(result).flatMap((arm) => [
    ...latencySeries(arm, "acquire", ({ acquire }) => acquire, true),
    ...latencySeries(arm, "release", ({ release }) => release, true),
    ...latencySeries(arm, "response", ({ response }) => response, true),
    ...(sharesKeys(result)
      ? [...waitSeries(arm), ...latencySeries(arm, "grant", ({ grant }) => grant, false).slice(0, 1)]
      : []),
    ...latencySeries(arm, "acquireOutsideFaults", ({ acquireOutsideFaults }) => acquireOutsideFaults, false),
    ...rateSeries(arm),
    ...commandSeries(arm),
  ]);
}

const sharesKeys = ({ config }: LockResult): boolean => (config.keys ?? "per-job") !== "per-job";

/** The p99 wait for a lock. The median is not compared, because it would favor an unfair lock. */
const waitSeries = (arm: ArmResult | SweepPoint, step?: string): MetricSeries[] =>
  latencySeries(arm, "grant", ({ grant }) => grant, true)
    .filter(({ metric }) => metric === WAIT)
    .map((series) => ({ ...series, name: step ? `${series.name} at ${step}` : series.name, step }));

const WAIT = "grant.p99";

/**
 * Extracts each lock's highest sustained rate, and its metrics at each sweep step. Under overload, latency only
 * reflects the round's length, so only steps that the base run sustained are compared, even if the head run did not
 * sustain them.
 */
function sweepSeries({ of, points, knees = [] }: ParameterSweep, side: Side): MetricSeries[] {
  const locks = points.filter(({ role }) => role === "lock");
  return [
    ...knees.flatMap((knee) =>
      kneeSeries(
        knee,
        locks.filter(({ name }) => name === knee.arm),
      ),
    ),
    ...locks
      .filter((point) => side === "head" || !hasGrowingBacklog(point))
      .flatMap((point) => figureSeries(point, formatSweptValue(of, point.value))),
  ];
}

/**
 * The highest sustained job rate in each round of a sweep. The overall value is omitted, because it moves in steps and
 * can hide changes in the rounds.
 */
function kneeSeries({ arm }: SaturationPoint, points: readonly SweepPoint[]): MetricSeries[] {
  if (points.length === 0) return [];
  const measured = points.flatMap(({ value, rounds }) =>
    rounds.map(({ round, backlog }) => ({ round, value, backlog })),
  );
  const byRound = [...Map.groupBy(measured, ({ round }) => round)];
  return [
    {
      group: arm,
      metric: "knee",
      name: "highest sustained rate",
      unit: "jobs/s",
      better: "higher",
      gated: true,
      floor: 0,
      rounds: new Map(byRound.map(([round, own]) => [round, findSaturationPoint(own).heldPerSecond ?? 0])),
    },
  ];
}

/** The benchmark metrics that can fail a comparison. The others derive from these, or depend on a single event. */
const GATED_FIGURES = new Set(["cycles", "fairness", "commands", "acquire.p50", "response.p50"]);

function figureSeries(arm: ArmResult | SweepPoint, step?: string): MetricSeries[] {
  const figures = chooseLoadMetrics([arm]).filter(({ metric }) => metric !== WAIT);
  const series = figures.flatMap((figure) => {
    const { metric, unit, better, read } = figure;
    const values = arm.rounds.flatMap((round) => {
      const value = read(round) ?? undefined;
      return value === undefined ? [] : [[round.round, value] as const];
    });
    // Ratios to zero are undefined, so skip metrics with a zero value. A gated metric that drops to zero must still
    // count.
    if (!GATED_FIGURES.has(metric) && values.some(([, value]) => value === 0)) return [];
    return {
      group: arm.name,
      metric,
      name: step ? `${loadMetricLabel(figure)} at ${step}` : loadMetricLabel(figure),
      step,
      unit: unit === "ms" ? "ms" : "",
      better,
      gated: GATED_FIGURES.has(metric),
      isExtreme: metric === "starvation",
      // Compare Redis commands as an exact count only without contention. With contention, their number depends on how
      // long workers wait.
      isCount: metric === "commands" && !arm.hotKeys,
      floor: unit === "ms" ? MIN_LATENCY_CHANGE_MS : 0,
      overall: read(arm) ?? undefined,
      rounds: new Map(values),
    };
  });
  return [...series, ...waitSeries(arm, step)];
}

const latencyNames = {
  acquire: "acquire",
  grant: lockMetrics.grant.label,
  release: "release",
  response: "response",
  acquireOutsideFaults: "acquire outside faults",
};

function latencySeries(
  arm: ArmResult | SweepPoint,
  kind: keyof typeof latencyNames,
  pick: (figures: ArmFigures) => Latency | undefined,
  gatedKind: boolean,
): MetricSeries[] {
  return percentiles.flatMap(({ metric, label, key, share }): MetricSeries[] => {
    const rounds = new Map<number, number>();
    for (const round of arm.rounds) {
      const value = pick(round)?.[key] ?? 0;
      if (value > 0) rounds.set(round.round, value);
    }
    if (rounds.size === 0) return [];
    const needed =
      gatedKind && metric in MIN_SAMPLES_PER_PERCENTILE
        ? MIN_SAMPLES_PER_PERCENTILE[metric as keyof typeof MIN_SAMPLES_PER_PERCENTILE]
        : undefined;
    const perRound = medianOf(arm.rounds.map((round) => pick(round)?.count ?? 0));
    const count = sum(arm.rounds, (round) => pick(round)?.count ?? 0);
    const hasTooFewSamples = share !== undefined && !hasEnoughSamples(count, share);
    return [
      {
        group: arm.name,
        metric: `${kind}.${metric}`,
        name: `${latencyNames[kind]} ${label}`,
        unit: "ms",
        better: "lower",
        gated: needed !== undefined && perRound >= needed && !hasTooFewSamples,
        hasTooFewSamples,
        requests: needed === undefined ? undefined : { perRound, needed: arm.rounds.length > 1 ? needed : 2 * needed },
        floor: MIN_LATENCY_CHANGE_MS,
        rounds,
      },
    ];
  });
}

/** The throughput: the share of done jobs in an open loop, or the cycles per second in a closed loop. */
function rateSeries(arm: ArmResult): MetricSeries[] {
  const base = { group: arm.name, better: "higher", gated: true, floor: 0 } as const;
  const cycles = new Map<number, number>();
  const achieved = new Map<number, number>();
  for (const { round, cyclesPerSecond, jobs } of arm.rounds) {
    if (cyclesPerSecond !== null && jobs.offered === 0) cycles.set(round, cyclesPerSecond);
    if (jobs.offered > 0) achieved.set(round, jobs.executed / jobs.offered);
  }
  return [
    ...(achieved.size > 0
      ? [{ ...base, metric: "achieved", name: "share of jobs done", unit: "", rounds: achieved }]
      : []),
    ...(cycles.size > 0 ? [{ ...base, metric: "cycles", name: "cycles", unit: "cycles/s", rounds: cycles }] : []),
  ];
}

function commandSeries(arm: ArmResult): MetricSeries[] {
  const rounds = new Map<number, number>();
  for (const round of arm.rounds) {
    const commands = commandsPerJob(round);
    if (commands !== undefined) rounds.set(round.round, commands);
  }
  if (rounds.size === 0) return [];
  const name = `Redis commands per ${arm.jobs.offered > 0 ? "job" : "acquire"}`;
  return [
    {
      group: arm.name,
      metric: "commands",
      name,
      unit: "",
      better: "lower",
      gated: true,
      isCount: true,
      floor: 0,
      rounds,
    },
  ];
}

function convergeSeries({ crdts }: ConvergeResult): MetricSeries[] {
  return crdts
    .filter(({ mutant, schedulesPerSecond }) => mutant === undefined && schedulesPerSecond > 0)
    .map(({ name, schedulesPerSecond, speeds }) => ({
      group: name,
      metric: "schedules",
      name: "schedules",
      unit: "schedules/s",
      better: "higher",
      gated: true,
      floor: 0,
      overall: schedulesPerSecond,
      rounds: numbered(speeds !== undefined && speeds.length > 0 ? speeds : [schedulesPerSecond]),
    }));
}

function benchSeries({ benchmarks }: BenchResult): MetricSeries[] {
  return benchmarks.map(({ group, name, unit, better, p50, rounds }) => ({
    group,
    metric: "benchmark",
    name,
    unit,
    better,
    gated: true,
    floor: 0,
    rounds: numbered(rounds.length > 0 ? rounds : [p50]),
  }));
}

function numbered(values: readonly number[]): Map<number, number> {
  return new Map(values.map((value, index): [number, number] => [index + 1, value]).filter(([, value]) => value > 0));
}
