// @module-tag long
// @module-tag build

import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test, vi } from "vitest";
import { findPythonWithCelery, findSidekiq } from "../support/interpreters.ts";
import { folderForTest } from "../support/run-harness.ts";
import { DECLARED_KEYS, runMailer, runWorkerTest } from "../support/run-worker-test.ts";

vi.setConfig({ testTimeout: 900_000 });

const ONCE = "passed: once";
const TIMES_OUT = "passed: times out";
const UNRECORDED = "not guaranteed: repeated";

function saveScenario(source: string): string[] {
  const file = join(folderForTest(), "stubs.mjs");
  writeFileSync(file, source);
  return ["--scenario", file];
}

test.each([
  ["postpones smtp", [ONCE, ONCE, ONCE, UNRECORDED, ONCE, ONCE, UNRECORDED, TIMES_OUT]],
  ["logsAttempts twoKeys prefix abrupt", [...Array(7).fill(ONCE), TIMES_OUT]],
])("harness app passes the correct mail worker '%s' under every fault", async (traits, expected) => {
  const harmless = ["POST alerts.example/page", "write to Redis errors"].map((one) => `--assume=harmless=${one}`);
  const { exitCode, rows, text } = await runMailer(traits, ...harmless);
  expect([exitCode, rows], text).toEqual([0, expected]);
});

test("a retry that repeats an earlier call is advised to give each call a key", async () => {
  const { exitCode, rows, text } = await runMailer("postpones two", "--only-faults", "provider-error");
  expect([exitCode, rows], text).toEqual([1, ["failed: repeated"]]);
  expect(text).toContain("Give each call its own idempotency key");
});

test("a mail that SIGTERM repeats fails, with advice on the shutdown", async () => {
  const { exitCode, rows, text } = await runMailer("postpones smtp abrupt", "--only-faults", "worker-terminate");
  expect([exitCode, rows], text).toEqual([1, ["failed: repeated"]]);
  expect(text).toContain("worker.close().then(() => process.exit())");
});

test.each([
  // BullMQ redelivers the job only after this lock has expired.
  [20_000, "passed"],
  [3_000_000, "failed"],
])(
  "a worker that throws when its lock is taken fails only if the lock is still held at redelivery (TTL %i ms: %s)",
  async (ttlMs, status) => {
    const { result, text } = await runMailer(
      "throwsIfBusy key",
      "--only-faults",
      "worker-kill",
      "--env",
      `LOCK_TTL_MS=${ttlMs}`,
    );
    expect(result.status, text).toBe(status);
  },
);

test.each([
  ["plain key", ["--only-faults", "provider-error", "--job-options", "{}"], "`attempts` and `backoff`"],
  [
    "plain smtp",
    ["--only-faults", "provider-reply-lost", "--guarantee", "exactly-once"],
    "only a provider with idempotency keys",
  ],
  ["plain count", ["--only-faults", "redeliver", "--env", "REDIS_URL=localhost"], "total"],
  ["relay http", ["--only-faults", "redeliver"], "mail.example/send"],
  ["plain http limited", ["--only-faults", "redeliver"], "mail.example/send once too often"],
])("harness app fails the mail worker '%s' with the options %j, and explains why", async (traits, options, shown) => {
  const { exitCode, text } = await runMailer(traits, ...options);
  expect(exitCode, text).toBe(1);
  expect(text).toContain(shown);
});

test.each([
  ["relay picky", [], 'the queue "second" failed'],
  ["plain local", ["--only-faults", "redeliver"], '"localhost:4010": () =>'],
  ["plain picky", ["--job-options", '{"removeOnFail":true}'], "Cannot read properties"],
  ["plain unconfigured", [], "MAIL_KEY is missing"],
  ["plain picky", ["--network", "private", "--effect", "completed (.+)"], "Cannot read properties"],
  [
    "plain nothing",
    ["--network", "private", "--only-faults", "worker-kill", "--effect", "completed (.+)"],
    "after the job's acknowledgement",
  ],
])(
  "harness app is UNKNOWN, with the reason, for the mail worker '%s' with the options %j",
  async (traits, options, reason) => {
    const { result, text } = await runMailer(traits, ...options);
    expect(result?.status, text).toBe("unknown");
    expect(text).toContain(reason);
  },
);

test("a worker that finishes its job after SIGTERM passes, even if an open connection keeps it alive", async () => {
  const { rows, text } = await runMailer("postpones smtp lingers", "--only-faults", "worker-terminate");
  expect(rows, text).toEqual([ONCE]);
});

test("the worker crash test finds the duplicate mail of a job that sleeps after calling its mail provider", async () => {
  const { rows, text } = await runMailer("plain slow", "--only-faults", "worker-kill");
  expect(rows, text).toEqual(["failed: repeated"]);
  expect(text).toContain("total");
});

test("if no process checks for stalled BullMQ jobs, a killed worker's job is reported as lost without waiting for a redelivery", async () => {
  const { rows, result, text } = await runMailer("plain key unguarded", "--only-faults", "worker-kill");
  expect(rows, text).toEqual(["failed: lost"]);
  expect(text).toContain("no process checked for stalled jobs");
  expect(result.crashSteps.steps.filter(({ waitedMs }) => waitedMs !== undefined)).toEqual([]);
});

test("if a retried job enqueues its follow-up job twice, the finding points to the source line that enqueues it", async () => {
  const { result, text } = await runMailer("enqueues nothing", "--only-faults", "worker-kill");
  const { place, firstLine, lines } = result.findings[0].story.source;
  expect(lines[Number(place.split(":")[1]) - firstLine], text).toContain('new Queue("elsewhere"');
});

test("a finding points to no source line if two lines of the worker make the same provider call", async () => {
  const { result, text } = await runMailer("plain twice", "--only-faults", "provider-error");
  expect(
    result.findings.map(({ story }) => story.source),
    text,
  ).toEqual([undefined]);
});

test.each([
  ["plain http", "redeliver,worker-kill", /Found.*Redelivered/, "1) Redelivered after it finished"],
  ["claim http", "worker-kill,provider-error", /Found: A job is lost/, "1) A job is lost if its worker crashes"],
])(
  "if harness app is interrupted after it announces a defect in the worker '%s', its final report still includes that defect",
  async (traits, faults, at, title) => {
    const options = ["--bullmq", "mail", "--only-faults", `${faults},worker-terminate`];
    const { exitCode, text } = await runWorkerTest(options, `node mailer.mjs ${traits}`, at);
    expect(exitCode, text).toBe(143);
    for (const part of [title, "INTERRUPTED 1 defect so far.", "report.html"]) expect(text).toContain(part);
  },
);

const virtualKills = ["--effect", "completed (.+)", "--virtual", "--only-faults", "worker-kill", "--seed", "1"];

test("harness app is UNKNOWN in virtual time if the log line given as --effect is printed only after the job's acknowledgement", async () => {
  const { result, text } = await runMailer("plain nothing patient", ...virtualKills);
  expect(result.status, text).toBe("unknown");
  expect(text).toContain("after the job's acknowledgement");
});

// The worker in the test above shows that the advised option works.
test("a job that BullMQ fails after two crashes is explained by maxStalledCount, and not by a lost log line", async () => {
  // A search that ends by the clock may not reach the second crash on a busy machine.
  const { result, text } = await runMailer("plain nothing", ...virtualKills, "--schedules", "200");
  expect(result.status, text).toBe("failed");
  expect(text).toContain("Raise maxStalledCount");
  expect(text).not.toContain("only its log line lost");
});

test("a scenario file's stub for an external service overrides the default stub", async () => {
  const stubs = saveScenario('export default { services: { "mail.example": () => Response.json({ message: {} }) } };');
  const { rows, text } = await runMailer("plain picky", "--only-faults", "provider-error", ...stubs);
  expect(rows, text).toEqual([ONCE]);
});

test("a worker may repeat reads, token requests, PUTs and calls to ignored hosts without a duplicate finding", async () => {
  const ignore = saveScenario('export default { ignore: ["stats.example"] };');
  const { result, rows, text } = await runMailer(
    "plain chatty",
    "--only-faults",
    "redeliver,provider-reply-lost",
    ...ignore,
  );
  expect(rows, text).toEqual([ONCE, ONCE, ONCE]);
  expect(text).not.toContain("matches no table");
  expect(result.worker.job.calls).toEqual(["PUT files.example/*"]);
  expect(result.worker.job.uncountedCalls).toHaveLength(3);
});

const python = findPythonWithCelery();
const runCelery = (...options: string[]) =>
  runWorkerTest(
    ["--start", `${python} mail_tasks.py {id}`, ...options],
    `${python} -m celery -A mail_tasks worker -c 1`,
  );

test.runIf(python)("Celery's defaults lose a mail if the SMTP server refuses it once", async () => {
  const { rows, text } = await runCelery("--env", "SMTP=1", "--only-faults", "provider-error");
  expect(rows, text).toEqual(["failed: lost"]);
  expect(text).toContain("autoretry_for");
});

test.runIf(python)("Celery passes with late acknowledgements, retries and an idempotency key", async () => {
  const { exitCode, text } = await runCelery("--env", "FIXED=1", ...DECLARED_KEYS);
  expect(exitCode, text).toBe(0);
});

test.runIf(findSidekiq())(
  "a Sidekiq worker with an idempotency key does its job exactly once under every fault except a crash, which loses the job",
  async () => {
    const { rows, text } = await runWorkerTest(["--start", "ruby mail_job.rb {id}"], "sidekiq -r ./mail_job.rb");
    // Net::HTTP gives up on a silent provider after 60 s.
    expect(rows, text).toEqual([ONCE, ONCE, ONCE, "failed: lost", ONCE, ONCE, ONCE, "passed: times out"]);
    expect(text).toContain("default fetch removes a job from Redis before it runs");
    expect(text).not.toContain("Fix:");
  },
);
