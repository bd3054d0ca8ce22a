import type { ComparedMetric, MetricVerdict } from "../../harness/results/compare-schema.ts";
import type { RunResult } from "../../harness/results/result-schema.ts";
import {
  hodgesLehmann,
  holm,
  medianOf,
  rankSumTest,
  roundsForComparison,
  type ShiftEstimate,
  shiftBetween,
  signedRankTest,
  smallestRankSumP,
  smallestSignedRankP,
} from "../../harness/statistics/significance.ts";
import { formatNumber } from "../format.ts";
import type { MetricSeries } from "./series.ts";

export interface MetricPair {
  base: MetricSeries;
  head: MetricSeries;
}

interface ComparedMetrics {
  metrics: ComparedMetric[];
  /** How many rounds or pairs were compared. This is the minimum over the gated metrics. */
  rounds: { base: number; head: number; needed: number };
}

interface Measured {
  pair: MetricPair;
  gated: boolean;
  base: number[];
  head: number[];
  shift: ShiftEstimate;
  /** The lowest and the highest log-ratio of two rounds. */
  range: readonly [number, number];
  p: number;
  smallestP: number;
}

/**
 * Compares metric by metric, on the logarithm of the ratio between rounds. Pairs of rounds are judged by the exact
 * signed-rank test, other rounds by the exact rank-sum test. The p-values are adjusted by Holm over the metrics that
 * can fail the comparison.
 */
export function judgeMetrics(pairs: readonly MetricPair[], options: CompareOptions): ComparedMetrics {
  const measured = pairs.map((pair) => measure(pair, options)).filter((one) => one !== undefined);
  const gated = measured.filter((one) => one.gated);
  const adjusted = holm(gated.map(({ p }) => p));
  const adjustedOf = new Map(gated.map((one, index) => [one, adjusted[index] ?? 1]));
  const metrics = measured.map((one) => judge(one, adjustedOf.get(one), gated.length, options));
  const considered = gated.length > 0 ? gated : measured;
  const fewest = (side: "base" | "head") =>
    considered.length === 0 ? 0 : Math.min(...considered.map((one) => one[side].length));
  return {
    metrics: withoutEchoes(metrics),
    rounds: { base: fewest("base"), head: fewest("head"), needed: roundsNeeded(gated.length, options.paired) },
  };
}

/** If a judged metric of a lock shows a slowdown, the other metrics of this lock do not show it again. */
function withoutEchoes(metrics: readonly ComparedMetric[]): ComparedMetric[] {
  const shown = metrics.filter(({ gated, verdict, looksWorse }) => gated && (verdict === "regressed" || looksWorse));
  const groups = new Set(shown.map(({ group }) => group));
  return metrics.map((metric) =>
    metric.gated || !groups.has(metric.group) ? metric : { ...metric, looksWorse: false },
  );
}

/** The smallest number of rounds per side with which a gated metric can be significant. */
function roundsNeeded(gated: number, paired: boolean): number {
  if (gated === 0) return 0;
  if (paired) return roundsForComparison(gated);
  let rounds = 1;
  while (gated * smallestRankSumP(rounds, rounds) > level) rounds++;
  return rounds;
}

function measure(pair: MetricPair, { paired, warmupRounds = 0 }: CompareOptions): Measured | undefined {
  const rounds = (series: MetricSeries) => [...series.rounds].sort(([a], [b]) => a - b).slice(warmupRounds);
  const [allBase, allHead] = [rounds(pair.base), rounds(pair.head)];
  const headOf = new Map(allHead);
  const common = allBase.filter(([round]) => headOf.has(round));
  const base = (paired ? common : allBase).map(([, value]) => value);
  const head = paired ? common.map(([round]) => headOf.get(round) ?? Number.NaN) : allHead.map(([, value]) => value);
  if (base.length === 0 || head.length === 0) return undefined;
  const [logBase, logHead] = [base.map(logOf), head.map(logOf)];
  const differences = logHead.map((value, index) => value - (logBase[index] ?? value));
  return {
    pair,
    gated: pair.base.gated && pair.head.gated,
    base,
    head,
    shift: paired ? hodgesLehmann(differences, level) : shiftBetween(logBase, logHead, level),
    range: paired
      ? [Math.min(...differences), Math.max(...differences)]
      : [Math.min(...logHead) - Math.max(...logBase), Math.max(...logHead) - Math.min(...logBase)],
    p: paired ? signedRankTest(differences) : rankSumTest(logBase, logHead),
    smallestP: paired ? smallestSignedRankP(base.length) : smallestRankSumP(base.length, head.length),
  };
}

/** Zero, such as a round without a done job, counts as a tiny value, so that the logarithm is finite. */
const logOf = (value: number): number => Math.log(Math.max(value, 1e-9));

function judge(
  one: Measured,
  pAdjusted: number | undefined,
  gatedMetrics: number,
  options: CompareOptions,
): ComparedMetric {
  const { pair, gated, base, head, shift, p } = one;
  const { group, metric, name, unit, better, floor } = pair.base;
  const middle = medianOf(base);
  const threshold = Math.max(thresholdOf(metric, options.thresholds), middle > 0 ? floor / middle : 0);
  const effect = Math.expm1(shift.estimate);
  const [lo, hi] = [Math.expm1(shift.lo), Math.expm1(shift.hi)];
  const enough = one.smallestP * Math.max(1, gatedMetrics) <= level;
  const { verdict, note } = gated
    ? judgeChange({ effect, lo, hi, pAdjusted: pAdjusted ?? 1, threshold, better, enough }, options)
    : { verdict: "inconclusive" as const, note: whyNotJudged(pair) };
  return {
    name: pair.base.group === pair.head.group ? `${group}: ${name}` : `${group} → ${pair.head.group}: ${name}`,
    group,
    metric,
    unit,
    better,
    gated,
    base: middle,
    head: medianOf(head),
    baseRounds: base,
    headRounds: head,
    effect,
    lo: Number.isFinite(lo) && lo > -1 ? lo : null,
    hi: Number.isFinite(hi) ? hi : null,
    p,
    pAdjusted: pAdjusted ?? null,
    threshold,
    verdict,
    note,
    requests: fewerRequests(pair),
    looksWorse: verdict === "inconclusive" && looksWorse(one, threshold),
  };
}

function whyNotJudged(pair: MetricPair): string {
  const requests = fewerRequests(pair);
  if (requests === undefined) return "never judged";
  return `not judged: ${formatNumber(requests.perRound)} requests a round, and it takes ${requests.needed}`;
}

/** The request counts of the side with fewer requests. */
function fewerRequests({ base, head }: MetricPair): MetricSeries["requests"] {
  return [base.requests, head.requests].toSorted((a, b) => (a?.perRound ?? 0) - (b?.perRound ?? 0))[0];
}

/**
 * Does all the evidence show a change for the worse? This is so if the whole interval lies beyond the threshold.
 * Where the rounds are too few for an interval, each round must be at least twice as bad.
 */
function looksWorse({ pair, base, head, shift, range }: Measured, threshold: number): boolean {
  const least = (lowest: number, highest: number) => (pair.base.better === "lower" ? lowest : -highest);
  if (Number.isFinite(shift.lo)) return least(shift.lo, shift.hi) > Math.log1p(threshold);
  return Math.min(base.length, head.length) > 1 && least(...range) >= Math.LN2;
}

interface Facts {
  effect: number;
  lo: number;
  hi: number;
  pAdjusted: number;
  threshold: number;
  better: "lower" | "higher";
  enough: boolean;
}

function judgeChange(
  { effect, lo, hi, pAdjusted, threshold, better, enough }: Facts,
  { paired, gateUnpaired = false }: CompareOptions,
): { verdict: MetricVerdict; note: string | null } {
  if (!enough) return { verdict: "inconclusive", note: "not enough rounds" };
  // Downwards, the threshold is the same factor: for +10 % it is -9.1 %.
  const beyond = effect >= 0 ? effect > threshold : effect < 1 / (1 + threshold) - 1;
  if (pAdjusted < level && beyond) {
    const verdict = effect > 0 === (better === "lower") ? "regressed" : "improved";
    if (paired || gateUnpaired) return { verdict, note: null };
    return { verdict: "inconclusive", note: `looks ${verdict}, but the rounds are not paired` };
  }
  const inside = lo > 1 / (1 + threshold) - 1 && hi < threshold;
  return inside ? { verdict: "unchanged", note: null } : { verdict: "inconclusive", note: tooNoisy };
}

export const tooNoisy = "too noisy to tell";

/** Thresholds by metric: `acquire.p99`, or `p99` for the P99 of every latency. */
export type Thresholds = Readonly<Record<string, number>>;

export interface CompareOptions {
  /** True: rounds with the same number ran in turns (`compare --run`). False: two stored results. */
  paired: boolean;
  /** Rounds to leave out at the start of both, as warm-up. */
  warmupRounds?: number;
  /** The smallest relative changes that count, 0.05 for 5 %. They override the defaults. */
  thresholds?: Thresholds;
  /** Lets unpaired results fail on performance. */
  gateUnpaired?: boolean;
  /** True: an inconclusive comparison does not pass. */
  strict?: boolean;
  /** Compares although the results are not comparable. */
  force?: boolean;
  /** Whether two stored values of an option mean the same. Absent: the texts must be equal. */
  sameOption?: SameOption;
}

export type SameOption = (kind: RunResult["kind"], key: string, base: unknown, head: unknown) => boolean;

const defaultThresholds: Thresholds = {
  p50: 0.05,
  p90: 0.1,
  p99: 0.1,
  achieved: 0.05,
  cycles: 0.05,
  schedules: 0.05,
  benchmark: 0.05,
};

/** What a threshold may be set for. */
export const thresholdNames: readonly string[] = [
  ...Object.keys(defaultThresholds),
  ...["acquire", "response"].flatMap((kind) => ["p50", "p90", "p99"].map((percentile) => `${kind}.${percentile}`)),
];

/** The significance level, over all gated metrics together. */
const level = 0.05;

/** The threshold of a metric. The user's thresholds come first, and `acquire.p99` comes before `p99`. */
export function thresholdOf(metric: string, own: Thresholds = {}): number {
  const last = metric.split(".").at(-1) ?? metric;
  return own[metric] ?? own[last] ?? defaultThresholds[metric] ?? defaultThresholds[last] ?? 0.05;
}
