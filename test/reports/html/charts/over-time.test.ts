import { describe, expect, it } from "vitest";
import { sampleByRank } from "../../../../harness/statistics/rank-sample.ts";
import { binTimeSeries, chooseStepMs } from "../../../../reports/html/charts/over-time.ts";
import { reported } from "../../../fixtures/results/context.ts";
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

describe("the median of an interval", () => {
  /** Merges steps of 100 ms, each of which is given by its sorted latencies. */
  function mergedMedianMs(steps, { hasSamples = true } = {}) {
    const series = steps.map((valuesMs, step) => {
      const at = (share) => valuesMs[Math.ceil(share * valuesMs.length) - 1] ?? null;
      const acquireSample = hasSamples ? sampleByRank(valuesMs.length, (shares) => shares.map(at)) : undefined;
      return { round: 1, atMs: 100 * step, acquireP50Ms: at(0.5), acquireSample };
    });
    return binTimeSeries({ series, seriesStepMs: 100 }, 1_000).points[0].acquireP50Ms;
  }
  const afterPause = [[20, 25, 27.2, 300, 900, 1_500, 1_900], [2.05], [], [1.9]];

  it("is that of all its calls, most of which may be in one step", () => {
    expect(mergedMedianMs(afterPause)).toBe(27.2);
  });

  it("weighs a step by its calls, even if only some are stored", () => {
    const oneToThousand = Array.from({ length: 1_000 }, (_, index) => index + 1);
    // The exact median is 470.
    const medianMs = mergedMedianMs([oneToThousand, Array(30).fill(0.5), Array(30).fill(0.5)]);
    expect(Math.abs(medianMs - 470)).toBeLessThanOrEqual(25);
  });

  it("is omitted if a stored result has only the medians of several steps", () => {
    expect(mergedMedianMs(afterPause, { hasSamples: false })).toBeNull();
    expect(mergedMedianMs([[], [1, 2, 3]], { hasSamples: false })).toBe(2);
  });
});

it("the chart of a long run names its round, and counts only that round's duplicates", () => {
  const result = lockResult({ rounds: 1, lockDuplicates: 95 });
  result.arms.at(-1).jobs.duplicated = 346;
  const page = reported("html", { ...result, parts: { planned: 4, done: 4, shown: 3, timeline: [] } });
  const section = /<section id="time".*?<\/section>/s.exec(page)[0];
  expect(section).toContain("This chart shows only round 3 of 4.");
  expect(section).toContain(">95 duplicates<");
  expect(section).toContain('<th scope="row">round 3, ');
  expect(section).not.toContain("round 1");
});
