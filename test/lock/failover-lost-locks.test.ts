// @module-tag long
// @module-tag build

import { resolve } from "node:path";
import { expect, test } from "vitest";
import { armOf, ROUNDS_ONLY, runLock } from "../support/run-harness.ts";

test.each([
  ["replicated", "set-nx", "failed"],
  ["sentinel", "set-nx", "failed"],
  ["cluster", "set-nx", "failed"],
  ["redlock", "redlock", "passed"],
])("--faults failover on %s gives %s a verdict, and its cost", async (topology, lock, status) => {
  const { result } = await runLock(["--topology", topology, "--lock", lock, "--faults", "failover", ROUNDS_ONLY]);
  const { downtime, lostLocks } = armOf(result, lock).failover;
  expect([result.status, downtime.count, lostLocks > 0]).toEqual([status, 3, status === "failed"]);
  expect(result.power.faultWindows).toBeLessThanOrEqual(3);
  // Sentinels declare a server down only after a second of silence.
  if (topology === "sentinel") expect(downtime.p50Ms).toBeGreaterThan(900);
});

test("lost locks are counted for a lock that cannot tell that it lost them", async () => {
  const lock = ["--lock", resolve("test/fixtures/locks/limits/lock.mjs"), "--call", "withLock(name, ttlMs, work)"];
  const faults = ["--topology", "replicated", "--faults", "failover", "--rounds", "1"];
  const { result } = await runLock([...lock, ...faults, "--job-time", "1s", ROUNDS_ONLY]);
  const { heldLocks, lostLocks } = armOf(result, "lock").failover;
  expect(result.status).toBe("failed");
  expect(lostLocks).toBeGreaterThan(0);
  expect(lostLocks).toBeLessThan(heldLocks);
});
