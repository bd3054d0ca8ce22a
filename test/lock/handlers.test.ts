// @module-tag long
// @module-tag build

import { readFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { expect, test } from "vitest";
import { hasRedis } from "../needs-redis.ts";
import { folderForTest, latestRun, ROUNDS_ONLY, startHarness } from "../support/run-harness.ts";

/** Runs `harness lock` in virtual time, which makes the counts exact. */
async function simulate(...options) {
  const cwd = folderForTest();
  const { stdout } = await startHarness(["lock", "--virtual", "--seed", "7", "--duration", "10s", ...options], cwd);
  return { stdout, result: JSON.parse(readFileSync(join(latestRun(cwd), "result.json"), "utf8")) };
}

test.each([
  ["streams", "check that the job is still pending, and acknowledge it"],
  ["bullmq", 'skip a job with a "done" marker'],
])("on %s, only the lock together with the already-done check prevents all duplicates", async (queue, advice) => {
  const { stdout, result } = await simulate("--queue", queue);
  const duplicates = [...result.plainHandler, ...result.arms.slice(1).map(({ jobs }) => jobs)];
  expect(duplicates.map(({ executed, duplicated }) => [executed, duplicated > 0])).toEqual([
    [200, true],
    [200, true],
    [200, true],
    [200, false],
  ]);
  expect(stdout).toContain('PASSED  No duplicates with set-nx plus the "already done?" check.');
  expect(stdout).toContain(`The lock alone is not enough. Inside it, ${advice}`);
  expect(stdout).toMatch(
    /^ {2}Duplicate jobs .* \d+ of 200 .* \d+ of 200.*\n {4}with the "already done\?" check .* 0 of 200$/m,
  );
  const [first, second] = result.duplicateExample.executions;
  expect(first.effectMs).toBeLessThanOrEqual(second.startMs);
});

test("on BullMQ, a lock that grants every acquire fails, even if the handler skips jobs that are marked as done", async () => {
  const lock = resolve("test/fixtures/locks/grants-always.ts");
  const { result } = await simulate("--queue", "bullmq", ROUNDS_ONLY, "--faults", "default", "--lock", lock);
  expect(result.status).toBe("failed");
  expect(result.arms.at(-1).jobs.concurrentDuplicates).toBeGreaterThan(0);
});

test("a run with --ack after fails with at most 30 lines below its table, and states its finding and fix once", async () => {
  const { stdout } = await simulate("--ack", "after", ROUNDS_ONLY, "--faults", "default");
  expect(/^1\) .*/ms.exec(stdout)[0].split("\n").length).toBeLessThanOrEqual(30);
  expect(stdout.match(/A job ran again after it had already completed|--ack\s+inside/g)).toHaveLength(2);
});

test("the guide shows the fixed handler of the BullMQ example", () => {
  const [, shown] = /```js\n(.+?)```/s.exec(readFileSync("docs/guides/lock-benchmarks.md", "utf8"));
  expect(readFileSync("examples/bullmq-handler/fixed.mjs", "utf8").replace(/^(import .*\n)+\n/, "")).toBe(shown);
});

test.runIf(hasRedis).each([
  ["broken.mjs", 1],
  ["fixed.mjs", 0],
])("redelivering a job to the BullMQ example's %s exits with %i", async (file, code) => {
  const options = [
    "--only-faults",
    "redeliver",
    "--bullmq",
    "receipts",
    "--data",
    '{"orderId":"{id}"}',
    "--out",
    folderForTest(),
  ];
  const { exitCode, stdout } = await startHarness(
    ["app", ...options, "--", "node", file],
    resolve("examples/bullmq-handler"),
  );
  expect(exitCode, stdout).toBe(code);
});
