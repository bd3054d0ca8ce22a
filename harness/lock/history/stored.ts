import { existsSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { type FileHandle, open, rename, rm } from "node:fs/promises";
import { join } from "node:path";
import TinyQueue from "tinyqueue";
import type { ArmRound } from "../../contracts/check.ts";
import type { FaultDetail, HistoryEvent, HistoryHeader } from "../../contracts/history.ts";
import { UsageError } from "../../core/errors.ts";
import { storageErrorOf } from "../../core/storage-error.ts";
import { faultNamed } from "../faults/registry.ts";
import { binary, decodeHistory } from "./export/binary.ts";
import { type ReadNotes, readEvents, readLines, type TornLine } from "./read.ts";

export const HISTORY_FILE = "history.ndjson";
export const JOURNALS_FOLDER = "journals";

export interface StoredHistory {
  armRounds: ArmRound[];
  header?: HistoryHeader | undefined;
  torn: TornLine[];
  /** False: the events come from the journals, since the run ended before they were merged. */
  merged: boolean;
  events: number;
}

/**
 * Merges the journals of a run into its history, and deletes them. A run that ended before its servers started has none.
 * @throws StorageError when the history cannot be written. The journals stay, and can be read in its place
 */
export async function storeHistory(folder: string, header: Omit<HistoryHeader, "schema">): Promise<void> {
  const to = join(folder, HISTORY_FILE);
  await mergeJournals(journalsOf(folder), { to, header: { schema: "harness.history/1", ...header } });
  rmSync(join(folder, JOURNALS_FOLDER), { recursive: true, force: true });
}

/** Reads the history of a run folder. If the run was interrupted, it reads the journals. */
export async function readStoredHistory(folder: string): Promise<StoredHistory> {
  const file = join(folder, HISTORY_FILE);
  const merged = existsSync(file);
  if (!merged && existsSync(join(folder, binary.file))) return readBinary(join(folder, binary.file));
  const files = merged ? [file] : journalsOf(folder);
  if (files.length === 0) {
    throw new UsageError(`There is no history in ${folder}: neither ${HISTORY_FILE} nor ${JOURNALS_FOLDER}/*.ndjson.`, {
      code: "NO_HISTORY",
    });
  }
  const rounds = collectRounds();
  const torn: TornLine[] = [];
  let header: HistoryHeader | undefined;
  let events = 0;
  for (const each of files) {
    const notes: ReadNotes = { torn };
    for await (const batch of readEvents(each, notes, { lenient: !merged })) {
      events += batch.length;
      addMissingEffects(batch, each);
      rounds.add(batch);
    }
    header ??= notes.header;
  }
  return { armRounds: rounds.rounds(), header, torn, merged, events };
}

/**
 * Says what is missing from the history of a run that came to its end. Otherwise the checks would conclude that the missing events did not
 * happen. undefined: nothing is missing.
 */
export function whatIsMissing({ header, torn, events }: StoredHistory): string | undefined {
  if (events === 0) return "The history is empty, so this run cannot be judged again";
  const incomplete = "The history is incomplete";
  if (!header) return `${incomplete}: its first line is missing`;
  if (torn.length > 0) return `${incomplete}: its last line was cut off`;
  if (header.events === undefined || events >= header.events) return undefined;
  return `${incomplete}: it has ${events} of the ${header.events} events of the run`;
}

/** Reads the file of `harness export --format binary`, for a run whose history was deleted to save space. */
function readBinary(file: string): StoredHistory {
  const { header, events } = decodeHistory(readFileSync(file), file);
  addMissingEffects(events, file);
  const rounds = collectRounds();
  rounds.add(events);
  return { armRounds: rounds.rounds(), header, torn: [], merged: true, events: events.length };
}

/**
 * Adds the effects of faults to a history of an older version, which did not record them.
 * @throws UsageError for a fault that this version does not have: its effects are not known, so the run cannot be judged
 */
function addMissingEffects(events: readonly HistoryEvent[], file: string): void {
  for (const { op, detail } of events) {
    if (op !== "fault" || detail === undefined || detail.effects !== undefined) continue;
    const { name = "", params = {} }: Partial<FaultDetail> = detail;
    const fault = faultNamed(name);
    if (!fault) {
      throw new UsageError(
        `${file} names the fault ${JSON.stringify(name)}, which this version does not have. Use the version of holdfast that wrote it.`,
        { code: "BAD_HISTORY" },
      );
    }
    detail.effects = fault.effects(params);
  }
}

/** The journals of a run folder, by name. */
export function journalsOf(folder: string): string[] {
  const journals = join(folder, JOURNALS_FOLDER);
  if (!existsSync(journals)) return [];
  const names = readdirSync(journals, { recursive: true, encoding: "utf8" });
  return names
    .filter((name) => name.endsWith(".ndjson"))
    .sort()
    .map((name) => join(journals, name));
}

/** Groups events by round and arm. Batches may come in any order, since each group is sorted by time at the end. */
interface RoundCollector {
  add(events: readonly HistoryEvent[]): void;
  /** By round, and within a round in the order in which the arms ran. */
  rounds(): ArmRound[];
}

function collectRounds(): RoundCollector {
  const groups = new Map<string, { arm: string; round: number; events: HistoryEvent[] }>();
  let group: { arm: string; round: number; events: HistoryEvent[] } | undefined;
  return {
    add(events) {
      for (const event of events) {
        if (!group || group.round !== event.round || group.arm !== event.arm) {
          const name = `${event.round}\n${event.arm}`;
          group = groups.get(name);
          if (!group) {
            group = { arm: event.arm, round: event.round, events: [] };
            groups.set(name, group);
          }
        }
        group.events.push(event);
      }
    },
    rounds() {
      // Events with round 0, or without the name of an arm, belong to the run as a whole.
      const rounds = [...groups.values()].filter(({ round, arm }) => round > 0 && arm !== "");
      for (const { events } of rounds) if (!inOrder(events)) events.sort((a, b) => a.atNs - b.atNs);
      return rounds.sort((a, b) => a.round - b.round || (a.events[0]?.atNs ?? 0) - (b.events[0]?.atNs ?? 0));
    },
  };
}

function inOrder(events: readonly HistoryEvent[]): boolean {
  let before = Number.NEGATIVE_INFINITY;
  for (const { atNs } of events) {
    if (atNs < before) return false;
    before = atNs;
  }
  return true;
}

interface MergeOutcome {
  events: number;
  torn: TornLine[];
}

/**
 * Merges the journals of all processes into one history, in the order of time. Events of the same time keep the order of
 * `files`. A journal is open only while its events are merged. The history gets its name only when it is complete. Last
 * lines that were cut off are left out and reported. The header says how many events there are.
 * @throws StorageError when it cannot be written; the journals are as they were
 */
export async function mergeJournals(
  files: readonly string[],
  options: { to: string; header: HistoryHeader },
): Promise<MergeOutcome> {
  try {
    return await merge(files, options);
  } catch (error) {
    await rm(`${options.to}.partial`, { force: true });
    throw storageErrorOf(error, options.to);
  }
}

async function merge(
  files: readonly string[],
  { to, header }: { to: string; header: HistoryHeader },
): Promise<MergeOutcome> {
  const torn: TornLine[] = [];
  const waiting: Cursor[] = [];
  for (const [order, file] of files.entries()) {
    const firstNs = await firstTime(file);
    if (firstNs !== undefined)
      waiting.push({ order, atNs: firstNs - HELD_BACK_NS, lines: [], next: 0, source: orderedLines(file, torn) });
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
    await out.sync();
  } finally {
    await out.close();
  }
  await rename(partial, to);
  return { events, torn };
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
 * A process takes the time of an event before it writes the event. Its lines may be out of order by the time in between,
 * ns.
 */
const HELD_BACK_NS = 30e9;
const JOURNAL_CHUNK = 1 << 18;

async function* orderedLines(file: string, torn: TornLine[]): AsyncGenerator<TimedLine[]> {
  let held: TimedLine[] = [];
  let latestNs = Number.NEGATIVE_INFINITY;
  let ordered = true;
  const hold = (text: string, line: number) => {
    if (text.trim() === "") return;
    const atNs = timeOf(text);
    if (atNs === undefined) {
      torn.push({ file, line, text });
      return;
    }
    if (atNs >= latestNs) latestNs = atNs;
    else ordered = false;
    held.push({ atNs, text });
  };
  for await (const { text, firstLine, tail } of readLines(file, JOURNAL_CHUNK)) {
    let line = firstLine;
    for (const each of text.split("\n")) hold(each, line++);
    if (tail !== undefined) hold(tail, firstLine);
    if (!ordered) held.sort((a, b) => a.atNs - b.atNs);
    ordered = true;
    const ready = held.findIndex(({ atNs }) => atNs > latestNs - HELD_BACK_NS);
    // Lines are passed on only in large batches, because the remaining lines are copied each time.
    if (ready > held.length / 4) {
      yield held.slice(0, ready);
      held = held.slice(ready);
    }
  }
  yield held;
}

/**
 * The time of a line, if the line is complete JSON. The merge needs nothing else, so it does not parse the event.
 * Most lines begin with the time and end with a brace, which is quick to see. A second time in the line means
 * that its beginning was cut off by a crash, and the next line follows on it.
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
