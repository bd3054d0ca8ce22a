// @module-tag long
// @module-tag build

// A decoy has the symptom of a well-known sync bug, but another cause. The snapshot lists the rules that fire for it,
// and the event without which it passes. Before you update it, read the decoy: each cause must be true of it, and each
// fix must be one that it lacks.
import { join } from "node:path";
import { expect, test } from "vitest";
import { diagnose } from "../../harness/converge/oracles/diagnosis.ts";
import { search } from "../fixtures/converge/search-fixture.ts";
import { folderForTest } from "../support/run-harness.ts";

async function expectRules(fixture, decoy, plan) {
  const logFile = fixture === "adapter-decoys" && { file: join(folderForTest(), "log") };
  const { causes, crdt } = await search(fixture, decoy && { decoy, ...logFile }, plan);
  const rules = causes.map((failure) => {
    const { cause, fix } = diagnose(failure, crdt.regionIds) ?? {};
    const passes = failure.contrast && `passes without ${failure.contrast.event}`;
    return [failure.oracle, passes, cause?.replace(/\S*\d\S*/g, "#"), fix].filter(Boolean).join(" | ");
  });
  expect(rules).not.toEqual([]);
  expect(rules.sort()).toMatchSnapshot();
}

test.each([
  "encoded notes behind a wrong cursor",
  "cursor from the wall clock",
  "edit is not queued while syncing",
  "upload only once, before the file exists",
  "cached settings beside a wrong cursor",
  "known notes are skipped",
  "server rejects a batch with two edits",
  "day counter overflows",
  "conditional upload without a merge",
  "upload skips edits from before the last reply",
  "every failed upload is discarded",
  "an error response discards the batch",
  "edit during a sync gets an old version",
])("decoy: %s", (decoy) => expectRules("decoys", decoy, { schedules: 28, ops: 12 }));

test("decoy: a duplicate of an idempotent request undoes a later write", () =>
  expectRules("decoy-register", undefined, { schedules: 400 }));

const LONG = { schedules: 40, ops: 60 };

test.each([
  ["load drops another replica's save", { ops: 20, copies: true }],
  ["save changes the replica", { ops: 20 }],
  ["every second message clears the value", { ops: 20 }],
  ["the view keeps the replica's own write", { ops: 20 }],
  ["large increments are ignored", { ops: 20 }],
  ["the queue of calls drops a waiting message", { ...LONG, overlap: true, schedules: 200 }],
  ["stamp() reads a cache that starts empty", LONG],
  ["old messages expire", LONG],
  ["save hides the original's value", { ...LONG, oracles: "all" }],
  ["the view shows a tombstone", LONG],
  ["exact versions, and the last arrival wins", LONG],
  ["a log file outlives the schedule", LONG],
])("decoy: %s", (decoy, plan) => expectRules("adapter-decoys", decoy, plan));

test.each([
  "merge mutates another field",
  "view of a document is cached",
  "loadServer ignores the save",
  "restored server is read-only",
  "a conflict drops the field",
])("decoy: %s", (decoy) => expectRules("state-decoys", decoy, { ops: 20 }));

test.each([
  "a waiting message is buffered twice",
  "cursor has a thousands separator",
  "view shows one note for each position",
  "rejected message is applied later without its text",
  "history is sorted by the displayed time",
])("decoy: %s", (decoy) => expectRules("state-decoys", decoy, { schedules: 100, ops: 12 }));
