// Judges the newest of three or more runs against the earlier ones.
//
// The newest run is compared with each earlier run by the usual rules, so small steps add up against the older runs. A
// figure is worse only if several of those comparisons agree, so one noisy run in the past fails nothing. Otherwise the
// median comparison decides.

import type { ComparedMetric, CompareResult, Trend, TrendFigure } from "../../harness/results/compare-schema.ts";
import type { RunResult } from "../../harness/results/result-schema.ts";
import { medianOf } from "../../harness/statistics/significance.ts";
import { sum } from "../../harness/statistics/sums.ts";
import { listDefects } from "../defects/list.ts";
import { type CompareMeta, compareResults } from "./compare.ts";
import { THRESHOLD_GROUP } from "./findings.ts";
import type { CompareOptions } from "./judge.ts";
import { listThresholdsNotJudged } from "./losses.ts";
import { decideComparisonVerdict, isUnclear } from "./verdict.ts";

interface LabelledRun {
  result: RunResult;
  label: string;
}

/** How many of the comparisons that have a figure must agree that it is worse: two, or a fifth of a long history. */
const quorumOf = (earlierRuns: number): number => Math.min(earlierRuns, Math.max(2, Math.ceil(earlierRuns / 5)));

/** @param earlier the earlier runs, oldest first */
export function compareWithHistory(
  earlier: readonly LabelledRun[],
  newest: LabelledRun,
  options: CompareOptions,
  meta: Omit<CompareMeta, "labels">,
): CompareResult {
  // Runs with one seed are compared by other figures than the rest, which would leave gaps in each figure's history.
  const ignoresSeeds = earlier.some(({ result }) => result.seed !== newest.result.seed);
  const comparisons = earlier.map(({ result, label }) =>
    compareResults(
      result,
      newest.result,
      { ...options, ignoresSeeds },
      { ...meta, labels: { base: label, head: newest.label } },
    ),
  );
  const figures = [...Map.groupBy(comparisons.flatMap(listFigures), keyOf).values()].map((rows) =>
    chooseDeciding(rows, (row) => row.gated && row.verdict === "regressed", rankFigure),
  );
  const ofFindings = chooseDeciding(comparisons, hasNewFailure, rankFindings);
  // Each night has its own seed, so the absence of an earlier run's failure proves no fix. That is no reason to block.
  const correctness = [
    ...ofFindings.correctness.filter(
      ({ change, blocks, group }) => group !== THRESHOLD_GROUP && (change !== "unknown" || blocks),
    ),
    ...listThresholdsNotJudged(figures, options),
  ];
  const runs = [...earlier, newest];
  const trend: Trend = {
    runs: runs.map(({ label, result: { id, startedAt, environment } }) => ({
      id,
      label,
      startedAt,
      commit: environment.code?.commit,
    })),
    figures: figures.flatMap((figure) => traceFigure(figure, comparisons)),
    defects: runs.map(({ result }) => listDefects(result).length),
    failuresBeganAt: hasNewFailure(ofFindings) ? comparisons.findLastIndex(hasNewFailure) + 1 : undefined,
  };
  const lacksRedis = newest.result.kind === "lock" && newest.result.lacksRedis;
  const judged = { ...ofFindings, metrics: figures, correctness, lacksRedis };
  return {
    ...judged,
    ...decideComparisonVerdict(judged, options),
    trend,
    // These charts show one base, but a trend has many.
    locks: undefined,
    spectra: [],
    sweeps: undefined,
  };
}

const listFigures = ({ metrics }: CompareResult): ComparedMetric[] => metrics;

/**
 * Identifies a figure across comparisons. Its name begins with the earlier run's lock, if that lock had another name.
 */
const keyOf = ({ name, metric }: ComparedMetric): string => `${name.split(" → ").at(-1)}\n${metric}`;

/** The last of a quorum of failing items, or else the median item. @param items oldest first */
function chooseDeciding<Item>(
  items: readonly Item[],
  fails: (item: Item) => boolean,
  rank: (item: Item) => number,
): Item {
  // With two earlier runs, a step after the oldest one has no second witness.
  if (items.length === 2 && fails(items[0]!)) return items[0]!;
  const worstFirst = items.toSorted((a, b) => Number(fails(b)) - Number(fails(a)) || rank(b) - rank(a));
  const lastOfQuorum = worstFirst[quorumOf(items.length) - 1]!;
  return fails(lastOfQuorum) ? lastOfQuorum : worstFirst[Math.floor(items.length / 2)]!;
}

/** Orders the comparisons of one figure by their verdict, and then by the size of the change. Higher is worse. */
function rankFigure(row: ComparedMetric): number {
  const logRatio = Math.log1p(row.effect ?? Number.MAX_VALUE) * (row.better === "lower" ? 1 : -1);
  const verdict = isUnclear(row) ? 1 : row.verdict === "improved" ? -1 : 0;
  return 10 * verdict + Math.atan(logRatio);
}

const hasNewFailure = ({ correctness }: CompareResult): boolean => correctness.some(({ fails }) => fails);

const rankFindings = ({ correctness }: CompareResult): number =>
  sum(correctness, ({ fails, blocks }) => Number(fails || blocks === true));

/** A figure's value in each run, corrected for the newest run's machine. Figures that were not judged are omitted. */
function traceFigure(figure: ComparedMetric, comparisons: readonly CompareResult[]): TrendFigure[] {
  if (!figure.gated && !figure.looksWorse) return [];
  const rows = comparisons.map(({ metrics }) => metrics.find((row) => keyOf(row) === keyOf(figure)));
  const values = [...rows.map((row) => (row ? correctedBaseOf(row) : null)), figure.head];
  const isWorse = figure.verdict === "regressed";
  const isCorrected = rows.some((row) => row?.expected !== undefined && row.expected !== row.base);
  const measured = isCorrected ? [...rows.map((row) => row?.base ?? null), figure.head] : undefined;
  return [
    { name: figure.name, metric: figure.metric, values, measured, ...(isWorse && findBeginning(values, figure)) },
  ];
}

/** A count is scaled to the newest run's number of jobs or calls. */
const correctedBaseOf = ({ base, expected, divisors, rule }: ComparedMetric): number | null =>
  rule === "count" && base !== null && divisors?.base ? (base * divisors.head) / divisors.base : (expected ?? base);

/**
 * The share of a figure's whole rise that must lie between two neighbouring runs, for the rise to count as one step.
 */
const STEP_SHARE = 0.6;

/** Finds the run in which a figure became worse, or in which its gradual drift began. */
function findBeginning(
  values: readonly (number | null)[],
  figure: ComparedMetric,
): Pick<TrendFigure, "beganAt" | "isGradual"> {
  const sign = figure.better === "lower" ? 1 : -1;
  const points = values.flatMap((value, run) => (value === null ? [] : { run, harm: sign * value }));
  const harms = points.map(({ harm }) => harm);
  const goodLevel = sign * (correctedBaseOf(figure) ?? 0);
  // Two levels are fitted by medians, which one noisy run does not move. The later one must be the worse one.
  const splits = harms.slice(1).flatMap((_, index) => {
    const [before, after] = [harms.slice(0, index + 1), harms.slice(index + 1)];
    return medianOf(after) > medianOf(before) ? { at: index + 1, error: spreadOf(before) + spreadOf(after) } : [];
  });
  const at = splits.toSorted((a, b) => a.error - b.error)[0]?.at;
  const rise = harms.at(-1)! - goodLevel;
  if (at !== undefined && harms[at]! - harms[at - 1]! >= STEP_SHARE * rise) return { beganAt: points[at]!.run };
  const first = harms.findLastIndex((harm) => harm <= goodLevel) + 1;
  // The threshold was first exceeded against a good run, but the drift may have begun before that run.
  let began = Math.min(first, harms.length - 1);
  while (began > 1 && harms[began - 1]! > harms[began - 2]!) began -= 1;
  return { beganAt: points[began]!.run, isGradual: began < harms.length - 1 || undefined };
}

function spreadOf(values: readonly number[]): number {
  const middle = medianOf(values);
  return sum(values, (value) => Math.abs(value - middle));
}
