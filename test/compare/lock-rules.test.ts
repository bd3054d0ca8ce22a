// @module-tag gate

import { expect, test } from "vitest";
import { compareResultSchema } from "../../harness/results/compare-schema.ts";
import { summariseLatencies } from "../../harness/statistics/histogram.ts";
import { comparisonChangeTable, listComparisonNotes } from "../../reports/documents/compare-summary.ts";
import { compareHeadline } from "../../reports/summary/compare.ts";
import { listComparisonRows } from "../../reports/summary/compare-rows.ts";
import { compared } from "../fixtures/results/compare-result.ts";
import { meteredResult } from "../fixtures/results/metered-result.ts";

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
  [{ waiters: { commandsPerSecond: 11, overtakingShare: 0.05, longestWaitMs: 700 } }, []],
  [{ waiters: { commandsPerSecond: 470 } }, ["waiters.commands"]],
  [{ waiters: { overtakingShare: 0.6, longestWaitMs: 15_000 } }, ["waiters.overtaking", "waiters.longestWait"]],
  [{ pauseErrors: 1 }, []],
  [{ pauseErrors: 100 }, ["pause.errors"]],
  [{ acquire: { sleepMs: 0.02 } }, []],
  [{ acquire: { sleepMs: 0.2 }, disturbedShare: 0.9 }, ["acquire.sleep"]],
  [{ slower: 20, disturbedShare: 0.9 }, ["acquire.p50", "acquire.p90", "acquire.p99"]],
])(
  "if the head lock run differs from the base run by %j, a comparison reports regressions in the metrics %j",
  (head, expected) => {
    const result = compareResultSchema.parse(judge({}, head));
    expect([result.status === "failed", regressed(result)]).toEqual([expected.length > 0, expected]);
  },
);

test.each([
  [2, 5, "passed"],
  [35, 55, "unknown"],
  [2, 62, "failed"],
])("if duplicate jobs go from %d to %d, the comparison's status is %s", (before, after, status) => {
  expect(judge({ duplicated: before }, { duplicated: after }).status).toBe(status);
});

test("a comparison's timings are inconclusive if the machine stalled during the benchmark, and the reason says so", () => {
  expect(judge({}, { slower: 1.65, disturbedShare: 0.9 })).toMatchObject({
    status: "unknown",
    verdict: "inconclusive",
    statusReason: expect.stringContaining("The machine disturbed a latency benchmark"),
  });
});

test("a comparison notes that a busy machine disturbed the latency benchmark", () => {
  const notesOf = (disturbedShare) => listComparisonNotes(judge({}, { disturbedShare })).join(" ");
  expect(notesOf(0.9)).toContain("The machine disturbed a latency benchmark");
  expect(notesOf(0.04)).not.toContain("disturbed");
});

test("a comparison's headline names the extra round trip that caused a slowdown", () => {
  expect(compareHeadline(judge({}, { slower: 2, acquire: { roundTrips: 2 } }))).toMatch(
    "The change is slower: acquire now takes 2 round trips instead of 1.",
  );
});

test("--threshold can make a comparison fail for a small slowdown, or pass a large one even if a sleep was added to the lock", () => {
  expect(regressed(judge({}, { slower: 1.1 }, { "acquire.p50": 0.02 }))).toEqual(["acquire.p50"]);
  expect(judge({}, { slower: 2, acquire: { sleepMs: 1 } }, { p50: 2 }).status).toBe("passed");
});

test.each(["latency", "fullLoad", "costs"])(
  "a comparison is UNKNOWN if the head run lacks the measurement %s",
  (field) => {
    expect(compared(meteredResult(), { ...meteredResult(), [field]: undefined }, { paired: false }).status).toBe(
      "unknown",
    );
  },
);

const busy = { disturbedShare: 0.9 };
const measured = ({ failed = 0, stalled = 0, cycleMs = 0.4, referenceMs = 0.2, ...leaked } = {}) => ({
  leaked,
  benchmark: {
    failures: { count: failed, cycles: 1_500 },
    stalledCalls: { failures: stalled },
    cpu: { cycleMs, referenceMs, interval: [0.9, 1.1].map((error) => (error * cycleMs) / referenceMs) },
  },
});
const rowOf = (result, label) => listComparisonRows(result).find(({ name }) => name === label);

test.each([
  [{ failed: 312, stalled: 31 }, ["failedCalls"], "failed or refused calls rose from 0 of 1,500 to 312 of 1,500"],
  [{ failed: 312, stalled: 310 }, [], "Failed or refused calls may be worse"],
  [{ cycleMs: 1.4 }, ["cpu"], "CPU time per lock rose from 0.400 ms to 1.40 ms"],
  [{ cycleMs: 0.42 }, [], "too noisy to tell whether acquire p50"],
  [{ cycleMs: 4, referenceMs: 2 }, [], "too noisy to tell whether acquire p50"],
  [{ timers: 1 }, ["leaks.timers"], "each call now leaves one timer running"],
  [{ timers: 0.1 }, ["leaks.timers"], "leaves 0.1 timers running"],
  [{ listeners: 2 }, ["leaks.listeners"], "leaves 2 listeners attached"],
  [{ keys: 0.01 }, ["leaks.keys"], "leaves 0.01 keys in Redis"],
  [{ connections: 1 }, ["leaks.connections"], "leaves one connection open"],
])(
  "on a busy machine, if the head lock run differs from the base run by %j, a comparison reports regressions in the metrics %j",
  (head, expected, headline) => {
    const result = compareResultSchema.parse(judge({ ...busy, ...measured() }, { ...busy, ...measured(head) }));
    expect([regressed(result), compareHeadline(result)]).toEqual([expected, expect.stringContaining(headline)]);
  },
);

test("machine stalls in the latency benchmark hide neither lower peak throughput nor new errors during the Redis pause", () => {
  expect(regressed(judge(busy, { ...busy, keptShare: 0.525, pauseErrors: 100 }))).toEqual(["pause.errors", "fullLoad"]);
});

test("a comparison shows both peak throughputs as measured, and corrects their change for the machine", () => {
  expect(rowOf(judge({}, { machine: 0.8, keptShare: 0.35 }), "Peak jobs/s")).toMatchObject({
    base: "2,800",
    head: "1,750",
    correctedBase: "3,500",
    word: "worse",
    change: "−50% (allowed: −9%)",
  });
});

test.each([
  [{}, "Acquire p50", "same", "unchanged"],
  [{}, "Duplicate jobs", "same", "unchanged"],
  [{ duplicated: 2 }, "Duplicate jobs", undefined, "broke"],
  [{ keptShare: 0.65 }, "Peak jobs/s", undefined, "unchanged"],
  [{ machine: 10 }, "Acquire p50", "unclear", "inconclusive"],
  [{ slower: 1.5, cores: 4 }, "Acquire p50", "unclear", "inconclusive"],
])(
  "if the head run has %j, the metric %s is shown as %s, and the comparison's verdict is %s",
  (head, label, word, verdict) => {
    const result = judge({}, head);
    expect([rowOf(result, label).word, result.verdict]).toEqual([word, verdict]);
    expect(result.statusReason).not.toContain("Round trips");
  },
);

test("peak throughput within the base run's wide confidence interval is not a regression", () => {
  const base = meteredResult();
  base.fullLoad[1].slices = { withLock: [1_800, 3_800, 1_800, 3_800], withoutLock: Array(4).fill(4_000) };
  expect(regressed(compared(base, meteredResult({ keptShare: 0.3 }), { paired: false }))).toEqual([]);
});

test("a comparison reports no regression if peak throughput drops only from 70% to 61% of the throughput without a lock", () => {
  expect(regressed(judge({}, { keptShare: 0.61 }))).toEqual([]);
});

test.each([
  [{ waits: true, redelivered: 20 }, "inconclusive"],
  [{ waits: true, redelivered: 0 }, "regressed"],
  [{ waits: false, redelivered: 20 }, "regressed"],
])(
  "for a lock run with %j, a comparison judges an increase in Redis commands per job as %s",
  ({ waits, redelivered }, verdict) => {
    const sending = (...perJob) => {
      const result = structuredClone(meteredResult());
      if (!waits) result.costs[0].busyKeyWaitMs = undefined;
      for (const [index, round] of result.arms.at(-1).rounds.entries()) {
        round.redisUsage = { commands: perJob[index] * round.jobs.executed };
        round.acquire.count = round.jobs.offered + redelivered;
      }
      return result;
    };
    const { metrics } = compared(sending(9.3, 9.2, 9.6), sending(10.7, 15.6, 13.5), { paired: false });
    expect(metrics.find(({ metric }) => metric === "commands").verdict).toBe(verdict);
  },
);

test("a comparison explains a correction for the machine only if a shown row has one", () => {
  const footnotes = (head) => comparisonChangeTable(judge({}, head)).filter((block) => /^\* The change/.test(block));
  expect([footnotes({ machine: 0.8, keptShare: 0.35 }).length, footnotes({}).length]).toEqual([1, 0]);
});

test.each([
  [2_400, 4_100, "unchanged"],
  [60, 400, "unchanged"],
  [2_400, 9_000, "regressed"],
  [9_000, 2_400, "improved"],
])("a failover's outage that goes from %d ms to %d ms is %s", (baseMs, headMs, verdict) => {
  const [base, head] = [baseMs, headMs].map((ms) => {
    const result = meteredResult({});
    const failover = { downtime: summariseLatencies([ms * 1e6]), heldLocks: 40, lostLocks: 10 };
    return { ...result, arms: result.arms.map((arm) => ({ ...arm, failover })) };
  });
  const { metrics } = compared(base, head, { paired: false });
  const verdictOf = (name) => metrics.find(({ metric }) => metric === name).verdict;
  expect(verdictOf("downtime.max")).toBe(verdict);
  expect(verdictOf("lostLocks")).not.toBe("regressed");
});
