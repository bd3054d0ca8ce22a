// Compares what two locks cost in long use: how much a call's cost grows, and how long the event loop is blocked.

import { estimateCostGrowth, lockFigures } from "../../harness/results/figures/lock.ts";
import { formatMs, formatNumber } from "../format.ts";
import type { RegressionThresholds } from "./judge.ts";
import { type BaseAndHeadMeasurements, type ComparedLockMetric, judgeChange } from "./lock-rules.ts";

/** A shorter stall counts as this long, because garbage collection and compilation cause such stalls in any lock. */
const STALL_FLOOR_MS = 3;

/** Empty unless both runs measured their lock in long use. */
export function compareLongUse(sides: BaseAndHeadMeasurements, thresholds: RegressionThresholds): ComparedLockMetric[] {
  const [base, head] = sides.map(({ latency }) => latency?.longUse);
  if (!base || !head) return [];

  function judge(
    { name, label, unit, threshold }: (typeof lockFigures)["growth" | "stall"],
    [before, after]: (number | undefined)[],
    floor: number,
    describe: (value: number) => string,
  ): ComparedLockMetric[] {
    if (before === undefined || after === undefined) return [];
    const ratio = Math.max(after, floor) / Math.max(before, floor);
    const change = { metric: name, name: label, unit, base: before, head: after, interval: [ratio, ratio] as const };
    const row = judgeChange(change, thresholds[name] ?? threshold);
    // Below the floor, a ratio shows only noise.
    const effect = row.verdict === "unchanged" ? ratio - 1 : row.effect;
    return [{ ...row, effect, rule: "timing", note: row.verdict === "regressed" ? describe(after) : row.note }];
  }

  // A busy machine reaches fewer checkpoints, so compare the locks at the same age.
  const checkpoints = Math.min(base.costs.length, head.costs.length);
  const calls = formatNumber(checkpoints * head.callsPerCheckpoint);
  return [
    ...judge(
      lockFigures.growth,
      [base, head].map(({ costs }) => estimateCostGrowth(costs.slice(0, checkpoints))),
      1,
      (factor) => `a call's cost now grows with use, to ${formatNumber(factor, 1)} times after ${calls} calls`,
    ),
    ...judge(
      lockFigures.stall,
      [base.stallMs, head.stallMs],
      STALL_FLOOR_MS,
      (ms) => `the lock now repeatedly blocks the event loop for ${formatMs(ms)}`,
    ),
  ];
}
