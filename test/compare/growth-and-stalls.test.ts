// @module-tag long
// @module-tag build

import { resolve } from "node:path";
import { execa } from "execa";
import { expect, test } from "vitest";
import { bin, folderForTest, startHarness } from "../support/run-harness.ts";

const LOCK = ["--lock", resolve("test/fixtures/locks/changed-lock.mjs"), "--call", "withLock(name, ttlMs, work)"];
const OPTIONS = [
  "--seed",
  "7",
  "--faults",
  "none",
  "--no-control",
  "--skip-tests",
  "plain-handler,trials,search,leaks",
];

test("compare sees a growing cost and a recurring stall", { timeout: 900_000 }, async () => {
  const cwd = folderForTest();
  for (const change of ["base", "none", "growth", "stall"])
    await execa("node", [bin, "lock", ...LOCK, ...OPTIONS, "--out", change], { cwd, env: { LOCK_CHANGE: change } });
  async function listRegressed(head) {
    const { metrics } = JSON.parse((await startHarness(["compare", "base", head, "--json"], cwd)).stdout);
    return metrics.flatMap(({ metric, verdict }) => (verdict === "regressed" ? metric : []));
  }
  expect(await listRegressed("none")).toEqual([]);
  expect(await listRegressed("growth")).toContain("growth");
  expect(await listRegressed("stall")).toContain("stall");
});
