// @module-tag gate

import { expect, test } from "vitest";
import { compareResultSchema } from "../../harness/results/compare-schema.ts";
import { suggestAcceptingOptions } from "../../reports/compare/accept.ts";
import { canBeSettled, needsMorePairs, settleComparison } from "../../reports/compare/settle.ts";
import { compared } from "../fixtures/results/compare-result.ts";
import { overlapFinding } from "../fixtures/results/lock-result.ts";
import { meteredResult, withBestCase } from "../fixtures/results/metered-result.ts";

const stored = { paired: false };
const noisyHead = withBestCase({ p50Ms: 0.29, noiseMs: 1 });
const unclear = compared(withBestCase(), noisyHead, stored);
const equal = compared(withBestCase(), withBestCase(), stored);

/** The comparison of a pair of runs in which the head costs this many times as much as the base. */
const pairWith = (factor: number) => ({
  ...equal,
  metrics: equal.metrics.map((row) =>
    row.metric === "bestCase.p50" ? { ...row, head: 0.2 * factor, effect: factor - 1 } : row,
  ),
});

test.each([
  ["noise", [1.02, 0.97, 1.1, 0.9, 1.05, 1.01], "passed", false],
  ["a slowdown within the margin for noise", [1.45, 1.4, 1.5, 1.38, 1.55, 1.47], "failed", false],
  ["too few pairs", [1, 1, 1], "unknown", true],
  ["pairs on both sides of the threshold", [1.45, 1.2, 1.5, 1.25, 1.55, 1.47], "unknown", true],
])("interleaved pairs that show %s (%j) give the status %s", (_, factors, status, needsMore) => {
  expect([unclear.status, canBeSettled(unclear)]).toEqual(["unknown", true]);
  const result = compareResultSchema.parse(settleComparison(unclear, factors.map(pairWith), stored));
  expect([result.status, needsMorePairs(result)]).toEqual([status, needsMore]);
});

test("an unclear count is settled by the sum of all pairs", () => {
  const counting = (base, head) =>
    compared(meteredResult({ duplicated: base }), meteredResult({ duplicated: head }), stored);
  const first = counting(35, 55);
  const statusAfter = (pair) => settleComparison(first, Array(8).fill(pair), stored).status;
  expect([first.status, statusAfter(first), statusAfter(counting(45, 45))]).toEqual(["unknown", "failed", "passed"]);
});

test("an unclear count passes if no pair has any such failure", () => {
  const failing = (count) =>
    meteredResult({ benchmark: { failures: { count, cycles: 1_500 }, stalledCalls: { failures: count } } });
  const first = compared(failing(0), failing(40), stored);
  const pairs = Array(8).fill(compared(failing(0), failing(0), stored));
  expect([first.status, settleComparison(first, pairs, stored).status]).toEqual(["unknown", "passed"]);
});

test("a failure that only a repeated head shows fails the comparison", () => {
  const broken = compared(
    withBestCase(),
    { ...withBestCase(), status: "failed", findings: [overlapFinding()] },
    stored,
  );
  expect(settleComparison(unclear, [equal, broken], stored).verdict).toBe("broke");
});

test.each([
  ["was interrupted", { status: "interrupted" }],
  ["lacks a benchmark", { fullLoad: undefined }],
])("more runs cannot settle a head that %s", (_, change) => {
  expect(canBeSettled(compared(withBestCase(), { ...noisyHead, ...change }, stored))).toBe(false);
});

test("the suggested thresholds accept a slowdown, but never more duplicates", () => {
  const suggest = (head) => {
    const judge = (thresholds = {}) => compared(meteredResult(), meteredResult(head), { ...stored, thresholds });
    return suggestAcceptingOptions(judge(), (thresholds) => judge(thresholds).status === "passed");
  };
  expect(suggest({ acquire: { roundTrips: 2 }, keptShare: 0.35 })).toMatch(
    /^--threshold acquire.roundTrips=110,fullLoad=\d+$/,
  );
  expect(suggest({ pauseErrors: 100 })).toBeUndefined();
});
