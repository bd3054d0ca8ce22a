import { expect, test } from "vitest";
import { compareResultSchema } from "../../../../harness/results/compare-schema.ts";
import { compareHeadline, describeSensitivity } from "../../../../reports/summary/compare.ts";
import { compared } from "../../../fixtures/results/compare-result.ts";
import { meteredResult } from "../../../fixtures/results/metered-result.ts";

const judge = (base, head, thresholds = {}) =>
  compared(meteredResult(base), meteredResult(head), { paired: false, thresholds });
const regressed = ({ metrics }) =>
  metrics.filter(({ gated, verdict }) => gated && verdict === "regressed").map(({ metric }) => metric);

test.each([
  [{ machine: 0.1 }, []],
  [{ machine: 10 }, []],
  [{ slower: 1.015 }, []],
  [{ slower: 1.3 }, ["acquire.p50", "acquire.p90", "acquire.p99"]],
  [{ slower: 1.3, cores: 1 }, []],
  [{ slower: 2.5, cores: 1 }, ["acquire.p50", "acquire.p90", "acquire.p99"]],
  [{ tailMs: 0.5 }, []],
  [{ tailMs: 5 }, ["acquire.p99"]],
  [{ keptShare: 0.68 }, []],
  [{ keptShare: 0.525 }, ["fullLoad"]],
  [{ keptShare: 0 }, ["fullLoad"]],
  [{ busyKeyWaitMs: 5.4 }, []],
  [{ busyKeyWaitMs: 20 }, ["busyKeyWait"]],
  [{ pauseErrors: 1 }, []],
  [{ pauseErrors: 100 }, ["pause.errors"]],
  [{ acquire: { sleepMs: 0.02 } }, []],
  [{ acquire: { sleepMs: 0.2 }, disturbedShare: 0.9 }, ["acquire.sleep"]],
  [{ slower: 20, disturbedShare: 0.9 }, ["acquire.p50", "acquire.p90", "acquire.p99"]],
])("a head with %j regresses in %j", (head, expected) => {
  const result = compareResultSchema.parse(judge({}, head));
  expect([result.status, regressed(result)]).toEqual([expected.length > 0 ? "failed" : "passed", expected]);
});

test.each([
  [2, 5, "passed"],
  [35, 55, "passed"],
  [2, 62, "failed"],
])("duplicates that go from %d to %d: %s", (before, after, status) => {
  expect(judge({ duplicated: before }, { duplicated: after }).status).toBe(status);
});

test("timings of a disturbed run are inconclusive, and the reason says so", () => {
  expect(judge({}, { slower: 1.65, disturbedShare: 0.9 })).toMatchObject({
    status: "passed",
    verdict: "inconclusive",
    statusReason: expect.stringContaining("The machine disturbed a latency benchmark"),
  });
});

test("a comparison that fails for an exact cost still says that its timings were disturbed", () => {
  const notesOf = (disturbedShare) =>
    describeSensitivity(judge({}, { disturbedShare, acquire: { roundTrips: 2 } })).join(" ");
  expect(notesOf(0.9)).toContain("The machine disturbed a latency benchmark");
  expect(notesOf(0.04)).not.toContain("disturbed");
});

test("the headline names the worst change and its exact cause", () => {
  expect(compareHeadline(judge({}, { slower: 2, acquire: { roundTrips: 2 } }))).toMatch(
    /set-nx, Acquire p\d+ \+\d.*\. Acquire now takes 2 round trips instead of 1\.$/,
  );
});

test("a threshold can tighten a limit, or loosen it together with its exact cause", () => {
  expect(regressed(judge({}, { slower: 1.1 }, { "acquire.p50": 0.02 }))).toEqual(["acquire.p50"]);
  expect(judge({}, { slower: 2, acquire: { sleepMs: 1 } }, { p50: 2 }).status).toBe("passed");
});

test.each(["latency", "fullLoad", "costs"])("a head without %s does not pass", (field) => {
  expect(compared(meteredResult(), { ...meteredResult(), [field]: undefined }, { paired: false }).status).toBe(
    "unknown",
  );
});
