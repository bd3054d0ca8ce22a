// Compares the time without locks after a failover. The locks that it lost are compared like any other count.
import { lockFigures } from "../../harness/results/figures/lock.ts";
import { type RegressionThresholds, userThresholdOfMetric } from "./judge.ts";
import { type BaseAndHeadMeasurements, type ComparedLockMetric, judgeChange } from "./lock-rules.ts";

/** A client that just misses the promotion waits for its next retry, which alone can double an outage. */
const THRESHOLD = 1.5;
/** Shorter outages differ by a reconnect, and count as equal. */
const FLOOR_MS = 500;

export function compareDowntime(
  sides: BaseAndHeadMeasurements,
  thresholds: RegressionThresholds,
): ComparedLockMetric[] {
  const { name, label, read } = lockFigures.downtime;
  const metric = `${name}.max`;
  const [base, head] = sides.map(read);
  // With a threshold of the user's, the figure is compared round by round.
  if (!base?.maxMs || !head?.maxMs || userThresholdOfMetric(metric, thresholds) !== undefined) return [];
  const ratio = Math.max(FLOOR_MS, head.maxMs) / Math.max(FLOOR_MS, base.maxMs);
  const change = { metric, name: `${label} max`, unit: "ms", base: base.maxMs, head: head.maxMs };
  return [{ ...judgeChange({ ...change, interval: [ratio, ratio] }, THRESHOLD), rule: "timing" }];
}
