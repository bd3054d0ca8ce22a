import { describe, expect, it } from "vitest";
import { binTimeSeries, chooseStepMs } from "../../../../reports/html/charts/over-time.ts";
import { lockResult } from "../../../fixtures/results/lock-result.ts";

describe("downsampling a time series", () => {
  const [, , lock] = lockResult({ rounds: 3, roundMs: 10_000 }).arms;
  if (lock === undefined) throw new Error("the fixture has a lock arm");

  it("downsampling a chart's time series preserves the total counts and the worst p99", () => {
    const { points, stepMs } = binTimeSeries(lock, chooseStepMs(lock, 30));
    const sum = (list: { offered: number }[]) => list.reduce((total, { offered }) => total + offered, 0);
    expect(points.length).toBeLessThanOrEqual(30);
    expect(stepMs).toBe(1000);
    expect(sum(points)).toBe(sum(lock.series));
    const worst = (list: { acquireP99Ms: number | null }[]) =>
      Math.max(...list.map(({ acquireP99Ms }) => acquireP99Ms ?? 0));
    expect(worst(points)).toBe(worst(lock.series));
  });

  it("downsampling a chart's time series leaves a short series alone", () => {
    expect(binTimeSeries(lock, chooseStepMs(lock, 100_000)).points).toEqual(lock.series);
  });
});
