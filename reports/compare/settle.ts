// Settles the unclear figures of a stored comparison with further runs, which were interleaved on one machine.
//
// Each pair of runs is compared by the usual rules, and gives one sample of each figure's change. Noise that hit only
// one stored run hits both sides of these pairs alike, so the figure is held against its plain threshold, without a
// margin for noise.

import type { ComparedMetric, CompareResult } from "../../harness/results/compare-schema.ts";
import { rateRatio95 } from "../../harness/statistics/intervals.ts";
import { hodgesLehmann, medianOf } from "../../harness/statistics/significance.ts";
import { sum } from "../../harness/statistics/sums.ts";
import { plural } from "../format.ts";
import type { CompareOptions } from "./judge.ts";
import { judgeChange, type MetricChange } from "./lock-rules.ts";
import { decideComparisonVerdict, isUnclear } from "./verdict.ts";

/** With fewer pairs, the signed-rank test has no 95% interval. */
export const MIN_SETTLING_PAIRS = 6;
export const MAX_SETTLING_PAIRS = 12;

/**
 * Whether unclear figures are all that keeps a stored comparison from passing. More runs cannot replace a missing test.
 */
export function canBeSettled(result: CompareResult): boolean {
  const { paired, trend, settled, of, metrics } = result;
  if (paired || trend || settled || !["lock", "converge", "bench"].includes(of) || !metrics.some(isUnclear))
    return false;
  const withoutUnclear = { ...result, metrics: metrics.filter((metric) => !isUnclear(metric)) };
  return decideComparisonVerdict(withoutUnclear, { paired: false }).status === "passed";
}

/** @param pairs the comparison of each interleaved pair of runs */
export function settleComparison(
  first: CompareResult,
  pairs: readonly CompareResult[],
  options: CompareOptions,
): CompareResult {
  const metrics = first.metrics.map((metric) => {
    if (!isUnclear(metric)) return metric;
    const samples = pairs.flatMap(({ metrics }) => metrics.filter((other) => isSameFigure(metric, other)));
    return settleFigure(metric, samples, options);
  });
  const settled = { pairs: pairs.length, figures: first.metrics.filter(isUnclear).map(({ name }) => name) };
  const judged = { ...first, ...addNewFailures(first, pairs), metrics, settled };
  return { ...judged, ...decideComparisonVerdict(judged, options) };
}

/** A failure of a repeated head fails the comparison too, unless any run of the base has shown it. */
function addNewFailures(first: CompareResult, pairs: readonly CompareResult[]): Partial<CompareResult> {
  const ofBase = [first, ...pairs].flatMap(({ correctness }) =>
    correctness.filter(({ change }) => change !== "appeared"),
  );
  const listNew = ({ correctness }: CompareResult) =>
    correctness.filter(({ change, what }) => change === "appeared" && !ofBase.some((old) => old.what === what));
  const broken = pairs.find((pair) => listNew(pair).length > 0);
  if (!broken) return {};
  return {
    correctness: [...listNew(broken), ...first.correctness],
    defects: broken.defects,
    findings: broken.findings,
  };
}

/** Whether more pairs could still change the verdict. A figure that is merely imprecise gets them too. */
export const needsMorePairs = ({ metrics, settled, status }: CompareResult): boolean =>
  status !== "failed" &&
  metrics.some(({ name, verdict }) => verdict === "inconclusive" && settled?.figures.includes(name));

const isSameFigure = (one: ComparedMetric, other: ComparedMetric): boolean =>
  one.group === other.group && one.metric === other.metric && one.step === other.step;

function settleFigure(
  figure: ComparedMetric,
  samples: readonly ComparedMetric[],
  { strict }: CompareOptions,
): ComparedMetric {
  const measured = figure.rule === "count" ? poolCounts(samples) : estimateChange(samples);
  if (!measured) return figure;
  const { metric, name, unit, better, threshold, margin = 1 } = figure;
  const change: MetricChange = { metric, name, unit, ...(better === "higher" && { better }), ...measured };
  const row = judgeChange(change, (1 + threshold) / margin - 1);
  return {
    ...row,
    group: figure.group,
    ...(figure.rule !== "count" && { base: medianOf(samples.flatMap(({ base }) => base ?? [])), expected: row.base! }),
    step: figure.step,
    rule: figure.rule,
    evidence: figure.evidence,
    baseRounds: samples.flatMap(({ base }) => base ?? []),
    headRounds: samples.flatMap(({ head }) => head ?? []),
    isImprecise:
      row.verdict === "inconclusive" && !row.looksWorse && !strict && (row.isImprecise || figure.rule === "count"),
    note: row.verdict === "inconclusive" ? `still unclear after ${plural(samples.length, "interleaved pair")}` : null,
  };
}

type Measured = Pick<MetricChange, "base" | "head" | "interval" | "divisors">;

function poolCounts(samples: readonly ComparedMetric[]): Measured | undefined {
  if (samples.length < MIN_SETTLING_PAIRS) return undefined;
  const pool = (side: "base" | "head") => ({
    seen: sum(samples, (sample) => sample[side] ?? 0),
    n: sum(samples, ({ divisors }) => divisors?.[side] ?? 0),
  });
  const [base, head] = [pool("base"), pool("head")];
  return {
    base: base.seen,
    head: head.seen,
    divisors: { base: base.n, head: head.n },
    interval: head.seen === 0 && base.seen === 0 ? [1, 1] : rateRatio95(base, head),
  };
}

function estimateChange(samples: readonly ComparedMetric[]): Measured | undefined {
  const usable = samples.flatMap(({ head, effect }) =>
    head !== null && effect !== null && effect > -1 ? { head, logRatio: Math.log1p(effect) } : [],
  );
  if (usable.length < MIN_SETTLING_PAIRS) return undefined;
  const { estimate, lo, hi } = hodgesLehmann(usable.map(({ logRatio }) => logRatio));
  const head = medianOf(usable.map((sample) => sample.head));
  const base = head / Math.exp(estimate);
  return { base, head, interval: [Math.exp(lo), Math.exp(hi)] };
}
