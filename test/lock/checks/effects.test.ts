import { expect, test } from "vitest";
import type { HistoryEvent } from "../../../harness/contracts/history.ts";
import { indexRoundEvents } from "../../../harness/history/round-index.ts";
import { findConflictingDocuments } from "../../../harness/lock/checks/effects.ts";
import { runOf, witnessed } from "./hand-written.ts";

const row = (atMs: number, id: string, document: string, value: number, outcome = "accepted") =>
  witnessed(atMs, id, { outcome, detail: { document, value } });
const rows = (events: HistoryEvent[]) => findConflictingDocuments(indexRoundEvents(runOf(events).armRounds[0]!));

test("a row that a duplicate job wrote twice with the same value does not count as corrupted", () => {
  expect(
    rows([row(1, "j1/1@1.1", "row j1", 7), row(2, "j1/2@2.1", "row j1", 7), row(3, "j2/1@1.1", "row j2", 8)]),
  ).toEqual([]);
});

test("a row counts as corrupted if it is rewritten with a different value, unless a fencing token rejected that write", () => {
  const first = row(1, "j1/1@1.1", "row j1", 7);
  expect(rows([first, row(2, "j1/2@2.1", "row j1", 9)])).toEqual(["row j1"]);
  expect(rows([first, row(2, "j1/2@2.1", "row j1", 9, "fenced")])).toEqual([]);
});
