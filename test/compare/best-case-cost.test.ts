// @module-tag long
// @module-tag build

// The other tests of the best-case cost use invented timings. This one measures a lock that really becomes slower.
import { readFileSync, realpathSync, symlinkSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { expect, test } from "vitest";
import { folderForTest, latestRun, startHarness } from "../support/run-harness.ts";

const DELAY_MS = 3;

const lockWithDelay = (delayMs: number) => `
export async function acquire(redis, name, token, ttlMs) {
  for (const endMs = performance.now() + ${delayMs}; performance.now() < endMs; );
  return (await redis.set(name, token, "PX", ttlMs, "NX")) === "OK";
}
const RELEASE = 'if redis.call("get", KEYS[1]) == ARGV[1] then return redis.call("del", KEYS[1]) end';
export const release = (redis, name, token) => redis.eval(RELEASE, 1, name, token);`;

test("a slower acquire raises the best-case cost, and fails the comparison", { timeout: 600_000 }, async () => {
  const cwd = folderForTest();
  symlinkSync(resolve("node_modules"), join(cwd, "node_modules"));
  async function measure(delayMs: number) {
    writeFileSync(join(cwd, "lock.mjs"), lockWithDelay(delayMs));
    const call = "acquire(redis, name, token, ttlMs); release(redis, name, token)";
    const load = "--workers 2 --duration 4s --rounds 1 --seed 7 --skip-tests plain-handler,trials,search,throughput";
    const { stderr } = await startHarness(["lock", "--lock", "./lock.mjs", "--call", call, ...load.split(" ")], cwd);
    const folder = realpathSync(latestRun(cwd));
    const { bestCase } = JSON.parse(readFileSync(join(folder, "result.json"), "utf8")).latency[0];
    expect(bestCase, stderr).toBeDefined();
    return { folder, p50Ms: bestCase.p50Ms };
  }
  const [base, head] = [await measure(0), await measure(DELAY_MS)];
  expect(head.p50Ms).toBeGreaterThan(DELAY_MS);
  expect(head.p50Ms - base.p50Ms).toBeGreaterThan(DELAY_MS / 2);

  const { exitCode, stdout } = await startHarness(["compare", base.folder, head.folder], cwd);
  expect(exitCode, stdout).toBe(1);
  expect(stdout).toMatch(/FAILED.*best-case/is);
});
