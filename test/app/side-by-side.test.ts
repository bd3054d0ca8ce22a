import { setImmediate as nextTurn } from "node:timers/promises";
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { UsageError } from "../../harness/core/errors.ts";
import {
  describeLongRun,
  estimateRemainingMs,
  isFailedRunOverdue,
  orderRounds,
} from "../../harness/jobs/outages/forecast.ts";
import { chooseParallelism } from "../../harness/jobs/outages/lane-count.ts";
import { ProducerThrottle } from "../../harness/jobs/outages/producer-turns.ts";
import { RoundQueue } from "../../harness/jobs/outages/round-queue.ts";

/**
 * Runs one round per step. Each step is a function that is told whether another round ran concurrently.
 * Later rounds last for more turns of the event loop.
 */
async function playAll(steps, { lanes = 3, bail = false, isOverdue = false } = {}) {
  const running = new Set<{ isBeside: boolean }>();
  const history = new Map<number, string>();
  let most = 0;
  const queue = new RoundQueue(
    Object.keys(steps).map((name) => ({ name })),
    {
      bail,
      isOverdue: () => isOverdue,
      tell() {},
      signal: new AbortController().signal,
      discard: (round) => history.delete(round),
      async play({ round, step: { name } }, signal, onStarted) {
        const own = { isBeside: false };
        most = Math.max(most, running.add(own).size);
        for (const one of running) one.isBeside ||= running.size > 1;
        onStarted();
        for (let turn = 0; turn < 3 * round && !signal.aborted; turn++) await nextTurn();
        running.delete(own);
        // Like a journal, this history is append-only, so a repeated round would appear twice if its first run were not
        // discarded.
        history.set(round, `${history.get(round) ?? ""}${name}${own.isBeside ? "" : " alone"}`);
        return { newViolations: 0, ...steps[name](own.isBeside) };
      },
    },
  );
  await queue.playAll(lanes);
  const kept = [...history].sort(([a], [b]) => a - b).map(([, name]) => name);
  return { kept, most, violations: queue.violations, leftOut: queue.waiting.map(({ step }) => step.name) };
}

const well = () => ({});
const fails = () => ({ newViolations: 1 });

describe("the scheduler that runs test rounds in parallel", () => {
  test("runs each round once, within the concurrency limit", async () => {
    const played = await playAll({ a: fails, b: well, c: well, d: fails }, { lanes: 2 });
    expect(played).toEqual({ kept: ["a", "b", "c", "d"], most: 2, violations: 2, leftOut: [] });
  });

  test("reruns a round alone if machine load may have decided its verdict, and keeps the rerun's verdict", async () => {
    const late = (isBeside) => ({ dependsOnLoad: true, newViolations: Number(isBeside) });
    expect(await playAll({ a: late, b: well }, { bail: true })).toMatchObject({
      kept: ["a alone", "b"],
      violations: 0,
    });
  });

  test.each([
    [1, ["b", "a alone"]],
    [0, ["a", "b", "a alone"]],
  ])(
    "reruns a round with lost jobs alone, and discards the first result only if the rerun fails too (%i violations: keeps %j)",
    async (newViolations, kept) => {
      const a = (isBeside) => (isBeside ? { newViolations: 2, hasMissingWork: true } : { newViolations });
      expect((await playAll({ a, b: well })).kept).toEqual(kept);
    },
  );

  test("reruns every round alone, including finished ones, once rounds appear to share state", async () => {
    const steps = {
      a: (isBeside) => ({ newViolations: Number(isBeside) }),
      b: () => ({ showsSharing: true }),
      c: well,
    };
    for (const bail of [false, true])
      expect(await playAll(steps, { bail })).toMatchObject({ kept: ["a alone", "b alone", "c alone"], violations: 0 });
  });

  test("rejects a program only for a usage error that recurs in a round run alone, and rethrows other errors", async () => {
    const throwing = (error, always) => (isBeside) => {
      if (isBeside || always) throw error;
    };
    const refusal = new UsageError("did not listen");
    expect((await playAll({ a: well, b: throwing(refusal, false) })).kept).toEqual(["a alone", "b alone"]);
    await expect(playAll({ a: well, b: throwing(refusal, true) })).rejects.toBe(refusal);
    await expect(playAll({ a: well, b: throwing(new TypeError("a bug"), false) })).rejects.toThrow("a bug");
  });

  test("stops the running rounds after a failure with --bail, but lets them finish if the run is merely over its time budget", async () => {
    const steps = { a: fails, b: well, c: well, d: well };
    expect(await playAll(steps, { bail: true })).toMatchObject({ kept: ["a"], leftOut: ["b", "c", "d"] });
    expect(await playAll(steps, { isOverdue: true })).toMatchObject({ kept: ["a", "b", "c"], leftOut: ["d"] });
  });

  test("stops the running rounds of a run that is over its time budget if a lock without a TTL has blocked a cron job", async () => {
    const steps = { a: () => ({ newViolations: 1, isLockedOut: true }), b: well };
    expect(await playAll(steps, { isOverdue: true })).toMatchObject({ kept: ["a"], leftOut: ["b"] });
    expect(await playAll(steps)).toMatchObject({ kept: ["a", "b"] });
  });

  test("makes three attempts to hit a job with a fault, and runs the last attempt with no other round in parallel", async () => {
    const played = await playAll({ a: () => ({ again: { name: "a" } }), b: well, c: well, d: well, e: well });
    expect(played.kept).toEqual(["a", "b", "c", "d", "e", "a", "a alone"]);
  });
});

describe.runIf(process.platform === "linux")("the number of test rounds that run in parallel", () => {
  const stated = (isAssumed) => ({ assume: { "separate-trials": isAssumed } });
  test.for([
    [5, "in parallel", {}],
    [3, "in parallel", { rounds: 3 }],
    [2, "in parallel", { freeMb: 1_200 }],
    [1, "each needs 3000 MB", { footprint: { memoryMb: 3_000 } }],
    [1, "saturates the CPUs", { footprint: { cores: 1.5 } }],
    [1, "writes to files", { footprint: { shared: "writes to files" } }],
    [5, "in parallel", { footprint: { shared: "writes to files" }, plan: stated(true) }],
    [1, "", { plan: stated(false) }],
    [1, "--redis", { topology: "external", plan: stated(true) }],
    [1, "--effect-file", { plan: { ...stated(true), effects: { in: "file" } } }],
    [1, "--effect-command", { plan: { effects: { in: "command" } } }],
    [1, "fixed Redis port", { profile: { isProducerProxied: true } }],
    [1, "skips jobs that it has seen", { profile: { skipsKnownJobs: true } }],
  ])(
    "depends on the memory, CPUs and shared state that the program needs (%i rounds, reason '%s', given %j)",
    ([expected, why, { footprint, freeMb = 16_000, ...needs }]) => {
      const usual = { profile: {}, topology: "single", rounds: 12 };
      const measured = { memoryMb: 300, cores: 0.1, ...footprint };
      const { lanes, reason = "" } = chooseParallelism(
        { ...usual, ...needs, plan: { work: {}, ...needs.plan }, footprint: measured },
        { cores: 2, freeMb },
      );
      expect([lanes, reason]).toEqual([expected, expect.stringContaining(why)]);
    },
  );
});

test("faults are tested in this order: worker kills and pauses, the Redis outage, and the others (longest first in a parallel run)", () => {
  const lastsMs = { refuse: 30, "drop-idle": 2, "worker-stop": 1, "worker-kill": 1, "redis-pause": 40 };
  const rounds = Object.entries(lastsMs).map(([fault, ms]) => ({ fault, lastsMs: ms }));
  const order = (lanes) => orderRounds(rounds, lanes).map(({ fault }) => fault);
  expect(order(1)).toEqual(["worker-kill", "worker-stop", "refuse", "drop-idle", "redis-pause"]);
  expect(order(2)).toEqual(["worker-kill", "worker-stop", "refuse", "redis-pause", "drop-idle"]);
});

test("the estimated remaining time is never shorter than the longest round, however many rounds run in parallel", () => {
  const rounds = [58_000, 8_000, 8_000].map((lastsMs) => ({ step: { lastsMs } }));
  expect([1, 8].map((lanes) => estimateRemainingMs(rounds, { lanes, batchMs: 0 }))).toEqual([80_000, 60_000]);
});

test.each([
  [2_000, false],
  [200_000, true],
])(
  "the remaining time of an app run is unknown once a round has far overrun its 8 s estimate (after %i ms: %s)",
  (elapsedMs, expected) => {
    const rounds = [{ step: { lastsMs: 8_000 }, beganMs: performance.now() - elapsedMs }];
    expect(estimateRemainingMs(rounds, { lanes: 1, batchMs: 0 }) === Infinity).toBe(expected);
  },
);

test("an app run with a slow producer command prints a notice of its expected length, even if that is under ten minutes", () => {
  const steps = Array.from({ length: 12 }, () => ({ lastsMs: 18_000 }));
  expect(describeLongRun(steps, { lanes: 4, batchMs: 20_000 })).toContain(
    "about 5 minutes, because --start takes 20 s",
  );
  expect(describeLongRun(steps, { lanes: 1, batchMs: 2_000 })).toBeUndefined();
});

test("parallel rounds take turns to run their producer commands, but a round waits at most a second for its turn", async () => {
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  const turns = new ProducerThrottle();
  const started: number[] = [];
  for (const round of [2, 2, 2, 3, 2])
    void turns.run(round, new AbortController().signal, () => new Promise(() => started.push(round)));
  await vi.advanceTimersByTimeAsync(900);
  expect(started).toEqual([2, 2, 2, 2]);
  await vi.advanceTimersByTimeAsync(200);
  expect(started).toEqual([2, 2, 2, 2, 3]);
});

test.each([
  [0.35, true, false],
  [4, true, true],
  [35, true, true],
  [2, false, false],
  [19, false, false],
  [21, false, true],
  [200, false, true],
])(
  "an app run that has already failed skips its remaining faults once it takes too long (%d minutes, expected to be long: %s, skips: %s)",
  (minutes, isLong, skips) => {
    expect(isFailedRunOverdue(minutes * 60_000, isLong)).toBe(skips);
  },
);

test("a failed cron test on a fake clock skips its remaining faults after a short time", () => {
  expect([9_000, 120_000].map((elapsedMs) => isFailedRunOverdue(elapsedMs, false, true))).toEqual([false, true]);
});
