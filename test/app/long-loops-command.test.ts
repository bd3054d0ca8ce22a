// @module-tag long
// @module-tag build

// A job that repeats a command hundreds of times is tested at only some repetitions.
import { expect, test } from "vitest";
import { runWorkerTest } from "../support/run-worker-test.ts";

const run = (way, faults) => runWorkerTest(["--bullmq", "mail", "--only-faults", faults], `node long-loop.mjs ${way}`);

test("an idempotent loop passes, and the repetitions without a fault are listed as not tested", async () => {
  const { result, text } = await run("sets", "redeliver,worker-kill");
  expect(result.status, text).toBe("passed");
  expect(result.leftOut).toContain("worker-kill after later repetitions of SET line:1:0");
  expect(result.leftOut).toContain("races in the middle of the loop that repeats SET line:*:*");
});

test.each(["counts", "marks"])("a crash repeats a write in a long loop: %s", async (way) => {
  const { rows, text } = await run(way, "worker-kill");
  expect(rows, text).toEqual(["failed: repeated"]);
});

test.each([
  ["throws", 0],
  ["swallows", 1],
])("a job with 60 calls gets a verdict, if it %s after a refusal", async (way, exitCode) => {
  const options = ["--bullmq", "mail", "--only-faults", "worker-kill,provider-error"];
  const run = await runWorkerTest(options, `node newsletter.mjs ${way}`);
  expect(run.exitCode, run.text).toBe(exitCode);
  expect(run.result.leftOut).toContain("provider-error at 55 further calls in a loop");
});
