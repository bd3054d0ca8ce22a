// Compares the best-case costs of two lock runs. Unlike raw timings, they give a clear answer on a busy machine.

import { isStillNoisy } from "../../harness/results/best-case-noise.ts";
import { lockFigures } from "../../harness/results/figures/lock.ts";
import type { BestCaseCost } from "../../harness/results/lock-schema.ts";
import type { RegressionThresholds } from "./judge.ts";
import {
  type BaseAndHeadMeasurements,
  type ComparedLockMetric,
  isThresholdRaised,
  judgeChange,
  ranOnSameMachineType,
  THRESHOLD_WIDENING_FACTORS,
} from "./lock-rules.ts";
import { nearestPrediction, predictOnHeadMachineMs } from "./machine-speed.ts";
import { MIN_LATENCY_CHANGE_MS } from "./series.ts";

/**
 * Raising the threshold of one of these metrics accepts a slower lock, so the best case then fails only by its own
 * threshold.
 */
const ACCEPTS_SLOWER_MEDIAN = ["acquire.p50", "release.p50"];
const ACCEPTS_SLOWER_TAIL = [...ACCEPTS_SLOWER_MEDIAN, "acquire.p99", "release.p99"];

export const isBestCase = ({ metric }: Pick<ComparedLockMetric, "metric">): boolean => metric.startsWith("bestCase.");

/** Empty unless both runs measured their best case. */
export function compareBestCases(
  sides: BaseAndHeadMeasurements,
  thresholds: RegressionThresholds = {},
): ComparedLockMetric[] {
  const [base, head] = sides.map(({ latency }) => latency?.bestCase);
  if (!base || !head) return [];
  // Noise in the head's best case can make an unchanged lock look slower, so it widens the limits as another machine
  // does. Noise in the base only makes the head look faster.
  const isLikeForLike = ranOnSameMachineType(sides) && !isStillNoisy(head);
  const margin = isLikeForLike ? 1 : THRESHOLD_WIDENING_FACTORS.otherMachine;

  const judge = (
    metric: (typeof lockFigures)["bestCaseMedian"],
    acceptedBy: readonly string[],
  ): ComparedLockMetric[] => {
    const { name, label, unit, read } = metric;
    const [baseMs, headMs] = sides.map(read);
    if (baseMs === undefined || headMs === undefined) return [];
    const predictMs = (ms: number) => predictOnHeadMachineMs(ms, base.referenceMs, head.referenceMs);
    const leastMs = Math.min(...predictMs(withoutNoiseMs(baseMs, base)));
    const mostMs = Math.max(...predictMs(baseMs));
    const expected = nearestPrediction(headMs, predictMs(baseMs));
    const interval = [withoutNoiseMs(headMs, head) / mostMs, headMs / leastMs] as const;
    const threshold = thresholds[name] ?? Math.max(metric.threshold, MIN_LATENCY_CHANGE_MS / mostMs);
    const divisors = { base: base.referenceMs, head: head.referenceMs };
    const row = judgeChange(
      { metric: name, name: label, unit, base: baseMs, head: headMs, divisors, expected, interval },
      threshold,
      margin,
    );
    const gated = name in thresholds || !acceptedBy.some((timing) => isThresholdRaised(timing, thresholds));
    // Noise makes the tail's interval wide for any lock. An open median, however, may hide a slowdown of every call.
    const isOpenMedian = metric === lockFigures.bestCaseMedian && row.verdict === "inconclusive";
    const looksWorse = gated && (row.looksWorse === true || isOpenMedian);
    const smallestSeen = { from: leastMs, to: Math.max(headMs, leastMs * (1 + threshold)) };
    return [
      {
        ...row,
        rule: "timing",
        gated,
        looksWorse,
        isImprecise: row.verdict === "inconclusive" && !looksWorse,
        smallestSeen,
      },
    ];
  };

  // A reused lock can hide its rare slow calls, so its tail is not comparable with that of fresh copies.
  const hasComparableTails = base.hasFreshCopies === head.hasFreshCopies;
  return [
    ...judge(lockFigures.bestCaseMedian, ACCEPTS_SLOWER_MEDIAN),
    ...(hasComparableTails ? judge(lockFigures.bestCaseTail, ACCEPTS_SLOWER_TAIL) : []),
  ];
}

const withoutNoiseMs = (ms: number, { p50Ms, noiseMs = 0 }: BestCaseCost): number => Math.max(p50Ms, ms - noiseMs);
