// @module-tag long
// @module-tag build

import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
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
    expect(stderr).toMatch(/round 3 of 4 .* jobs\/min · recent acquires p50 .* · duplicates 0 \(no lock: \d+\)/);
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
    const exported = await startHarness(["export", "--format", "hlog,csv"], cwd);
    expect(exported.stderr).toContain("These events cover only round 4 of 4.");
    expect(readFileSync(join(folder, "latencies.hlog"), "utf8").match(/^Tag=lock\/acquire,/gm)).toHaveLength(4);
  },
);

test("a round in which the whole run stood still is repeated, and --bail stops at a missed limit", LONG, async () => {
  const flag = join(folderForTest(), "slow");
  vi.stubEnv("SLOW_WHILE", flag);
  const limit = ["--assert", "response.max<1min", "--assert", "acquire.max<1s", "--bail", "--rate", "300"];
  const { folder, running, afterRounds } = startLongRun(...OWN_LOCK, ...limit, "--duration", "30d", "--no-sandbox");
  await afterRounds(1);
  await until(() => existsSync(join(folder, "running", "journals", "round2-arm1-orchestrator.ndjson")));
  await sleep(8_000);
  // The proxy and the workers go on, but the faults and the jobs stop with the orchestrator.
  running.kill("SIGSTOP");
  await sleep(20_000);
  running.kill("SIGCONT");
  await afterRounds(2);
  writeFileSync(flag, "");
  const { exitCode, stderr } = await running;
  expect(stderr).toMatch(/Round 2 was set aside, and is repeated\. The whole run stood still for 2\d s/);
  const { findings, assertions, parts } = readResult(folder);
  expect(findings.filter(({ inherent }) => !inherent)).toEqual([]);
  expect([exitCode, parts.planned, ...assertions.map(({ state }) => state)]).toEqual([1, 86_400, "held", "violated"]);
});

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
