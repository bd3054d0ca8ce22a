// @module-tag long
// @module-tag build

// What Holdfast's own faults cause is not the worker's defect, and its screens lead to a first job that runs.
import { appendFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { folderForTest } from "../support/run-harness.ts";
import { runSideEffects, runWorkerTest } from "../support/run-worker-test.ts";

test.each(["worker-terminate", "redeliver"])("a stored duration that %s prolongs is no defect", async (fault) => {
  const { exitCode, text } = await runSideEffects("times", fault);
  expect(exitCode, text).toBe(0);
});

test("a counter of attempts is named in the title, with the option that ignores it", async () => {
  const { result, text } = await runSideEffects("countsAttempts", "worker-kill", "--bail");
  expect(result.leftOut).toContain("worker-kill at the later steps (--bail)");
  expect(text).toContain("A job repeats its write to Redis job:*.attempts if its worker crashes");
  expect(text).toContain('ignore: ["Redis job:*.attempts"]');
  expect(text).toMatch(/> \d+ \| countsAttempts/);
});

test.each([
  ["--data", (id: string) => ["--bullmq", "mail", "--data", `{"id":"${id}"}`]],
  ["--start", (id: string) => ["--start", `node add-invoice.mjs ${id}`]],
])("one screen leads from a job without its UUID and its row to a verdict, with %s", async (option, addJob) => {
  const options = ["--postgres", "invoices.sql", "--only-faults", "redeliver", "--background-within", "500ms"];
  const run = (...more: string[]) => runWorkerTest([...options, ...more], "node invoices.mjs");
  const { text, result } = await run(...addJob("{id}"));
  expect(text).toContain(`In ${option}, write {uuid} instead of {id}.`);
  expect(text).toContain("-- Replace the value of token_encrypted with one that your program can decrypt.");

  const seed = join(folderForTest(), "seed.sql");
  writeFileSync(seed, result.statusReason.match(/INSERT INTO .*/g).join("\n"));
  const seeded = await run(...addJob("{uuid}"), "--postgres", seed);
  expect(seeded.exitCode, seeded.text).toBe(0);
});

test.each([
  ["inside its lock", "lock"],
  ["in any of its retries", "throw"],
])("a job that finds no row %s gets a draft of the seed", async (_, mode) => {
  const retries = ["--job-options", '{"attempts":6,"backoff":500}'];
  const options = ["--bullmq", "mail", "--data", '{"id":"{uuid}"}', "--postgres", "invoices.sql"];
  const { exitCode, text } = await runWorkerTest([...options, ...retries], `node invoices.mjs ${mode}`);
  expect(exitCode, text).toBe(2);
  expect(text).toMatch(/This query of the job found no row: SELECT \* FROM invoices .* INSERT INTO invoices/);
});

const runFeed = (command: string, seed?: string, ...more: string[]) => {
  const setup = ["--postgres", "feeds.sql", ...(seed ? ["--postgres", seed] : [])];
  const job = ["--bullmq", "mail", "--data", '{"id":"{id}"}', "--job-options", "{}"];
  return runWorkerTest(
    [...job, ...setup, ...more, "--only-faults", "redeliver", "--background-within", "500ms"],
    command,
  );
};

function writeSeed(sql: string): string {
  const seed = join(folderForTest(), "seed.sql");
  writeFileSync(seed, sql);
  return seed;
}

const readDraft = ({ result }): string => `${result.statusReason.match(/(?<=^ {2})(--|INSERT) .*/gm).join("\n")}\n`;

test("the drafts fill an optional link, and then add only the child rows to the same file", async () => {
  const first = await runFeed("node feeds.mjs");
  expect(first.text).toContain("OR (false = true AND state = 'sending'))");
  expect(readDraft(first)).toMatch(/real values: name\.\nINSERT INTO feeds .*\nINSERT INTO posts .*feed_id.*'new'/);

  const seed = writeSeed(readDraft(first));
  const second = await runFeed("node feeds.mjs", seed);
  expect(second.text).toContain(`append this draft to ${seed}.`);
  expect(readDraft(second).match(/INSERT INTO .*?\)/g)).toEqual(['INSERT INTO readers (feed_id, "url")']);

  appendFileSync(seed, readDraft(second));
  expect((await runFeed("node feeds.mjs", seed, "--bail")).text).toContain("One job sends POST example.com");
});

test.each([
  [
    "a null link",
    "INSERT INTO posts (id) VALUES (1)",
    "id is null, which matches no row. If it comes from posts.feed_id",
  ],
  ["another state", "INSERT INTO posts (id, state) VALUES (1, 'sent')", `UPDATE posts SET "state" = 'new'::text`],
])("a seeded row with %s gets no further INSERT", async (_, sql, advice) => {
  const { text } = await runFeed("node feeds.mjs", writeSeed(sql));
  expect(text).toContain(advice);
  expect(text).not.toMatch(/INSERT INTO|another option/);
});

test("a job whose row the workers have processed at their start says so", async () => {
  const seed = writeSeed("INSERT INTO posts (id) VALUES (1)");
  const { text } = await runFeed("node feeds.mjs sweep", seed, "--effect", "sent (\\d+)");
  expect(text).toContain("The workers changed its row in posts when they started, before the job was added.");
});

test("a suspected loss is announced, and survives an interruption as not confirmed", async () => {
  const options = ["--bullmq", "mail", "--only-faults", "worker-kill", "--background-within", "500ms"];
  const { result, text } = await runWorkerTest(options, "node advised.mjs marker broken", /Suspected: /);
  expect(result.status, text).toBe("interrupted");
  expect(result.warnings).toEqual([expect.stringMatching(/^Not confirmed: A job is lost if its worker crashes/)]);
  expect(text).toContain("Not confirmed: A job is lost");
});
