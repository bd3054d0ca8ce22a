// @module-tag long
// @module-tag build

import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { afterEach, expect, onTestFinished, test, vi } from "vitest";
import { testRedis } from "../../harness/api/library.ts";
import { readResult } from "../../harness/results/store.ts";
import {
  armOf,
  folderForTest,
  latestRun,
  leftovers,
  ROUNDS_ONLY,
  startHarness,
  until,
} from "../support/run-harness.ts";

afterEach(() => vi.unstubAllEnvs());

const OWN_LOCK = ["--lock", resolve("test/fixtures/locks/limits/lock.mjs"), "--call", "withLock(name, ttlMs, work)"];
const JOBS_PER_ROUND = 600;
const LONG = { timeout: 600_000 };

function startLongRun(...args) {
  const cwd = folderForTest();
  const folder = latestRun(cwd);
  const running = startHarness(["lock", ROUNDS_ONLY, ...args], cwd);
  const roundsDone = () => (existsSync(join(folder, "result.json")) ? (readResult(folder).parts?.done ?? 0) : 0);
  const afterRounds = (count) => until(() => running.nodeChildProcess.exitCode !== null || roundsDone() >= count);
  return { cwd, folder, running, afterRounds };
}

test(
  "a long run keeps its workers, so that a leak shows, and finds a bug that begins in its last round",
  LONG,
  async () => {
    const flag = join(folderForTest(), "broken");
    vi.stubEnv("LEAKS", "1");
    vi.stubEnv("BROKEN_WHILE", flag);
    const { cwd, folder, running, afterRounds } = startLongRun(...OWN_LOCK, "--duration", "2min", "--no-sandbox");
    await afterRounds(3);
    writeFileSync(flag, "");
    const report = join(folder, "report.html");
    await until(() => readFileSync(report, "utf8").includes("No check has failed so far, in 1 min 30 s"));
    expect(readFileSync(report, "utf8")).toContain("<title>running: ");
    const { exitCode, stderr } = await running;
    expect(readFileSync(report, "utf8")).not.toContain("runningAt");
    expect(stderr).toMatch(/round 3 of 4 .* jobs\/min · acquire p50 .* · duplicates 0 \(no lock: \d+\)/);
    expect(stderr).toContain("Round 4 failed.");
    const result = readResult(folder);
    expect([exitCode, result.parts.shown, armOf(result, "lock").jobs.executed]).toEqual([1, 4, 4 * JOBS_PER_ROUND]);
    const grewMb = (arm) => {
      const heaps = result.parts.timeline.flatMap(({ arms }) => arms[arm].memory?.workerHeapBytes ?? []);
      return (heaps.at(-1) - heaps[0]) / 1e6;
    };
    // Each of about 300 calls of a worker leaks 16 kB.
    expect(grewMb(1) - grewMb(0)).toBeGreaterThan(3);
    expect((await startHarness(["check"], cwd)).exitCode).toBe(1);
    expect((await startHarness(["replay", folder, "--virtual", "--dry-run"], cwd)).stdout).toContain("round 4:");
    expect((await startHarness(["export", "--format", "hlog"], cwd)).exitCode).toBe(0);
  },
);

test.each([
  ["SIGTERM", "BullMQ", 143],
  ["SIGINT", "the user's Redis", 130],
  ["SIGKILL", "the defaults", undefined],
])("after %s, a long run on %s has the figures of the time that it ran", LONG, async (signal, on, code) => {
  const redis = on === "the user's Redis" ? await testRedis() : undefined;
  onTestFinished(() => redis?.close());
  const options = redis ? ["--redis", redis.url] : on === "BullMQ" ? ["--queue", "bullmq"] : [];
  const { folder, running, afterRounds } = startLongRun("--duration", "72h", ...options);
  await afterRounds(3);
  await until(() => existsSync(join(folder, "running", "journals")));
  await new Promise((done) => setTimeout(done, 8_000));
  running.kill(signal);
  expect((await running).exitCode).toBe(code);
  const result = readResult(folder);
  const { executed, duplicated, lost } = armOf(result, "set-nx").jobs;
  expect([result.status, duplicated, lost]).toEqual(["interrupted", 0, 0]);
  expect(result.properties.filter(({ state }) => state !== "held")).toEqual([]);
  if (signal === "SIGKILL") expect(executed).toBe(3 * JOBS_PER_ROUND);
  else expect(executed).toBeGreaterThan(3 * JOBS_PER_ROUND);
  expect(readFileSync(join(folder, "report.html"), "utf8")).toContain("No check has failed so far");
  await until(() => leftovers(running.pid).length === 0);
});
