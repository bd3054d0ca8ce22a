// @module-tag long
// @module-tag build

import { expect, test } from "vitest";
import { runSideEffects, runWorkerTest } from "../support/run-worker-test.ts";

test("a GET that is declared as an effect fails if a redelivery repeats it", async () => {
  const declared = ["--assume", "effect=GET sms.example/message"];
  const { exitCode, text } = await runSideEffects("texts", "redeliver", "--bail", ...declared);
  expect(exitCode, text).toBe(1);
  expect(text).toContain("sent GET sms.example/message once too often");
});

test("the declarations that an UNKNOWN run prints let it pass", async () => {
  const facts = ["harmless=delayed job reminder", "read=GET sms.example/message"];
  const declared = facts.flatMap((fact) => ["--assume", fact]);
  const { exitCode, text } = await runSideEffects("reminds texts", "redeliver", ...declared);
  expect(exitCode, text).toBe(0);
});

test("a sender that refuses private addresses reaches its stub", async () => {
  const { exitCode, text } = await runSideEffects("postsToPublicHost", "redeliver", "--bail");
  expect(exitCode, text).toBe(1);
  expect(text).toContain("sent POST customer.example/hook once too often");
});

test("a job that looks up a host and never calls it is UNKNOWN", async () => {
  const { exitCode, text } = await runSideEffects("looksUp", "redeliver");
  expect(exitCode, text).toBe(2);
  expect(text).toContain("The job looked up customer.example, but never called it.");
});

test("a receiver may drop repeats by their webhook-id", async () => {
  const declared = ["--assume", "idempotency-keys=customer.example"];
  const { exitCode, text } = await runSideEffects("postsWithId", "redeliver", ...declared);
  expect(exitCode, text).toBe(0);
});

test("a redelivery keeps the follow-up jobs that wait in the same queue", async () => {
  const { exitCode, text } = await runSideEffects("fansOut", "redeliver");
  expect(exitCode, text).toBe(0);
});

test.each([
  ["marksThenWrites", "file receipt-*.txt"],
  ["marksThenReminds", "delayed job reminder: not added"],
])("a crash after the marker of %s loses its work", async (steps, difference) => {
  const { exitCode, text } = await runSideEffects(steps, "worker-kill", "--bail");
  expect(exitCode, text).toBe(1);
  expect(text).toContain(difference);
});

test("idempotent files and a delayed job with an id survive every crash", async () => {
  const { exitCode, text } = await runSideEffects("logs overwrites insertsOnce remindsOnce", "worker-kill");
  expect(exitCode, text).toBe(0);
});

test.each([
  ["unlocked", "failed: repeated"],
  ["locked", "passed: once"],
])("two workers that claim one row together, %s: %s", async (mode, row) => {
  const { rows, text } = await runWorkerTest(
    ["--start", "node claims.mjs add {id}", "--postgres", "claims.sql", "--only-faults", "claim-race"],
    `node claims.mjs ${mode}`,
  );
  expect(rows, text).toEqual([row]);
  expect(text.includes("Fix: Add FOR UPDATE SKIP LOCKED")).toBe(mode === "unlocked");
});
