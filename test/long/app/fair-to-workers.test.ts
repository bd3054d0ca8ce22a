// What Holdfast's own faults cause is not the worker's defect, and its screens lead to a first job that runs.
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { folderForTest } from "../../support/run-harness.ts";
import { runSideEffects, runWorkerTest } from "../../support/run-worker-test.ts";

test.each(["worker-terminate", "redeliver"])("a stored duration that %s prolongs is no defect", async (fault) => {
  const { exitCode, text } = await runSideEffects("times", fault);
  expect(exitCode, text).toBe(0);
});

test("a counter of attempts is named in the title, with the option that ignores it", async () => {
  const { text } = await runSideEffects("countsAttempts", "worker-kill", "--bail");
  expect(text).toContain("A job repeats its write to Redis job:*.attempts if its worker crashes");
  expect(text).toContain('ignore: ["Redis job:*.attempts"]');
  expect(text).toMatch(/> \d+ \| countsAttempts/);
});

test("the screens lead from a job without its row to a verdict", async () => {
  const options = ["--bullmq", "mail", "--postgres", "invoices.sql", "--only-faults", "redeliver"];
  const run = (...more: string[]) =>
    runWorkerTest([...options, "--background-within", "500ms", ...more], "node invoices.mjs");
  expect((await run()).text).toContain("In --data, write {uuid} instead of {id}.");

  const { exitCode, text, result } = await run("--data", '{"id":"{uuid}"}');
  expect(exitCode, text).toBe(2);
  expect(text).toMatch(/This query of the job found no row: SELECT \* FROM invoices/);

  const seed = join(folderForTest(), "seed.sql");
  writeFileSync(seed, result.statusReason.match(/INSERT INTO .*/g).join("\n"));
  const seeded = await run("--data", '{"id":"{uuid}"}', "--postgres", seed);
  expect(seeded.exitCode, seeded.text).toBe(0);
});

test("a suspected loss is announced, and survives an interruption as not confirmed", async () => {
  const options = ["--bullmq", "mail", "--only-faults", "worker-kill", "--background-within", "500ms"];
  const { result, text } = await runWorkerTest(options, "node advised.mjs marker broken", /Suspected: /);
  expect(result.status, text).toBe("interrupted");
  expect(result.warnings).toEqual([expect.stringMatching(/^Not confirmed: A job is lost if its worker crashes/)]);
  expect(text).toContain("Not confirmed: A job is lost");
});
