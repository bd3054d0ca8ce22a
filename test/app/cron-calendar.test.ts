// @module-tag long
// @module-tag build

import { describe, expect, test } from "vitest";
import { project } from "../support/virtual-project.ts";

const runCron = (due: string, periodMs: number, way: string, part = "") =>
  project().harness([
    "app",
    "--virtual",
    "--json",
    "--seed",
    "1",
    "--schedules",
    "3",
    "--cores",
    "1",
    "--bail",
    "--due",
    due,
    "--effect",
    "report sent",
    "--guarantee",
    "at-most-once",
    "--env",
    `PERIOD_MS=${periodMs}`,
    "--env",
    `PART=${part}`,
    "--",
    "node",
    "cron.mjs",
    way,
  ]);

describe("a cron job that is simulated for a whole month", { timeout: 300_000 }, () => {
  // Each pattern extracts the lock key from a date such as "Thu, 01 Jan 2026 00:20:00 GMT".
  test.each([
    ["minute", "10m", 600_000, ":(..):", "01-01 01:20"],
    ["minute and second", "1s", 1_000, ":(..:..)", "01-01 01:00"],
    ["time of day", "10m", 600_000, "(..:..):", "01-02 00:20"],
    ["hour", "1h", 3_600_000, "(..):", "01-02 02:00"],
    ["weekday and time", "*/10 * * * *", 600_000, "(...),.* (..:..):", "01-08 00:10"],
    ["day of the month", "@daily", 86_400_000, ", (..)", "02-02 00:00"],
  ])(
    "is reported as missing a run if its lock key contains only the run's %s (--due %s)",
    async (_, due, periodMs, part, missed) => {
      const { result } = await runCron(due, periodMs, "part-of-time", part);
      expect(result.counterexample).toMatchObject({
        steps: [],
        message: expect.stringContaining(`run of 2026-${missed}`),
      });
    },
  );

  test.each([
    ["claims", "1s", 1_000],
    ["one-key", "7m", 420_000],
    ["catches-up", "10m", 600_000],
    ["catches-up", "1m", 60_000],
    ["catches-up", "1s", 1_000],
  ])("passes if it is correct (variant %s, --due %s)", async (way, due, periodMs) => {
    const { exitCode, stdout } = await runCron(due, periodMs, way);
    expect(exitCode, stdout).toBe(0);
  });
});
