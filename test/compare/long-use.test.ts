// @module-tag gate

import { expect, test } from "vitest";
import { compareResultSchema } from "../../harness/results/compare-schema.ts";
import { comparisonChangeTable } from "../../reports/documents/compare-summary.ts";
import { compareHeadline } from "../../reports/summary/compare.ts";
import { compared } from "../fixtures/results/compare-result.ts";
import { meteredResult } from "../fixtures/results/metered-result.ts";

const BEST = { calls: 200, passes: 20, hasFreshCopies: true, p50Ms: 0.2, p99Ms: 0.3, noiseMs: 0, referenceMs: 0.1 };
const USUAL = { stallMs: 0.4, callsPerCheckpoint: 2_000, costs: [1, 1, 1, 1, 1, 1] };
const run = (longUse = {}, bestCase = {}) =>
  meteredResult({
    benchmark: { bestCase: { ...BEST, ...bestCase }, longUse: longUse ? { ...USUAL, ...longUse } : undefined },
  });
const judge = (base, head, options = {}) =>
  compareResultSchema.parse(compared(base, head, { paired: false, ...options }));
const regressed = ({ metrics }) =>
  metrics.filter(({ gated, verdict }) => gated && verdict === "regressed").map(({ metric }) => metric);

test.each([
  ["a growing cost", {}, { costs: [1, 1.1, 1.3, 1.5, 1.7, 1.9] }, ["growth"]],
  ["a cost that grows too fast for many checkpoints", {}, { costs: [5, 12] }, ["growth"]],
  ["slight growth", {}, { costs: [1, 1, 1.2, 1.3, 1.4, 1.4] }, []],
  ["one disturbed checkpoint", {}, { costs: [1, 1, 1, 1, 1, 9] }, []],
  ["a base that warms up late", { costs: [3, 3, 1, 1, 1, 1] }, {}, []],
  ["equal growth, measured for longer", { costs: [1, 2, 3, 4] }, { costs: [1, 2, 3, 4, 5, 6, 7, 8, 9] }, []],
  ["a lock too slow to age", {}, { costs: [] }, []],
  ["a new stall", {}, { stallMs: 10 }, ["stall"]],
  ["a stall as short as a garbage collection", {}, { stallMs: 8 }, []],
  ["an old stall on a slower machine", { stallMs: 20 }, { stallMs: 50 }, []],
  ["a base from an earlier release", null, { stallMs: 100 }, []],
])("%s", (_, base, head, expected) => {
  const result = judge(run(base), run(head));
  expect(regressed(result)).toEqual(expected);
  expect(result.verdict).toBe(expected.length > 0 ? "regressed" : "unchanged");
});

test("the headline names the cause, and a threshold accepts it", () => {
  const sides = [run(), run({ stallMs: 20, costs: [1, 1, 2, 2, 3, 3] })] as const;
  expect(compareHeadline(judge(...sides))).toContain("to 3 times after 12,000 calls");
  expect(compareHeadline(judge(run(), run({ stallMs: 20 })))).toContain("blocks the event loop for 20");
  expect(judge(...sides, { thresholds: { stall: 9, growth: 3 } }).status).toBe("passed");
});

const rowsOf = (result) => comparisonChangeTable(result)[0].table.rows;

test("a tolerated rise is shown with the rise that is allowed", () => {
  const row = rowsOf(judge(run(), run({}, { p99Ms: 0.42 }))).find(([name]) => name === "Best-case cost p99");
  expect(row.slice(1)).toMatchObject(["0.300 ms", "0.420 ms", { text: "same" }, "+40% (allowed: +150%)"]);
});

test("a regression stands above a finding that both runs accept", () => {
  const accepted = {
    group: "set-nx",
    what: "old",
    change: "remained",
    base: "accepted",
    head: "accepted",
    fails: false,
  };
  const rows = rowsOf({ ...judge(run(), run({ stallMs: 20 })), correctness: [accepted] });
  expect(rows.slice(0, 2).map(([name]) => name)).toEqual(["Recurring event loop stall", "old"]);
});

test("the headline gives the base's cost as it was measured, also if the head's machine is slower", () => {
  const slow = (referenceMs) => compareHeadline(judge(run(), run({}, { p50Ms: 8, p99Ms: undefined, referenceMs })));
  expect(slow(0.22)).toContain("takes 8.00 ms instead of 0.200 ms");
  expect(slow(0.1)).toContain("takes 8.00 ms instead of 0.200 ms");
});
