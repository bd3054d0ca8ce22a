import type { ComparedMetric, MetricVerdict } from "../../harness/results/compare-schema.ts";
import { allConvergeFigures } from "../../harness/results/figures/converge.ts";
import { listAggregates } from "../../harness/results/figures/figure.ts";
import { allLockFigures } from "../../harness/results/figures/lock.ts";
import type { RunResult } from "../../harness/results/result-schema.ts";
import {
  estimateShiftBetweenSamples,
  hodgesLehmann,
  holmAdjustPValues,
  medianOf,
  rankSumTest,
  roundsForComparison,
  type ShiftEstimate,
  signedRankTest,
  smallestRankSumP,
  smallestSignedRankP,
} from "../../harness/statistics/significance.ts";
import { formatNumber } from "../format.ts";
import type { MetricSeries } from "./series.ts";

export interface BaseAndHeadMetric {
  base: MetricSeries;
  head: MetricSeries;
}

interface ComparedMetrics {
  metrics: ComparedMetric[];
  /** How many rounds or pairs were compared: the minimum over the metrics that can fail the comparison. */
  rounds: { base: number; head: number; needed: number };
}

/** An interval for a metric's change between two runs, as the bounds of log(head / base). */
type LogRange = readonly [lowest: number, highest: number];

interface MeasuredPair {
  pair: BaseAndHeadMetric;
  /**
   * How the metric is judged: by a rank test, or as an exact count. If undefined, only a drastic regression can fail
   * it.
   */
  by: "test" | "count" | undefined;
  base: number[];
  head: number[];
  /** The smallest relative change that counts as a regression or an improvement. */
  threshold: number;
  shift: ShiftEstimate;
  /** The lowest and highest log(head / base) between individual rounds of the two runs. */
  range: LogRange;
  p: number;
  smallestP: number;
}

/**
 * Compares metric by metric, on the logarithm of the ratio between rounds. Pairs of rounds are judged by the exact
 * signed-rank test, other rounds by the exact rank-sum test. The p-values are adjusted by Holm over the metrics that
 * are tested.
 */
export function judgeMetrics(pairs: readonly BaseAndHeadMetric[], options: CompareOptions): ComparedMetrics {
  const measured = pairs.map((pair) => measure(pair, options)).filter((one) => one !== undefined);
  const tested = measured.filter(({ by }) => by === "test");
  const adjusted = holmAdjustPValues(tested.map(({ p }) => p));
  // Treat improved metrics as p = 1 in Holm's correction. Otherwise improving one metric could turn another into a
  // significant regression.
  const ofHarm = holmAdjustPValues(tested.map((one) => (tendsToHarm(one) ? one.p : 1)));
  const adjustedOf = new Map(tested.map((one, index) => [one, (tendsToHarm(one) ? ofHarm : adjusted)[index] ?? 1]));
  const metrics = measured.map((one) => judge(one, adjustedOf.get(one), tested.length, options));
  const considered = tested.length > 0 ? tested : measured;
  const fewest = (side: "base" | "head") =>
    considered.length === 0 ? 0 : Math.min(...considered.map((one) => one[side].length));
  return {
    metrics: withoutRepeatedSlowdowns(metrics),
    rounds: { base: fewest("base"), head: fewest("head"), needed: roundsNeeded(tested.length, options) },
  };
}

const tendsToHarm = (one: MeasuredPair): boolean => harmOf(one, [one.shift.estimate, one.shift.estimate])[0] > 0;

/**
 * Avoids reporting one slowdown twice: clears `looksWorse` on a lock's informational metrics if a metric that affects
 * the verdict already shows it.
 */
function withoutRepeatedSlowdowns(metrics: readonly ComparedMetric[]): ComparedMetric[] {
  const shown = metrics.filter(({ gated, verdict, looksWorse }) => gated && (verdict === "regressed" || looksWorse));
  const groups = new Set(shown.map(({ group }) => group));
  return metrics.map((metric) =>
    metric.gated || !groups.has(metric.group) ? metric : { ...metric, looksWorse: false },
  );
}

/**
 * The fewest rounds that base and head each need for a regression to be statistically significant, when `gated` metrics
 * are tested.
 */
function roundsNeeded(gated: number, { paired, simulated }: CompareOptions): number {
  if (gated === 0) return 0;
  if (simulated) return 1;
  if (paired) return roundsForComparison(gated);
  let rounds = 1;
  while (gated * smallestRankSumP(rounds, rounds) > SIGNIFICANCE_LEVEL) rounds++;
  return rounds;
}

function measure(pair: BaseAndHeadMetric, options: CompareOptions): MeasuredPair | undefined {
  const { simulated = false, warmupRounds = 0 } = options;
  const paired = options.paired || simulated;
  const rounds = (series: MetricSeries) => [...series.rounds].sort(([a], [b]) => a - b).slice(warmupRounds);
  const [allBase, allHead] = [rounds(pair.base), rounds(pair.head)];
  const headOf = new Map(allHead);
  const common = allBase.filter(([round]) => headOf.has(round));
  const base = (paired ? common : allBase).map(([, value]) => value);
  const head = paired ? common.map(([round]) => headOf.get(round) ?? Number.NaN) : allHead.map(([, value]) => value);
  if (base.length === 0 || head.length === 0) return undefined;
  const [logBase, logHead] = [base.map(logOf), head.map(logOf)];
  const differences = logHead.map((value, index) => value - (logBase[index] ?? value));
  const middle = medianOf(base);
  const threshold = Math.max(
    regressionThresholdOf(pair.base.metric, options.thresholds),
    middle > 0 ? pair.base.floor / middle : 0,
  );
  return {
    pair,
    by: chooseMethod(pair.base, base, threshold),
    base,
    head,
    threshold,
    shift: paired
      ? shiftOfPairs(differences, simulated)
      : estimateShiftBetweenSamples(logBase, logHead, SIGNIFICANCE_LEVEL),
    range: paired
      ? [Math.min(...differences), Math.max(...differences)]
      : [Math.min(...logHead) - Math.max(...logBase), Math.max(...logHead) - Math.min(...logBase)],
    p: paired ? signedRankTest(differences) : rankSumTest(logBase, logHead),
    smallestP: paired ? smallestSignedRankP(base.length) : smallestRankSumP(base.length, head.length),
  };
}

/**
 * Chooses between a rank test and an exact count for a metric, using only the base run. Otherwise the head run could
 * evade the test with fewer requests or a varying count.
 */
function chooseMethod(base: MetricSeries, rounds: readonly number[], threshold: number): MeasuredPair["by"] {
  if (!base.gated) return undefined;
  if (!base.isCount) return "test";
  return isSteady(rounds, threshold) ? "count" : undefined;
}

/**
 * Whether a count is constant across rounds, within the threshold, unlike a polling lock's command count. With a single
 * round, only a whole number counts as constant.
 */
function isSteady(rounds: readonly number[], threshold: number): boolean {
  if (rounds.length === 1) return Number.isInteger(rounds[0]);
  return Math.max(...rounds) <= Math.min(...rounds) * (1 + threshold);
}

/** The minimum number of pairs for a rank-based confidence interval. */
const LEAST_FOR_INTERVAL = 6;

/**
 * Estimates the shift between paired rounds. Virtual time has no machine noise, so with few pairs their range serves as
 * the interval. A t-interval would be wrong: one extreme round can widen it enough to hide that every round is worse.
 */
function shiftOfPairs(differences: readonly number[], simulated: boolean): ShiftEstimate {
  const ranked = hodgesLehmann(differences, SIGNIFICANCE_LEVEL);
  if (!simulated || Number.isFinite(ranked.lo) || differences.length < 2) return ranked;
  return { estimate: medianOf(differences), lo: Math.min(...differences), hi: Math.max(...differences) };
}

/** Zero, such as a round without a done job, counts as a tiny value, so that the logarithm is finite. */
const logOf = (value: number): number => Math.log(Math.max(value, 1e-9));

interface Judged {
  verdict: MetricVerdict;
  note: string | null;
}

function judge(
  one: MeasuredPair,
  pAdjusted: number | undefined,
  testedMetrics: number,
  options: CompareOptions,
): ComparedMetric {
  const { pair, by, base, head, threshold, shift, range, p } = one;
  const { group, step, metric, name, unit, better } = pair.base;
  const isFar = isFarWorse(one, options);
  const { verdict, note } = isFar ? FAR_WORSE : judgeByMethod(one, pAdjusted ?? 1, testedMetrics, options);
  // Show a range where a 95% interval would mislead. Between stored runs, for example, an interval would ignore machine
  // drift.
  const isRange =
    by === "count" ||
    !(options.paired || options.simulated) ||
    (options.simulated === true && base.length > 1 && base.length < LEAST_FOR_INTERVAL);
  const [lo, hi] = (isRange ? range : [shift.lo, shift.hi]).map(Math.expm1) as [number, number];
  const shown = (series: MetricSeries, rounds: number[]) =>
    series.hasTooFewSamples ? null : ((options.paired ? undefined : series.overall) ?? medianOf(rounds));
  const [before, after] = [shown(pair.base, base), shown(pair.head, head)];
  // Report the statistically estimated shift only for timings from paired rounds. Otherwise, compute the change from
  // the displayed base and head values.
  const isOfPairs = by !== "count" && (options.paired || options.simulated);
  const effect = !isOfPairs && before && after ? after / before - 1 : Math.expm1(shift.estimate);
  return {
    name: pair.base.group === pair.head.group ? `${group}: ${name}` : `${group} → ${pair.head.group}: ${name}`,
    group,
    ...(step && { step }),
    metric,
    unit,
    better,
    gated: by !== undefined || isFar,
    base: before,
    head: after,
    // Pairing cancels the machine's drift, so the estimated change can differ from that of the two medians.
    expected: isOfPairs && !options.simulated && after && effect > -1 ? after / (1 + effect) : undefined,
    evidence: by === "count" ? "exact" : "round by round",
    baseRounds: base,
    headRounds: head,
    effect: pair.base.hasTooFewSamples ? null : effect,
    lo: Number.isFinite(lo) && lo > -1 ? lo : null,
    hi: Number.isFinite(hi) ? hi : null,
    isRange: isRange || undefined,
    p: by === "count" ? null : p,
    pAdjusted: pAdjusted ?? null,
    threshold,
    verdict,
    note,
    requests: fewerRequests(pair),
    looksWorse: verdict === "inconclusive" && looksWorse(one),
  };
}

function judgeByMethod(one: MeasuredPair, pAdjusted: number, testedMetrics: number, options: CompareOptions): Judged {
  if (one.by === undefined) return { verdict: "inconclusive", note: whyNotJudged(one.pair) };
  if (options.simulated) return judgeWithoutNoise(one);
  if (one.by === "count") return judgeByEnds(one, one.range);
  if (one.smallestP * testedMetrics <= SIGNIFICANCE_LEVEL) return judgeByTest(one, pAdjusted, options);
  return { verdict: "inconclusive", note: "not enough rounds" };
}

/** Orients a log-ratio interval so that positive means that the head is worse, and negative that it is better. */
const harmOf = ({ pair }: MeasuredPair, [lowest, highest]: LogRange): LogRange =>
  pair.base.better === "lower" ? [lowest, highest] : [-highest, -lowest];

/** Judges an interval against a threshold that is symmetric as a factor: +10% corresponds to -9.1%. */
function judgeByEnds(one: MeasuredPair, ends: LogRange): Judged {
  const [least, most] = harmOf(one, ends);
  const limit = Math.log1p(one.threshold);
  if (least > limit) return { verdict: "regressed", note: null };
  if (most < -limit) return { verdict: "improved", note: null };
  if (least > -limit && most < limit) return { verdict: "unchanged", note: null };
  return { verdict: "inconclusive", note: TOO_NOISY_NOTE };
}

/**
 * Virtual runs with equal seeds have no noise, so the typical round decides. Changed code draws other random numbers,
 * so a change counts only if no round contradicts it, and if other draws of the jitter could not explain it.
 */
function judgeWithoutNoise(one: MeasuredPair): Judged {
  const { estimate, lo, hi } = one.shift;
  const [lowest, highest] = Number.isFinite(lo) ? [lo, hi] : one.range;
  const { verdict } = judgeByEnds(one, [estimate, estimate]);
  const [before, after] = [one.pair.base.chanceRange, one.pair.head.chanceRange];
  const isChance = before && after && before[0] <= after[1] && after[0] <= before[1];
  const hasChanged = verdict !== "inconclusive" && (lowest >= 0 || highest <= 0) && !isChance;
  return { verdict: hasChanged ? verdict : "unchanged", note: null };
}

function judgeByTest(one: MeasuredPair, pAdjusted: number, options: CompareOptions): Judged {
  const { estimate, lo, hi } = one.shift;
  const { verdict } = judgeByEnds(one, [estimate, estimate]);
  if (pAdjusted < SIGNIFICANCE_LEVEL && (verdict === "regressed" || verdict === "improved")) {
    if (canFailOnSlowdown(options)) return { verdict, note: null };
    return { verdict: "inconclusive", note: `looks ${verdict}, but the two runs were measured at different times` };
  }
  const whole = judgeByEnds(one, [lo, hi]);
  return whole.verdict === "unchanged" ? whole : { verdict: "inconclusive", note: TOO_NOISY_NOTE };
}

export const canFailOnSlowdown = ({ paired, simulated, gateUnpaired }: CompareOptions): boolean =>
  paired || simulated === true || gateUnpaired === true;

/** A metric that exceeds its allowed ratio by this factor fails without the significance test. */
const FAR_FACTOR = 2;
/** With too few pairs for an interval, every pair must exceed the allowed ratio by this factor. */
const FEW_PAIRS_FACTOR = 4;
const FAR_WORSE: Judged = { verdict: "regressed", note: "far beyond the threshold" };

/**
 * Whether a regression is so large that it fails without the usual minimum of requests and pairs. The whole confidence
 * interval must be far beyond the threshold. In virtual time, a rank-tested metric's estimate suffices, as does another
 * metric's range over all rounds.
 */
function isFarWorse(one: MeasuredPair, options: CompareOptions): boolean {
  const { pair, by, shift, range, threshold } = one;
  const canFail = by === "test" || pair.base.requests !== undefined || pair.base.isExtreme;
  if (!canFail || pair.base.hasTooFewSamples || !canFailOnSlowdown(options)) return false;
  const isFar = (ends: LogRange, factor = FAR_FACTOR) => harmOf(one, ends)[0] > Math.log(factor * (1 + threshold));
  const hasFewPairs = options.paired && by === "test" && one.base.length > 1 && !Number.isFinite(shift.lo);
  if (hasFewPairs && isFar(range, FEW_PAIRS_FACTOR)) return true;
  const inVirtualTime: LogRange = by === "test" ? [shift.estimate, shift.estimate] : range;
  return isFar([shift.lo, shift.hi]) || (options.simulated === true && isFar(inVirtualTime));
}

function whyNotJudged(pair: BaseAndHeadMetric): string {
  const requests = fewerRequests(pair);
  if (pair.base.isCount) return "not tested: the count varies between rounds";
  if (pair.base.isExtreme) return "fails the comparison only if it is far beyond the threshold";
  if (requests === undefined) return "for information only";
  return `not tested: ${formatNumber(requests.perRound)} samples per round, ${formatNumber(requests.needed)} needed`;
}

function fewerRequests({ base, head }: BaseAndHeadMetric): MetricSeries["requests"] {
  return [base.requests, head.requests].toSorted((a, b) => (a?.perRound ?? 0) - (b?.perRound ?? 0))[0];
}

/**
 * Whether a metric's whole confidence interval is worse than the threshold. With too few rounds for an interval, every
 * round must be at least twice as bad.
 */
function looksWorse(one: MeasuredPair): boolean {
  const { pair, base, head, shift, range, threshold } = one;
  if (pair.base.isInformational || pair.base.hasTooFewSamples) return false;
  if (Number.isFinite(shift.lo)) return harmOf(one, [shift.lo, shift.hi])[0] > Math.log1p(threshold);
  return Math.min(base.length, head.length) > 1 && harmOf(one, range)[0] >= Math.LN2;
}

export const TOO_NOISY_NOTE = "too noisy to tell";

/** Thresholds by metric: `acquire.p99`, or `p99` for the P99 of every latency. */
export type RegressionThresholds = Readonly<Record<string, number>>;

export interface CompareOptions {
  /** True: rounds with the same number were interleaved (`compare --run`). False: two stored results. */
  paired: boolean;
  /**
   * True if base and head were simulated with the same seed, so that their rounds can be paired even across separate
   * runs.
   */
  simulated?: boolean;
  /** The number of initial warm-up rounds to discard from both runs. */
  warmupRounds?: number;
  /** The smallest relative changes that count, 0.05 for 5 %. They override the defaults. */
  thresholds?: RegressionThresholds;
  /**
   * True for `--gate-unpaired`: a slowdown can fail the comparison even though base and head were not run interleaved.
   */
  gateUnpaired?: boolean;
  /**
   * True: unclear raw timings make a comparison of stored results inconclusive, even if the best-case cost is clear.
   */
  strict?: boolean;
  /** True: virtual runs are not compared round by round, even if they have the same seed. */
  ignoresSeeds?: boolean;
  /** True: an inconclusive comparison passes. */
  allowInconclusive?: boolean;
  /** True for `--force`: compare the results even though their configurations make them incomparable. */
  force?: boolean;
  /** Whether two stored values of an option mean the same. Absent: the texts must be equal. */
  sameOption?: OptionEqualityCheck;
}

export type OptionEqualityCheck = (kind: RunResult["kind"], key: string, base: unknown, head: unknown) => boolean;

const allFigures = [...allLockFigures, ...allConvergeFigures];

/** A percentile alone stands for that of every latency. `benchmark` stands for each result of `harness bench`. */
const defaultThresholds: RegressionThresholds = {
  p50: 0.05,
  p90: 0.1,
  p99: 0.1,
  benchmark: 0.05,
  ...Object.fromEntries(allFigures.flatMap(({ name, threshold }) => (threshold ? [[name, threshold]] : []))),
};

/** The metric names that `--threshold` accepts. */
export const thresholdNames: readonly string[] = [
  ...new Set([...allFigures.flatMap(listAggregates).map(({ name }) => name), ...Object.keys(defaultThresholds)]),
];

/** The significance level, applied jointly to all metrics that can fail a comparison. */
export const SIGNIFICANCE_LEVEL = 0.05;

/** The threshold of a metric. The user's thresholds come first, and `acquire.p99` comes before `p99`. */
export function regressionThresholdOf(metric: string, own: RegressionThresholds = {}): number {
  return userThresholdOfMetric(metric, own) ?? userThresholdOfMetric(metric, defaultThresholds) ?? 0.05;
}

/** Looks up a metric's threshold by its full name and then by its percentile, without applying defaults. */
export const userThresholdOfMetric = (metric: string, own: RegressionThresholds = {}): number | undefined =>
  own[metric] ?? own[metric.replace(/^\w+\.(?=p\d)/, "")];
