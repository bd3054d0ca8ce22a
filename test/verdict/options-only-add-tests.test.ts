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

describe.each([
  ["plain key fragile", "worker-kill"],
  ["plain http", "redeliver"],
  ["plain unchecked", "provider-error"],
])("the worker '%s', which fails %s,", (traits, fault) => {
  const others = REAL_RUN_FAULTS.filter((other) => other !== fault && !NOT_APPLICABLE.includes(other));
  test.each([[], ...others.map((other) => ["--only-faults", other]), ...CHECKS])(
    "fails with %s %s",
    async (...added) => {
      const options = ["--only-faults", fault, "--bail", "--background-within", "500ms", ...added];
      const { exitCode, text } = await runMailer(traits, ...options);
      expect(exitCode, text).toBe(1);
    },
  );
});
