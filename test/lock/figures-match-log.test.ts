// @module-tag long
// @module-tag build

// Holds the latencies of a run against the lock's own log of its calls.
import { readFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { HistogramLogReader } from "hdr-histogram-js";
import { afterEach, expect, test, vi } from "vitest";
import { readResult } from "../../harness/results/store.ts";
import { quantile, sorted } from "../../harness/statistics/quantiles.ts";
import { armOf, folderForTest, latestRun, startHarness } from "../support/run-harness.ts";

afterEach(() => vi.unstubAllEnvs());

const LOCK = [
  "--lock",
  resolve("test/fixtures/locks/limits/logging-lock.mjs"),
  "--call",
  "withLock(name, ttlMs, work)",
];
const RUN = [
  "--faults",
  "none",
  "--rounds",
  "1",
  "--job-time",
  "500ms",
  "--skip-tests",
  "throughput,leaks",
  "--seed",
  "1",
];

async function runWithLog(slow) {
  const cwd = folderForTest();
  vi.stubEnv("SLOW", slow);
  vi.stubEnv("LOG", join(cwd, "log"));
  const more = ["--assert", "acquire.p90<150ms", "--no-control", "--no-sandbox", "--reporter", "terminal,benchmark"];
  const { stdout, exitCode } = await startHarness(["lock", ...LOCK, ...RUN, ...more], cwd);
  await startHarness(["export", "--format", "hlog"], cwd);
  const read = (file) => readFileSync(join(latestRun(cwd), file), "utf8");
  const logged = [...readFileSync(join(cwd, "log"), "utf8").matchAll(/-j\d+ (.*)/g)].map(([, ms]) => Number(ms));
  return { stdout, exitCode, read, result: readResult(latestRun(cwd)), loggedMs: sorted(logged) };
}

test.each(["early", "in the middle", "late", "on one worker", "while jobs hold other locks", "by timing out"])(
  "a lock that is slow %s misses its limit, with the latency of its own log",
  async (slow) => {
    const { stdout, exitCode, read, result, loggedMs } = await runWithLog(slow);
    const p90Ms = quantile(loggedMs, 0.9);
    const reader = new HistogramLogReader(read("latencies.hlog"));
    let interval = reader.nextIntervalHistogram();
    while (interval.tag !== "logging-lock/acquire") interval = reader.nextIntervalHistogram();
    const shown = {
      limit: result.assertions[0].value,
      screen: Number(/Acquire in the rounds p50 \/ p90 .* ([\d.]+) ms/.exec(stdout)[1]),
      exported: JSON.parse(read("benchmark.json")).find(({ name }) => name.endsWith("acquire.p90 in the rounds")).value,
      hlog: interval.getValueAtPercentile(90) / 1e6,
    };
    for (const [where, ms] of Object.entries(shown)) expect(Math.abs(ms / p90Ms - 1), where).toBeLessThan(0.05);
    const chartMs = Math.max(...armOf(result, "logging-lock").series.map(({ acquireMaxMs }) => acquireMaxMs ?? 0));
    expect(Math.abs(chartMs / loggedMs.at(-1) - 1)).toBeLessThan(0.1);
    expect(armOf(result, "logging-lock").acquire.count).toBe(loggedMs.length);
    expect(p90Ms).toBeGreaterThan(390);
    // Only slow PINGs could leave the miss unclear.
    if (armOf(result, "logging-lock").reference.besideAcquire.p90Ms < 20) expect(exitCode).toBe(1);
    else expect(exitCode).not.toBe(0);
  },
);

test("the same lock, if it is never slow, does not fail", async () => {
  expect((await runWithLog("never")).exitCode).not.toBe(1);
});
