// @module-tag long
// @module-tag build

// Tests cron jobs (`--due`) on real processes, whose clocks are advanced to reach each scheduled time.
import { describe, test, vi } from "vitest";
import { findPythonWithRedis } from "../support/interpreters.ts";
import { fixture, runApp } from "../support/run-app.ts";

vi.setConfig({ testTimeout: 900_000, maxConcurrency: 2 });

const python = findPythonWithRedis();
const hourly = ["--due", "0 * * * *", "--effect", "report sent", "--guarantee", "at-most-once", "--workers", "2"];
const runPython = (way: string, ...flags: string[]) =>
  runApp([...hourly, ...flags], [python, fixture("hourly.py"), way]);

describe.concurrent.skipIf(process.platform !== "linux" || !python)("an hourly cron job on real processes", () => {
  test("is reported as never recovering after a kill between SETNX and EXPIRE", async ({ expect }) => {
    const { states, why } = await runPython("two-steps", "--only-faults", "worker-kill", "--bail");
    expect(states.recovery, why).toBe("violated");
  });

  test("is reported as run twice if its BullMQ worker is killed after the job took effect", async ({ expect }) => {
    const { result, why } = await runApp(
      [...hourly, "--only-faults", "worker-kill"],
      ["node", fixture("hourly-queue.mjs")],
    );
    expect(result.jobs.twice, why).toBeGreaterThan(0);
  });

  test("passes and misses only one run after a kill if its lock key has a TTL", async ({ expect }) => {
    const { exitCode, result, why } = await runPython("one-step", "--only-faults", "worker-kill");
    expect(exitCode, why).toBe(0);
    expect(result.jobs.lost).toBe(1);
    expect(result.leftOut.join()).toContain("the time between cron ticks");
  });

  test("has its error message quoted in the report if it crashes during a Redis outage", async ({ expect }) => {
    const { result } = await runPython("one-step", "--only-faults", "refuse");
    expect(result.properties.find(({ name }) => name === "no crash").evidence.join()).toContain("ConnectionError");
  });

  test("is reported as run twice under clock skew if it releases its lock", async ({ expect }) => {
    const flags = ["--env", "PERIOD_MS=3600000", "--only-faults", "worker-clock"];
    const { states, why } = await runApp([...hourly, ...flags], ["node", fixture("virtual/cron.mjs"), "releases"]);
    expect(states["at most once"], why).toBe("violated");
  });

  test.for([
    ["one-step", "all", 0],
    ["unlocked", "2", 1],
  ] as const)(
    "passes with a lock and fails without one, even if workers start slowly (locking: %s, slow worker: %s, exit code %i)",
    async ([way, slow, code], { expect }) => {
      const flags = ["--env", `SLOW_WORKER=${slow}`, "--env", "WORKER={worker}", "--faults", "none"];
      const { exitCode, why } = await runPython(way, ...flags);
      expect(exitCode, why).toBe(code);
    },
  );
});

test("one worker kill is enough to fail a frequent cron job whose lock is left without a TTL", async ({ expect }) => {
  const flags = ["--due", "3s", ...hourly.slice(2), "--env", "PERIOD_MS=3000", "--only-faults", "worker-kill,reset"];
  const { result, states, why } = await runApp(flags, ["node", fixture("virtual/cron.mjs"), "two-steps"]);
  expect([states.recovery, why]).toEqual(["violated", expect.stringContaining("TTL")]);
  expect(result.trials.filter(({ fault }) => fault === "worker-kill")).toHaveLength(1);
});
