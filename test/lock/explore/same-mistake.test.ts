import { expect, test } from "vitest";
import type { Finding } from "../../../harness/contracts/check.ts";
import type { HistoryEvent } from "../../../harness/contracts/history.ts";
import {
  type FindingGroup,
  isCoveredByDefect,
  isSymptomOfSameBug,
} from "../../../harness/lock/explore/same-mistake.ts";
import type { Schedule } from "../../../harness/lock/explore/schedule.ts";
import { command, keyspace } from "../checks/hand-written.ts";

/** Builds a group of findings. @param tags the findings' tags, with the root cause first */
function seen(
  tags: string[],
  faults: string[],
  settings: Partial<Schedule> = {},
  events: HistoryEvent[] = [],
): FindingGroup {
  const findings = tags.map((tag): Finding => {
    const [check = "", kind = ""] = tag.split(": ");
    return { check, class: kind, arm: "set-nx", count: 1, message: "", evidence: events };
  });
  const planned = faults.map((name) => ({ name }));
  const schedule = { workers: 2, jobs: [], faults: planned, seed: 0, ...settings };
  return { tag: tags[0]!, findings, schedule };
}

const TWO_HOLDERS = "exclusion: broken promise";

test("granting a lock after a Redis error and ceasing to renew after one are reported as separate bugs", () => {
  const known = seen(["validity: no key", TWO_HOLDERS], ["error-reply"]);
  expect(isSymptomOfSameBug(seen(["validity: another's key", TWO_HOLDERS], ["redis-oom"]), known)).toBe(true);
  expect(isSymptomOfSameBug(seen(["validity: no OK", TWO_HOLDERS], ["redis-oom"]), known)).toBe(true);
  expect(isSymptomOfSameBug(seen(["validity: another's key"], ["redis-pause"], { commandTimeoutMs: 50 }), known)).toBe(
    true,
  );
  expect(isSymptomOfSameBug(seen([TWO_HOLDERS], ["error-reply"]), known)).toBe(false);
  expect(isSymptomOfSameBug(seen(["validity: no majority", TWO_HOLDERS], ["partition"]), known)).toBe(true);
});

test("once the search has found that a worker's jobs share one token, it blames that bug only for failures in schedules with concurrent jobs", () => {
  const known = seen(["exclusion: same holder"], [], { concurrency: 3 });
  expect(isSymptomOfSameBug(seen(["exclusion: released early"], ["worker-stop"], { concurrency: 3 }), known)).toBe(
    true,
  );
  expect(isSymptomOfSameBug(seen(["exclusion: released early"], []), known)).toBe(false);
  expect(isSymptomOfSameBug(seen(["ownership: deleted"], [], { concurrency: 3 }), known)).toBe(true);
  expect(isSymptomOfSameBug(seen(["ownership: deleted"], ["delay-request"]), known)).toBe(false);
  const long = { concurrency: 3, jobs: [{ key: "k1", atMs: 0, forMs: 3_000 }] };
  expect(isSymptomOfSameBug(seen(["exclusion: released early"], [], long), known)).toBe(true);
  expect(isSymptomOfSameBug(seen([TWO_HOLDERS], ["partition"], long), known)).toBe(false);
});

const beginningWith = (beganWith: string | undefined, group: FindingGroup): FindingGroup => ({
  ...group,
  findings: group.findings.map((finding) => ({ ...finding, beganWith })),
});

test.each([
  ["ownership: replaced", "ownership: replaced", true],
  ["ownership: deleted", "ownership: deleted", true],
  ["validity: no key", "validity: another's key", true],
  ["ownership: deleted", "ownership: replaced", false],
  [undefined, "ownership: replaced", false],
])("two holders after %s belong to the defect %s: %s", (beganWith, tag, isSame) => {
  const overlap = beginningWith(beganWith, seen([TWO_HOLDERS], ["redis-pause"]));
  expect(isSymptomOfSameBug(overlap, seen([tag], ["delay-request"]))).toBe(isSame);
});

test("a defect hides only the warnings about its own mistake", () => {
  const unguarded = (verb: string) => beginningWith(`ownership: ${verb}`, seen(["ownership: unguarded"], []));
  expect(isCoveredByDefect(unguarded("deleted"), seen(["ownership: deleted"], []))).toBe(true);
  expect(isCoveredByDefect(unguarded("extended"), seen(["ownership: deleted"], []))).toBe(false);
  expect(isCoveredByDefect(seen(["renewal: growing lease"], []), seen(["renewal: ran out"], []))).toBe(false);
  expect(isCoveredByDefect(seen(["renewal: not resumed"], []), seen(["renewal: ran out"], []))).toBe(true);
});

test("once the search has found an early release, it blames that bug for a deleted key or a job's unhandled error, but not for an expired key or a Redis error", () => {
  const known = seen(["exclusion: released early"], []);
  expect(isSymptomOfSameBug(seen([TWO_HOLDERS], ["worker-kill"], {}, [command(5, "DEL k1")]), known)).toBe(true);
  expect(isSymptomOfSameBug(seen([TWO_HOLDERS], ["worker-kill"], {}, [command(5, "SET k1 a NX")]), known)).toBe(false);
  expect(isSymptomOfSameBug(seen(["hygiene: unplanned exit"], [], { jobsThrow: true }), known)).toBe(true);
  expect(isSymptomOfSameBug(seen(["hygiene: unplanned exit"], ["error-reply"]), known)).toBe(false);
});

test("a release that deletes other holders' keys explains an overlap of two jobs of one worker, if nothing else does", () => {
  const known = seen(["ownership: deleted"], []);
  const overlapOf = (...workers) =>
    seen(
      [TWO_HOLDERS],
      ["redis-pause"],
      { concurrency: 3 },
      workers.map((worker) => ({ atNs: 1, op: "acquire", worker })),
    );
  expect(isSymptomOfSameBug(overlapOf(1, 1), known)).toBe(true);
  expect(isSymptomOfSameBug(overlapOf(1, 2), known)).toBe(false);
  const diagnosed = overlapOf(1, 1);
  diagnosed.findings[0].diagnosis = { cause: "The jobs used different keys." };
  expect(isSymptomOfSameBug(diagnosed, known)).toBe(false);
});

test("a known bug that stops renewals is blamed for an expired key only in schedules with the condition that triggers it", () => {
  const expired = (settings: Partial<Schedule>) =>
    seen([TWO_HOLDERS], ["worker-kill"], settings, [keyspace(5, "expired")]);
  const known = seen(["renewal: ran out", TWO_HOLDERS], [], { concurrency: 3 });
  expect(isSymptomOfSameBug(expired({ concurrency: 3 }), known)).toBe(true);
  expect(isSymptomOfSameBug(expired({}), known)).toBe(false);
  expect(isSymptomOfSameBug(expired({}), seen(["renewal: ran out", TWO_HOLDERS], []))).toBe(true);
  expect(isSymptomOfSameBug(seen([TWO_HOLDERS], [], { concurrency: 3 }, [command(5, "DEL k1")]), known)).toBe(false);
});

test("a renewal timer that outlives a failed release explains both the leftover key and the leaked timer", () => {
  const known = seen(["orphan lock: renewed after a failed release"], ["error-reply"]);
  for (const tag of ["liveness: left by a release", "lost work: never executed", "hygiene: leftovers"])
    expect(isSymptomOfSameBug(seen([tag], ["redis-pause"]), known)).toBe(true);
  expect(isSymptomOfSameBug(seen(["hygiene: leftovers"], []), known)).toBe(false);
});

test("lock calls that hang on unreachable servers are reported as one bug, and a call that hangs on a dead holder as another", () => {
  const release = seen(["hang: release"], ["partition"]);
  expect(isSymptomOfSameBug(release, seen(["hang: acquire"], ["redis-pause"]))).toBe(true);
  expect(isSymptomOfSameBug(release, seen(["hang: acquire"], ["worker-kill"]))).toBe(false);
});

test("the lock search does not attribute a failure in a fault-free schedule to an earlier bug that needs a fault", () => {
  const known = seen(["orphan lock: no TTL"], ["worker-kill"]);
  expect(isSymptomOfSameBug(seen(["liveness: left by a release"], ["error-reply"]), known)).toBe(true);
  expect(isSymptomOfSameBug(seen(["liveness: left by a release"], []), known)).toBe(false);
});

test("once the search has found a clock bug, it blames that bug for failures after a clock jump, except fencing errors, hangs and crashes", () => {
  const known = seen(["exclusion: worker's clock"], ["worker-clock"]);
  expect(isSymptomOfSameBug(seen([TWO_HOLDERS], ["reset", "worker-clock"]), known)).toBe(true);
  for (const tag of ["fencing: worker's clock", "hang: acquire", "hygiene: unplanned exit"])
    expect(isSymptomOfSameBug(seen([tag], ["worker-clock"]), known)).toBe(false);
});

test("an ownership violation without a clock fault is not attributed to a clock bug", () => {
  const known = seen(["exclusion: worker's clock", "ownership: deleted"], ["worker-clock"]);
  const thefts = ["worker-clock", "delay-request"].map((name) => seen(["ownership: deleted"], [name]));
  expect(thefts.map((theft) => isSymptomOfSameBug(theft, known))).toEqual([true, false]);
});

test("a known early-release bug is blamed for an UNLINK too, but not for a crash after a Redis error", () => {
  const known = seen(["exclusion: released early"], []);
  const events = [keyspace(1, "expired"), { atNs: 2 }, command(5, "UNLINK k1")];
  expect(isSymptomOfSameBug(seen([TWO_HOLDERS], [], {}, events), known)).toBe(true);
  expect(isSymptomOfSameBug(seen(["ownership: deleted"], [], {}, events), known)).toBe(false);
  for (const name of ["redis-oom", "reset", "redis-restart", "redis-kill"])
    expect(isSymptomOfSameBug(seen(["hygiene: unplanned exit"], [name]), known)).toBe(false);
  expect(isSymptomOfSameBug(seen(["hygiene: unplanned exit"], [], { commandTimeoutMs: 50 }), known)).toBe(false);
});

test("the lock search attributes a lost job to an earlier bug that needs no fault, even if its schedule also has an unrelated warning", () => {
  const beside = seen(["liveness: left by a refusal", "lost work: never executed"], ["reset"]);
  beside.findings[0].kind = "warning";
  const tags = ["renewal: ran out", "lost work: never executed"];
  expect([[], ["reset"]].map((faults) => isSymptomOfSameBug(beside, seen(tags, faults)))).toEqual([true, false]);
});

test("a client library's defect is not merged into a lock that fails open", () => {
  const known = seen(["validity: no key", TWO_HOLDERS], ["error-reply"]);
  const ofClient = seen(["hang: replies out of step", "validity: no key", TWO_HOLDERS], ["lose-reply"]);
  expect(isSymptomOfSameBug(ofClient, known)).toBe(false);
});
