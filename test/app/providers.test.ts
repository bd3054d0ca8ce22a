// @module-tag long
// @module-tag build

// Mistakes with providers and with two different jobs, each with its fix.
import { join } from "node:path";
import { expect, test, vi } from "vitest";
import { folderForTest, startHarness } from "../support/run-harness.ts";
import { runWorkerTest } from "../support/run-worker-test.ts";

vi.setConfig({ testTimeout: 900_000 });

function runOrders(handler: string, fault: string, isFixed: boolean, ...more: string[]) {
  const source = ["latest", "early", "lateStatus", "busy"].includes(handler)
    ? ["--start", `node orders.mjs ${handler} add {id}`]
    : ["--bullmq", "orders"];
  const options = [...source, "--only-faults", fault, "--env", `FIXED=${Number(isFixed)}`, ...more];
  // These handlers ignore the reply to their GET, which could therefore be an effect.
  if (["variable", "abandons"].includes(handler)) options.push("--assume", "read=GET crm.example/templates");
  return runWorkerTest([...options, "--background-within", "1s"], `node orders.mjs ${handler}`);
}

test.each([
  ["key", "second-job", "taken for a repeat", "Build the key"],
  ["marker", "second-job", "taken for a repeat", "same marker (sent:undefined)"],
  ["total", "second-job", "wrong result", "one atomic step"],
  ["variable", "second-job", "wrong result", "make it local"],
  ["draft", "second-job", "wrong result", "make it local"],
  ["latest", "second-job", "lost", "its own jobId"],
  ["early", "second-job", "runs before its data exists", "Add the job after the commit"],
  ["timestamp", "provider-reply-lost", "key reused", "Send the same content"],
  ["rateLimit", "provider-error", "lost after 429", "Treat 429 like a 5xx"],
  ["retries", "provider-error", "lost", "Throw when the call fails"],
  ["patient", "provider-error", "lost", "Throw when the call fails"],
  ["fallsBack", "provider-reply-lost", "repeated", "Fall back only after"],
  ["silent", "provider-slow", "never ends", "Give the call a timeout"],
  ["abandons", "provider-slow", "repeated", "Cancel the call"],
  ["declines", "provider-reply-lost", "half-done after 409", "Treat 409"],
  ["batch", "provider-error", "half-done", "`Failed` list"],
  ["wholeBatch", "provider-error", "repeated", "resend only its entries"],
  ["books", "provider-error", "repeated", "Redis bookings"],
  ["list", "worker-kill", "repeated", "marker after each"],
])("the worker %s fails under %s, and its fix passes", async (handler, fault, outcome, fix) => {
  const broken = await runOrders(handler, fault, false);
  expect([broken.exitCode, broken.rows], broken.text).toEqual([1, [`failed: ${outcome}`]]);
  expect(broken.text).toContain(fix);
  const fixed = await runOrders(handler, fault, true);
  expect(fixed.exitCode, fixed.text).toBe(0);
  const row = { "worker-kill": "not guaranteed: repeated", "provider-slow": "passed: times out" }[fault];
  expect(fixed.rows, fixed.text).toEqual([row ?? "passed: once"]);
});

// A decoy has the symptom of a well-known mistake, but another cause, and already follows the usual advice.
test.each([
  ["lateStatus", "second-job", "retry until its data exists"],
  ["busy", "second-job", "its own jobId"],
  ["backsOff", "provider-error", "Treat 429"],
  ["markers", "worker-kill", "marker after each"],
  ["summary", "provider-error", "Keep what the call"],
])("decoy: %s", async (handler, fault, wrongAdvice) => {
  const { exitCode, text } = await runOrders(handler, fault, false);
  expect(exitCode, text).toBe(1);
  expect(text).not.toContain(wrongAdvice);
});

test("a busy lock that ends the job's retry is one defect", async () => {
  const { result, text } = await runOrders("skipsIfBusy", "worker-kill", false);
  expect(result.findings, text).toMatchObject([{ story: { fix: expect.stringContaining("postpone the job") } }]);
});

test.each([
  ["stock", "second-job", "passed: once"],
  ["concurrent", "worker-kill", "not guaranteed: repeated"],
])("the correct worker %s passes under %s", async (handler, fault, row) => {
  const { exitCode, rows, text } = await runOrders(handler, fault, true);
  expect([exitCode, rows], text).toEqual([0, [row]]);
});

test.each([
  [false, 1, "failed: repeated", "Keep it the same in each attempt"],
  [true, 0, "passed: once", "PASSED"],
])("a lost reply outlasts the job's own retry (same key in each attempt: %s)", async (isFixed, code, row, said) => {
  const guarantee = ["--guarantee", "exactly-once"];
  const { exitCode, rows, text } = await runOrders("attemptKey", "provider-reply-lost", isFixed, ...guarantee);
  expect([exitCode, rows], text).toEqual([code, [row]]);
  expect(text).toContain(said);
  expect(text).not.toContain("forgets");
});

test.each([
  [false, 1, "failed: repeated", "the same key, which its provider forgets after 5m"],
  [true, 0, "passed: once", "PASSED"],
])(
  "a dead worker's job must return before its key is forgotten (short lease: %s)",
  async (isFixed, code, row, said) => {
    const { exitCode, rows, text } = await runOrders("fifo", "worker-kill", isFixed);
    expect([exitCode, rows], text).toEqual([code, [row]]);
    expect(text).toContain(said);
  },
);

test("attempts without a backoff are used up by a refusal of two seconds", async () => {
  const { rows, text } = await runOrders("key", "provider-error", true, "--job-options", '{"attempts":3}');
  expect(rows, text).toEqual(["failed: lost"]);
  expect(text).toContain("`attempts` and `backoff`");
});

test.each([["redis"], ["postgres", "--postgres", "schema.sql"]])("once() in %s passes", async (store, ...options) => {
  const words = [
    "app",
    "--bullmq",
    "receipts",
    "--out",
    folderForTest(),
    ...options,
    "--",
    "node",
    "worker.mjs",
    store,
  ];
  const { exitCode, stdout } = await startHarness(words, "examples/once");
  expect(exitCode, stdout).toBe(0);
});

test.each(["pg-boss", "bullmq-postgres"].flatMap((queue) => ["redis", "postgres"].map((store) => [queue, store])))(
  "once() passes on %s, with its marker in %s",
  async (queue, store) => {
    const command = `node once-queues.mjs ${queue} ${store}`;
    const { exitCode, text } = await runWorkerTest(
      ["--postgres", `${command} set-up`, "--start", `${command} {id}`],
      command,
    );
    expect(exitCode, text).toBe(0);
  },
);

test("a title shows where two long calls differ", async () => {
  const { text } = await runOrders("draft", "second-job", false, "--data", `{"a":"${"x ".repeat(40)}","id":"{id}"}`);
  expect(text).toMatch(/id: "2"} instead of \{….*id: "1"}/);
});

test("a finding about two jobs also fails a run that --bail ends", async () => {
  const { exitCode, rows, text } = await runOrders("key", "redeliver,second-job", false, "--bail");
  expect([exitCode, rows.at(-1)], text).toEqual([1, "failed: taken for a repeat"]);
});

test("a retry that sends other content fails", async () => {
  const { rows, text } = await runOrders("digest", "provider-error", false);
  expect(rows, text).toEqual(["failed: wrong content"]);
  expect(text).toContain('body.items: "none", expected "a"');
});

test("one key for two calls of a job fails without any fault", async () => {
  const { exitCode, text } = await runOrders("copy", "provider-error", false);
  expect(exitCode, text).toBe(1);
  expect(text).toContain("reuses an idempotency key with other content without any fault");
});

test.each([
  ["sameFee", "second-job", "shared-key=POST api.resend.com/emails"],
  ["refunds", "provider-error", "harmless=POST api.stripe.com/*/refunds"],
  ["notesError", "provider-error", "harmless=write to Redis errors"],
  ["fallsBack", "provider-error", "fallback=POST api.postmarkapp.com/email"],
])("%s is UNKNOWN under %s until its author declares %s", async (handler, fault, declaration) => {
  const { exitCode, text } = await runOrders(handler, fault, true);
  expect(exitCode, text).toBe(2);
  expect(text).toContain(`--assume '${declaration}'`);
  expect(text).not.toContain("✓ once");
  const declared = await runOrders(handler, fault, true, "--assume", declaration);
  expect(declared.exitCode, declared.text).toBe(0);
});

test("a finding of two jobs can be replayed", async () => {
  const { folder } = await runOrders("total", "second-job", false);
  const replay = await startHarness(
    ["replay", join(folder, "redeliver/counterexample.json"), "--out", folderForTest()],
    "test/fixtures/jobs",
  );
  expect(replay.exitCode, replay.stdout).toBe(1);
  expect(replay.stdout).toContain("When two different jobs overlapped");
});
