import { existsSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { registerSecret } from "../../harness/core/secrets.ts";
import { openJournal } from "../../harness/history/journal.ts";

let folder: string;
beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), "holdfast-journal-"));
});
afterEach(() => rmSync(folder, { recursive: true, force: true }));

const open = (more: { writeAfterMs?: number } = {}) =>
  openJournal({
    ...more,
    file: join(folder, "w1.ndjson"),
    startedAtMonotonicNs: String(process.hrtime.bigint()),
    round: 2,
    arm: "set-nx",
    worker: 1,
    incarnation: 3,
  });
const written = () =>
  readFileSync(join(folder, "w1.ndjson"), "utf8")
    .split("\n")
    .filter((line) => line !== "")
    .map((line) => JSON.parse(line));

test("each journal event records its round, lock, worker and timestamp", () => {
  const journal = open();
  journal.record({ op: "acquire", phase: "invoke", key: "k" });
  journal.flush();
  const [event] = written();
  expect(event).toMatchObject({ round: 2, arm: "set-nx", worker: 1, incarnation: 3, op: "acquire", key: "k" });
  expect(Number.isInteger(event.atNs)).toBe(true);
  journal.close();
});

test("the event journal redacts secrets in error messages", () => {
  registerSecret("hunter-2");
  const journal = open();
  journal.record({ op: "lost", phase: "info", error: "redis://:hunter-2@host is gone" });
  journal.flush();
  expect(written()).toMatchObject([{ error: "redis://:***@host is gone" }]);
  journal.close();
});

test("the event journal buffers entries until the end of the tick, unless it is flushed", async () => {
  const journal = open();
  journal.record({ op: "look", phase: "invoke" });
  expect(written()).toEqual([]);
  await new Promise((resolve) => setImmediate(resolve));
  expect(written()).toHaveLength(1);
  journal.record({ op: "release", phase: "invoke" });
  journal.flush();
  expect(written()).toHaveLength(2);
  journal.close();
});

test("with writeAfterMs, journal entries are buffered longer and still flushed automatically", async () => {
  const journal = open({ writeAfterMs: 5 });
  journal.record({ op: "arrive", phase: "invoke" });
  journal.record({ op: "arrive", phase: "ok" });
  await new Promise((resolve) => setImmediate(resolve));
  journal.flush();
  expect(written()).toHaveLength(2);
  journal.record({ op: "round", phase: "info" });
  while (written().length < 3) await new Promise((resolve) => setTimeout(resolve, 2));
  journal.close();
  expect(written()).toHaveLength(3);
});

test("closing the event journal writes its buffered entries in order, with any explicit timestamps", () => {
  const journal = open();
  journal.record({ op: "look", phase: "invoke", atNs: 5 });
  journal.record({ op: "look", phase: "ok", atNs: 7 });
  journal.close();
  expect(written().map(({ atNs }) => atNs)).toEqual([5, 7]);
});

test("the event journal's fast path recordJson writes the same lines as record, in order", () => {
  const journal = open();
  journal.record({ op: "acquire", phase: "invoke", key: "k" });
  journal.recordJson('"op":"acquire","phase":"invoke","key":"k"');
  journal.close();
  const [plain, spelled] = written();
  expect({ ...spelled, atNs: 0 }).toEqual({ ...plain, atNs: 0 });
  expect(spelled.atNs).toBeGreaterThanOrEqual(plain.atNs);
});

test("the event journal writes multi-byte characters and strings longer than its buffer intact", () => {
  const journal = open();
  const keys = ["ä".repeat(10), "€".repeat(40_000), "x".repeat(70_000), "👍".repeat(21)];
  for (const key of keys) {
    journal.record({ op: "look", phase: "ok", key });
    journal.flush();
  }
  journal.close();
  expect(written().map(({ key }) => key)).toEqual(keys);
});

test("a journal entry can override the worker number", () => {
  const journal = open();
  journal.record({ op: "worker", phase: "info", outcome: "ready", worker: 4, incarnation: 1 });
  journal.close();
  expect(written()).toEqual([expect.objectContaining({ worker: 4, incarnation: 1, round: 2, outcome: "ready" })]);
});

test("entries recorded after the journal is closed are dropped", async () => {
  const journal = open();
  journal.close();
  journal.record({ op: "arrive", phase: "ok" });
  journal.close();
  await new Promise((resolve) => setImmediate(resolve));
  expect(written()).toEqual([]);
});

test.runIf(existsSync("/dev/full"))(
  "the event journal reports a full disk once, with the path, and does not throw",
  () => {
    const failures: unknown[] = [];
    const journal = openJournal({
      file: "/dev/full",
      startedAtMonotonicNs: "0",
      round: 1,
      arm: "set-nx",
      worker: 0,
      onFailure: (error) => failures.push(error),
    });
    for (let entry = 0; entry < 2; entry += 1) {
      journal.record({ op: "look", phase: "invoke" });
      journal.flush();
    }
    journal.close();
    expect(failures).toEqual([
      expect.objectContaining({ exitCode: 69, message: expect.stringContaining("/dev/full") }),
    ]);
  },
);
