// @module-tag long
// @module-tag build

// Adding a fault or a check to a failing command never gives exit code 0.
import { describe, expect, test, vi } from "vitest";
import { REAL_RUN_FAULTS } from "../../harness/jobs/situations.ts";
import { runMailer } from "../support/run-worker-test.ts";

vi.setConfig({ testTimeout: 900_000 });

/** These need another topology, PostgreSQL or an effect option, so naming one of them here is refused. */
const NOT_APPLICABLE = ["redis-failover", "redis-reshard", "postgres-restart", "receiver-hang"];
const CHECKS = [
  ["--never", "FATAL"],
  ["--recover-within", "5m"],
  ["--guarantee", "exactly-once"],
  ["--check", "true"],
  ["--effect", "completed (.+)"],
];

const WORKERS = [
  { traits: "plain key fragile", fault: "worker-kill" },
  { traits: "plain http", fault: "redeliver" },
  { traits: "plain unchecked", fault: "provider-error" },
];
const FAULTS = REAL_RUN_FAULTS.filter((one) => !NOT_APPLICABLE.includes(one)).map((one) => ["--only-faults", one]);

describe.each(WORKERS)("the worker $traits, which fails $fault,", (worker) => {
  async function expectFailure(...added) {
    const options = ["--only-faults", worker.fault, "--bail", "--background-within", "500ms", ...added];
    const { exitCode, text } = await runMailer(worker.traits, ...options);
    expect(exitCode, text).toBe(1);
  }

  // Each run takes many seconds, so the workers take turns with the single faults.
  const ownFaults = FAULTS.filter((_, index) => WORKERS[index % WORKERS.length] === worker);
  test.each([...ownFaults, ...CHECKS])("fails with %s %s", expectFailure);
  test("fails with all faults", () => expectFailure(...FAULTS.flat()));
});
