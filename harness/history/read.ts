import { existsSync, readFileSync } from "node:fs";
import { basename, join } from "node:path";
import type { ArmRound } from "../contracts/check.ts";
import type { HistoryEvent, HistoryHeader } from "../contracts/history.ts";
import { historyHeaderSchema, OPERATIONS, PHASES } from "../contracts/history-schema.ts";
import { messageOf, UsageError } from "../core/errors.ts";
import { refuseLargeFile } from "../core/text-file.ts";
import { tryParseJson } from "../core/try-or.ts";
import { type Warning, warning } from "../verdict/warnings.ts";
import { decodeHistory } from "./export/binary.ts";
import { binaryExportFormat } from "./export/registry.ts";
import { HISTORY_FILE, JOURNALS_FOLDER, listJournalFiles, readLines } from "./journal.ts";

export interface StoredHistory {
  armRounds: ArmRound[];
  header?: HistoryHeader | undefined;
  torn: TornLine[];
  /**
   * False if the run ended before its per-process journals were merged, so that the events were read from those
   * journals.
   */
  merged: boolean;
  events: number;
}

/** Reads the history of a run folder. If the run was interrupted, it reads the journals. */
export async function readStoredHistory(folder: string): Promise<StoredHistory> {
  const file = join(folder, HISTORY_FILE);
  const merged = existsSync(file);
  if (!merged && existsSync(join(folder, binaryExportFormat.file)))
    return readBinary(join(folder, binaryExportFormat.file));
  const files = merged ? [file] : listJournalFiles(folder);
  if (files.length === 0) {
    throw new UsageError(`There is no history in ${folder}: neither ${HISTORY_FILE} nor ${JOURNALS_FOLDER}/*.ndjson.`, {
      code: "NO_HISTORY",
    });
  }
  return await readHistoryFiles(files, merged);
}

/**
 * Reads a run's recorded events, grouped by round and lock.
 * @param merged true for a finished run's single history file, false for per-process logs, which may have truncated
 * lines
 */
export async function readHistoryFiles(files: readonly string[], merged: boolean): Promise<StoredHistory> {
  const rounds = collectRounds();
  const torn: TornLine[] = [];
  let header: HistoryHeader | undefined;
  let events = 0;
  for (const each of files) {
    const notes: HistoryFileMetadata = { torn };
    for await (const batch of readHistoryEvents(each, notes, { lenient: !merged })) {
      events += batch.length;
      rounds.add(batch);
    }
    header ??= notes.header;
  }
  return { armRounds: rounds.rounds(), header, torn, merged, events };
}

/**
 * Explains why a finished run's history is incomplete, or returns undefined. Checks would otherwise assume that the
 * missing events never happened.
 */
export function explainIncompleteHistory({ header, torn, events }: StoredHistory): string | undefined {
  if (events === 0) return "The recorded history has no events, so this run cannot be checked again";
  const incomplete = "The history is incomplete";
  if (!header) return `${incomplete}: its first line is missing`;
  if (torn.length > 0) return `${incomplete}: its last line was cut off`;
  if (header.events === undefined || events >= header.events) return undefined;
  return `${incomplete}: it has only ${events} of the run's ${header.events} events`;
}

export const truncatedLineWarnings = ({ torn }: StoredHistory): Warning[] =>
  torn.map(({ file, line }) =>
    warning(
      "lock: truncated journal",
      `The last line of ${file} (line ${line}) is incomplete, because its process was killed.`,
    ),
  );

/** Reads the file of `harness export --format binary`, for a run whose history was deleted to save space. */
function readBinary(file: string): StoredHistory {
  refuseLargeFile(file);
  const { header, events } = decodeHistory(readFileSync(file), file);
  const rounds = collectRounds();
  rounds.add(events);
  return { armRounds: rounds.rounds(), header, torn: [], merged: true, events: events.length };
}

/**
 * Groups events by round and by lock or baseline. Batches may come in any order, since each group is sorted by time at
 * the end.
 */
interface RoundCollector {
  add(events: readonly HistoryEvent[]): void;
  /** Returns the event groups, ordered by round and then by when each lock or baseline ran. */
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
      // Skip run-level events, which have round 0 or name no lock or baseline.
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

export interface HistoryFileMetadata {
  /**
   * The history file's first line, which identifies the run. Absent in a per-process event log, which has no header.
   */
  header?: HistoryHeader;
  torn: TornLine[];
}

/**
 * Reads a history or a journal, newline-delimited JSON, in batches of validated events. A last line that was cut off is
 * left out and noted. Any other mistake throws a UsageError (64) with file, line and field.
 * @param notes filled in while reading
 * @param options.lenient for journals: a line anywhere that is no JSON is left out and noted too
 */
export async function* readHistoryEvents(
  file: string,
  notes: HistoryFileMetadata = { torn: [] },
  { lenient = false }: { lenient?: boolean } = {},
): AsyncGenerator<HistoryEvent[]> {
  let line = 1;
  for await (const { text, firstLine, tail } of readLines(file)) {
    line = firstLine;
    if (text !== "") {
      const events = parseBatch(file, firstLine, text, lenient ? notes.torn : undefined);
      const headed = firstLine === 1 && isHeader(events[0]);
      if (headed) notes.header = parseHeader(file, events.shift());
      const firstEvent = firstLine + (headed ? 1 : 0);
      for (let at = 0; at < events.length; at += 1) validate(file, firstEvent + at, events[at]);
      yield events as HistoryEvent[];
    }
    if (tail !== undefined && tail.trim() !== "") {
      const last = tryParseJson(tail);
      if (isHeader(last)) notes.header = parseHeader(file, last);
      else if (findEventValidationError(last) === undefined) yield [last as HistoryEvent];
      else notes.torn.push({ file, line, text: tail });
    }
  }
}

/**
 * Parses thousands of lines at once, which is faster. JSON strings contain no raw newlines, so each newline becomes a
 * comma.
 */
function parseBatch(file: string, firstLine: number, text: string, torn: TornLine[] | undefined): unknown[] {
  try {
    return JSON.parse(`[${text.replaceAll("\n", ",")}]`) as unknown[];
  } catch {
    return text.split("\n").flatMap((line, position) => parseLine(file, firstLine + position, line, torn));
  }
}

function parseLine(file: string, number: number, line: string, torn: TornLine[] | undefined): unknown[] {
  if (line.trim() === "") return [];
  try {
    return [JSON.parse(line)];
  } catch (error) {
    if (!torn) throw broken(file, number, messageOf(error));
    torn.push({ file, line: number, text: line });
    return [];
  }
}

function isHeader(value: unknown): boolean {
  return typeof value === "object" && value !== null && "schema" in value;
}

function parseHeader(file: string, value: unknown): HistoryHeader {
  const { schema } = value as { schema: unknown };
  if (schema !== "harness.history/1") {
    const problem = `its schema is ${JSON.stringify(schema)}, but this version reads only "harness.history/1"`;
    throw broken(file, 1, `${problem}. Use the version of Holdfast that wrote it, or a newer one`);
  }
  const parsed = historyHeaderSchema.safeParse(value);
  if (!parsed.success) throw broken(file, 1, parsed.error.issues[0]?.message ?? "the header is broken");
  return parsed.data;
}

function validate(file: string, line: number, event: unknown): void {
  const problem = findEventValidationError(event);
  if (problem !== undefined) throw broken(file, line, problem);
}

function broken(file: string, line: number, problem: string): UsageError {
  return new UsageError(`${basename(file)} cannot be read: line ${line}: ${problem} (${file}).`, {
    code: "BAD_HISTORY",
  });
}

/**
 * Validates a history event, and returns the error message, if any. This is ten times as fast as the Zod schema. A test
 * checks that both agree.
 */
export function findEventValidationError(value: unknown): string | undefined {
  if (typeof value !== "object" || value === null || Array.isArray(value)) return "it is not an object";
  const event = value as Record<keyof HistoryEvent, unknown>;
  if (!Number.isSafeInteger(event.atNs)) return wrong("atNs", "an integer", event.atNs);
  if (!Number.isSafeInteger(event.round)) return wrong("round", "an integer", event.round);
  if (typeof event.arm !== "string") return wrong("arm", "a string", event.arm);
  if (!operations.has(event.op)) return wrong("op", "an operation", event.op);
  if (!phases.has(event.phase)) return wrong("phase", "invoke, ok, fail or info", event.phase);
  if (!Number.isSafeInteger(event.worker)) return wrong("worker", "an integer", event.worker);
  if (!optionalInteger(event.incarnation)) return wrong("incarnation", "an integer", event.incarnation);
  if (!optionalNumber(event.wallMs)) return wrong("wallMs", "a number", event.wallMs);
  if (!optionalString(event.execution)) return wrong("execution", "a string", event.execution);
  if (!optionalString(event.key)) return wrong("key", "a string", event.key);
  if (!optionalString(event.job)) return wrong("job", "a string", event.job);
  if (!optionalInteger(event.attempt)) return wrong("attempt", "an integer", event.attempt);
  if (!optionalString(event.token)) return wrong("token", "a string", event.token);
  if (!optionalNumber(event.fencingToken)) return wrong("fencingToken", "a number", event.fencingToken);
  if (!optionalNumber(event.validUntilMs)) return wrong("validUntilMs", "a number", event.validUntilMs);
  if (!optionalString(event.outcome)) return wrong("outcome", "a string", event.outcome);
  if (!optionalString(event.error)) return wrong("error", "a string", event.error);
  const { detail } = event;
  if (detail !== undefined && (typeof detail !== "object" || detail === null || Array.isArray(detail))) {
    return wrong("detail", "an object", detail);
  }
  return undefined;
}

const operations: ReadonlySet<unknown> = new Set(OPERATIONS);
const phases: ReadonlySet<unknown> = new Set(PHASES);

const optionalString = (value: unknown) => value === undefined || typeof value === "string";
const optionalInteger = (value: unknown) => value === undefined || Number.isSafeInteger(value);
const optionalNumber = (value: unknown) => value === undefined || Number.isFinite(value);

function wrong(field: string, wanted: string, value: unknown): string {
  return `${field} is ${JSON.stringify(value) ?? "missing"}, not ${wanted}`;
}

/**
 * A line that was cut off by a kill or a full disk. In a history this is the last line; in a journal it may be any
 * line.
 */
interface TornLine {
  file: string;
  line: number;
  text: string;
}
