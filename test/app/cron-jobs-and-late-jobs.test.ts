// @module-tag long
// @module-tag build

import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import { project } from "../support/virtual-project.ts";

const HOUR_MS = 3_600_000;

const runCron = (due: string, periodMs: number, way: string, ...flags: string[]) =>
  project().app(
    "--due",
    due,
    "--effect",
    "report sent",
    "--env",
    `PERIOD_MS=${periodMs}`,
    "--guarantee",
    "at-most-once",
    ...flags,
    "--",
    "node",
    "cron.mjs",
    way,
  );

describe("cron jobs in virtual time (--due)", { timeout: 300_000 }, () => {
  test.each([
    ["unlocked", /was done twice/],
    ["keeps-too-long", /was due, and had no effect/],
  ])("the buggy job '%s' fails without any injected fault", async (way, message) => {
    const { result } = await runCron("10m", 600_000, way);
    expect(result.counterexample).toMatchObject({ steps: [], message: expect.stringMatching(message) });
  });

  test.each([
    ["1s", 1_000],
    ["144h", 144 * HOUR_MS],
  ])("a correct job passes with a period of %s", async (due, periodMs) => {
    expect((await runCron(due, periodMs, "claims")).exitCode).toBe(0);
  });

  test("a job that runs half as often as --due says is a usage error", async () => {
    expect((await runCron("*/5 * * * *", 600_000, "claims")).exitCode).toBe(64);
  });

  test("a job that never runs again after a worker kill violates recovery", async () => {
    const { violated } = await runCron("@hourly", HOUR_MS, "releases", "--only-faults", "worker-kill");
    expect(violated).toEqual(["recovery"]);
  });

  test("a job may miss runs until a leftover lock expires, but fails if the TTL is long or --recover-within is short", async () => {
    const run = (minutes: number, ...flags: string[]) =>
      runCron(`${minutes}m`, minutes * 60_000, "one-key", "--only-faults", "delay-request,refuse", ...flags);
    expect((await run(3)).result).toMatchObject({ status: "passed", assumptions: [{ name: "lease" }] });
    expect((await run(3, "--recover-within", "30s")).violated).toEqual(["recovery"]);
    expect(
      (await runCron("10m", 600_000, "releases", "--env", "TTL_MS=3000000", "--only-faults", "worker-kill")).violated,
    ).toEqual(["recovery"]);
  });

  test("a job whose lock key contains the current time runs twice after a pause, and the advice is to use the scheduled time", async () => {
    const { result } = await runCron("10m", 600_000, "present-time", "--only-faults", "worker-stop");
    expect(result.counterexample.message).toMatch(/was done twice.*from its scheduled time instead of/s);
  });

  test("a lock key built from local time misses the hour that repeats when daylight saving ends", async () => {
    const inBerlin = (way: string) => runCron("0 * * * *", HOUR_MS, way, "--env", "TZ=Europe/Berlin");
    const { result } = await inBerlin("local-time");
    expect(result.counterexample.message).toMatch(/2026-10-25 02:00:00 GMT\+1 was due.*The clocks had gone back/s);
    expect((await inBerlin("claims")).exitCode).toBe(0);
  });

  test("the simulation skips a polling job's idle time between runs, unless --assume no-idle-waits is given", async () => {
    const run = (...flags: string[]) =>
      runCron("2h", 2 * HOUR_MS, "claims", "--env", "POLL_MS=1000", "--faults", "none", ...flags);
    expect((await run()).result).toMatchObject({ status: "passed", assumptions: [{ name: "idle-waits" }] });
    const { result } = await run("--assume", "no-idle-waits");
    expect([result.status, result.assumptions]).toEqual(["passed", undefined]);
  });

  test("without --due, the result says that missed runs were not tested", async () => {
    const flags = ["--effect", "tick (\\d+)", "--env", "PERIOD_MS=1000", "--faults", "none"];
    const { result } = await project().app(...flags, "--", "node", "cron.mjs", "claims");
    expect(result.leftOut).toContainEqual(expect.stringMatching(/^missed work.*--due/));
  });

  test("if a job polls Redis so often that the search runs out of --time, the result names the polling command", async () => {
    const { result } = await runCron(
      "24h",
      24 * HOUR_MS,
      "claims",
      "--env",
      "POLL_MS=1",
      "--assume",
      "no-idle-waits",
      "--time",
      "1s",
    );
    expect(JSON.stringify(result.properties)).toMatch(/cron-\d sent GET settings [\d,]+ times/);
  });
});

const runQueue = (leaseMs: number, fault: string, ...flags: string[]) =>
  project().harness([
    "app",
    "--virtual",
    "--json",
    "--seed",
    "1",
    "--schedules",
    "12",
    "--bail",
    "--only-faults",
    fault,
    "--start",
    "node leases.mjs {id}",
    "--effect",
    "sent invoice (\\S+)",
    "--guarantee",
    "at-least-once",
    "--env",
    `LEASE_MS=${leaseMs}`,
    ...flags,
    "--",
    "node",
    "leases.mjs",
  ]);

describe("late job redelivery in virtual time", { timeout: 300_000 }, () => {
  test.each([
    [HOUR_MS / 4, /its effect 15(\.\d)? min after/],
    [4 * HOUR_MS, /its effect [45](\.\d+)? h after/],
  ])("a job that is redelivered after %i ms passes, and its delay is reported", async (leaseMs, message) => {
    const { exitCode, result } = await runQueue(leaseMs, "worker-kill");
    expect(exitCode).toBe(0);
    expect(JSON.stringify(result.limits)).toMatch(message);
  });

  test("a redelivery later than --recover-within is reported as slow recovery, not as a lost job", async () => {
    const { violated, result } = await runQueue(HOUR_MS / 4, "worker-kill", "--recover-within", "1m");
    expect(violated).toEqual(["recovery"]);
    expect(result.counterexample.message).toContain("late, but not lost");
  });

  test("a cron job that misses one run and later runs twice is not reported as merely late", async () => {
    const { cwd, app } = project();
    writeFileSync(
      join(cwd, "repeats.mjs"),
      `import { setTimeout as sleep } from "node:timers/promises"; import { Redis } from "ioredis";
      const redis = new Redis(process.env.REDIS_URL);
      for (;;) {
        await sleep(600_000 - (Date.now() % 600_000));
        const tick = Math.round(Date.now() / 600_000);
        if (!(await redis.set(tick, "taken", "NX"))) continue;
        if ((await redis.get(tick - 1)) === "taken") console.log("report sent", tick);
        console.log("report sent", tick);
        await redis.set(tick, "done");
      }`,
    );
    const flags = ["--due", "10m", "--effect", "report sent", "--only-faults", "worker-kill"];
    const limits = JSON.stringify((await app(...flags, "--", "node", "repeats.mjs")).result.limits);
    expect(limits).toMatch(/A cron run counts as late.*A missed cron run followed by a duplicate/);
    expect(limits).not.toContain("not lost");
  });

  test("a job that is redelivered only after ten days fails the run", async () => {
    expect((await runQueue(240 * HOUR_MS, "worker-kill")).exitCode).toBe(1);
  });

  test("skipping ahead in time does not hide a job that a live worker never finishes", async () => {
    expect((await runQueue(30_000, "reset")).exitCode).toBe(0);
    expect((await runQueue(30_000, "reset", "--env", "KEEPS=1")).violated).toEqual(["at least once"]);
  });
});

test("a worker recovers from a simulated failover only if the demoted Redis primary closes its connections", {
  timeout: 300_000,
}, async () => {
  expect((await runQueue(30_000, "managed-failover(old=closed)")).exitCode).toBe(0);
  expect((await runQueue(30_000, "managed-failover")).violated).toEqual(["recovery"]);
});
