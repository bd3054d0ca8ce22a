// Reads a file as a list of entries, and describes how two such lists differ. An entry is a line, a JSON value or an
// SQLite row.

import { isUtf8 } from "node:buffer";
import { createHash } from "node:crypto";
import { copyFileSync, existsSync, mkdtempDisposableSync, readFileSync, statSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { tryOr } from "../../core/try-or.ts";
import type { Row } from "./outcome.ts";

export interface FileContent {
  entries: string[];
  /** True for a binary or very large file. Its only entry then tells just whether it has changed. */
  isOpaque: boolean;
  /** True if the file begins with log lines. It then has no entries. */
  isLog?: boolean;
}

const MAX_FILE_BYTES = 8_000_000;
const SQLITE_HEADER = "SQLite format 3\0";
/** A date with a time, or the seconds or milliseconds since 1970. */
const TIMESTAMP = /\d{4}-\d\d-\d\d[T ]\d\d:[\d:.]+Z?|(?<![\d.])[12]\d{9}(\d{3}|\.\d+)?(?!\d)/g;
const NUMBER = /-?\d+(\.\d+)?/g;
const LOG_LINE = /"level":|\blevel=|\b(DEBUG|INFO|WARN|WARNING)\b|\[(debug|info|warn)\]/;

/** Reads a copy, because a reader's lock on the original could make the program's next write fail. */
function listSqliteRows(path: string): string[] {
  using folder = mkdtempDisposableSync(join(tmpdir(), "sqlite-"));
  const copy = join(folder.path, "copy");
  for (const suffix of ["", "-wal"]) if (existsSync(path + suffix)) copyFileSync(path + suffix, copy + suffix);
  const { DatabaseSync } = process.getBuiltinModule("node:sqlite");
  using database = new DatabaseSync(copy, { readBigInts: true, returnArrays: true });
  const select = (sql: string) => database.prepare(sql).all().map(Object.values);
  return select("select name from sqlite_schema where type = 'table' and name not like 'sqlite%'").flatMap(([table]) =>
    select(`select * from "${table.replaceAll('"', '""')}"`).map((row) => `${table} (${row.join(", ")})`),
  );
}

/** Array indexes are omitted, so that an item is the same entry at any position. */
function listJsonValues(value: unknown, path = ""): string[] {
  if (typeof value !== "object" || value === null) return [`${path}: ${JSON.stringify(value)}`];
  return Object.entries(value).flatMap(([name, inner]) =>
    listJsonValues(inner, Array.isArray(value) ? `${path}[]` : `${path}.${name}`),
  );
}

function listEntries(path: string, bytes: Buffer): string[] | "log" | undefined {
  if (bytes.toString("latin1", 0, SQLITE_HEADER.length) === SQLITE_HEADER)
    return tryOr(() => listSqliteRows(path), undefined);
  if (!isUtf8(bytes) || bytes.includes(0)) return undefined;
  const text = bytes.toString();
  const lines = text.split("\n").filter((line) => line.trim() !== "");
  if (lines.length > 0 && lines.slice(0, 3).every((line) => LOG_LINE.test(line))) return "log";
  return path.endsWith(".json") ? tryOr(() => listJsonValues(JSON.parse(text)), lines) : lines;
}

/** Timestamps are masked, because they differ in every run. */
export function readFileContent(path: string): FileContent {
  const { size, mtimeMs } = statSync(path);
  if (size > MAX_FILE_BYTES) return { entries: [`${size} bytes at ${mtimeMs}`], isOpaque: true };
  const bytes = readFileSync(path);
  const entries = listEntries(path, bytes);
  if (entries === "log") return { entries: [], isOpaque: false, isLog: true };
  if (!entries) return { entries: [createHash("sha1").update(bytes).digest("hex")], isOpaque: true };
  return { entries: entries.map((entry) => entry.replace(TIMESTAMP, "<time>")), isOpaque: false };
}

function subtractEntries(entries: readonly string[], others: readonly string[]): string[] {
  const left = Map.groupBy(others, (entry) => entry);
  return entries.filter((entry) => left.get(entry)?.pop() === undefined);
}

const maskNumbers = (entry: string): string => entry.replace(NUMBER, "#");
const listNumbers = (entry: string): number[] => (entry.match(NUMBER) ?? []).map(Number);

/**
 * Describes a change without the state that it began with, because files are not restored between runs. An entry in
 * which only numbers changed is described by their differences, so that one delivery always adds the same to a counter.
 */
export function describeFileChange(before: readonly string[], after: readonly string[]): Row[] {
  const removed = Map.groupBy(subtractEntries(before, after), maskNumbers);
  const rows = subtractEntries(after, before).map((entry) => {
    const earlier = removed.get(maskNumbers(entry))?.shift();
    if (earlier === undefined) return { added: entry };
    const starts = listNumbers(earlier);
    const steps = listNumbers(entry).map((end, index) => Number((end - starts[index]!).toPrecision(9)));
    return { entry: maskNumbers(entry), by: steps.filter((step) => step !== 0) };
  });
  return [...rows, ...[...removed.values()].flat().map((entry) => ({ removed: entry }))];
}
