// Reads the figures of a result round by round, which is what the rank tests of a comparison need.

import { hasGrowingBacklog } from "../../harness/results/backlog.ts";
import type { BenchResult } from "../../harness/results/bench-schema.ts";
import type { ConvergeResult } from "../../harness/results/converge-schema.ts";
import { convergeFigures } from "../../harness/results/figures/converge.ts";
import {
  countNeededSamples,
  listAggregates,
  PERCENTILES,
  readAggregate,
} from "../../harness/results/figures/figure.ts";
import { allLockFigures, lockFigures } from "../../harness/results/figures/lock.ts";
import { type LockFigure, loadOf, sourceOfRounds } from "../../harness/results/figures/lock-figure.ts";
import { latencyAtMs } from "../../harness/results/figures/machine-delay.ts";
import type {
  ArmResult,
  LockResult,
  ParameterSweep,
  SaturationPoint,
  SweepPoint,
} from "../../harness/results/lock-schema.ts";
import type { RunResult } from "../../harness/results/result-schema.ts";
import { findSaturationPoint } from "../../harness/results/sweep.ts";
import { quantileConfidenceBounds } from "../../harness/statistics/quantiles.ts";
import { MIN_SAMPLES_PER_PERCENTILE, medianOf } from "../../harness/statistics/significance.ts";
import { sum } from "../../harness/statistics/sums.ts";
import { lowerFigureName } from "../format.ts";
import { type FigureColumn, listColumns, readColumn } from "../summary/figure-columns.ts";
import { formatSweepPoint } from "../summary/sweep.ts";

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
  /** For a percentile of a call, which random jitter moves: its confidence interval over all rounds. */
  chanceRange?: [lowestMs: number, highestMs: number] | undefined;
  /** The metric's value in each round, keyed by round number. */
  rounds: Map<number, number>;
}

type Side = "base" | "head";

/**
 * Extracts the per-round values of every metric from the base or head result of a comparison.
 * @param asked the figures for which the user gave a threshold. They can fail the comparison, even if not by default
 */
export function extractMetricSeries(
  result: RunResult,
  side: Side = "base",
  asked: readonly string[] = [],
): MetricSeries[] {
  switch (result.kind) {
    case "lock":
      return result.sweep
        ? sweepSeries(result.sweep, side, asked)
        : locksToCompare(result).flatMap((arm) => seriesOfRun(arm, result, asked));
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

type Arm = ArmResult | SweepPoint;

/** Counts are compared over the whole run, so they have no series. */
const listRoundColumns = (arm: Arm): FigureColumn[] =>
  allLockFigures
    .filter(
      ({ phase, type, loads }) => phase === "rounds" && type !== "count" && (loads?.includes(loadOf(arm)) ?? true),
    )
    .flatMap(listAggregates);

const isComparedByDefault = (figure: LockFigure): boolean =>
  figure.type === "latency" ? figure.compared !== undefined : figure.threshold !== undefined;

function seriesOfRun(arm: ArmResult, { config }: LockResult, asked: readonly string[]): MetricSeries[] {
  if (loadOf(arm) === "hot keys") return seriesOfTable(arm, asked);
  // If each job has its own key, the wait for a lock only repeats the acquire.
  const isRepeated = (figure: LockFigure) => figure === lockFigures.grant && (config.keys ?? "per-job") === "per-job";
  return listRoundColumns(arm).flatMap((column) => {
    const { figure, name, percentile = "max" } = column;
    if (asked.includes(name)) return seriesOf(column, arm, true);
    if (!isComparedByDefault(figure) || isRepeated(figure)) return [];
    return seriesOf(column, arm, figure.type !== "latency" || figure.compared?.includes(percentile) === true);
  });
}

/**
 * The figures in the table of hot keys or of a sweep's step. Each step adds to the number of tests, so only one
 * percentile of a latency can fail the comparison.
 */
function seriesOfTable(arm: Arm, asked: readonly string[], step?: string): MetricSeries[] {
  const shown = listColumns(loadOf(arm)).map(({ name }) => name);
  return listRoundColumns(arm).flatMap((column) => {
    const { figure, name, label, percentile } = column;
    if (!shown.includes(name) && !asked.includes(name)) return [];
    const isDefault = figure.type === "latency" ? figure.compared?.[0] === percentile : isComparedByDefault(figure);
    return seriesOf(column, arm, isDefault || asked.includes(name)).map((series) => ({
      ...series,
      name: step ? `${label} at ${step}` : label,
      step,
      overall: readColumn(column, arm),
    }));
  });
}

/** @param canFail true if the figure may fail the comparison, provided that it has enough samples */
function seriesOf(column: FigureColumn, arm: Arm, canFail: boolean): MetricSeries[] {
  const { figure, name, label, unit, better, percentile } = column;
  const sources = arm.rounds.map((round) => ({ round: round.round, from: sourceOfRounds(round, { role: "lock" }) }));
  const rounds = new Map(
    sources.flatMap(({ round, from }): [number, number][] => {
      const value = readAggregate(column, from, 1);
      return value === undefined || (value === 0 && figure.type === "latency") ? [] : [[round, value]];
    }),
  );
  // A ratio to zero is undefined. But a figure that can fail the comparison must count if it drops to zero.
  if (rounds.size === 0 || (!canFail && [...rounds.values()].includes(0))) return [];
  const series: MetricSeries = {
    group: arm.name,
    metric: name,
    name: lowerFigureName(label),
    unit: unit === "ms" ? "ms" : "",
    better,
    gated: canFail,
    isExtreme: figure.isExtreme === true,
    isCount: figure.type === "value" && figure.exact !== undefined,
    floor: unit === "ms" ? MIN_LATENCY_CHANGE_MS : 0,
    rounds,
  };
  if (figure.type !== "latency" || percentile === "max") return [series];
  const counts = sources.map(({ from }) => figure.read(from)?.count ?? 0);
  const [perRound, needed] = [medianOf(counts), MIN_SAMPLES_PER_PERCENTILE[percentile!]];
  const hasTooFewSamples = sum(counts, (count) => count) < countNeededSamples(percentile);
  return [
    {
      ...series,
      gated: canFail && perRound >= needed && !hasTooFewSamples,
      hasTooFewSamples,
      requests: canFail ? { perRound, needed: arm.rounds.length > 1 ? needed : 2 * needed } : undefined,
      chanceRange: findChanceRange(column, arm),
    },
  ];
}

/** Waits and responses have none, because the seed gives both runs the same jobs. */
function findChanceRange({ figure, percentile }: FigureColumn, arm: Arm): MetricSeries["chanceRange"] {
  const call = [lockFigures.acquireInRounds, lockFigures.releaseInRounds].find((one) => one === figure);
  const calls = call?.read(sourceOfRounds(arm, { role: "lock" }));
  if (!calls?.count) return undefined;
  const [lower, upper] = quantileConfidenceBounds(calls.count, PERCENTILES[percentile!].percentile / 100);
  return [latencyAtMs(calls, 100 * lower), latencyAtMs(calls, 100 * upper)];
}

/**
 * Extracts each lock's highest sustained rate, and its metrics at each sweep step. Under overload, latency only
 * reflects the round's length, so only steps that the base run sustained are compared, even if the head run did not
 * sustain them.
 */
function sweepSeries({ of, points, knees = [] }: ParameterSweep, side: Side, asked: readonly string[]): MetricSeries[] {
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
      .flatMap((point) => seriesOfTable(point, asked, formatSweepPoint(of, point))),
  ];
}

/**
 * The highest sustained job rate in each round of a sweep. The overall value is omitted, because it moves in steps and
 * can hide changes in the rounds.
 */
function kneeSeries({ arm }: SaturationPoint, points: readonly SweepPoint[]): MetricSeries[] {
  if (points.length === 0) return [];
  const { name, label, unit, better } = lockFigures.knee;
  const measured = points.flatMap(({ value, rounds }) =>
    rounds.map(({ round, backlog }) => ({ round, value, backlog })),
  );
  const byRound = [...Map.groupBy(measured, ({ round }) => round)];
  const rounds = new Map(byRound.map(([round, own]) => [round, findSaturationPoint(own).heldPerSecond ?? 0]));
  return [{ group: arm, metric: name, name: lowerFigureName(label), unit, better, gated: true, floor: 0, rounds }];
}

function convergeSeries({ crdts }: ConvergeResult): MetricSeries[] {
  const { name, better, read } = convergeFigures.schedules;
  return crdts.flatMap((crdt) => {
    const overall = read(crdt);
    if (overall === undefined) return [];
    const rounds = numbered(crdt.speeds?.length ? crdt.speeds : [overall]);
    return {
      group: crdt.name,
      metric: name,
      name,
      unit: "schedules/s",
      better,
      gated: true,
      floor: 0,
      overall,
      rounds,
    };
  });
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
