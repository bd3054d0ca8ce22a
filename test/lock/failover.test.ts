// @module-tag gate
// @module-tag build

import { expect, test } from "vitest";
import { armOf, ROUNDS_ONLY, runLock } from "../support/run-harness.ts";

const failover = (...args) => runLock(["--faults", "failover", ROUNDS_ONLY, "--seed", "1", ...args]);

test("a failover that loses held locks fails the run, even if no other worker takes them", async () => {
  // The queue redelivers nothing within the round, so no job can have a second holder.
  const { result } = await failover("--virtual", "--topology", "replicated", "--visibility", "20s");
  const { failover: cost, jobs } = armOf(result, "set-nx");
  expect(result.findings.map(({ class: kind }) => kind)).toEqual(["lost in a failover"]);
  expect([result.status, jobs.duplicated, cost.downtime.count]).toEqual(["failed", 0, 3]);
  expect(cost.lostLocks).toBeGreaterThan(0);
  expect(cost.heldLocks).toBeGreaterThan(cost.lostLocks);
});

test("Redlock loses no lock with a minority of its servers", async () => {
  const { result } = await failover("--virtual", "--topology", "redlock", "--lock", "redlock");
  expect(armOf(result, "redlock").failover).toMatchObject({ lostLocks: 0, downtime: { count: 3 } });
  expect(result.status).toBe("passed");
});
