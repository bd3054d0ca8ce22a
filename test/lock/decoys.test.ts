// @module-tag long
// @module-tag build

// A decoy has the symptom of a well-known bug, but another cause. The snapshot lists the rules that fire for it, by
// their cause and fix. Before you update it, read the decoy: each cause must be true of it, and each fix must be one
// that it lacks.
import { expect, test, vi } from "vitest";
import { searchForDefects } from "../support/lock-search.ts";
import { lockFixture } from "../support/long-use.ts";

const LEFT_BY_RELEASE = "liveness: left by a release";
const LEFT_BY_ACQUIRE = "liveness: left by a refusal";

async function expectRules(lock, symptom) {
  const { defects, suspicions } = await searchForDefects(lock);
  expect([...defects, ...suspicions].map(({ tag }) => tag)).toContain(symptom);
  const rules = [
    ...defects.map(({ tag, findings }) => ({ tag, ...findings[0].diagnosis })),
    ...suspicions
      .filter(({ tag }) => tag === symptom)
      .map(({ tag, findings }) => ({ tag, fix: findings[0].diagnosis?.fix })),
  ].map(({ tag, cause, fix }) => [tag, cause?.replace(/\S*\d\S*/g, "#"), fix].filter(Boolean).join(" | "));
  expect(rules.sort()).toMatchSnapshot();
}

test.each([
  ["finally skips the release after an error", LEFT_BY_RELEASE],
  ["release goes to a closed client", LEFT_BY_RELEASE],
  ["release script compares the wrong argument", LEFT_BY_RELEASE],
  ["concurrent releases are merged", LEFT_BY_RELEASE],
  ["new tokens share a variable", "ownership: deleted"],
  ["watchdog releases a running job", "exclusion: released early"],
  ["script deletes any token", "ownership: deleted"],
  ["waiter breaks the lock", "ownership: deleted"],
  ["poll misreads its OK", LEFT_BY_ACQUIRE],
  ["poll with a new token discards its first key", LEFT_BY_ACQUIRE],
  ["timed-out waiter stays in the queue", "orphan lock: taken after giving up"],
  ["one attempt waits in a local queue", "orphan lock: taken after giving up"],
  ["script always answers OK", "validity: another's key"],
  ["waiter sleeps for the TTL in seconds", "hang: acquire"],
  ["PERSIST after the grant", "orphan lock: no TTL"],
  ["renewal backs off", "renewal: growing lease"],
  ["renewal flag survives a caught error", "renewal: stopped by an error"],
  ["renewal has another token", "exclusion: broken promise"],
  ["renewal stops after three times", "renewal: ran out"],
  ["statistics read the key after the release", "hygiene: renewal after release"],
  ["database depends on the process", "exclusion: broken promise"],
  ["job also runs as a warm-up", "hygiene: job called twice"],
  ["process remembers that it holds the lock", "exclusion: broken promise"],
  ["constant value, and a refusal counts as OK", "validity: another's key"],
  ["impatient waiter overwrites a timestamp", "ownership: replaced"],
  ["only the newest job is renewed", "renewal: ran out"],
  ["only the first job is renewed", "renewal: ran out"],
  ["release watches the next holder", "hang: release"],
  ["long back-off after a timeout", "hang: acquire"],
  ["logging throws before the release script", LEFT_BY_RELEASE],
  ["SET NX GET is misread", LEFT_BY_ACQUIRE],
  ["statistics are not awaited", "hygiene: unplanned exit"],
  ["random token is in a second key", "ownership: deleted"],
  ["TTL is set again after the grant", "ownership: extended"],
  ["refused script extends the holder's key", "ownership: extended"],
  ["logs the holder, then a script deletes any token", "ownership: deleted"],
  ["script is loaded again, but not run", "hygiene: forgotten script"],
  ["circuit breaker never closes", "liveness: no grant"],
  ["checks first, then a script always answers OK", "validity: another's key"],
  ["TTL is at least 20 minutes", "validity: long lease"],
  ["PEXPIRE gets microseconds", "renewal: wrong unit"],
  ["cool-down writes the key again", "hygiene: renewal after release"],
  ["renewal pauses after an error", "renewal: stopped by an error"],
  ["PEXPIRE has the option NX", "renewal: ran out"],
  ["renewals wait in a local queue", "renewal: ran out"],
  ["watchdog has no delay", "exclusion: released early"],
  ["key contains the process id", "exclusion: broken promise"],
  ["measures the acquire, but sets a short TTL", "validity: short lease"],
  ["each attempt has a deadline in seconds", "exclusion: broken promise"],
  ["node-redis lock waits for ever after an error", "hang: acquire"],
  ["sorted keys, then waits for other waiters", "liveness: deadlock"],
  ["sorted keys, and the first is renewed too briefly", "exclusion: broken promise"],
])("decoy: %s", async (decoy, symptom) => {
  await expectRules(lockFixture("decoys.mjs", `call=withLock(name, ttlMs, work, "${decoy}")`), symptom);
});

test.each([
  ["counter-wraps-near-the-time", "fencing: token went backwards"],
  ["statistics-counter-expires", "fencing: token went backwards"],
  ["every-refusal-means-done", "lost work: never executed"],
  ["deadline-timer-is-not-cleared", "hygiene: lost after release"],
  ["clean-up-has-another-token", "orphan lock: left after a refusal"],
  ["one-server-is-listed-twice", "validity: no majority"],
])("decoy: %s", async (decoy, symptom) => {
  vi.stubEnv("DECOY", decoy);
  // Holdfast reads an adapter's capabilities once for each set of options, and they differ between the decoys.
  await expectRules(lockFixture("adapter-decoys.mjs", `decoy=${decoy}`), symptom);
});
