import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import * as fc from "fast-check";
import { afterEach, beforeEach, expect, test } from "vitest";
import type { HistoryHeader } from "../../harness/contracts/history.ts";
import { mergeJournals } from "../../harness/history/journal.ts";

let folder: string;
beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), "holdfast-merge-"));
});
afterEach(() => rmSync(folder, { recursive: true, force: true }));

const header: HistoryHeader = {
  schema: "harness.history/1",
  runId: "r1",
  startedAt: "2026-01-01T00:00:00.000Z",
  startedAtMonotonicNs: "123",
};

async function merge(journals: readonly string[]) {
  const files = journals.map((text, position) => {
    const file = join(folder, `j${position}.ndjson`);
    writeFileSync(file, text);
    return file;
  });
  const to = join(folder, "history.ndjson");
  await mergeJournals(files, { to, header });
  const [first, ...rest] = readFileSync(to, "utf8").trimEnd().split("\n");
  return { header: JSON.parse(first!) as unknown, lines: rest.map((line) => JSON.parse(line)) };
}

const line = (atNs: number, from: string) => `${JSON.stringify({ atNs, from })}\n`;

test("per-process event journals are merged into one time-ordered history with one header", async () => {
  const merged = await merge([line(1, "a") + line(4, "a"), line(2, "b") + line(3, "b"), ""]);
  expect(merged.header).toEqual({ ...header, events: merged.lines.length });
  expect(merged.lines.map(({ atNs }) => atNs)).toEqual([1, 2, 3, 4]);
  expect(existsSync(join(folder, "history.ndjson.partial"))).toBe(false);
});

test("merging event journals keeps events with equal timestamps in file order, and in their order within each file", async () => {
  const merged = await merge([line(7, "a1") + line(7, "a2"), line(7, "b1")]);
  expect(merged.lines.map(({ from }) => from)).toEqual(["a1", "a2", "b1"]);
});

test("merging event journals skips truncated lines, even if another line was appended to one", async () => {
  const merged = await merge([`${line(1, "a")}{"atNs":2,"fr`, `{"atNs":3,"fr${line(4, "b")}${line(5, "b")}`]);
  expect(merged.lines.map(({ atNs }) => atNs)).toEqual([1, 5]);
});

test("merging event journals loses no event and sorts them all, if they are out of order by less than 30 s", async () => {
  const start = fc.integer({ min: 0, max: 1_000 }).map((seconds) => seconds * 1e9);
  const disordered = fc.array(fc.integer({ min: 0, max: 29_000_000_000 }), { maxLength: 60 });
  const journal = fc.array(fc.tuple(start, disordered), { maxLength: 4 }).map(
    (parts) =>
      parts
        .sort(([a], [b]) => a - b)
        .reduce<{ times: number[]; latest: number }>(
          ({ times, latest }, [after, offsets]) => {
            const moved = offsets.map((offset) => Math.max(latest, after) + offset);
            return { times: [...times, ...moved], latest: Math.max(latest, ...moved) };
          },
          { times: [], latest: 0 },
        ).times,
  );
  await fc.assert(
    fc.asyncProperty(fc.array(journal, { minLength: 1, maxLength: 6 }), async (journals) => {
      const merged = await merge(journals.map((times) => times.map((atNs) => line(atNs, "x")).join("")));
      const expected = journals.flat().sort((a, b) => a - b);
      expect(merged.lines.map(({ atNs }) => atNs)).toEqual(expected);
    }),
    { numRuns: 60 },
  );
});
