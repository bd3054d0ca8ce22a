// @module-tag gate
// @module-tag build

// How `harness lock` plans long runs, limits and failovers. Nothing runs here.
import { describe, expect, test } from "vitest";
import { planLockRun } from "../support/lock-request.ts";

describe("a long run", () => {
  test.each([
    [{ duration: "1min" }, undefined, 20_000],
    [{ duration: "2min" }, 4, 30_000],
    [{ duration: "72h" }, 8_640, 30_000],
    [{ duration: "31d" }, 89_280, 30_000],
    [{ duration: "1h", rate: "500/s" }, 240, 15_000],
    [{ duration: "1h", rate: "max" }, 720, 5_000],
    [{ duration: "1h", jobTime: "5s-40s", ttl: "60s" }, 18, 200_000],
    [{ duration: "10min", rounds: "2" }, undefined, 300_000],
    [{ duration: "30min", virtual: "true" }, undefined, 600_000],
    [{ duration: "72h", virtual: "true" }, 1_728, 50_000],
  ])("with %j has %s parts, and rounds of %i ms", async (options, count, roundMs) => {
    const { parts, plan } = await planLockRun(options);
    expect([parts?.count, plan.roundMs]).toEqual([count, roundMs]);
  });

  test("keeps the search, the trials and the benchmarks, and has faults as often as a short one", async () => {
    const { parts, plan, benchmarks, searchedLocks } = await planLockRun({ duration: "72h" });
    expect([benchmarks, searchedLocks.length, plan.trials.length > 0]).toEqual([["latency", "throughput"], 1, true]);
    const [round] = parts.planOf(8_000).rounds;
    expect(round.faults.filter(({ name }) => name === "redis-pause")).toHaveLength(6);
    expect(round.arrivals[0].job).toBe("r8000-j1");
    expect(Math.min(...plan.trials.map((trial) => trial.plan.rounds[0].round))).toBeGreaterThan(8_640);
  });

  test.each(["redis-restart(at=1s, every=10min)", "redis-pause(at=10min, for=2s)"])(
    "has rounds that are long enough for %s",
    async (faults) => {
      const { plan, parts } = await planLockRun({ duration: "1h", faults });
      expect(plan.roundMs).toBeGreaterThanOrEqual(600_000);
      expect(parts.count).toBeGreaterThan(3);
    },
  );

  test("that cannot be judged in memory gets advice that can be followed", async () => {
    await expect(planLockRun({ duration: "72h", rounds: "3" })).rejects.toThrow("Remove --rounds");
    const { message } = await planLockRun({ rate: "100000/s", duration: "10min" }).catch((error) => error);
    const [, rate] = /Use --rate (\d+) or less/.exec(message);
    expect((await planLockRun({ rate, duration: "10min" })).parts.count).toBe(40);
  });
});

test.each([
  [{ duration: "7d", rounds: "1", rate: "max" }, "too long for a run that is not split"],
  [{ faults: "latency(at=0s, for=1us, every=2us)" }, "Use every=500us or more"],
])("%j is refused", async (options, message) => {
  await expect(planLockRun(options)).rejects.toMatchObject({ exitCode: 64, message: expect.stringContaining(message) });
});

describe("a limit", () => {
  test.each([
    ["cpu<5ms", { virtual: "true" }, "virtual time does not measure it"],
    ["acquire.p99<5ms", { skipTests: "benchmarks" }, "it needs 3000 jobs"],
    ["cpu<5ms", { skipTests: "benchmarks" }, "the latency test is skipped (--skip-tests)"],
    [
      "acquire.p99<5ms",
      { faults: "none", duration: "3s" },
      "it needs 1000 jobs, and this run has 60. Use --duration 50s",
    ],
    ["fullLoad>=1000/s", { redis: "redis://127.0.0.1:1" }, "--allow-saturation"],
    ["acquire.roundTrips<=1", { sweep: "rate" }, "a sweep does not count it"],
    ["leaks.timers<=0", { skipTests: "leaks" }, "the leaks test is skipped"],
    ["pause.p50<1s", { pause: "0" }, "Redis never pauses"],
    ["lostLocks<=0", {}, "this run has no failover"],
    ["duplicates<=0", { rate: "max" }, "Use a fixed --rate"],
    ["fairness>=0.8", {}, "Use --rate max --keys 1"],
    ["knee>=100/s", {}, "Add --sweep rate"],
    ["rate>=2000/min", {}, "only 1200/min are offered"],
  ])("%s is refused with %j, because the run would not measure it", async (limit, options, message) => {
    await expect(planLockRun({ assert: limit, ...options })).rejects.toMatchObject({
      exitCode: 64,
      message: expect.stringContaining(message),
    });
  });

  test("gives each step of a rate sweep enough samples", async () => {
    const { plan, sweep } = await planLockRun({ sweep: "rate", assert: "acquire.p99<5ms" });
    expect(plan.rounds.flatMap(({ arrivals }) => arrivals).length).toBeGreaterThanOrEqual(1_000);
    expect(sweep.first.value).toBe(250);
  });
});

describe("a failover", () => {
  test.each([
    ["replicated", "set-nx", "redis-failover", ["node:1"]],
    ["sentinel", "set-nx", "redis-failover", ["node:1"]],
    ["cluster", "set-nx", "redis-failover", ["node:1"]],
    ["redlock", "redlock", "redis-kill", ["node:1", "node:2"]],
  ])("on %s is one fault in each round, which begins under load", async (topology, lock, name, targets) => {
    const { plan } = await planLockRun({ topology, lock, faults: "failover" });
    expect(plan.roundMs).toBe(10_000);
    for (const { faults } of plan.rounds) expect(faults).toMatchObject([{ name, targets, trigger: { atMs: 2_000 } }]);
  });

  test("keeps the time and the duration that the user gave", async () => {
    const { plan } = await planLockRun({ topology: "sentinel", faults: "failover(at=0s)" });
    expect([plan.roundMs, plan.rounds[0].faults[0].trigger.atMs]).toEqual([5_000, 0]);
  });
});
