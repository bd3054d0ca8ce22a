import { describe, expect, test } from "vitest";
import { findUnrecoveredFailure } from "../../harness/lock/benchmark/failures.ts";
import {
  chooseCallsPerSecond,
  selectPermanentJitterFaults,
  summariseLatencyFromDueTime,
  summariseLockLatencies,
} from "../../harness/lock/benchmark/latency.ts";
import {
  assertJobsFitTimeSlices,
  chooseTimeSliceMs,
  needsMoreThroughputSamples,
  throughputByTimeSlice,
} from "../../harness/lock/benchmark/throughput.ts";
import { timeCalls } from "../../harness/lock/benchmark/time-calls.ts";
import { timeSliceIndexAt, timeSliceUsesLock } from "../../harness/lock/benchmark/time-jobs.ts";
import { hasEnoughSamples } from "../../harness/statistics/quantiles.ts";

test.each([
  [0.5, 20],
  [0.9, 100],
  [0.99, 1_000],
  [0.999, 10_000],
])("the latency quantile %d is reported only with at least %d samples", (share, count) => {
  expect([count - 1, count].map((one) => hasEnoughSamples(one, share))).toEqual([false, true]);
});

describe("throughput", () => {
  /** Simulates one slot that runs jobs back to back. A job takes `lockedMs` with the lock, and 1 ms without it. */
  function runJobs(schedule, lockedMs) {
    const spans = [];
    for (let atNs = 0; timeSliceIndexAt(schedule, atNs) < 2 * schedule.pairs; atNs = spans.at(-1)[1])
      spans.push([atNs, atNs + (timeSliceUsesLock(timeSliceIndexAt(schedule, atNs)) ? lockedMs : 1) * 1e6]);
    return spans;
  }

  test.each([
    [1, 500, true],
    [1, 5_000, false],
    [30, 5_000, true],
    [30, 9_000, false],
  ])(
    "with a noise of %d points after %d ms, the throughput benchmark keeps measuring: %s",
    (noise, measuredMs, expected) => {
      const withLock = Array.from({ length: 20 }, (_, pair) => 70 + (pair % 2 ? noise : -noise));
      expect(needsMoreThroughputSamples({ withLock, withoutLock: Array(20).fill(100) }, measuredMs)).toBe(expected);
    },
  );

  test.each([1.5, 17, 170])(
    "the throughput benchmark attributes each job correctly to its alternating periods with and without the lock (locked jobs take %d ms)",
    (lockedMs) => {
      const warmUp = { startNs: 0, sliceNs: 60e6, pairs: 16 };
      const schedule = { startNs: 0, sliceNs: chooseTimeSliceMs(runJobs(warmUp, lockedMs), warmUp) * 1e6, pairs: 8 };
      expect(throughputByTimeSlice(runJobs(schedule, lockedMs), schedule)).toEqual({
        withLock: Array(8).fill(expect.closeTo(1_000 / lockedMs)),
        withoutLock: Array(8).fill(expect.closeTo(1_000)),
      });
    },
  );

  test("the throughput benchmark throws if jobs with the lock are so slow that they run into the periods measured without the lock", () => {
    const schedule = { startNs: 0, sliceNs: 1e9, pairs: 4 };
    expect(() => assertJobsFitTimeSlices(runJobs(schedule, 100), schedule)).not.toThrow();
    expect(() => assertJobsFitTimeSlices(runJobs(schedule, 10_000), schedule)).toThrow("took 10 s");
    expect(() => assertJobsFitTimeSlices([], schedule)).toThrow("stopped finishing");
  });
});

describe("latency", () => {
  /**
   * Sends ten requests, 10 ms apart, through one slot. The first acquire stalls until 200 ms on a fake clock, and the
   * others take no time.
   */
  function callThroughStall(catchUpNs, answer = { outcome: "granted", token: "t" }) {
    let nowNs = 0;
    const lock = {
      async acquire() {
        nowNs = 200e6;
        return answer;
      },
      release: async () => ({ outcome: "released" }),
    };
    const assignment = { worker: 1, plan: { workers: 1, concurrency: 1, ttlMs: 1_000 } };
    return timeCalls(
      { lock, assignment, journal: { now: () => nowNs } },
      { startNs: 0, endNs: 100e6, gapNs: 10e6, catchUpNs },
    );
  }

  test("the latency benchmark times an acquire from when it was due, so a stall that delays sending it counts as latency", async () => {
    const { count, p50Ms } = summariseLatencyFromDueTime(await callThroughStall(1e9), 10).acquire;
    expect([count, p50Ms]).toEqual([10, expect.closeTo(150, 0)]);
  });

  test("a lock that is too slow for the planned rate reports the rate that it reached", async () => {
    expect(summariseLockLatencies(await callThroughStall(0), 100)).toMatchObject({
      perSecond: 10,
      acquire: { count: 1 },
    });
  });

  test("the latency benchmark uses the durations that a lock in another process reports itself", async () => {
    const cycles = await callThroughStall(1e9, { outcome: "granted", token: "t", tookNs: 3e6 });
    expect(summariseLockLatencies(cycles, 100).acquire.maxMs).toBeCloseTo(3, 1);
  });

  test("the latency benchmark keeps only the jitter faults that span a whole round, and leaves them on for the whole benchmark", () => {
    const jitter = { name: "latency", trigger: { kind: "at", atMs: 0 } };
    expect(
      selectPermanentJitterFaults(
        [
          { ...jitter, forMs: 5_000 },
          { ...jitter, forMs: 500 },
        ],
        5_000,
      ),
    ).toEqual([jitter]);
  });

  test.each([
    [30, 15],
    [3_000, 300],
  ])(
    "the latency benchmark chooses a call rate well below the lock's capacity (capacity %d calls/s: %d calls/s)",
    (capacity, expected) => {
      const cycles = Array.from({ length: 60 }, (_, index) => ({ dueNs: 0, endedNs: ((index + 1) * 1e9) / capacity }));
      expect(chooseCallsPerSecond([cycles, []])).toBeCloseTo(expected);
    },
  );

  test.each([
    [{ outcome: "granted", token: "t" }, 0, undefined],
    [{ outcome: "refused" }, 10, "acquire refused a free key"],
    [{ outcome: "failed", error: new Error("no slot") }, 10, "acquire failed: no slot"],
  ])("ten benchmark acquires that return %j count as %d failures", async (answer, count, first) => {
    expect(summariseLockLatencies(await callThroughStall(1e9, answer), 100).failures).toEqual({
      count,
      cycles: 10,
      first,
    });
  });

  test.each([
    [1, undefined],
    [100, "acquire did not return"],
  ])(
    "a lock is reported as broken only if it does not recover soon after the benchmark's load (recovery after %d s: %s)",
    async (seconds, expected) => {
      const [works, hangs] = [{ worker: 1 }, { worker: 1, failure: "acquire did not return" }];
      let waited = 0;
      const control = async () => [++waited > seconds ? works : hangs, { worker: 2 }];
      expect(await findUnrecoveredFailure([works, hangs, { worker: 2 }], control, () => waited * 1e9)).toBe(expected);
    },
  );

  test("the latency benchmark does not count a refused acquire as a fast sample", async () => {
    const cycles = await callThroughStall(0, { outcome: "refused" });
    expect(summariseLockLatencies(cycles, 100)).toMatchObject({ notGranted: 1, acquire: { count: 0 } });
  });

  test("a request that failed, or was never sent, counts in the latency across a pause", async () => {
    const cycles = await callThroughStall(0, { outcome: "refused" });
    const acquire = { count: 10, maxMs: expect.closeTo(2_500, -1) };
    expect(summariseLatencyFromDueTime(cycles, 10, 2_500)).toMatchObject({ errors: 1, unfinished: 9, acquire });
  });

  test("a call that failed counts in the latency with its duration", () => {
    const cycles = Array.from({ length: 100 }, (_, index) =>
      index % 10 === 0 ? { failure: "acquire failed", failedAcquireNs: 1e9 } : { acquireNs: 1e6, releaseNs: 1e6 },
    );
    const acquire = { count: 100, p99Ms: expect.closeTo(1_000, -1) };
    expect(summariseLockLatencies(cycles, 1_000)).toMatchObject({ notGranted: 10, acquire });
  });
});
