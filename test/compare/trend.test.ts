// @module-tag gate

import { expect, test } from "vitest";
import { compareResultSchema } from "../../harness/results/compare-schema.ts";
import { compareWithHistory } from "../../reports/compare/trend.ts";
import { comparisonVerdict } from "../../reports/summary/compare.ts";
import { compared, compareMeta } from "../fixtures/results/compare-result.ts";
import { reported } from "../fixtures/results/context.ts";
import { convergeResult, failedConvergeResult } from "../fixtures/results/converge-result.ts";
import { withBestCase } from "../fixtures/results/metered-result.ts";

function judge(results) {
  const runs = results.map((result, night) => ({
    label: `night-${night + 1}`,
    result: {
      ...result,
      startedAt: `2026-03-${10 + night}T03:17:00.000Z`,
      environment: { ...result.environment, code: { commit: String(night).repeat(8), branch: "main", dirty: false } },
    },
  }));
  return compareResultSchema.parse(compareWithHistory(runs.slice(0, -1), runs.at(-1), { paired: false }, compareMeta));
}

const costing = (...factors: number[]) => factors.map((factor) => withBestCase({ p50Ms: 0.2 * factor }));

test("ten runs that each cost 8% more fail as a trend, although each step passes", () => {
  const runs = costing(...Array.from({ length: 10 }, (_, night) => 1.08 ** night));
  expect(compared(runs[8], runs[9], { paired: false }).status).toBe("passed");
  const result = judge(runs);
  expect(result.status).toBe("failed");
  expect(comparisonVerdict(result).reason).toMatch(
    /^Small steps in best-case cost p50 added up, beginning with run 2 /,
  );
  expect(reported("html", result)).toMatch(/Best-case cost p50<small>worse: a drift since run 2/);
});

test("a trend names the run and the commits of a step, even after a noisy run", () => {
  const { reason, next } = comparisonVerdict(judge(costing(1, 3, 1.02, 0.98, 1.6, 1.55)));
  expect(reason).toBe("The step came with run 5 of 6 (night-5, 2026-03-14 03:17, commit 4444444).");
  expect(next.text).toContain("git diff 3333333 4444444");
});

test.each([
  ["one run that was too fast", [1, 0.5, 1, 1], "passed"],
  ["one run that was too slow", [3, 1, 1], "passed"],
  ["a step that was undone", [1, 1, 2, 1], "passed"],
  ["a step in the run before the newest", [1, 2, 2], "failed"],
  ["a step in the newest run", [1, 1, 2], "failed"],
  ["a lost improvement", [2, 2, 2, 1, 1, 2], "failed"],
])("a trend with %s (%j) has the status %s", (_, factors, status) => {
  expect(judge(costing(...factors)).status).toBe(status);
});

test("a run without a figure does not remove it from the trend", () => {
  const [good, slow] = costing(1, 2);
  expect(judge([good, { ...good, latency: undefined }, slow]).status).toBe("failed");
});

test("a trend keeps the measured values beside the corrected ones, and numbers the runs on its axes", () => {
  const result = judge([...costing(1, 1), withBestCase({ p50Ms: 2, referenceMs: 0.3 })]);
  const { measured, values } = result.trend.figures.find(({ metric }) => metric === "bestCase.p50");
  expect(measured).toEqual([0.2, 0.2, 2]);
  expect(values[0]).toBeGreaterThan(0.2);
  expect(reported("html", result)).toMatch(/>run<\/text>(<text[^>]*>[123]<\/text>){3}/);
});

const broken = { ...failedConvergeResult(), config: {} };
const sound = (seed: number) => ({
  ...convergeResult(broken.crdts.map((crdt) => ({ ...crdt, failed: {}, failures: [] }))),
  config: {},
  seed,
});

test("a trend of converge runs names the run since which a finding occurs", () => {
  const result = judge([sound(1), sound(2), sound(3), broken, broken]);
  expect(result).toMatchObject({ status: "failed", verdict: "broke", trend: { failuresBeganAt: 3 } });
  expect(result.trend.defects.map(Math.sign)).toEqual([0, 0, 0, 1, 1]);
  expect(comparisonVerdict(result).reason).toContain("It began with run 4 of 5");
});

test("an earlier run's finding does not block a trend", () => {
  expect(judge([broken, broken, sound(1), sound(2)]).status).toBe("passed");
});
