// Judges the timings of stored runs that have no PINGs as a reference, such as sweeps and runs with `--rate max`.

import type { ComparedMetric } from "../../harness/results/compare-schema.ts";

/**
 * The regression limit for runs that cannot be normalized for machine speed: every head round must be `factor` times as
 * slow as every base round, and latency must rise by `ms`.
 */
export const CROSS_MACHINE_SLOWDOWN_LIMIT = { factor: 20, ms: 10 } as const;

const BY_FACTOR = /^((acquire|release|grant)\.p50|cycles)$/;

/** Judges a timing that has no reference by `CROSS_MACHINE_SLOWDOWN_LIMIT`. */
export function judgeByFactor(metric: ComparedMetric): ComparedMetric {
  const { baseRounds, headRounds, better, verdict } = metric;
  if (metric.base === null || !BY_FACTOR.test(metric.metric) || verdict === "regressed") return metric;
  const { ms } = CROSS_MACHINE_SLOWDOWN_LIMIT;
  const factor = Math.max(CROSS_MACHINE_SLOWDOWN_LIMIT.factor, 1 + metric.threshold);
  const slowest = better === "lower" ? Math.max(...baseRounds) : Math.min(...baseRounds);
  const limit = better === "lower" ? Math.max(factor * slowest, slowest + ms) : slowest / factor;
  const judged = {
    ...metric,
    judgedBy: "factor",
    evidence: "no reference",
    smallestSeen: { from: slowest, to: limit },
  } as const;
  if (!headRounds.every((value) => (better === "lower" ? value > limit : value < limit))) return judged;
  return {
    ...judged,
    gated: true,
    threshold: factor - 1,
    verdict: "regressed",
    looksWorse: false,
    note: "too large to be explained by different machines",
  };
}
