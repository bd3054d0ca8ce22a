// @module-tag long
// @module-tag build

import { resolve } from "node:path";
import { afterEach, expect, test, vi } from "vitest";
import { runLock } from "../support/run-harness.ts";

afterEach(() => vi.unstubAllEnvs());

const OWN_LOCK = ["--lock", resolve("test/fixtures/locks/limits/lock.mjs"), "--call", "withLock(name, ttlMs, work)"];
const LIMITED = ["--assert", "acquire.p99<5ms", "--skip-tests", "plain-handler,trials,search,throughput"];

test("a lock with 10 ms added to one acquire in 25 never keeps acquire.p99<5ms", async () => {
  vi.stubEnv("SLOW_EVERY", "25");
  const { result } = await runLock([...OWN_LOCK, ...LIMITED]);
  const [{ state, value }] = result.assertions;
  expect(value).toBeGreaterThan(9);
  // Only a busy machine leaves the miss unclear.
  if (result.latency[0].stalls.disturbedShare < 0.15) expect([state, result.status]).toEqual(["violated", "failed"]);
  else expect(state).not.toBe("held");
});

test("set-nx never fails acquire.p99<5ms", async () => {
  const { result } = await runLock(LIMITED);
  expect(["passed", "unknown"]).toContain(result.status);
  expect(result.assertions[0].value).toBeGreaterThan(0);
});

test("a rate sweep finds the capacity of a lock that cannot exceed 200 acquires per second", {
  timeout: 600_000,
}, async () => {
  vi.stubEnv("GAP_MS", "5");
  const limit = ["--assert", "acquire.p90<100ms", "--workers", "1", "--concurrency", "256", "--no-control"];
  const { result } = await runLock([...OWN_LOCK, ...limit, "--sweep", "rate", "--rate", "125/s"]);
  const [{ heldPerSecond }] = result.sweep.knees;
  expect(heldPerSecond).toBeGreaterThanOrEqual(170);
  expect(heldPerSecond).toBeLessThanOrEqual(230);
  expect(result.status).toBe("passed");
});
