// A decoy has the symptom of a well-known sync bug, but another cause. The finding must not print that bug's cause or fix.
import { expect, test } from "vitest";
import { diagnose } from "../../harness/converge/oracles/diagnosis.ts";
import { search } from "../fixtures/converge/search-fixture.ts";

const describeCauses = ({ causes, crdt }) =>
  causes.map((failure) => Object.values(diagnose(failure, crdt.regionIds) ?? {}).join(" "));

test.each([
  ["encoded notes behind a wrong cursor", /^/, /never sent|never left/],
  ["cursor from the wall clock", /requires clock skew/, /hybrid logical clock/],
  ["edit is not queued while syncing", /Queue an edit even while a sync runs/, /Retry an upload/],
  ["upload only once, before the file exists", /Retry an upload/, /refused/],
  ["cached settings beside a wrong cursor", /no message that reaches/i, /Break ties|Cache-Control/],
  ["known notes are skipped", /never shows it/, /Break ties/],
  ["server rejects a batch with two edits", /refused \(Bad Request\)/, /sign in|Retry an upload/],
  ["day counter overflows", /requires a long absence/, /tombstones/],
  ["conditional upload without a merge", /never shows it|no message that reaches/i, /Break ties|If-Match|is refused/],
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
