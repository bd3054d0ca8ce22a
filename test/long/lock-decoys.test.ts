// A decoy has the symptom of a well-known bug, but another cause. The search must show the symptom, and not print that bug's advice.
import { resolve } from "node:path";
import { expect, test } from "vitest";
import { folderForTest, startHarness } from "../support/run-harness.ts";

const LEFT_BY_RELEASE = "liveness: left by a release";
const LEFT_BY_ACQUIRE = "liveness: left by a refusal";

test.each([
  ["finally skips the release after an error", LEFT_BY_RELEASE, /in a `finally`/],
  ["release goes to a closed client", LEFT_BY_RELEASE, /key, token and database|return early|every path/],
  ["release script compares the wrong argument", LEFT_BY_RELEASE, /key and token that acquire used|every path/],
  ["concurrent releases are merged", LEFT_BY_RELEASE, /acquisition's token in/],
  ["new tokens share a variable", "ownership: deleted", /new random token|every path/],
  ["watchdog releases a running job", "exclusion: released early", /return await|Catch errors/],
  ["script deletes any token", "ownership: deleted", /Lua script|new random token/],
  ["waiter breaks the lock", "ownership: deleted", /Compare the token|return await/],
  ["poll misreads its OK", LEFT_BY_ACQUIRE, /was retried/],
  ["poll with a new token discards its first key", LEFT_BY_ACQUIRE, /was retried|contains your token/],
  ["timed-out waiter stays in the queue", "orphan lock: taken after giving up", /was retried|pending/],
  ["one attempt waits in a local queue", "orphan lock: taken after giving up", /retr(ies|ying)/],
  ["script always answers OK", "validity: another's key", /answers OK/],
  ["waiter sleeps for the TTL in seconds", "hang: acquire", /a timeout/],
  ["PERSIST after the grant", "orphan lock: no TTL", /with one command/],
  ["renewal backs off", "renewal: growing lease", /adding to it|third of the TTL|takes seconds/],
  ["renewal flag survives a caught error", "renewal: stopped by an error", /Catch errors/],
  ["renewal has another token", "exclusion: broken promise", /third of the TTL/],
  ["renewal stops after three times", "renewal: ran out", /after an error|Catch errors/],
  ["statistics read the key after the release", "hygiene: renewal after release", /Stop the timer/],
  ["database depends on the process", "exclusion: broken promise", /Derive the key|answers OK/],
  ["job also runs as a warm-up", "hygiene: job called twice", /Redis errors/],
])("decoy: %s", async (decoy, symptom, wrongAdvice) => {
  const lock = [
    "--lock",
    resolve("test/fixtures/locks/decoys.mjs"),
    "--call",
    `withLock(name, ttlMs, work, "${decoy}")`,
  ];
  const args = ["explore", ...lock, "--seed", "1", "--time", "1ms", "--cores", "1", "--json"];
  const { defects, findings, suspicions } = JSON.parse((await startHarness(args, folderForTest())).stdout);
  const failing = defects.filter(({ inherent }) => !inherent);
  expect([...failing, ...suspicions].map(({ tag }) => tag)).toContain(symptom);
  const diagnoses = failing.map((defect) => findings[defect.findings[0]].diagnosis);
  expect(JSON.stringify([diagnoses, suspicions.map(({ fix }) => fix)])).not.toMatch(wrongAdvice);
});
