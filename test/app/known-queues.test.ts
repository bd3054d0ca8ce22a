// @module-tag long
// @module-tag build

// The verdicts that depend on what a known queue says about its jobs.
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer } from "node:net";
import { dirname, join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { freePort } from "../../harness/core/ports.ts";
import { folderForTest, startHarness } from "../support/run-harness.ts";
import { runWorkerTest } from "../support/run-worker-test.ts";

const run = (handler, faults, ...options) =>
  runWorkerTest(["--bullmq", "mail", "--only-faults", faults, ...options], `node known-queue.mjs ${handler}`);

test.each([
  [6_000, "passed"],
  [60_000, "failed"],
  [600_000, "failed"],
])("a dead worker's job returns at BullMQ's time: a lease of %i ms has %s", async (leaseMs, status) => {
  const { result, text } = await run("leases", "worker-kill", "--env", `LEASE_MS=${leaseMs}`);
  expect(result.status, text).toBe(status);
});

test("a job that repeats its call in each failed attempt fails without any fault", async () => {
  const { exitCode, text } = await run("unstorable", "worker-kill");
  expect(text).toMatch(/A job runs twice without any fault.*Each attempt sent POST api.resend.com\/emails.*circular/);
  expect(exitCode).toBe(1);
});

test("a failure that a default stub's reply may have caused is UNKNOWN", async () => {
  const { exitCode, text } = await run("throwsAfterCall", "worker-kill");
  expect(text).toMatch(/unexpected reply.*If it needs a particular reply/);
  expect(exitCode).toBe(2);
});

test("a delayed follow-up job is named as not tested, and is no repeat", async () => {
  const { rows, result, text } = await run("reminds", "worker-kill", "--guarantee", "exactly-once");
  expect(rows, text).toEqual(["passed: once"]);
  expect(result.leftOut.join()).toContain('the delayed job "reminder" in the queue "mail"');
});

test("a follow-up job with a short delay counts as its origin's work", async () => {
  const { rows, text } = await run("reminds", "second-job,worker-terminate", "--env", "DELAY_MS=1500");
  expect(text).toContain("POST api.resend.com/emails 2 times (stubbed)");
  expect(rows, text).toEqual(["passed: once", "passed: once"]);
});

test.each([
  ["oneKey", "redeliver"],
  ["defers", "redeliver"],
  ["digest", "second-job"],
])("the correct worker %s passes %s", async (handler, fault) => {
  const { exitCode, text } = await run(handler, fault);
  expect(exitCode, text).toBe(0);
});

test("two jobs that each open a digest before either is sent fail", async () => {
  const { rows, text } = await run("racingDigest", "second-job");
  expect(rows, text).toEqual(["failed: wrong result"]);
});

test("a follow-up job without a backoff is advised to get one, although its origin has one", async () => {
  const { rows, text } = await run("defers", "provider-error");
  expect(rows, text).toEqual(["failed: lost"]);
  expect(text).toContain("`attempts` and `backoff`");
});

test.each([
  ["bull", "redeliver,worker-terminate"],
  ["shop", "redeliver,worker-kill"],
])("a follow-up job that is added twice needs a jobId, and then passes (prefix %s)", async (prefix, faults) => {
  const broken = await run("forwards", faults, "--env", `PREFIX=${prefix}`, "--bail");
  expect(broken.text).toContain("Fix: Add the follow-up job with a `jobId`");
  expect(broken.rows.at(-1), broken.text).toBe("not tested: --bail ended the run");
  const fixed = await run("forwards", faults, "--env", `PREFIX=${prefix}`, "--env", "FIXED=1");
  expect([broken.exitCode, fixed.exitCode], fixed.text).toEqual([1, 0]);
});

test.each([
  ["abrupt", 1, true],
  ["stops", 0, false],
])("the pg-boss worker '%s' under SIGTERM", { timeout: 900_000 }, async (form, code, isAdvised) => {
  const options = ["--start", `node boss.mjs ${form} {id}`, "--postgres", "empty", "--only-faults", "worker-terminate"];
  const { exitCode, text } = await runWorkerTest(options, `node boss.mjs ${form}`);
  expect([exitCode, text.includes("Stop pg-boss")], text).toEqual([code, isAdvised]);
});

test.each(["outlastsLock", "outlastsAwaitedLock"])("the job %s is blamed on its lock's TTL", async (handler) => {
  const { exitCode, text } = await run(handler, "redeliver");
  expect(text).toMatch(/had expired\. Its TTL is 1 s/);
  expect(exitCode).toBe(1);
});

test("the provider's faults and SIGTERM share a worker", async () => {
  const file = join(folderForTest(), "starts");
  const options = ["--workers", "1", "--env", `STARTS_FILE=${file}`, "--allow-write", dirname(file)];
  const { exitCode, text } = await run("plain", "provider-error,provider-reply-lost,worker-terminate", ...options);
  expect(exitCode, text).toBe(0);
  // One worker learns the job, one records it, one does the control run, and one gets all the faults.
  expect(readFileSync(file, "utf8")).toHaveLength(4);
});

test("a worker that remembers its jobs is replaced, so its loss is still found", async () => {
  const { rows, text } = await run("remembers", "provider-error");
  expect(rows, text).toEqual(["failed: lost"]);
});

test("--allow-port lets one port in, and keeps the stubs", async () => {
  let reads = 0;
  const store = createServer((socket) => {
    reads += 1;
    socket.on("error", () => {}).once("data", () => socket.end("order"));
  });
  onTestFinished(() => void store.close());
  await once(store.listen(0, "127.0.0.1"), "listening");
  const { port } = store.address();
  const options = ["provider-error", "--env", `STORE_PORT=${port}`];
  const closed = await run("readsStore", ...options);
  expect([closed.exitCode, reads], closed.text).toEqual([2, 0]);
  expect(closed.text).toContain(`add --allow-port ${port}`);
  const open = await run("readsStore", ...options, "--allow-port", String(port));
  expect(open.rows, open.text).toEqual(["passed: once"]);
  expect(open.text).toContain("One job sends POST api.resend.com/emails (stubbed)");
  expect(open.text).toContain(`Not tested: the data of the server on port ${port} (not compared`);
});

test("--allow-port needs a server, and cannot name the run's own", async () => {
  const absent = await run("plain", "provider-error", "--allow-port", "6379");
  expect([absent.exitCode, absent.text]).toEqual([64, expect.stringContaining("the run's own Redis has that port")]);
  const port = String(await freePort());
  const words = ["app", "--bullmq", "mail", "--allow-port", port, "--", "node", "known-queue.mjs"];
  const { exitCode, stderr } = await startHarness(words, folderForTest());
  expect([exitCode, stderr]).toEqual([69, expect.stringContaining(`nothing listens on localhost:${port}`)]);
});

test("a worker that connects elsewhere is told which variables are set", async () => {
  const options = ["--bullmq", "mail", "--start-within", "3s"];
  const { exitCode, text } = await runWorkerTest(options, "node -e setInterval(Date,1000)");
  expect(text).toMatch(/No worker is connected to this run's servers.*--env 'NAME=\{port\}'/);
  expect(exitCode).toBe(2);
});

test("a worker without a source of jobs gets the command to run", async () => {
  const { exitCode, text } = await runWorkerTest([], "node known-queue.mjs plain");
  expect(text).toMatch(
    /listens on the BullMQ queue mail\..* harness app --bullmq mail .*-- node known-queue.mjs plain/,
  );
  expect(exitCode).toBe(64);
});

test.each([
  ["nothing", "process.exit()"],
  ["only a row", "new(require(`ioredis`))(process.env.REDIS_URL).set(`order`,1).then(()=>process.exit())"],
])("a producer that exits after storing %s is told to await its write", async (_, code) => {
  const options = ["--start", `node -e '${code}' {id}`, "--start-within", "20s", "--only-faults", "redeliver"];
  const { exitCode, text } = await runWorkerTest(options, "node known-queue.mjs plain");
  expect([exitCode, text]).toEqual([2, expect.stringContaining("exited before its write was sent")]);
});

test("workers that share a port get one piece of advice", async () => {
  const server = "require(`net`).createServer().listen(process.env.ADMIN_PORT)";
  const options = ["--bullmq", "mail", "--env", `ADMIN_PORT=${await freePort()}`];
  const { exitCode, text } = await runWorkerTest(options, `node -e ${server}`);
  expect([exitCode, text.match(/NAME=\{http\}|THAT_PORT/g)], text).toEqual([64, ["NAME={http}", "THAT_PORT"]]);
});

test("an outbox whose relay adds a follow-up job with a jobId passes", async () => {
  const options = [
    "--start",
    "node outbox-relay.mjs {id}",
    "--postgres",
    "outbox-relay.sql",
    "--only-faults",
    "redeliver",
  ];
  const { rows, text } = await runWorkerTest(options, "node outbox-relay.mjs");
  expect(rows, text).toEqual(["passed: once", "passed: once"]);
});
