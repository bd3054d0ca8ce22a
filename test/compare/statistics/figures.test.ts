import { describe, expect, test } from "vitest";
import { estimateNeedForLock } from "../../../harness/lock/result/advice.ts";
import { mean, quantile, sorted, tailQuantile } from "../../../harness/statistics/quantiles.ts";
import { countTestableMetrics, roundsForComparison } from "../../../harness/statistics/significance.ts";
import { summarizeEnqueueLag } from "../../../harness/statistics/starts.ts";

test("quantiles are sample values, without interpolation", () => {
  const values = sorted([5, 1, 3, 2, 4]);
  expect([0, 0.2, 0.5, 0.999, 1].map((share) => quantile(values, share))).toEqual([1, 1, 3, 5, 5]);
  expect(quantile([], 0.5)).toBeNull();
  expect(mean([])).toBeNull();
});

test("a p90 is reported only with at least 100 values, and a p99 only with at least 1,000", () => {
  const upTo = (count: number) => Array.from({ length: count }, (_, index) => index + 1);
  expect([2, 99, 100].map((count) => tailQuantile(upTo(count), 0.9))).toEqual([null, null, 90]);
  expect([2, 999, 1_000].map((count) => tailQuantile(upTo(count), 0.99))).toEqual([null, null, 990]);
});

test("the load generator counts a job as late after more than 1 ms, and as dropped after more than 1 s or if it was never enqueued", () => {
  const start = (byMs: number | undefined, inFault = false) => ({
    plannedNs: 1e9,
    ...(byMs === undefined ? {} : { addedNs: 1e9 + byMs * 1e6 }),
    inFault,
  });
  const figures = summarizeEnqueueLag([
    start(0.3),
    start(1),
    start(1.1),
    start(1000),
    start(1000.1, true),
    start(undefined),
  ]);
  expect(figures).toMatchObject({ late: 2, dropped: 2, droppedInFaults: 1, lateP50Ms: 1.1 });
  expect(summarizeEnqueueLag([])).toEqual({
    late: 0,
    dropped: 0,
    droppedInFaults: 0,
    lateP50Ms: null,
    lateP99Ms: null,
  });
});

describe("the advice on whether a workload needs a lock", () => {
  test("the estimate of whether a workload needs a lock multiplies job duration by job rate, in total and for the busiest key", () => {
    const advice = estimateNeedForLock({ jobTimesMs: [40, 60], jobsPerKey: [1, 3], overMs: 40_000 });
    expect(advice.product).toBeCloseTo(0.05 * 0.1, 12);
    expect(advice.productPerKey).toBeCloseTo(0.05 * (2 / 40), 12);
    expect(advice).toMatchObject({ meanJobMs: 50, threshold: 0.01, worthIt: false });
  });

  test("a lock is recommended for long or frequent jobs, including at the thresholds", () => {
    const worthIt = (jobTimeMs: number, jobs: number) =>
      estimateNeedForLock({ jobTimesMs: [jobTimeMs], jobsPerKey: [jobs], overMs: 1_000_000 }).worthIt;
    expect(worthIt(99, 100)).toBe(false);
    expect(worthIt(100, 1)).toBe(true);
    expect(worthIt(10, 1000)).toBe(true);
  });

  test("estimateNeedForLock reports no contention if each key has a single job", () => {
    expect(estimateNeedForLock({ jobTimesMs: [50], jobsPerKey: [1, 1, 1], overMs: 1000 }).productPerKey).toBe(0);
  });

  test("estimateNeedForLock makes no recommendation without measured jobs", () => {
    expect(estimateNeedForLock({ jobTimesMs: [], jobsPerKey: [], overMs: 1000 })).toMatchObject({
      product: null,
      worthIt: null,
    });
  });
});

test("a comparison needs more rounds the more metrics it tests: 9 for 7 metrics, 10 for 14, and 1 for none", () => {
  expect(roundsForComparison(7)).toBe(9);
  expect(roundsForComparison(14)).toBe(10);
  expect(roundsForComparison(0)).toBe(1);
  expect(countTestableMetrics([{ acquiresPerRound: 1000, responsesPerRound: 5000 }])).toBe(7);
  expect(countTestableMetrics([{ acquiresPerRound: 50, responsesPerRound: 49 }])).toBe(4);
});
