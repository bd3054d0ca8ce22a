// A decoy has the symptom of a well-known bug, but another cause. The search must show the symptom, and not print that bug's advice.
import { resolve } from "node:path";
import { expect, test, vi } from "vitest";
import { folderForTest, startHarness } from "../support/run-harness.ts";

const LEFT_BY_RELEASE = "liveness: left by a release";
const LEFT_BY_ACQUIRE = "liveness: left by a refusal";

async function expectSilence(lock, symptom, wrongAdvice) {
  const args = ["explore", ...lock, "--seed", "1", "--time", "1ms", "--cores", "1", "--json"];
  const { defects, findings, suspicions } = JSON.parse((await startHarness(args, folderForTest())).stdout);
  const failing = defects.filter(({ inherent }) => !inherent);
  expect([...failing, ...suspicions].map(({ tag }) => tag)).toContain(symptom);
  const diagnoses = failing.map((defect) => findings[defect.findings[0]].diagnosis);
  expect(JSON.stringify([diagnoses, suspicions.map(({ fix }) => fix)])).not.toMatch(wrongAdvice);
}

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
  ["renewal stops after three times", "renewal: ran out", /after an error|Catch errors|monotonic/],
  ["statistics read the key after the release", "hygiene: renewal after release", /Stop the timer/],
  ["database depends on the process", "exclusion: broken promise", /Derive the key|answers OK/],
  ["job also runs as a warm-up", "hygiene: job called twice", /Redis errors/],
  ["process remembers that it holds the lock", "exclusion: broken promise", /same owner token|new random token/],
  ["constant value, and a refusal counts as OK", "validity: another's key", /treated the second job/],
  ["impatient waiter overwrites a timestamp", "ownership: replaced", /wall.clock|Let Redis expire/],
  ["only the newest job is renewed", "renewal: ran out", /separate timer|third of the TTL/],
  ["only the first job is renewed", "renewal: ran out", /One error|start a new one/],
  ["release watches the next holder", "hang: release", /retry/],
  ["long back-off after a timeout", "hang: acquire", /kept Redis from answering|retry/i],
  ["logging throws before the release script", LEFT_BY_RELEASE, /one Lua script|key and token that acquire/],
  ["SET NX GET is misread", LEFT_BY_ACQUIRE, /writes the key even if|in one step/],
  ["statistics are not awaited", "hygiene: unplanned exit", /timers and callbacks/],
  ["random token is in a second key", "ownership: deleted", /new random token/],
  ["TTL is set again after the grant", "ownership: extended", /without a TTL|with one command/],
  ["refused script extends the holder's key", "ownership: extended", /with one command/],
  ["logs the holder, then a script deletes any token", "ownership: deleted", /separate command|one step|Lua script/],
  ["script is loaded again, but not run", "hygiene: forgotten script", /did not resend|with EVAL\./],
  ["circuit breaker never closes", "liveness: no grant", /Reconnect/],
  ["checks first, then a script always answers OK", "validity: another's key", /lacks NX|in one step/],
  ["TTL is at least 20 minutes", "validity: long lease", /the TTL in the right unit/],
  ["PEXPIRE gets microseconds", "renewal: wrong unit", /command that takes seconds|Renew with PEXPIRE/],
  ["cool-down writes the key again", "hygiene: renewal after release", /renew|timer|pending/i],
  ["renewal pauses after an error", "renewal: stopped by an error", /third of the TTL/],
  ["PEXPIRE has the option NX", "renewal: ran out", /Reset the key's full TTL/],
  ["renewals wait in a local queue", "renewal: ran out", /third of the TTL|Stop the timer/],
  ["watchdog has no delay", "exclusion: released early", /return await/],
  ["key contains the process id", "exclusion: broken promise", /host name/],
  ["measures the acquire, but sets a short TTL", "validity: short lease", /how long acquire takes/],
  ["each attempt has a deadline in seconds", "exclusion: broken promise", /before waiting|recompute/],
  ["node-redis lock waits for ever after an error", "hang: acquire", /node-redis|not at fault/],
  ["sorted keys, then waits for other waiters", "liveness: deadlock", /no fixed order|sorted order/],
  ["sorted keys, and the first is renewed too briefly", "exclusion: broken promise", /waited for another|sorted order/],
])("decoy: %s", async (decoy, symptom, wrongAdvice) => {
  const call = `withLock(name, ttlMs, work, "${decoy}")`;
  await expectSilence(["--lock", resolve("test/fixtures/locks/decoys.mjs"), "--call", call], symptom, wrongAdvice);
});

test.each([
  ["counter-wraps-near-the-time", "fencing: token went backwards", /clock|timestamp/],
  ["statistics-counter-expires", "fencing: token went backwards", /TTL|separate step/],
  ["every-refusal-means-done", "lost work: never executed", /Mark the job as done/],
  ["deadline-timer-is-not-cleared", "hygiene: lost after release", /Stop the renewal/],
  ["clean-up-has-another-token", "orphan lock: left after a refusal", /on every server/],
  ["one-server-is-listed-twice", "validity: no majority", /Count only the servers/],
])("decoy: %s", async (decoy, symptom, wrongAdvice) => {
  const lock = ["--lock", resolve("test/fixtures/locks/adapter-decoys.mjs")];
  vi.stubEnv("DECOY", decoy);
  await expectSilence(lock, symptom, wrongAdvice);
});
