// @module-tag gate
// @module-tag build

import { resolve } from "node:path";
import { expect, test } from "vitest";
import { folderForTest, startHarness } from "../../support/run-harness.ts";

async function runMatrix(lock: string) {
  const cases = ["--scenario", "contention,slow-job,flush", "--virtual", "--seed", "1", "--json"];
  const own = ["--lock", resolve("examples/lock", lock), "--call", "withLock(name, ttlMs, work)"];
  const { exitCode, stdout } = await startHarness(["matrix", ...own, ...cases], folderForTest());
  const { cells } = JSON.parse(stdout);
  return { exitCode, broke: cells.filter(({ verdict }) => verdict === "broke") };
}

test("a defect in the user's lock fails the matrix", async () => {
  const { exitCode, broke } = await runMatrix("lock.ts");
  expect(exitCode).toBe(1);
  expect(broke.filter(({ isDefect }) => isDefect).map(({ scenario }) => scenario)).toContain("slow-job");
});

test("what no lock prevents does not fail the matrix", async () => {
  const { exitCode, broke } = await runMatrix("lock.fixed.ts");
  expect(broke.map(({ scenario }) => scenario)).toEqual(["slow-job", "flush"]);
  expect(exitCode).toBe(0);
});
