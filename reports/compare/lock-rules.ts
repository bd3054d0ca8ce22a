// Compares the metrics of two lock runs, each by the rule that its entry in the list of figures selects.

import type { ComparedMetric } from "../../harness/results/compare-schema.ts";
import { PERCENTILES, type PercentileName, type ValueFigure } from "../../harness/results/figures/figure.ts";
import { allLockFigures, lockFigures } from "../../harness/results/figures/lock.ts";
import {
  type LockCount,
  type LockLatency,
  type LockMeasurements,
  type LockValue,
  labelWithScope,
} from "../../harness/results/figures/lock-figure.ts";
import {
  COUNT_REGRESSION_THRESHOLD,
  confidenceIntervalOfRatio,
  type EstimateWithInterval,
  rateRatio95,
} from "../../harness/statistics/intervals.ts";
import { formatMs, formatNumber } from "../format.ts";
import { findSaturatedResource } from "../summary/bottleneck.ts";
import { wasMachineTooNoisy } from "../summary/lock-benchmarks.ts";
import { summariseThroughput } from "../summary/throughput.ts";
import { type RegressionThresholds, userThresholdOfMetric } from "./judge.ts";
import { nearestPrediction } from "./machine-speed.ts";
import { hasSameFaultsAndServers } from "./seeds.ts";
import { compareQuantile, listBenchmarkSlices } from "./stored-tail.ts";

export const DEFAULT_THRESHOLD = 0.15;
/**
 * Factors that widen a timing's regression limit if the runs used different machines, or if machine stalls affected a
 * benchmark.
 */
export const THRESHOLD_WIDENING_FACTORS = { otherMachine: 1.5, disturbed: 2.5 } as const;
export const NOISY_MACHINE_NOTE = "the machine disturbed a latency benchmark";

export type BaseAndHeadMeasurements = readonly [base: LockMeasurements, head: LockMeasurements];
export type ComparedLockMetric = Omit<ComparedMetric, "group">;

/** Whether both runs recorded the stalls of their machines. */
export const bothRunsRecordedStalls = (sides: BaseAndHeadMeasurements): boolean =>
  sides.every(({ latency }) => latency?.stalls !== undefined);

export const bothRunsHaveBestCase = (sides: BaseAndHeadMeasurements): boolean =>
  sides.every(({ latency }) => latency?.bestCase !== undefined);

export const compareCounts = (sides: BaseAndHeadMeasurements, thresholds: RegressionThresholds): ComparedLockMetric[] =>
  allLockFigures.flatMap((metric) => (metric.type === "count" ? judgeCount(metric, sides, thresholds) : []));

export const compareExactCosts = (
  sides: BaseAndHeadMeasurements,
  thresholds: RegressionThresholds,
): ComparedLockMetric[] =>
  allLockFigures.flatMap((metric) =>
    metric.type === "value" && metric.phase !== "rounds" ? compareExactFigure(metric, sides, thresholds) : [],
  );

export const ranOnSameMachineType = (sides: BaseAndHeadMeasurements): boolean =>
  new Set(sides.map(({ result: { environment } }) => `${environment.cpu} ${environment.cores}`)).size === 1;

/** The factor by which a benchmark's timing must exceed its limit to fail. */
function chooseMargin({ noise }: MetricChange, sides: BaseAndHeadMeasurements): number {
  const { otherMachine, disturbed } = THRESHOLD_WIDENING_FACTORS;
  if (noise === "stalls" || noise === "unknown") return disturbed;
  const isAlike = ranOnSameMachineType(sides) && noise === undefined;
  // Without a best-case cost, these timings are the only evidence on speed, so they get the narrowest margin that noise
  // allows.
  if (!bothRunsHaveBestCase(sides)) return isAlike ? 1 : otherMachine;
  return isAlike && !sides.some(wasMachineTooNoisy) ? 1 : disturbed;
}

/** Compares latency, throughput and CPU time as the benchmarks measured them, including the machine's noise. */
export function compareBenchmarks(
  sides: BaseAndHeadMeasurements,
  thresholds: RegressionThresholds,
): ComparedLockMetric[] {
  const judge = (change: MetricChange) => judgeTiming(change, thresholds, chooseMargin(change, sides));
  const changes = allLockFigures.flatMap((metric) => {
    if (metric.type === "latency") return metric.phase === "rounds" ? [] : compareLatency(metric, sides, thresholds);
    return metric.type === "value" && metric.unit.startsWith("jobs/") ? compareRate(metric, sides) : [];
  });
  return [
    ...changes.map(judge),
    ...compareCpu(lockFigures.cpu, sides).map((cpu) => explainCpu(judge(cpu), thresholds)),
  ];
}

export function prefixMetricsWithLockName(
  rows: readonly ComparedLockMetric[],
  sides: BaseAndHeadMeasurements,
): ComparedMetric[] {
  const locks = [...new Set(sides.map(({ arm }) => arm.name))].join(" → ");
  return rows.map((row) => ({ ...row, group: sides[0].arm.name, name: `${locks}: ${row.name}` }));
}

/** A metric in the base and head runs, before it is judged. */
export interface MetricChange extends Pick<ComparedLockMetric, "metric" | "name" | "unit" | "divisors" | "expected"> {
  better?: "higher" | undefined;
  threshold?: number | undefined;
  base: number;
  head: number;
  /** The lowest and highest head/base ratio that is consistent with the measurements. */
  interval: readonly [number, number];
  /**
   * Machine noise that the timing's confidence interval does not cover. `unknown`: neither a reference nor stalls were
   * measured.
   */
  noise?: "stalls" | "other speed" | "unknown" | undefined;
}

/**
 * Judges a metric by its confidence interval: changed if entirely beyond the threshold, and unchanged only if a
 * regression is ruled out.
 * @param margin widens the threshold for reporting a change, but not for the "unchanged" verdict
 */
export function judgeChange(change: MetricChange, threshold: number, margin = 1): ComparedLockMetric {
  const { metric, name, unit, better = "lower", base, head, divisors, expected, interval } = change;
  const [low, high] = interval;
  const [before, after] = [base / (divisors?.base ?? 1), head / (divisors?.head ?? 1)];
  const ratio = after === before ? 1 : after / before;
  const [least, likely, most] = better === "lower" ? [low, ratio, high] : [1 / high, 1 / ratio, 1 / low];
  const limit = 1 + threshold;
  const relative = (value: number): number | null => (Number.isFinite(value) ? value - 1 : null);
  const row: ComparedLockMetric = {
    metric,
    name,
    unit,
    better,
    base,
    head,
    divisors,
    expected,
    baseRounds: [base],
    headRounds: [head],
    effect: relative(ratio),
    lo: relative(low),
    hi: relative(high),
    gated: true,
    p: null,
    pAdjusted: null,
    threshold: margin === 1 ? threshold : margin * limit - 1,
    margin: margin === 1 ? undefined : margin,
    verdict: "unchanged",
    note: null,
  };
  if (least > margin * limit) return { ...row, verdict: "regressed" };
  if (most < 1 / (margin * limit)) return { ...row, verdict: "improved" };
  if (most <= limit) return row;
  if (least > 1 && likely > limit)
    return { ...inconclusive(row, "worse, but perhaps within the threshold"), looksWorse: true };
  return {
    ...inconclusive(row, "the interval includes a regression"),
    isImprecise: most < THRESHOLD_WIDENING_FACTORS.disturbed,
  };
}

const inconclusive = (row: ComparedLockMetric, note: string): ComparedLockMetric => ({
  ...row,
  verdict: "inconclusive",
  looksWorse: false,
  isImprecise: false,
  note,
});

/** Judges a figure that is the same on any machine. Empty for other figures, and if a run lacks it. */
export function compareExactFigure<From>(
  metric: ValueFigure<From>,
  sides: readonly [base: From, head: From],
  thresholds: RegressionThresholds,
): ComparedLockMetric[] {
  const { name, label, unit, better, exact } = metric;
  if (!exact) return [];
  const { floor, explains = "", describeChange } = exact;
  const [base, head] = sides.map(metric.read);
  if (base === undefined || head === undefined) return [];
  const ratio = head === base || Math.abs(head - base) < floor ? 1 : Math.max(head, floor) / Math.max(base, floor);
  const own = userThresholdOfMetric(name, thresholds);
  const row = judgeChange(
    { metric: name, name: label, unit, better, base, head, interval: [ratio, ratio] },
    own ?? metric.threshold ?? DEFAULT_THRESHOLD,
  );
  const note = (row.verdict !== "unchanged" && describeChange?.(formatNumber(head, 2), formatNumber(base, 2))) || null;
  return [{ ...row, gated: isCauseGated(name, explains, thresholds), note, rule: "exact" }];
}

/**
 * Whether a cost metric, such as round trips per acquire, can fail the comparison. Raising the related timing's
 * threshold exempts the cost, unless the cost has its own threshold.
 */
const isCauseGated = (name: string, explains: string, thresholds: RegressionThresholds): boolean =>
  userThresholdOfMetric(name, thresholds) !== undefined || !isThresholdRaised(explains, thresholds);

export const isThresholdRaised = (metric: string, thresholds: RegressionThresholds): boolean =>
  (userThresholdOfMetric(metric, thresholds) ?? 0) > DEFAULT_THRESHOLD;

function judgeCount(
  figure: LockCount,
  sides: BaseAndHeadMeasurements,
  thresholds: RegressionThresholds,
): ComparedLockMetric[] {
  const { name, read, readStalled } = figure;
  const [base, head] = sides.map(read);
  if (!base?.n || !head) return [];
  const threshold = userThresholdOfMetric(name, thresholds) ?? COUNT_REGRESSION_THRESHOLD;
  const change: MetricChange = {
    metric: name,
    name: labelWithScope(figure, sides[1]),
    unit: "",
    base: base.seen,
    head: head.seen,
    divisors: { base: base.n, head: head.n },
    interval: rateRatio95(base, head),
  };
  const row: ComparedLockMetric = { ...judgeChange(change, threshold), rule: "count" };
  if (row.verdict === "unchanged") return [row];
  // Small failure counts always have wide confidence intervals, so only flag them as imprecise. If the head run had no
  // failures, it cannot be worse.
  if (row.verdict === "inconclusive" && !row.looksWorse)
    return [head.seen === 0 ? { ...row, verdict: "unchanged", note: null } : { ...row, isImprecise: true }];
  if (!hasSameFaultsAndServers(sides[0].result, sides[1].result))
    return [inconclusive(row, "the runs had different faults")];
  const unexplained = { ...head, seen: head.seen - (readStalled?.(sides[1]) ?? 0) };
  const isExplained = row.verdict === "regressed" && rateRatio95(base, unexplained)[0] <= 1 + threshold;
  return [
    isExplained ? { ...inconclusive(row, "these calls overlapped stalls of the machine"), looksWorse: true } : row,
  ];
}

function judgeTiming(change: MetricChange, thresholds: RegressionThresholds, margin: number): ComparedLockMetric {
  const { metric, noise, threshold = DEFAULT_THRESHOLD } = change;
  // If the user raised the median's regression threshold, apply it to the tail percentiles too, because the same
  // slowdown moves them.
  const inherited = Math.max(threshold, userThresholdOfMetric(metric.replace(/p9\d$/, "p50"), thresholds) ?? 0);
  const row: ComparedLockMetric = {
    ...judgeChange(change, userThresholdOfMetric(metric, thresholds) ?? inherited, margin),
    rule: "timing",
  };
  if (noise !== "stalls" || row.verdict === "regressed") return row;
  return { ...inconclusive(row, NOISY_MACHINE_NOTE), looksWorse: row.looksWorse === true };
}

/**
 * Flags two runs whose reference timings differ enough to indicate different hardware, which also distorts ratios to
 * the reference.
 */
const compareSpeeds = (base: number, head: number): MetricChange["noise"] =>
  Math.max(base / head, head / base) > THRESHOLD_WIDENING_FACTORS.otherMachine ? "other speed" : undefined;

function compareCpu({ name, label, unit, threshold }: LockValue, sides: BaseAndHeadMeasurements): MetricChange[] {
  const [base, head] = sides.map(
    ({ latency: { cpu } = {} }) => cpu && { ...cpu, value: cpu.cycleMs / cpu.referenceMs },
  );
  if (!base || !head) return [];
  return [
    {
      metric: name,
      name: label,
      unit,
      threshold,
      base: base.cycleMs,
      head: head.cycleMs,
      divisors: { base: base.referenceMs, head: head.referenceMs },
      expected: (base.cycleMs * head.referenceMs) / base.referenceMs,
      interval: confidenceIntervalOfRatio(head, base),
      noise: compareSpeeds(base.referenceMs, head.referenceMs),
    },
  ];
}

function explainCpu(row: ComparedLockMetric, thresholds: RegressionThresholds): ComparedLockMetric {
  const cause = `each acquire and release now uses ${formatMs(row.head)} of processor time instead of ${formatMs(row.base)}`;
  const gated = ["acquire.p50", "release.p50"].every((timing) => isCauseGated(row.metric, timing, thresholds));
  return { ...row, gated, looksWorse: gated && row.looksWorse, note: row.verdict === "regressed" ? cause : row.note };
}

function compareLatency(
  metric: LockLatency,
  sides: BaseAndHeadMeasurements,
  thresholds: RegressionThresholds,
): MetricChange[] {
  const { name, label, phase, compared = [], read } = metric;
  const [base = [], head = []] = sides.map((side) => {
    if (name === "acquire" || name === "release") return listBenchmarkSlices(side.latency, name);
    const calls = read(side);
    return calls ? [{ calls, reference: undefined }] : [];
  });
  const noise = phase !== "latency" ? "unknown" : sides.some(wasMachineTooNoisy) ? "stalls" : undefined;
  const isCompared = (one: PercentileName) => compared.includes(one) || `${name}.${one}` in thresholds;
  return (Object.keys(PERCENTILES) as PercentileName[]).filter(isCompared).flatMap((one) => {
    const change = compareQuantile(base, head, PERCENTILES[one].percentile / 100, noise === "stalls");
    return change ? { ...change, metric: `${name}.${one}`, name: `${label} ${one}`, unit: "ms", noise } : [];
  });
}

function comparePlainRate(
  { name, label, unit, threshold, read }: LockValue,
  sides: BaseAndHeadMeasurements,
): MetricChange[] {
  const [base, head] = sides.map(read);
  if (!base || head === undefined) return [];
  const ratio = head / base;
  return [
    {
      metric: name,
      name: label,
      unit,
      better: "higher",
      threshold,
      base,
      head,
      interval: [ratio, ratio],
      noise: "unknown",
    },
  ];
}

/**
 * Peak throughput is compared as a share of the throughput without the lock, which the same workers measured at the
 * same time.
 */
export function compareRate(metric: LockValue, sides: BaseAndHeadMeasurements): MetricChange[] {
  const [before, after] = sides.map(estimateShare);
  return comparePlainRate(metric, sides).map((plain): MetricChange => {
    if (metric.phase !== "saturation" || !before || !after) return plain;
    const [low, high] = confidenceIntervalOfRatio(after, before);
    // Unless the machine was saturated, require the absolute throughput to change too. A lock that mostly waits does
    // not scale with CPU speed.
    const { machine } = sides[0].fullLoad ?? {};
    const speed = machine && findSaturatedResource(machine) ? 1 : after.withoutLock / before.withoutLock;
    const scaled = (plain.base * after.withoutLock) / before.withoutLock;
    return {
      ...plain,
      divisors: { base: before.withoutLock, head: after.withoutLock },
      expected: nearestPrediction(plain.head, [scaled, scaled / speed]),
      interval: [low * Math.min(1, speed), high * Math.max(1, speed)],
      noise: compareSpeeds(before.withoutLock, after.withoutLock),
    };
  });
}

/**
 * The lower bound for the ratio of throughput with and without the lock, because the relative error of zero is
 * undefined.
 */
const SMALLEST_SHARE = 0.001;

function estimateShare({ fullLoad }: LockMeasurements): (EstimateWithInterval & { withoutLock: number }) | undefined {
  const throughput = fullLoad?.slices && summariseThroughput(fullLoad.slices);
  if (!throughput?.interval) return undefined;
  const { change, interval, withoutLock } = throughput;
  const toShare = (relative: number): number => Math.max(SMALLEST_SHARE, 1 + relative);
  return { withoutLock, value: toShare(change), interval: [toShare(interval[0]), toShare(interval[1])] };
}
