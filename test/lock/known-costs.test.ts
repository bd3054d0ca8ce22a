// @module-tag long
// @module-tag build

import { readFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { afterEach, expect, test, vi } from "vitest";
import { measureLock } from "../support/long-use.ts";
import { folderForTest, ROUNDS_ONLY, startHarness } from "../support/run-harness.ts";

const LOCK = `${resolve("test/fixtures/locks/changed-lock.mjs")}(call="withLock(name, ttlMs, work)")`;
afterEach(() => vi.unstubAllEnvs());

test.each([
  ["round-trip", { commands: 2, roundTrips: 2, sleepMs: 0 }, 5],
  ["tail", { commands: 1, roundTrips: 1, sleepMs: 0.2 }, 5],
  ["retry", { commands: 1, roundTrips: 1, sleepMs: 0 }, 20],
])(
  "the simulation counts the commands, round trips and sleeps per call of the lock variant %s",
  async (change, acquire, halfRetryMs) => {
    vi.stubEnv("LOCK_CHANGE", change);
    const { costs } = await measureLock(LOCK, { countsCosts: true });
    expect(costs).toMatchObject({ acquire, release: { commands: 3, roundTrips: 1, sleepMs: 0 } });
    expect(Math.abs(costs.busyKeyWaitMs / halfRetryMs - 1)).toBeLessThan(0.25);
  },
);

test("duplicate jobs that were accepted as a known finding fail the run again when their number grows", async () => {
  const cwd = folderForTest();
  const run = (ttlMs) => {
    vi.stubEnv("LOCK_TTL_MS", ttlMs);
    return startHarness(
      ["lock", "--virtual", ROUNDS_ONLY, "--faults", "default", "--lock", LOCK, "--seed", "1", "--out", ttlMs],
      cwd,
    );
  };
  expect((await run("2750")).stdout).toContain("TTL 2.75 s");
  await startHarness(["accept", "2750/latest"], cwd);
  expect(readFileSync(join(cwd, "harness.known.yaml"), "utf8")).toMatch(/size: \d+ of 300/);
  expect((await run("2750")).exitCode).toBe(0);
  expect(await run("250")).toMatchObject({ exitCode: 1, stdout: expect.stringContaining("now affects") });
  expect(await startHarness(["compare", "2750", "250"], cwd)).toMatchObject({
    exitCode: 1,
    stdout: expect.stringMatching(/Duplicate jobs .* worse/),
  });
});
