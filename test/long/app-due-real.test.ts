// Real runs of `--due` that move the clocks.
import { describe, test, vi } from "vitest";
import { findPythonWithRedis } from "../support/interpreters.ts";
import { fixture, runApp } from "../support/run-app.ts";

vi.setConfig({ testTimeout: 900_000, maxConcurrency: 2 });

const python = findPythonWithRedis();
const hourly = ["--due", "0 * * * *", "--effect", "report sent", "--guarantee", "at-most-once", "--workers", "2"];
const runPython = (way: string, ...flags: string[]) =>
  runApp([...hourly, ...flags], [python, fixture("hourly.py"), way]);

describe.concurrent.skipIf(process.platform !== "linux" || !python)("an hourly job", () => {
  test("is stuck for good after a kill between SETNX and EXPIRE", async ({ expect }) => {
    const { states, why } = await runPython("two-steps", "--only-faults", "worker-kill", "--bail");
    expect(states.recovery, why).toBe("violated");
  });

  test("of BullMQ runs again after a kill that follows its effect", async ({ expect }) => {
    const { result, why } = await runApp(
      [...hourly, "--only-faults", "worker-kill"],
      ["node", fixture("hourly-queue.mjs")],
    );
    expect(result.jobs.twice, why).toBeGreaterThan(0);
  });

  test("misses only the tick of the kill if its key has a TTL", async ({ expect }) => {
    const { exitCode, result, why } = await runPython("one-step", "--only-faults", "worker-kill");
    expect(exitCode, why).toBe(0);
    expect(result.jobs.lost).toBe(1);
    expect(result.leftOut.join()).toContain("the time between cron ticks");
  });

  test("that crashes in an outage is quoted", async ({ expect }) => {
    const { result } = await runPython("one-step", "--only-faults", "refuse");
    expect(result.properties.find(({ name }) => name === "no crash").evidence.join()).toContain("ConnectionError");
  });

  test("that releases its lock runs twice if clocks differ", async ({ expect }) => {
    const flags = ["--env", "PERIOD_MS=3600000", "--only-faults", "worker-clock"];
    const { states, why } = await runApp([...hourly, ...flags], ["node", fixture("virtual/cron.mjs"), "releases"]);
    expect(states["at most once"], why).toBe("violated");
  });

  test.for([
    ["one-step", "all", 0],
    ["unlocked", "2", 1],
  ] as const)(
    "that is %s, with a slow start of worker %s, has the exit code %i",
    async ([way, slow, code], { expect }) => {
      const flags = ["--env", `SLOW_WORKER=${slow}`, "--env", "WORKER={worker}", "--faults", "none"];
      const { exitCode, why } = await runPython(way, ...flags);
      expect(exitCode, why).toBe(code);
    },
  );
});

test("a frequent job whose lock lost its TTL fails without a repeated trial", async ({ expect }) => {
  const flags = ["--due", "3s", ...hourly.slice(2), "--env", "PERIOD_MS=3000", "--only-faults", "worker-kill,reset"];
  const { result, states, why } = await runApp(flags, ["node", fixture("virtual/cron.mjs"), "two-steps"]);
  expect([states.recovery, why]).toEqual(["violated", expect.stringContaining("TTL")]);
  expect(result.trials.filter(({ fault }) => fault === "worker-kill")).toHaveLength(1);
});
