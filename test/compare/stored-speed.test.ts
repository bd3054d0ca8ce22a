// @module-tag gate

import { describe, expect, test } from "vitest";
import { compareResultSchema } from "../../harness/results/compare-schema.ts";
import { listComparisonNotes } from "../../reports/documents/compare-summary.ts";
import { compared } from "../fixtures/results/compare-result.ts";
import { latency } from "../fixtures/results/lock-result.ts";
import { referencedLockResult as run } from "../fixtures/results/referenced-result.ts";

const judge = (base, head, options = {}) => compared(run(base), run(head), { paired: false, ...options });
const regressed = ({ metrics }) => metrics.filter(({ verdict }) => verdict === "regressed").map(({ metric }) => metric);
const MACHINES = [0.1, 0.4, 2.7, 27];
const crossed = MACHINES.flatMap((one) => MACHINES.map((other) => [one, other]));

describe("comparing two stored runs that also timed plain Redis round trips", () => {
  test.each([
    ["one round trip", {}],
    ["three round trips", { roundTrips: 3 }],
    ["a fixed sleep", { sleepMs: 5 }],
    ["no round trip", { roundTrips: 0.02 }],
  ])("comparing stored runs of an unchanged lock with %s passes on any two machines", (_, lock) => {
    for (const [before, after] of crossed) {
      const result = judge({ ...lock, roundTripMs: before }, { ...lock, roundTripMs: after });
      expect([result.status, result.verdict], `${before} to ${after} ms`).toEqual(["passed", "unchanged"]);
    }
  });

  test.each([
    [0.4, 0.4],
    [0.4, 2.7],
    [2.7, 0.4],
  ])(
    "a comparison detects a 2 ms sleep in the lock when the machine's round trip changes from %s ms to %s ms",
    (before, after) => {
      const result = judge({ roundTripMs: before }, { roundTripMs: after, sleepMs: 2 });
      expect(result.status).toBe("failed");
      expect(regressed(result)).toContain("acquire.p10");
      expect(compareResultSchema.parse(result).metrics).toEqual(result.metrics);
    },
  );

  test.each([
    ["a second round trip", { roundTrips: 2.2 }, ["acquire.p10"]],
    ["a slower release", { releaseSleepMs: 2 }, ["release.p10", "release.p50"]],
    ["a slow fifth of the calls", { tailSleepMs: 50 }, ["acquire.p90"]],
    ["a third of the throughput", { keptShare: 0.25 }, ["fullLoad"]],
  ])("a comparison of stored lock runs reports a regression for %s", (_, head, expected) => {
    expect(regressed(judge({}, head))).toEqual(expected);
  });

  test("a comparison of stored runs fails just above its threshold, and not just below it", () => {
    const { base, threshold } = judge({}, {}).metrics.find(({ metric }) => metric === "acquire.p10");
    expect(base * threshold).toBeCloseTo(0.165, 2);
    expect([0.155, 0.175].map((sleepMs) => judge({}, { sleepMs }).status)).toEqual(["unknown", "failed"]);
  });

  test("a comparison of stored runs warns of a --threshold that is too low to apply", () => {
    const warnings = (thresholds) => judge({}, {}, { thresholds }).warnings;
    expect(warnings({ p50: 0.15 })).toEqual([expect.stringContaining("not applied to acquire.p50 and release.p50")]);
    expect(warnings({ p50: 15 })).toEqual([]);
    expect(warnings({})).toEqual([]);
  });

  test("a comparison of stored runs is inconclusive if a metric is much worse in every round, but within its threshold", () => {
    const { status, verdict, metrics } = judge({}, { tailSleepMs: 1.2 });
    expect([status, verdict]).toEqual(["unknown", "inconclusive"]);
    expect(metrics.filter(({ looksWorse }) => looksWorse).map(({ metric }) => metric)).toEqual(["acquire.p90"]);
  });

  test("a comparison of stored runs fails for a lock so slow that every call overlaps a pause", () => {
    const head = run({ sleepMs: 4_000 });
    const lock = head.arms.at(-1);
    for (const figures of [lock, ...lock.rounds]) figures.acquireOutsideFaults = latency([]);
    const { status, correctness } = compared(run(), head, { paired: false });
    expect([status, correctness.map(({ what }) => what)]).toEqual(["failed", ["acquire p50"]]);
  });

  test("a threshold on a figure that was not compared keeps the comparison from passing", () => {
    const { status, correctness } = judge({}, {}, { thresholds: { fairness: 0.1, "acquire.p50": 2, knee: 0.1 } });
    expect([status, correctness.map(({ what }) => what)]).toEqual(["unknown", ["fairness", "knee"]]);
  });

  test("a comparison of stored runs reports a faster lock as improved", () => {
    expect(judge({ sleepMs: 2 }, {}).verdict).toBe("improved");
  });

  test("a comparison needs a larger slowdown to fail if the base run has few lock calls, but not if only the head run has few", () => {
    const head = { roundTrips: 1.8, calls: 10 };
    expect([judge({ calls: 10 }, head).status, judge({}, head).status]).toEqual(["passed", "failed"]);
  });

  test("for stored runs that did not record machine stalls, --threshold can raise a regression limit but not lower it", () => {
    expect(judge({}, { roundTrips: 2.2 }, { thresholds: { p50: 2 } }).status).toBe("unknown");
    expect(judge({}, { roundTrips: 1.3 }, { thresholds: { p50: 0.01 } }).status).toBe("passed");
  });

  test("under a raised --threshold, a slowdown is inconclusive only within the noise of that threshold", () => {
    const thresholds = { p50: 19, p90: 19 };
    const statuses = [7, 19, 25].map((roundTrips) => judge({}, { roundTrips }, { thresholds }).status);
    expect(statuses).toEqual(["passed", "unknown", "failed"]);
  });

  test("--gate-unpaired does not change the verdict on stored runs that are normalized for machine speed", () => {
    const verdicts = [{}, { sleepMs: 200 }].map((head) => judge({}, head, { gateUnpaired: true }).verdict);
    expect(verdicts).toEqual(["unchanged", "regressed"]);
  });

  test("a comparison of stored runs at full load is inconclusive if plain Redis round trips also slowed, because the lock may be the cause", () => {
    const saturated = (options) => {
      const result = run(options);
      return { ...result, arms: result.arms.map((arm) => ({ ...arm, cyclesPerSecond: 1_000 })) };
    };
    expect(compared(saturated({}), saturated({ roundTripMs: 2 }), { paired: false }).verdict).toBe("inconclusive");
  });
});

describe("comparing with a stored run that did not time plain Redis round trips", () => {
  const older = { hasReference: false };

  test.each([
    ["the base", older, {}],
    ["the head", {}, older],
    ["both", older, older],
  ])(
    "if the round trip timings are missing from %s, a comparison still fails for a slowdown too large to be caused by the machine",
    (_, base, head) => {
      const result = judge(base, { ...head, sleepMs: 200 });
      expect(result).toMatchObject({
        status: "failed",
        statusReason: expect.stringContaining("too large to be explained by different machines"),
      });
      expect(listComparisonNotes(judge(base, head))).toContainEqual(expect.stringContaining("grows 20-fold"));
    },
  );

  test.each([
    [1, 19, "unknown"],
    [1, 21, "failed"],
    [0.1, 5, "unknown"],
  ])(
    "without data on machine speed, a latency change from %s ms to %s ms gives the comparison status %s",
    (before, after, status) => {
      expect(judge({ ...older, roundTripMs: before }, { ...older, roundTripMs: after }).status).toBe(status);
    },
  );

  test("without data on machine speed, a comparison in which only one round is slow is inconclusive", () => {
    const head = run(older);
    head.arms.at(-1).rounds[0] = run({ ...older, sleepMs: 200 }).arms.at(-1).rounds[0];
    expect(compared(run(older), head, { paired: false })).toMatchObject({ status: "unknown", verdict: "inconclusive" });
  });
});

describe("comparing the tail latency of two stored runs", () => {
  const benchmark = { hasBenchmark: true, calls: 1_000 };
  const tested = ({ metrics }) => metrics.filter(({ gated }) => gated).map(({ metric }) => metric);

  test.each([
    [10, 3, ["acquire.p95", "acquire.p99"]],
    [10, 30, ["acquire.p95", "acquire.p99"]],
    [50, 300, ["acquire.p99"]],
    [10, 0.3, []],
    [500, 30, []],
  ])("delaying one acquire in %s by %s ms is reported as a regression in %j", (tailEvery, tailSleepMs, expected) => {
    expect(regressed(judge(benchmark, { ...benchmark, tailEvery, tailSleepMs }))).toEqual(expected);
  });

  test.each([3, 30, 300])(
    "a tail latency comparison passes if machine stalls of %s ms also delay plain Redis round trips",
    (stallMs) => {
      const busy = { ...benchmark, stallMs };
      expect([judge(benchmark, busy).verdict, judge(busy, benchmark).verdict]).toEqual(["unchanged", "unchanged"]);
    },
  );

  test("a tail latency comparison is inconclusive if only one time slice of the benchmark is slow", () => {
    const head = run(benchmark);
    head.latency[0].slices[0] = run({ ...benchmark, tailSleepMs: 100 }).latency[0].slices[0];
    expect(compared(run(benchmark), head, { paired: false })).toMatchObject({
      status: "unknown",
      verdict: "inconclusive",
    });
  });

  test("a tail percentile is neither compared nor shown without ten samples beyond it", () => {
    const [few, enough] = [333, 334].map((calls) => judge({ calls }, { calls }));
    expect(tested(enough)).toContain("acquire.p99");
    expect(few.metrics.find(({ metric }) => metric === "acquire.p99")).toMatchObject({
      gated: false,
      base: null,
      head: null,
    });
    expect(few.leftOut).toEqual(["Not tested: p99 (too few samples)."]);
  });

  test("if only one compared run has benchmarks, tail latency comes from the job rounds, and throughput is not tested", () => {
    const result = judge({ calls: 80 }, { ...benchmark, keptShare: 0.1, tailEvery: 10, tailSleepMs: 30 });
    expect(regressed(result)).toEqual(["acquire.p95"]);
    expect(result.leftOut.join()).toContain("peak throughput (only one run warmed up");
  });
});

test("a comparison fails if Redis commands per job increase, unless redelivered jobs increased the number of acquires just as much", () => {
  const withCommands = (perJob, calls) => {
    const result = run({ calls });
    for (const round of result.arms.at(-1).rounds) round.redisUsage = { commands: perJob * round.jobs.executed };
    return result;
  };
  const verdicts = [100, 125].map(
    (calls) => compared(withCommands(4, 100), withCommands(5, calls), { paired: false }).verdict,
  );
  expect(verdicts).toEqual(["regressed", "inconclusive"]);
  expect(compared(withCommands(4, 100), withCommands(5, 100), { paired: false }).statusReason).toContain(
    "does not depend on the machine",
  );
});
