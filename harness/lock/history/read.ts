import { open } from "node:fs/promises";
import { basename } from "node:path";
import type { HistoryEvent, HistoryHeader } from "../../contracts/history.ts";
import { historyHeaderSchema, OPERATIONS, PHASES } from "../../contracts/history-schema.ts";
import { messageOf, UsageError } from "../../core/errors.ts";

/** A line that was cut off by a kill or a full disk. In a history this is the last line; in a journal it may be any line. */
export interface TornLine {
  file: string;
  line: number;
  text: string;
}

export interface ReadNotes {
  /** Absent in a process's own journal, which has no header. */
  header?: HistoryHeader;
  torn: TornLine[];
}

/**
 * Reads a history or a journal, newline-delimited JSON, in batches of validated events. A last line that was cut off is
 * left out and noted. Any other mistake throws a UsageError (64) with file, line and field.
 * @param notes filled in while reading
 * @param options.lenient for journals: a line anywhere that is no JSON is left out and noted too
 */
export async function* readEvents(
  file: string,
  notes: ReadNotes = { torn: [] },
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
      const last = parseTail(tail);
      if (isHeader(last)) notes.header = parseHeader(file, last);
      else if (problemOf(last) === undefined) yield [last as HistoryEvent];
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

function parseTail(tail: string): unknown {
  try {
    return JSON.parse(tail) as unknown;
  } catch {
    return undefined;
  }
}

function isHeader(value: unknown): boolean {
  return typeof value === "object" && value !== null && "schema" in value;
}

function parseHeader(file: string, value: unknown): HistoryHeader {
  const { schema } = value as { schema: unknown };
  if (schema !== "harness.history/1") {
    const problem = `its schema is ${JSON.stringify(schema)}, this version reads "harness.history/1"`;
    throw broken(file, 1, `${problem}. Use the version of holdfast that wrote it, or a newer one`);
  }
  const parsed = historyHeaderSchema.safeParse(value);
  if (!parsed.success) throw broken(file, 1, parsed.error.issues[0]?.message ?? "the header is broken");
  return parsed.data;
}

function validate(file: string, line: number, event: unknown): void {
  const problem = problemOf(event);
  if (problem !== undefined) throw broken(file, line, problem);
}

function broken(file: string, line: number, problem: string): UsageError {
  return new UsageError(`${basename(file)} cannot be read: line ${line}: ${problem} (${file}).`, {
    code: "BAD_HISTORY",
  });
}

/** Whole lines of a file, in batches. Text after the last newline is the last batch's `tail`. */
interface LineBatch {
  /** Complete lines, joined by newlines, without the last newline. May be empty. */
  text: string;
  /** Number of its first line, from 1. */
  firstLine: number;
  /** What stands after the last newline of the file. Only in the last batch. */
  tail?: string | undefined;
}

/** Reads a file by chunks of about `chunkBytes`, cut at newlines. A line longer than a chunk is read whole. */
export async function* readLines(file: string, chunkBytes = 4 << 20): AsyncGenerator<LineBatch> {
  const handle = await open(file, "r");
  try {
    let buffer = Buffer.allocUnsafe(chunkBytes);
    let kept = 0;
    let firstLine = 1;
    for (;;) {
      if (kept === buffer.length) buffer = Buffer.concat([buffer], buffer.length * 2);
      const { bytesRead } = await handle.read(buffer, kept, buffer.length - kept, null);
      const filled = kept + bytesRead;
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
  } finally {
    await handle.close();
  }
}

const NEWLINE = 0x0a;

function countLines(buffer: Buffer, end: number): number {
  let newlines = 0;
  for (let at = buffer.indexOf(NEWLINE); at >= 0 && at < end; at = buffer.indexOf(NEWLINE, at + 1)) newlines += 1;
  return newlines;
}

/**
 * Gives what is wrong with an event, or nothing. This does not use the schema, which takes ten times as long for a million
 * events. A test ensures that both agree.
 */
export function problemOf(value: unknown): string | undefined {
  if (typeof value !== "object" || value === null || Array.isArray(value)) return "it is no object";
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
