// @module-tag long
// @module-tag build

import { describe, expect, test } from "vitest";
import { project } from "../support/virtual-project.ts";

const deploy = (effect: string, guarantee: string, ...variables: string[]) =>
  project().harness([
    "app",
    "--virtual",
    "--json",
    "--seed",
    "1",
    "--schedules",
    "12",
    "--cores",
    "1",
    "--bail",
    "--only-faults",
    "worker-terminate",
    "--start",
    "node long-job.mjs {id}",
    "--effect",
    `${effect} (\\S+)`,
    "--guarantee",
    guarantee,
    ...variables.flatMap((variable) => ["--env", variable]),
    "--",
    "node",
    "long-job.mjs",
  ]);

describe("graceful worker shutdown in virtual time", { timeout: 300_000 }, () => {
  test("a job that SIGTERM interrupts before it takes effect gives a warning, not a failure", async () => {
    const { exitCode, result } = await deploy("finished", "at-least-once", "JOB_MS=5000");
    expect([exitCode, result.warnings]).toEqual([
      0,
      [expect.stringMatching(/interrupts a job.*ended at once.*lock:\d/)],
    ]);
  });

  test("a duplicate job after a shutdown is attributed to SIGTERM", async () => {
    const { counterexample } = (await deploy("began", "at-least-once", "JOB_MS=5000")).result;
    expect(counterexample.steps).toEqual([]);
    expect(counterexample.message).toMatch(/only told to stop.*got SIGTERM, and ended at once/s);
  });

  test("a worker that finishes its job within the grace period passes without a warning", async () => {
    const { exitCode, result } = await deploy("began", "exactly-once", "JOB_MS=5000", "DRAINS=1");
    expect([exitCode, result.warnings]).toEqual([0, []]);
  });

  test("a worker whose job outlasts the grace period is reported as killed", async () => {
    const { exitCode, result } = await deploy("began", "at-least-once", "JOB_MS=50000", "DRAINS=1");
    expect(exitCode).toBe(0);
    expect(result.warnings.join()).toMatch(/interrupts a job.*killed after its grace period of 30 s/);
    const strict = await deploy("began", "exactly-once", "JOB_MS=50000", "DRAINS=1");
    expect(strict.result.counterexample.message).toContain("killed after its grace period of 30 s");
  });
});
