// @module-tag long
// @module-tag build

import { join } from "node:path";
import { describe, expect, test } from "vitest";
import { latestRun } from "../support/run-harness.ts";
import { project } from "../support/virtual-project.ts";

const nightly = ["--due", "0 0 * * *", "--effect", "report sent", "--cores", "1"];
const cron = (way: string) => ["--", "node", "cron.mjs", way];

describe("cron jobs in virtual time (harness app --virtual --due)", { timeout: 300_000 }, () => {
  test("a scheduled run is reported as missed if its worker is killed after taking the lock", async () => {
    const { result } = await project().app(...nightly, "--only-faults", "worker-kill", ...cron("claims"));
    expect(result.counterexample.message).toMatch(/^The run of 2026-01-03 00:00:00 UTC was due, and had no effect/);
    expect(result.counterexample.steps[0]).toMatch(/sent SET .* was killed before the reply/);
  });

  test("with one lock key per scheduled run, a cron job passes --guarantee at-most-once, and missed runs are reported as 'not guaranteed'", async () => {
    const { exitCode, held, result } = await project().app(
      ...nightly,
      "--guarantee",
      "at-most-once",
      ...cron("claims"),
    );
    expect(exitCode).toBe(0);
    expect(held).toEqual(expect.arrayContaining(["at most once", "recovery"]));
    expect(JSON.stringify(result.limits)).toContain("missed while no server was available");
    expect(JSON.stringify(result.limits)).toMatch(/missed after a worker crash[^}]*Shortest example: [^}]*was killed/);
    expect(JSON.stringify(result.limits)).toContain("although no worker had crashed");
    expect(result.statusReason).toContain("not guaranteed");
  });

  test("a job that releases its lock runs twice under clock skew, and a replay reproduces it", async () => {
    const { cwd, app, harness } = project();
    const { result } = await app(...nightly, "--only-faults", "worker-clock", ...cron("releases"));
    expect(result.counterexample.message).toContain("was done twice");
    expect(result.counterexample.steps).toEqual([
      expect.stringMatching(/^At its start, cron-1 had its clock set .* ahead/),
    ]);
    const again = await harness(["replay", join(latestRun(cwd), "counterexample.json"), "--json"]);
    expect(again.violated).toEqual(["exactly once"]);
  });

  test("a job that skips one day of the week fails without a fault", async () => {
    const { result } = await project().app(...nightly, "--guarantee", "at-most-once", ...cron("skips-wednesday"));
    expect(result.counterexample).toMatchObject({
      steps: [],
      message: expect.stringContaining("2026-01-07 00:00:00 UTC was due"),
    });
  });

  test("a job whose schedule differs from --due is rejected with its observed run times", async () => {
    const { exitCode, stdout, stderr } = await project().app(
      ...nightly,
      "--env",
      "PERIOD_MS=21600000",
      ...cron("claims"),
    );
    expect(exitCode).toBe(64);
    expect(stdout + stderr).toContain("Effects at: 2026-01-02 00:00:00 UTC, 2026-01-02 06:00:00 UTC");
  });
});
