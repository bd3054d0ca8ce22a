// @module-tag gate

import { expect, test } from "vitest";
import { compareResultSchema } from "../../harness/results/compare-schema.ts";
import { listComparisonNotes } from "../../reports/documents/compare-summary.ts";
import { compareHeadline } from "../../reports/summary/compare.ts";
import { compared } from "../fixtures/results/compare-result.ts";
import { reported } from "../fixtures/results/context.ts";
import { meteredResult } from "../fixtures/results/metered-result.ts";

const USUAL = { calls: 200, passes: 20, hasFreshCopies: true, p50Ms: 0.2, p99Ms: 0.3, noiseMs: 0, referenceMs: 0.1 };
const BUSY = { disturbedShare: 0.9, machine: 3, slower: 1.65, keptShare: 0.5 };
const run = (bestCase = {}, others = {}) =>
  meteredResult({ ...others, benchmark: { bestCase: { ...USUAL, ...bestCase } } });
const judge = (base, head, options = {}) =>
  compareResultSchema.parse(compared(base, head, { paired: false, ...options }));
const regressed = ({ metrics }) =>
  metrics.filter(({ gated, verdict }) => gated && verdict === "regressed").map(({ metric }) => metric);

test("comparing an unchanged lock on a busy machine passes without a caveat", () => {
  const result = judge(run(), run({}, BUSY));
  expect([result.status, result.verdict]).toEqual(["passed", "unchanged"]);
  expect(listComparisonNotes(result).join()).not.toContain("Noise could hide");
});

test.each([
  [{ p50Ms: 0.206 }, []],
  [{ p50Ms: 0.27 }, ["bestCase.p50"]],
  [{ p50Ms: 0.8, p99Ms: 0.9 }, ["bestCase.p50", "bestCase.p99"]],
  [{ p99Ms: 0.7 }, []],
  [{ p99Ms: 5 }, ["bestCase.p99"]],
  [{ p99Ms: 5, noiseMs: 4.8 }, []],
  [{ p99Ms: 5, hasFreshCopies: false }, []],
  [{ p50Ms: 2, p99Ms: 3, referenceMs: 1 }, []],
  [{ p50Ms: 0.02, p99Ms: 0.03, referenceMs: 0.01 }, []],
])(
  "on a busy machine, a comparison fails only for a best-case latency increase that noise cannot explain (head run: %j, regressed: %j)",
  (head, expected) => {
    expect(regressed(judge(run(), run(head, BUSY)))).toEqual(expected);
  },
);

test("a comparison is unclear if a busy machine could hide that every call has become slower", () => {
  expect(judge(run(), run({ p50Ms: 0.42, referenceMs: 0.2 }, BUSY)).status).toBe("unknown");
});

test("a passing comparison admits a possible undetected slowdown if the head run's best-case p99 latency was noisy", () => {
  expect(listComparisonNotes(judge(run(), run({ p99Ms: 5, noiseMs: 4.8 })))).toContain(
    "Noise could hide a regression in: Best-case cost p99.",
  );
});

test("a comparison reports no regression for an unchanged lock with a fixed sleep when the head run's machine is faster", () => {
  const sleeping = { p50Ms: 1.2, p99Ms: 1.3 };
  expect(regressed(judge(run(sleeping), run({ ...sleeping, referenceMs: 0.03 })))).toEqual([]);
});

test("a best-case latency increase of 20 microseconds fails a comparison only if the user sets a threshold for it", () => {
  const [base, head] = [0.03, 0.05].map((p50Ms) => run({ p50Ms, referenceMs: 0.02 }));
  expect(judge(base, head).verdict).toBe("unchanged");
  expect(regressed(judge(base, head, { thresholds: { "bestCase.p50": 0.3 } }))).toEqual(["bestCase.p50"]);
});

test("raising a comparison's p50 threshold also allows a slower best-case latency", () => {
  expect(judge(run(), run({ p50Ms: 1.2, p99Ms: 1.3 }), { thresholds: { p50: 2 } }).status).toBe("passed");
});

test("noisy latency measurements affect a comparison's verdict only with --strict or an explicit threshold for them", () => {
  expect(judge(run(), run({}, BUSY), { strict: true }).status).toBe("unknown");
  expect(judge(run(), run({}, BUSY), { thresholds: { "acquire.p99": 0.1 } }).verdict).toBe("inconclusive");
});

test.each([
  [{ tailMs: 5 }, ["acquire.p99"]],
  [{ keptShare: 0.525 }, ["fullLoad"]],
  [{ ...BUSY, keptShare: 0.1 }, ["fullLoad"]],
])(
  "a comparison reports a regression for worse results under load (%j), even if best-case latency is unchanged (regressed metrics: %j)",
  (head, expected) => {
    expect(regressed(judge(run(), run({}, head)))).toEqual(expected);
  },
);

test("if either run has no best-case latency, a comparison uses the latencies measured under load", () => {
  expect(judge(meteredResult(), run({}, { disturbedShare: 0.9 })).verdict).toBe("inconclusive");
  expect(judge(run(), meteredResult()).verdict).toBe("unchanged");
});

test("if the head run's best-case latency was noisy, a comparison fails only for a larger increase in its median", () => {
  const idle = run({ p50Ms: 0.17, p99Ms: 0.2, referenceMs: 0.112 });
  const noisy = (p50Ms) => run({ passes: 4, p50Ms, p99Ms: 3.78, noiseMs: 5, referenceMs: 0.31 }, BUSY);
  expect(judge(idle, noisy(0.65))).toMatchObject({ status: "unknown", verdict: "inconclusive" });
  expect(regressed(judge(idle, noisy(1)))).toEqual(["bestCase.p50"]);
});

test("a comparison on a busy machine states the costs that were measured", () => {
  const result = judge(run({ p50Ms: 1.18, p99Ms: 7 }), run({ p50Ms: 6.5, p99Ms: 7, referenceMs: 0.325 }));
  expect(compareHeadline(result)).toBe(
    "The change is slower: an acquire and release takes 6.50 ms instead of 1.18 ms.",
  );
  expect(reported("terminal", result)).toMatch(/Best-case cost p50 +1\.18 ms +6\.50 ms +worse +\+69%\*/);
});

test("a lock that is slower, but ran on a faster machine, is not said to have risen", () => {
  const result = judge(run({ p50Ms: 2, p99Ms: 2, referenceMs: 1.5 }), run({ p50Ms: 1.8, p99Ms: 1.8 }));
  expect(compareHeadline(result)).toMatch(
    /is 1\.80 ms, and the base's 2\.00 ms would be 0\.600 ms on the same machine/,
  );
});
