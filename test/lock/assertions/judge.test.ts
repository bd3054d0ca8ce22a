import { expect, test } from "vitest";
import { assertionParser } from "../../../harness/lock/assertions/assertion.ts";
import { judgeAssertion, judgeAssertions, measureUntilSettled } from "../../../harness/lock/assertions/judge.ts";
import { judgeSweep } from "../../../harness/lock/assertions/of-sweep.ts";
import { mergeRoundMetrics } from "../../../harness/results/add-figures.ts";
import { withAssertionResults } from "../../../harness/results/figures/judged-assertion.ts";
import { findSaturationPoint } from "../../../harness/results/sweep.ts";
import { summariseLatencies } from "../../../harness/statistics/histogram.ts";
import { lockResult } from "../../fixtures/results/lock-result.ts";

/** Calls of 0.7 ms, of which `slow` take `slowMs`. */
const calls = (slow = 0, slowMs = 11, count = 1_000) =>
  summariseLatencies(Array.from({ length: count }, (_, index) => (index < slow ? slowMs : 0.7) * 1e6));

const parseAssertion = assertionParser.parse;
const noRounds = mergeRoundMetrics([]);

function judge({ acquire = calls(), unfiltered = acquire, pings = calls(), disturbedShare = 0.01, ...more }) {
  const { notGranted, sleepMs, rounds, limit = "acquire.p99<5ms" } = more;
  const stalls = { disturbedShare, isFiltered: disturbedShare < 0.5, unfiltered };
  const latency = { acquire, reference: { besideAcquire: pings }, stalls, notGranted };
  const arm = { ...noRounds, ...rounds };
  const costs = sleepMs && { acquire: { sleepMs } };
  return judgeAssertion(parseAssertion(limit), "lock", { arm, lock: arm, latency, costs });
}

/** Rounds of 300 calls, with as many PINGs. */
const roundsWith = (slow, slowMs, { slowPings = 0, pingMs = 0, ...more } = {}) => ({
  rounds: {
    acquireOutsideFaults: calls(slow, slowMs, 300),
    reference: { besideAcquire: calls(slowPings, pingMs, 300) },
    ...more,
  },
});

test.each([
  ["a fast lock", {}, "held"],
  ["a fast lock on a busy machine", { disturbedShare: 0.9 }, "held"],
  ["a lock with one slow call in 25", { acquire: calls(40) }, "violated"],
  ["a miss by the injected jitter, which the PINGs share", { acquire: calls(40), pings: calls(40) }, "violated"],
  [
    "a miss that the PINGs of a busy machine share",
    { acquire: calls(40), pings: calls(9), disturbedShare: 0.9 },
    "not tested",
  ],
  ["a miss on a busy machine whose PINGs were fast", { acquire: calls(40), disturbedShare: 0.9 }, "violated"],
  [
    "a lock that is always slow, on a busy machine",
    { acquire: calls(1_000), pings: calls(90), disturbedShare: 0.9 },
    "violated",
  ],
  ["a lock whose slow calls were all set aside", { unfiltered: calls(40) }, "not tested"],
  ["a lock with too few calls for a p99", { acquire: calls(0, 0, 400) }, "not tested"],
  ["a lock with too few calls, whose p90 misses", { acquire: calls(100, 11, 400) }, "violated"],
  ["a lock whose timeout ends 2% of its calls early", { notGranted: 20 }, "not tested"],
  ["a lock that fails one call in 1,000", { notGranted: 1 }, "held"],
  [
    "a lock that is barely too slow, on a busy machine",
    { acquire: calls(1_000, 6.5), pings: calls(90), disturbedShare: 0.9 },
    "not tested",
  ],
  [
    "the same lock, if it sleeps for 6 ms",
    { acquire: calls(1_000, 6.5), pings: calls(90), disturbedShare: 0.9, sleepMs: 6 },
    "violated",
  ],
  ["a lock that is slow only in the rounds", roundsWith(30, 50), "violated"],
  ["rounds whose PINGs were as slow", roundsWith(30, 50, { slowPings: 30, pingMs: 50 }), "held"],
  ["rounds whose PINGs explain only a part", roundsWith(30, 50, { slowPings: 30, pingMs: 30 }), "not tested"],
  ["rounds with as many slow calls as chance gives", roundsWith(6, 50), "held"],
  ["rounds in which only each worker's first call is slow", roundsWith(12, 50, { coldCalls: 12 }), "held"],
  [
    "rounds in which a tenth of the calls time out early",
    roundsWith(0, 0, { figures: { failedCalls: 30 } }),
    "not tested",
  ],
  ["a lock that never answered", { acquire: calls(0, 0, 0) }, "not tested"],
])("acquire.p99<5ms for %s is %3$s", (_, measured, state) => {
  expect(judge(measured).state).toBe(state);
});

test("a missed limit names the figure, its value and the limit", () => {
  expect(judge({ acquire: calls(40, 7.2) }).message).toBe(
    "Acquire p99 is 7.2 ms in the benchmark, above your limit of 5 ms.",
  );
  expect(judge(roundsWith(30, 50)).message).toBe("Acquire p99 is 50 ms in the rounds, above your limit of 5 ms.");
});

test.each([
  [1, "not tested"],
  [3, "violated"],
])("with %i slow calls in the rounds, a limit on the maximum is %s", (slow, state) => {
  expect(judge({ ...roundsWith(slow, 900, { coldCalls: 12 }), limit: "acquire.max<100ms" }).state).toBe(state);
});

const withLimits = (result, ...texts) =>
  withAssertionResults(result, judgeAssertions(result, texts.map(parseAssertion)));

test("each lock gets a property for each limit, and one that is missed fails the run", () => {
  const result = withLimits(lockResult({ locks: ["a", "b"], lockDuplicates: 1 }), "lost<=0", "duplicates<=2");
  expect(result.properties.slice(-4).map(({ arm, name, state }) => `${arm} ${name} ${state}`)).toEqual([
    "a lost<=0 held",
    "a duplicates<=2 violated",
    "b lost<=0 held",
    "b duplicates<=2 violated",
  ]);
  expect(result.status).toBe("failed");
});

test.each([
  ["passed", "lost<=0", "passed"],
  ["passed", "fullLoad>=1/s", "unknown"],
  ["unknown", "lost<=0", "unknown"],
  ["unknown", "duplicates<=0", "failed"],
  ["interrupted", "duplicates<=0", "interrupted"],
])("a run that is %s, with the limit %s, is %s", (status, limit, expected) => {
  const result = { ...lockResult({ lockDuplicates: 1 }), fullLoad: undefined, properties: [], status };
  expect(withLimits(result, limit).status).toBe(expected);
});

test.each([
  [["held"], 1],
  [["violated", "held"], 1],
  [["not tested", "violated"], 2],
  [["not tested", "not tested", "not tested", "held"], 3],
])("attempts that are %j take %i measurements", async (states, expected) => {
  let attempts = 0;
  const measure = async () => void attempts++;
  await measureUntilSettled(measure, () => [{ state: states[attempts - 1], value: 1 }], new AbortController().signal);
  expect(attempts).toBe(expected);
});

function judgeRates(states, ...limits) {
  const text = "acquire.p99<5ms";
  const points = Object.entries(states).map(([value, state]) => ({
    name: "a",
    role: "lock",
    value: Number(value),
    assertions: [{ arm: "a", text, state, message: "" }],
  }));
  const sweep = { of: "rate", points, knees: [{ arm: "a", ...findSaturationPoint(points) }] };
  const rows = judgeSweep(sweep, [text, ...limits].map(parseAssertion), String);
  return [sweep.knees[0].heldPerSecond, ...rows.map(({ state }) => state)];
}

test("the capacity is the highest rate below every miss, and a sweep without one does not pass", () => {
  expect(judgeRates({ 100: "held", 200: "violated", 400: "held" })).toEqual([100, "held"]);
  expect(judgeRates({ 100: "violated", 200: "violated" })).toEqual([null, "violated"]);
  expect(judgeRates({ 100: "not tested", 200: "violated" })).toEqual([null, "not tested"]);
});

test("in a rate sweep, a limit on the rate judges the capacity, and fails only if the lock ended the search", () => {
  expect(judgeRates({ 100: "held", 200: "violated" }, "rate>=100/s")[2]).toBe("held");
  expect(judgeRates({ 100: "held", 200: "violated" }, "rate>=300/s")[2]).toBe("violated");
  expect(judgeRates({ 100: "held", 200: "violated" }, "knee>=200/s")[2]).toBe("violated");
  expect(judgeRates({ 100: "held", 200: "violated" }, "rate>=150/s")[2]).toBe("not tested");
  expect(judgeRates({ 100: "held", 200: "not tested" }, "rate>=300/s")[2]).toBe("not tested");
});

test("a sweep whose lowest rate fails does not call the capacity 0", () => {
  const points = [{ name: "a", role: "lock", value: 100, assertions: [{ state: "violated" }] }];
  const sweep = { of: "rate", points, knees: [{ arm: "a", ...findSaturationPoint(points) }] };
  expect(judgeSweep(sweep, [parseAssertion("rate>=300/s")], String)).toMatchObject([
    { state: "violated", value: null, message: "Even 100/s was not sustained, which misses rate>=300/s." },
  ]);
});

test.each([
  ["zipf(200)", 1, 140, "not tested"],
  ["zipf(200)", 1, 900, "violated"],
  ["zipf(200)", 0.1, 140, "violated"],
  ["per-job", 1, 140, "violated"],
])("with the keys %s on a machine that is %d busy, waits of %i ms are %s", (keys, busyShare, waitMs, state) => {
  const arm = {
    ...noRounds,
    grant: calls(40, waitMs),
    reference: { besideAcquire: calls(100, 20) },
    machine: { busyShare, workerCpuMs: 0 },
  };
  const stored = lockResult();
  const result = { ...stored, config: { ...stored.config, keys } };
  expect(judgeAssertion(parseAssertion("grant.p99<50ms"), "lock", { arm, lock: arm, result }).state).toBe(state);
});
