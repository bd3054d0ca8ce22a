// @module-tag long
// @module-tag build

// Files, delayed jobs, GET requests and webhooks are effects. test/app/unseen-effects-rare-cases.test.ts has
// the crashes and the rarer cases.
import { expect, test } from "vitest";
import { runSideEffects } from "../support/run-worker-test.ts";

test("a redelivery that adds to a text file, a counter in JSON and an SQLite table fails, and names the files", async () => {
  const { exitCode, text } = await runSideEffects("appends counts inserts", "redeliver", "--bail");
  expect(exitCode, text).toBe(1);
  for (const file of ["refunds.csv", "totals.json", ".state/books.db"]) expect(text).toContain(`+ file ${file}:`);
  expect(text).toContain("Fix: Write one file for each job");
});

test("logs, idempotent writes, a delayed job with an id, and a GET that reads pass without any option", async () => {
  const { exitCode, text } = await runSideEffects("logs overwrites insertsOnce remindsOnce reads", "redeliver");
  expect(exitCode, text).toBe(0);
  expect(text).toContain("Not counted: GET rates.example/latest and file output.ndjson.");
  expect(text.match(/output\.ndjson/g)).toHaveLength(1);
});

test("work whose repeat only its author can judge makes the run UNKNOWN, with the options that settle it", async () => {
  const { exitCode, text } = await runSideEffects("reminds spends appendsBytes texts", "redeliver");
  expect(exitCode, text).toBe(2);
  for (const fact of [
    "harmless=delayed job reminder",
    "harmless=write to Redis spent:*",
    "harmless=write to file archive.bin",
    "read=GET sms.example/message",
  ])
    expect(text).toContain(`--assume '${fact}'`);
});
