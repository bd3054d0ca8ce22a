// A decoy has the symptom of a well-known sync bug, but another cause. The finding must not print that bug's cause or fix.
import { join } from "node:path";
import { expect, test } from "vitest";
import { diagnose } from "../../harness/converge/oracles/diagnosis.ts";
import { search } from "../fixtures/converge/search-fixture.ts";
import { folderForTest } from "../support/run-harness.ts";

const describeCauses = ({ causes, crdt }) =>
  causes.map((failure) => Object.values(diagnose(failure, crdt.regionIds) ?? {}).join(" "));

test.each([
  ["encoded notes behind a wrong cursor", /^/, /never sent|never left/],
  ["cursor from the wall clock", /requires clock skew/, /hybrid logical clock/],
  ["edit is not queued while syncing", /waiting for a reply, and never sent it/, /Retry an upload/],
  ["upload only once, before the file exists", /Retry an upload/, /refused/],
  ["cached settings beside a wrong cursor", /no message that reaches/i, /Break ties|Cache-Control/],
  ["known notes are skipped", /never shows it/, /Break ties/],
  ["server rejects a batch with two edits", /refused \(Bad Request\)/, /sign in|Retry an upload/],
  ["day counter overflows", /requires a long absence/, /tombstones/],
  ["conditional upload without a merge", /never shows it|no message that reaches/i, /Break ties|If-Match|is refused/],
  ["upload skips edits from before the last reply", /waiting for a reply, and never sent it/, /Queue an edit/],
  ["every failed upload is discarded", /requires a lost message/, /503/],
  ["an error response discards the batch", /503 response, but not with a network error/, /response\.ok/],
])("decoy: %s", async (decoy, symptom, wrongAdvice) => {
  const causes = describeCauses(await search("decoys", { decoy }, { schedules: 28, ops: 12 }));
  expect(causes[0]).toMatch(symptom);
  expect(causes.join()).not.toMatch(wrongAdvice);
  if (decoy.startsWith("upload only once")) expect(causes).toHaveLength(1);
});

test("decoy: a duplicate of an idempotent request undoes a later write", async () => {
  const causes = describeCauses(await search("decoy-register", {}, { schedules: 400 }));
  expect(causes).toContainEqual(expect.stringMatching(/arrives twice.* request id/));
});

test.each([
  ["load drops another replica's save", "LOST-UPDATE", /take the author/, { copies: true }],
  ["save changes the replica", "LOST-UPDATE", /no merge, message or save/],
  ["every second message clears the value", "LOST-UPDATE", /idempotent/],
  ["the view keeps the replica's own write", "DIVERGED", /Break ties|winner depends/],
  ["large increments are ignored", "LOST-UPDATE", /32/],
  ["merge mutates another field", "DIVERGED", /mutates the replica/],
  ["view of a document is cached", "DIVERGED", /Keep all shared data/],
  ["loadServer ignores the save", "DIVERGED", /Acknowledge a write/],
  ["restored server is read-only", "DIVERGED", /resend/],
  ["a conflict drops the field", "CONCURRENT-LOSS", /deleted row/],
])("decoy: %s", async (decoy, oracle, wrongAdvice, plan = {}) => {
  const isAdapter = /^(load |save|every|the view|large)/.test(decoy);
  const run = await search(isAdapter ? "adapter-decoys" : "state-decoys", { decoy }, { ops: 20, ...plan });
  expect(run.causes.map((failure) => failure.oracle)).toContain(oracle);
  expect(describeCauses(run).join()).not.toMatch(wrongAdvice);
});

const ADAPTER = ["adapter-decoys", { schedules: 40, ops: 60 }];
const STATE = ["state-decoys", { schedules: 100, ops: 12 }];

test.each([
  [
    "the queue of calls drops a waiting message",
    ADAPTER,
    /two calls overlap/,
    /Do not await|serialize/,
    { overlap: true, schedules: 200 },
  ],
  ["stamp() reads a cache that starts empty", ADAPTER, /clock is behind/, /Save the last timestamp/],
  [
    "old messages expire",
    ADAPTER,
    /only after a wall clock has jumped/,
    /(?<!too far ahead, make it )return "CLOCK_DRIFT"/,
  ],
  ["save hides the original's value", ADAPTER, /saved and loaded/, /restore the whole/, { oracles: "all" }],
  ["the view shows a tombstone", ADAPTER, /no replica wrote/, /(?<!default value, )declare/],
  ["exact versions, and the last arrival wins", ADAPTER, /because version\(\)/, /Make version/],
  ["a log file outlives the schedule", ADAPTER, /NOT-REPEATABLE/, /`context`|in the module/],
  ["a waiting message is buffered twice", STATE, /arrives twice/, /already applied/],
  ["cursor has a thousands separator", STATE, /large backlog/, /page size/],
  ["view shows one note for each position", STATE, /one of them was lost/, /Merge concurrent/],
  ["rejected message is applied later without its text", STATE, /rejected a message/, /apply it later/],
  ["history is sorted by the displayed time", STATE, /CALM-RUN.*clock skew/, /newer write lost|hybrid logical/],
  [
    "edit during a sync gets an old version",
    ["decoys", { schedules: 28, ops: 12 }],
    /sync was waiting/,
    /merge it with/,
  ],
])("decoy: %s", async (decoy, [fixture, plan], symptom, wrongAdvice, changes = {}) => {
  const { crdt } = await search(fixture, { decoy, file: join(folderForTest(), "log") }, { ...plan, ...changes });
  const texts = describeCauses({ causes: crdt.failures, crdt });
  const findings = crdt.failures.map(({ oracle, expected }, index) => `${oracle} ${expected} ${texts[index]}`);
  expect(findings).toContainEqual(expect.stringMatching(symptom));
  expect(texts.join()).not.toMatch(wrongAdvice);
});
