// @module-tag long
// @module-tag build

// A decoy already follows a piece of advice, and shows its symptom for another reason. Each row lists the specific
// fixes that it gets.
import { test, vi } from "vitest";
import { blamesProgram, fixture, runApp, sent } from "../support/run-app.ts";

vi.setConfig({ testTimeout: 600_000 });

/** Every duplicate without a known cause gets this advice. */
const GENERAL_FIX = "Make the job idempotent.";

const decoys = fixture("recovery-decoys.mjs");
const start = ["--start", `node ${decoys} add {id}`];
const charged = ["--effect-http", "path"];
const mayRepeat = ["--guarantee", "at-least-once"];
const load = ["--jobs", "6", "--rate", "2/s", "--duration", "8s", "--recover-within", "6s", ...blamesProgram];
const timed = (faults: string, workers = 1) => ["--faults", faults, "--workers", `${workers}`, ...load];
const queued = (faults: string, workers = 1) => [...start, ...sent, ...timed(faults, workers)];
const stepped = [...start, ...sent, "--workers", "1", "--only-faults", "worker-kill"];

test.for([
  ["overwritten-token", "ownership", [], queued("none", 2)],
  ["early-release", "exactly once", [], queued("worker-terminate(on=extend, grace=10s, target=worker:any)", 2)],
  ["paused-holder", "exactly once", [], queued("worker-stop(on=extend, for=3s, target=worker:any)", 2)],
  ["late-acknowledgement", "exactly once", [], queued("worker-terminate(on=extend, grace=10s, target=worker:any)", 2)],
  [
    "shared-token",
    "ownership",
    [],
    [...queued("worker-stop(on=extend, for=1700ms, target=worker:any)", 2), ...mayRepeat],
  ],
  ["forgotten-id", "exactly once", [], ["--request", "POST /invoices/invoice-{id}", ...sent, ...timed("none")]],
  [
    "changing-status",
    "exactly once",
    ["Send the same key"],
    [...start, ...charged, ...timed('worker-kill(on=command(SET, "status:*"))')],
  ],
  ["customer-key", "exactly once", ["Send a different key"], [...start, ...charged, ...timed("none")]],
  ["cleared-ttl", "recovery", [], [...queued("worker-kill(on=command(SET XX))"), ...mayRepeat]],
  ["lost-permit", "recovery", [], [...queued("worker-kill(on=effect)"), ...mayRepeat]],
  ["skipped-redelivery", "exactly once", [], queued("worker-kill(on=command(SADD))")],
  ["shorter-retry", "exactly once", ["Put the writes on both sides", "Keep a job in its queue"], stepped],
  [
    "repeated-transaction",
    "check",
    [],
    [...start, "--check", `node ${decoys} check-debits`, ...timed("worker-kill(on=command(INCR))")],
  ],
  ["reconnects-and-stops", "recovery", [], queued("managed-failover(at=500ms)")],
  [
    "follows-and-stops",
    "recovery",
    [],
    [
      ...start,
      ...sent,
      "--workers",
      "1",
      "--topology",
      "sentinel",
      "--only-faults",
      "redis-pause",
      "--recover-within",
      "15s",
      ...blamesProgram,
    ],
  ],
  ["reloads-and-stops", "recovery", [], queued("redis-script-flush(at=500ms)")],
  ["miscounted-keys", "same slot", [], [...queued("none"), "--topology", "cluster"]],
] as const)("the decoy %s violates '%s', with the fixes %j", async ([name, property, fixes, options], { expect }) => {
  const { result, states, why } = await runApp(options, ["node", decoys, name]);
  expect(states[property], why).toBe("violated");
  const given = result.findings
    .filter((finding) => finding.property === property)
    .flatMap(({ fix, story }) => story?.fix ?? fix ?? [])
    .filter((fix) => !fix.startsWith(GENERAL_FIX));
  expect([...new Set(given)]).toEqual(fixes.map((fix) => expect.stringContaining(fix)));
});
