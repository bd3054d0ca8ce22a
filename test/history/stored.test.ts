import { appendFileSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import type { HistoryEvent } from "../../harness/contracts/history.ts";
import { UsageError } from "../../harness/core/errors.ts";
import { readHistoryOfAnyVersion } from "../../harness/results/migrate/history.ts";

let folder: string;
beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), "holdfast-history-"));
});
afterEach(() => rmSync(folder, { recursive: true, force: true }));

const header = {
  schema: "harness.history/1",
  runId: "r1",
  startedAt: "2026-01-01T00:00:00.000Z",
  startedAtMonotonicNs: "123",
};
const event = (atNs: number, over: Partial<HistoryEvent> = {}): HistoryEvent => ({
  atNs,
  round: 1,
  arm: "set-nx",
  op: "lost",
  phase: "info",
  worker: 1,
  ...over,
});
const lines = (...values: unknown[]) => values.map((value) => `${JSON.stringify(value)}\n`).join("");
const store = (text: string) => writeFileSync(join(folder, "history.ndjson"), text);

test("reading a history returns its header, and its events grouped by round and lock in time order", async () => {
  store(lines(header, event(5, { arm: "none" }), event(9), event(7), event(11, { round: 2 }), event(6, { round: 0 })));
  const stored = await readHistoryOfAnyVersion(folder);
  expect(stored.header).toEqual(header);
  expect(stored).toMatchObject({ merged: true, torn: [], events: 5 });
  expect(stored.armRounds.map(({ round, arm, events }) => [round, arm, events.map(({ atNs }) => atNs)])).toEqual([
    [1, "none", [5]],
    [1, "set-nx", [7, 9]],
    [2, "set-nx", [11]],
  ]);
});

test("a fault's effects are inferred from its name and parameters in older histories", async () => {
  const fault = (detail: Record<string, unknown>) =>
    event(5, { op: "fault", detail: { id: "f1", target: "node:1", action: "inject", ...detail } });
  const kept = { clock: { of: "worker" } };
  store(
    lines(
      header,
      fault({ name: "redis-kill", params: { emptied: "yes" } }),
      fault({ name: "redis-kill", params: { emptied: "no" } }),
      fault({ name: "failover", params: {}, action: "observed" }),
      fault({ name: "not known here, but it says what it does", effects: kept }),
    ),
  );
  const { armRounds } = await readHistoryOfAnyVersion(folder);
  expect(armRounds[0]?.events.map(({ detail }) => detail?.effects)).toEqual([
    { server: "gone", takesKeys: "amnesia" },
    { server: "gone" },
    { server: "gone", takesKeys: "failover" },
    kept,
  ]);
  store(lines(header, fault({ name: "earthquake", params: {} })));
  await expect(readHistoryOfAnyVersion(folder)).rejects.toThrow(
    /names the fault "earthquake", which this version does not/,
  );
});

test("reading a history skips and reports a truncated last line, but accepts a complete one without a newline", async () => {
  store(`${lines(header, event(1))}{"atNs":2,"rou`);
  const stored = await readHistoryOfAnyVersion(folder);
  expect(stored.events).toBe(1);
  expect(stored.torn).toEqual([{ file: join(folder, "history.ndjson"), line: 3, text: '{"atNs":2,"rou' }]);
  store(lines(header, event(1), event(2)).trimEnd());
  expect(await readHistoryOfAnyVersion(folder)).toMatchObject({ events: 2, torn: [] });
});

test("invalid JSON or an invalid event in a history is reported with file, line and field", async () => {
  store(`${lines(header, event(1))}{"atNs":\n${lines(event(3))}`);
  await expect(readHistoryOfAnyVersion(folder)).rejects.toThrow(/history\.ndjson cannot be read: line 3: /);
  store(lines(header, event(1), { ...event(2), phase: "maybe" }));
  await expect(readHistoryOfAnyVersion(folder)).rejects.toThrow(
    /history\.ndjson cannot be read: line 3: phase is "maybe", not invoke, ok, fail or info/,
  );
  await expect(readHistoryOfAnyVersion(folder)).rejects.toBeInstanceOf(UsageError);
});

test("a history with a newer schema is rejected with advice on which version to use", async () => {
  store(lines({ ...header, schema: "harness.history/2" }));
  await expect(readHistoryOfAnyVersion(folder)).rejects.toThrow(/Use the version of Holdfast that wrote it/);
});

test("an interrupted run is read from its per-process journals, even if they have truncated lines", async () => {
  mkdirSync(join(folder, "journals"));
  writeFileSync(join(folder, "journals", "worker-1.1.ndjson"), lines(event(1), event(4)));
  writeFileSync(join(folder, "journals", "worker-2.1.ndjson"), lines(event(2), event(3)));
  appendFileSync(join(folder, "journals", "worker-1.1.ndjson"), '{"atNs":5,"roun\n{"atNs"');
  const stored = await readHistoryOfAnyVersion(folder);
  expect(stored.merged).toBe(false);
  expect(stored.armRounds[0]?.events.map(({ atNs }) => atNs)).toEqual([1, 2, 3, 4]);
  expect(stored.torn.map(({ line }) => line)).toEqual([3, 4]);
});

test("reading a folder without a history fails with the names of the expected files", async () => {
  await expect(readHistoryOfAnyVersion(folder)).rejects.toThrow(/neither history\.ndjson nor journals/);
});

test("history lines with non-ASCII text, or longer than the read buffer, are read intact", async () => {
  const long = "ä€😀".repeat(1_000_000);
  store(lines(header, event(1, { error: long }), event(2, { error: "kurz – ß" })));
  const stored = await readHistoryOfAnyVersion(folder);
  expect(stored.armRounds[0]?.events.map(({ error }) => error)).toEqual([long, "kurz – ß"]);
});
