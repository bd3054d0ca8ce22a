// Suggests the thresholds with which a reviewer can accept an intended slowdown.
import type { CompareResult } from "../../harness/results/compare-schema.ts";
import { type RegressionThresholds, thresholdNames } from "./judge.ts";
import { isUnclear } from "./verdict.ts";

/** The room above the measured change, so that the next run of the same code passes too. */
const HEADROOM = 1.2;
/** A figure that does not depend on the machine barely changes between runs. */
const EXACT_HEADROOM = 1.03;

/** A threshold that allows more than this would let any later slowdown pass too. */
const MAX_FACTOR = 10;

/** p10 and p95 have no threshold of their own. */
const toThresholdName = (metric: string): string => metric.replace(/p10$/, "p50").replace(/p95$/, "p99");

/**
 * The options that accept every figure that got worse. Undefined for more failures, which nobody intends, and if the
 * comparison would still not pass.
 */
export function suggestAcceptingOptions(
  { verdict, metrics, correctness }: CompareResult,
  passesWith: (thresholds: RegressionThresholds) => boolean,
): string | undefined {
  if (verdict !== "regressed" || correctness.some(({ fails }) => fails)) return undefined;
  const percents = new Map<string, number>();
  for (const figure of metrics.filter((one) => (one.gated && one.verdict === "regressed") || isUnclear(one))) {
    const { metric, better, lo, hi, rule } = figure;
    const name = toThresholdName(metric);
    const worstEnd = better === "lower" ? hi : lo;
    if (worstEnd === null || rule === "count" || !thresholdNames.includes(name)) return undefined;
    const headroom = rule === "exact" ? EXACT_HEADROOM : HEADROOM;
    const factor = headroom * (better === "lower" ? 1 + worstEnd : 1 / (1 + worstEnd));
    if (!(factor <= MAX_FACTOR)) return undefined;
    percents.set(name, Math.max(percents.get(name) ?? 0, 10 * Math.ceil(10 * (factor - 1))));
  }
  const thresholds = Object.fromEntries([...percents].map(([name, percent]) => [name, percent / 100]));
  const list = [...percents].map(([name, percent]) => `${name}=${percent}`).join(",");
  return passesWith(thresholds) ? `--threshold ${list}` : undefined;
}
