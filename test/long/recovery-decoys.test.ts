// A decoy already follows a piece of advice, and shows its symptom for another reason. The advice must not be printed.
import { test, vi } from "vitest";
import { appFindingTexts } from "../../harness/jobs/result/finding-texts.ts";
import { blamesProgram, fixture, runApp, sent } from "../support/run-app.ts";

vi.setConfig({ testTimeout: 600_000 });

const decoys = fixture("recovery-decoys.mjs");
const start = ["--start", `node ${decoys} add {id}`];
const charged = ["--effect-http", "path"];
const mayRepeat = ["--guarantee", "at-least-once"];
const load = ["--jobs", "6", "--rate", "2/s", "--duration", "8s", "--recover-within", "6s", ...blamesProgram];
const timed = (faults: string, workers = 1) => ["--faults", faults, "--workers", `${workers}`, ...load];
const queued = (faults: string, workers = 1) => [...start, ...sent, ...timed(faults, workers)];
const stepped = [...start, ...sent, "--workers", "1", "--only-faults", "worker-kill"];

test.for([
  ["overwritten-token", "ownership", /Renew the l/, queued("none", 2)],
  [
    "early-release",
    "exactly once",
    /Renew the l|did not renew/,
    queued("worker-terminate(on=extend, grace=10s, target=worker:any)", 2),
  ],
  ["paused-holder", "exactly once", /Renew the l/, queued("worker-stop(on=extend, for=3s, target=worker:any)", 2)],
  [
    "late-acknowledgement",
    "exactly once",
    /Renew the l|stopped renewing/,
    queued("worker-terminate(on=extend, grace=10s, target=worker:any)", 2),
  ],
  [
    "shared-token",
    "ownership",
    /Compare and delete|without an atomic check/,
    [...queued("worker-stop(on=extend, for=1700ms, target=worker:any)", 2), ...mayRepeat],
  ],
  [
    "forgotten-id",
    "exactly once",
    /such as jobId/,
    ["--request", "POST /invoices/invoice-{id}", ...sent, ...timed("none")],
  ],
  [
    "changing-status",
    "exactly once",
    /business data/,
    [...start, ...charged, ...timed('worker-kill(on=command(SET, "status:*"))')],
  ],
  ["customer-key", "exactly once", /business data|misspelt/, [...start, ...charged, ...timed("none")]],
  ["cleared-ttl", "recovery", /TTL in one command/, [...queued("worker-kill(on=command(SET XX))"), ...mayRepeat]],
  ["lost-permit", "recovery", /TTL in one command|without a TTL/, [...queued("worker-kill(on=effect)"), ...mayRepeat]],
  ["skipped-redelivery", "exactly once", /Keep a job in its queue/, queued("worker-kill(on=command(SADD))")],
  ["shorter-retry", "exactly once", /Make the changes in one transaction/, stepped],
  [
    "repeated-transaction",
    "check",
    /Make the changes in one transaction/,
    [...start, "--check", `node ${decoys} check-debits`, ...timed("worker-kill(on=command(INCR))")],
  ],
  ["reconnects-and-stops", "recovery", /Reconnect after|stayed connected/, queued("managed-failover(at=500ms)")],
  [
    "follows-and-stops",
    "recovery",
    /Listen to the sentinels|stayed connected/,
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
  ["reloads-and-stops", "recovery", /After NOSCRIPT|did not reload/, queued("redis-script-flush(at=500ms)")],
  ["miscounted-keys", "same slot", /common hash tag/, [...queued("none"), "--topology", "cluster"]],
] as const)(
  "the decoy %s violates '%s' without the advice %s",
  async ([name, property, advice, options], { expect }) => {
    const { result, states, classes = [], why } = await runApp(options, ["node", decoys, name]);
    expect(states[property], why).toBe("violated");
    const texts = classes.map((kind) => appFindingTexts[kind]);
    expect(JSON.stringify([result?.findings, result?.help, texts])).not.toMatch(advice);
  },
);
