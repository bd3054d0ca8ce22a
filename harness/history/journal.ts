import { closeSync, existsSync, fsyncSync, openSync, readdirSync, rmSync, writeSync } from "node:fs";
import { type FileHandle, open, rename, rm } from "node:fs/promises";
import { join } from "node:path";
import { getBOMEncoding } from "@exodus/bytes/encoding-lite.js";
import TinyQueue from "tinyqueue";
import type { HistoryEvent, HistoryHeader } from "../contracts/history.ts";
import { UsageError } from "../core/errors.ts";
import { hasKnownSecret, redactRegisteredSecretsIn, redactSecrets } from "../core/secrets.ts";
import { storageErrorOf, withStorageErrors } from "../core/storage-error.ts";
import { readTextFile } from "../core/text-file.ts";

export const HISTORY_FILE = "history.ndjson";
export const JOURNALS_FOLDER = "journals";

/** Journals of a run: one file per process and round, merged into the history at the end. */
export function journalPath(folder: string, round: number, armIndex: number, who: string): string {
  return join(folder, JOURNALS_FOLDER, `round${round}-arm${armIndex + 1}-${who}.ndjson`);
}

/**
 * An event to record. The journal adds the round and the lock's name, and defaults the time and worker. Undefined
 * fields are not written.
 */
export type JournalEntry = Pick<HistoryEvent, "op" | "phase"> & {
  [Field in Exclude<keyof HistoryEvent, "op" | "phase" | "round" | "arm">]?: HistoryEvent[Field] | undefined;
};

/** The delivery of a job that an event belongs to. */
export type JobDeliveryFields = Pick<JournalEntry, "job" | "key" | "execution" | "attempt">;

/**
 * An append-only log of one process's events in one test round, with one JSON event per line. Entries are buffered
 * until the end of the tick, or until `flush`. A worker flushes before each externally visible step, so that a kill
 * cannot hide it: an acquire, a release, a job's side effect or a lost-lock signal.
 */
export interface Journal {
  /** Now, in ns since the start of the run. */
  now(): number;
  /** Appends an event, with the job delivery that it belongs to. Does nothing once the journal is closed. */
  record(entry: JournalEntry, of?: JobDeliveryFields): void;
  /** For a hot path: records an event whose fields are given as JSON, without the braces. Default time: now. */
  recordJson(fields: string, atNs?: number): void;
  flush(): void;
  close(): void;
}

interface JournalOptions {
  file: string;
  startedAtMonotonicNs: string;
  round: number;
  arm: string;
  worker: number;
  incarnation?: number;
  /**
   * How long to buffer journal entries. Default: until the end of the tick. The orchestrator buffers longer to leave
   * CPU time to the workers, which is safe because no fault kills it.
   */
  writeAfterMs?: number;
  /** Called on the first write error, after which entries are dropped. Without this callback, the error is thrown. */
  onFailure?(error: unknown): void;
}

/** @throws StorageError if the journal file cannot be opened */
export function openJournal({ file, startedAtMonotonicNs, writeAfterMs, onFailure, ...who }: JournalOptions): Journal {
  const descriptor = withStorageErrors(file, () => openSync(file, "a"));
  const startNs = BigInt(startedAtMonotonicNs);
  // These fields are the same in nearly every line, so they become JSON only once.
  const fixed = JSON.stringify(who).slice(1, -1);
  const write = wholeWriter(descriptor);
  let pending = "";
  let scheduled: { cancel(): void } | undefined;
  let closed = false;
  let failed = false;

  const now = () => Number(process.hrtime.bigint() - startNs);
  const flush = () => {
    scheduled?.cancel();
    scheduled = undefined;
    if (pending === "") return;
    const text = pending;
    pending = "";
    if (failed) return;
    try {
      write(text);
    } catch (error) {
      failed = true;
      const failure = storageErrorOf(error, file);
      if (!onFailure) throw failure;
      onFailure(failure);
    }
  };
  const add = (line: string) => {
    pending += `${hasKnownSecret(line) ? JSON.stringify(redactRegisteredSecretsIn(JSON.parse(line))) : line}\n`;
    scheduled ??= schedule(flush, writeAfterMs);
  };

  return {
    now,
    record(entry, of) {
      if (closed) return;
      const { atNs = now(), ...rest } = of ? Object.assign({}, entry, of) : entry;
      // Redact error messages, which often come from the user's lock and may contain secrets.
      if (rest.error !== undefined) rest.error = redactSecrets(rest.error);
      // The time comes first, so that the merging of journals finds it without parsing the line.
      add(
        rest.worker === undefined
          ? `{"atNs":${atNs},${fixed},${JSON.stringify(rest).slice(1)}`
          : JSON.stringify({ atNs, ...who, ...rest }),
      );
    },
    recordJson(fields, atNs = now()) {
      if (closed) return;
      add(`{"atNs":${atNs},${fixed},${fields}}`);
    },
    flush,
    close() {
      if (closed) return;
      flush();
      closed = true;
      closeSync(descriptor);
    },
  };
}

/** A journal that keeps time and discards all entries. */
export function nullJournal(startNs: bigint): Journal {
  const now = (): number => Number(process.hrtime.bigint() - startNs);
  return { now, record() {}, recordJson() {}, flush() {}, close() {} };
}

/** Writes every entry to two journals. */
export function teeJournal(first: Journal, second: Journal): Journal {
  const onBoth = (act: (journal: Journal) => void): void => [first, second].forEach(act);
  return {
    now: first.now,
    record: (entry, of) => onBoth((journal) => journal.record(entry, of)),
    recordJson: (fields, atNs) => onBoth((journal) => journal.recordJson(fields, atNs)),
    flush: () => onBoth((journal) => journal.flush()),
    close: () => onBoth((journal) => journal.close()),
  };
}

function schedule(run: () => void, afterMs: number | undefined): { cancel(): void } {
  if (afterMs === undefined) {
    const immediate = setImmediate(run);
    return { cancel: () => clearImmediate(immediate) };
  }
  const timer = setTimeout(run, afterMs);
  return { cancel: () => clearTimeout(timer) };
}

const BUFFER_BYTES = 1 << 16;
/** No character of a JavaScript string takes more bytes than this in UTF-8. */
const MAX_BYTES_PER_CHARACTER = 3;

/**
 * Returns a writer that continues after short writes, which `writeSync` makes on a nearly full disk. Short strings
 * reuse one buffer.
 */
function wholeWriter(descriptor: number): (text: string) => void {
  const buffer = Buffer.allocUnsafeSlow(BUFFER_BYTES);
  return (text) => {
    const fits = text.length * MAX_BYTES_PER_CHARACTER <= BUFFER_BYTES;
    let bytes = fits ? buffer.subarray(0, buffer.write(text)) : Buffer.from(text);
    while (bytes.length > 0) bytes = bytes.subarray(writeSync(descriptor, bytes));
  };
}

/**
 * Merges the journals of a run into its history, and deletes them. A run that ended before its servers started has
 * none.
 * @throws StorageError when the history cannot be written. The journals stay, and can be read in its place
 */
export async function storeHistory(folder: string, header: Omit<HistoryHeader, "schema">): Promise<void> {
  const to = join(folder, HISTORY_FILE);
  await mergeJournals(listJournalFiles(folder), { to, header: { schema: "harness.history/1", ...header } });
  rmSync(join(folder, JOURNALS_FOLDER), { recursive: true, force: true });
}

/** Lists the paths of a run's per-process event logs (journals), sorted by name. */
export function listJournalFiles(folder: string): string[] {
  const journals = join(folder, JOURNALS_FOLDER);
  if (!existsSync(journals)) return [];
  const names = readdirSync(journals, { recursive: true, encoding: "utf8" });
  return names
    .filter((name) => name.endsWith(".ndjson"))
    .sort()
    .map((name) => join(journals, name));
}

/**
 * Merges the journals of all processes into one history, in the order of time. Events of the same time keep the order
 * of `files`. A journal is open only while its events are merged. The history gets its name only when it is complete.
 * The header says how many events there are. A line that a kill has cut off is left out: a worker writes before each
 * step that others can see, so the step of this line did not happen.
 * @throws StorageError when it cannot be written; the journals are as they were
 */
export async function mergeJournals(
  files: readonly string[],
  options: { to: string; header: HistoryHeader },
): Promise<void> {
  try {
    await merge(files, options);
  } catch (error) {
    await rm(`${options.to}.partial`, { force: true });
    throw storageErrorOf(error, options.to);
  }
}

async function merge(files: readonly string[], { to, header }: { to: string; header: HistoryHeader }): Promise<void> {
  const waiting: Cursor[] = [];
  for (const [order, file] of files.entries()) {
    const firstNs = await firstTime(file);
    if (firstNs !== undefined)
      waiting.push({ order, atNs: firstNs - REORDER_WINDOW_NS, lines: [], next: 0, source: orderedLines(file) });
  }
  waiting.sort(byTime).reverse();

  const partial = `${to}.partial`;
  const out = await open(partial, "w");
  const heap = new TinyQueue<Cursor>([], byTime);
  let events = 0;
  try {
    const write = bufferedWriter(out);
    await write(headerLine(header, 0));
    for (;;) {
      const soonest = heap.peek();
      const unopened = waiting.at(-1);
      if (unopened && (!soonest || unopened.atNs <= soonest.atNs)) {
        waiting.pop();
        if (await refill(unopened)) heap.push(unopened);
        continue;
      }
      if (!soonest) break;
      const pending = write(soonest.lines[soonest.next]!.text);
      if (pending) await pending;
      events += 1;
      heap.pop();
      soonest.next += 1;
      if (soonest.next < soonest.lines.length || (await refill(soonest))) {
        soonest.atNs = soonest.lines[soonest.next]!.atNs;
        heap.push(soonest);
      }
    }
    await write.flush();
    await out.write(headerLine(header, events), 0);
    // The file handles of Yarn's Plug'n'Play have no `sync`.
    fsyncSync(out.fd);
  } finally {
    await out.close();
  }
  await rename(partial, to);
}

/** The header, padded to a fixed length, so that the number of events can be filled in at the end. */
const headerLine = (header: HistoryHeader, events: number): string =>
  JSON.stringify({ ...header, events }).padEnd(JSON.stringify({ ...header, events: Number.MAX_SAFE_INTEGER }).length);

interface TimedLine {
  atNs: number;
  text: string;
}

interface Cursor {
  order: number;
  atNs: number;
  lines: TimedLine[];
  next: number;
  source: AsyncGenerator<TimedLine[]>;
}

const byTime = (a: Cursor, b: Cursor): number => a.atNs - b.atNs || a.order - b.order;

async function refill(cursor: Cursor): Promise<boolean> {
  for (;;) {
    const { value, done } = await cursor.source.next();
    if (done) return false;
    if (value.length === 0) continue;
    cursor.lines = value;
    cursor.next = 0;
    cursor.atNs = value[0]!.atNs;
    return true;
  }
}

/**
 * The reordering window for journal lines. Events are timestamped before they are written, so lines can be out of
 * order.
 */
const REORDER_WINDOW_NS = 30e9;
const JOURNAL_CHUNK = 1 << 18;

async function* orderedLines(file: string): AsyncGenerator<TimedLine[]> {
  let held: TimedLine[] = [];
  let latestNs = Number.NEGATIVE_INFINITY;
  let ordered = true;
  const hold = (text: string) => {
    const atNs = timeOf(text);
    if (atNs === undefined) return;
    if (atNs >= latestNs) latestNs = atNs;
    else ordered = false;
    held.push({ atNs, text });
  };
  for await (const { text, tail } of readLines(file, JOURNAL_CHUNK)) {
    for (const line of text.split("\n")) hold(line);
    if (tail !== undefined) hold(tail);
    if (!ordered) held.sort((a, b) => a.atNs - b.atNs);
    ordered = true;
    const ready = held.findIndex(({ atNs }) => atNs > latestNs - REORDER_WINDOW_NS);
    // Lines are passed on only in large batches, because the remaining lines are copied each time.
    if (ready > held.length / 4) {
      yield held.slice(0, ready);
      held = held.slice(ready);
    }
  }
  yield held;
}

/**
 * Extracts a journal line's timestamp, usually without parsing the JSON. Undefined for a torn line. A second timestamp
 * means that a crash truncated one line, and the next was appended to it.
 */
function timeOf(text: string): number | undefined {
  const leading = /^\{"atNs":(-?\d+),.*\}$/.exec(text)?.[1];
  if (leading !== undefined && !text.includes('{"atNs":', 1)) return Number(leading);
  try {
    const { atNs } = JSON.parse(text) as { atNs?: unknown };
    return typeof atNs === "number" ? atNs : undefined;
  } catch {
    return undefined;
  }
}

async function firstTime(file: string): Promise<number | undefined> {
  for await (const { text, tail } of readLines(file, 4096)) {
    const line = text === "" ? tail : text.slice(0, text.indexOf("\n") >>> 0);
    if (line !== undefined && line.trim() !== "") return timeOf(line) ?? 0;
  }
  return undefined;
}

interface BufferedWriter {
  (line: string): Promise<void> | undefined;
  flush(): Promise<void>;
}

function bufferedWriter(out: FileHandle): BufferedWriter {
  let pending: string[] = [];
  let size = 0;
  const flush = async () => {
    if (pending.length === 0) return;
    const text = `${pending.join("\n")}\n`;
    pending = [];
    size = 0;
    await out.writeFile(text);
  };
  const write = (line: string) => {
    pending.push(line);
    size += line.length;
    return size >= 1 << 20 ? flush() : undefined;
  };
  return Object.assign(write, { flush });
}

/** Whole lines of a file, in batches. Text after the last newline is the last batch's `tail`. */
interface LineBatch {
  /** Complete lines, joined by newlines, without the last newline. May be empty. */
  text: string;
  /** The 1-based line number at which the batch starts. */
  firstLine: number;
  /** What stands after the last newline of the file. Only in the last batch. */
  tail?: string | undefined;
}

/** A history may have any size, because it is streamed. Only its lines, which are single events, are limited. */
const MAX_LINE_BYTES = 64e6;

/** Reads a file by chunks of about `chunkBytes`, cut at newlines. A line longer than a chunk is read whole. */
export async function* readLines(file: string, chunkBytes = 4 << 20): AsyncGenerator<LineBatch> {
  await using handle = await open(file, "r");
  let buffer = Buffer.allocUnsafe(chunkBytes);
  let kept = 0;
  let firstLine = 1;
  for (;;) {
    if (kept >= MAX_LINE_BYTES)
      throw new UsageError(
        `Line ${firstLine} of ${file} is too large: the limit is ${MAX_LINE_BYTES / 1e6} MB. Check that you named the right file.`,
        { code: "TOO_LARGE" },
      );
    if (kept === buffer.length) buffer = Buffer.concat([buffer], buffer.length * 2);
    const { bytesRead } = await handle.read(buffer, kept, buffer.length - kept, null);
    const filled = kept + bytesRead;
    if (firstLine === 1 && wasSavedAgain(buffer.subarray(0, filled))) {
      const text = readTextFile(file);
      const end = text.lastIndexOf("\n");
      yield { text: text.slice(0, Math.max(0, end)), firstLine };
      yield { text: "", firstLine: text.split("\n").length, tail: text.slice(end + 1) };
      return;
    }
    if (bytesRead === 0) {
      yield { text: "", firstLine, tail: filled > 0 ? buffer.toString("utf8", 0, filled) : undefined };
      return;
    }
    const end = buffer.lastIndexOf(NEWLINE, filled - 1);
    if (end >= 0) {
      const text = buffer.toString("utf8", 0, end);
      yield { text, firstLine };
      firstLine += countLines(buffer, end) + 1;
      buffer.copyWithin(0, end + 1, filled);
      kept = filled - end - 1;
    } else {
      kept = filled;
    }
  }
}

const NEWLINE = 0x0a;

function countLines(buffer: Buffer, end: number): number {
  let newlines = 0;
  for (let at = buffer.indexOf(NEWLINE); at >= 0 && at < end; at = buffer.indexOf(NEWLINE, at + 1)) newlines += 1;
  return newlines;
}

/**
 * Detects a file that another tool re-encoded, by a byte order mark or carriage returns. Such a file is read in one
 * piece.
 */
const wasSavedAgain = (start: Buffer): boolean =>
  getBOMEncoding(start) !== null || start.subarray(0, 1 << 16).includes("\r");
