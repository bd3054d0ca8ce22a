// Reads a log of jobs as people export it: CSV or JSON, with a time, and optionally a key and a duration.
// Keys become numbers, so that no name from the log reaches a plan, a report or Redis.
import { CsvError, parse } from "csv-parse/sync";
import { parseDurationMs, UnitError } from "../../core/config/units.ts";
import { parseJson } from "../../core/text-file.ts";
import { tryOr } from "../../core/try-or.ts";

/** The jobs in the order of the file, as one list for each column. A column that is not used is empty. */
export interface JobLog {
  timesMs: number[];
  /** From 1, in the order in which the keys first appear. */
  keys: number[];
  /** Undefined for a job without a duration, such as one that never finished. */
  durationsMs: (number | undefined)[];
}

/** The names of each column, in lower case and without punctuation. A unit may follow, as in `duration_ms`. */
const COLUMN_NAMES = {
  time: /^(?:time|timestamp|ts|at|date|datetime|offset|arrival|start|(?:arrived|created|enqueued|started)(?:at)?|(?:arrival|start)time)(us|ms|s|sec|seconds)?$/,
  key: /^(?:key|lock|lockkey|lockname|resource)$/,
  duration: /^(?:duration|elapsed|took|runtime|jobtime)(us|ms|s|sec|seconds)?$/,
};
export type ColumnRole = keyof typeof COLUMN_NAMES;

interface Column {
  /** The index in a CSV row, or the name of a JSON field. */
  field: number | string;
  unit?: string | undefined;
}
type Columns = Partial<Record<ColumnRole, Column | undefined>>;
type Row = Readonly<Record<number | string, unknown>>;

/**
 * @param roles the columns to read
 * @throws UnitError that names the line and the cause
 */
export function parseJobLog(text: string, roles: readonly ColumnRole[]): JobLog {
  const reader = new RowReader(roles);
  const firstData = text.split("\n", MAX_TITLE_LINES).find(hasData)?.trim() ?? "";
  if (firstData.startsWith("[")) readJsonArray(text, reader);
  else if (firstData.startsWith("{")) readJsonLines(text, reader);
  else readCsv(text, reader);
  if (reader.log.timesMs.length < 2) throw new UnitError("it needs at least two jobs.");
  return reader.log;
}

/** False for an empty line, a comment and a Markdown fence. */
const hasData = (line: string): boolean => !/^\s*(?:$|\/\/|#|```)/.test(line);

const tryParseJson5 = (text: string): unknown => tryOr(() => parseJson(text), undefined);

function readJsonLines(text: string, reader: RowReader): void {
  for (const [index, line] of text.split("\n").entries())
    if (hasData(line)) atPlace(`line ${index + 1}`, () => addJsonRow(tryParseJson5(line), reader));
}

function readJsonArray(text: string, reader: RowReader): void {
  const rows = tryParseJson5(text);
  if (!Array.isArray(rows)) throw new UnitError("it is no valid JSON array. Write one JSON object on each line.");
  for (const [index, row] of rows.entries()) atPlace(`item ${index + 1}`, () => addJsonRow(row, reader));
}

function addJsonRow(row: unknown, reader: RowReader): void {
  if (typeof row !== "object" || row === null) throw new UnitError("each job must be one JSON object.");
  const names = Object.keys(row);
  reader.columns ??= findColumns(names, reader.roles, names);
  // The first jobs may have no duration.
  if (!reader.columns.duration && reader.roles.includes("duration") && names.some(isNameOfDuration))
    reader.columns.duration = findColumns(names, ["duration"], names).duration;
  reader.add(row as Row);
}

const findDelimiter = (line: string): string =>
  ["\t", ";", ",", "|"].find((one) => line.replace(/"[^"]*"/g, "").includes(one)) ?? ",";

const looksLikeJob = (cells: readonly string[]): boolean =>
  /^\d/.test(cells[0]!) || cells.some((cell) => /^\d{4}/.test(cell));

const toPlainName = (name: string): string => name.toLowerCase().replace(/[^a-z0-9]/g, "");

const isNameOfDuration = (name: string): boolean => COLUMN_NAMES.duration.test(toPlainName(name));

const MAX_TITLE_LINES = 10;

/** Finds the lines before the table, such as a title, or a heading that spans several columns. */
function findTable(text: string): { above: string[]; delimiter: string } {
  const lines = text.split("\n", MAX_TITLE_LINES + 1);
  for (const [index, line] of lines.entries()) {
    if (line.startsWith("#")) continue;
    const delimiter = findDelimiter(line);
    const cells = line.split(delimiter).map(toPlainName);
    if (looksLikeJob(cells)) break;
    if (cells.some((cell) => COLUMN_NAMES.time.test(cell))) return { above: lines.slice(0, index), delimiter };
  }
  const above = lines[0]!.startsWith("sep=") ? lines.slice(0, 1) : [];
  return { above, delimiter: findDelimiter(/^(?!#|```).*\w.*/m.exec(text)?.[0] ?? "") };
}

/** A spreadsheet may end with a row of sums, which has no time. */
const isTotal = (cells: readonly string[], { time }: Columns): boolean =>
  /^(?:grand )?(?:total|sum)\b/i.test(cells[0]!) && !/^\d/.test(cells[Number(time!.field)] ?? "");

/** A row below the header may name the columns' units, as in `,,ms`. Returns false for any other row. */
function takeUnits(cells: readonly string[], columns: Columns): boolean {
  if (cells.some((cell) => /^\d/.test(cell))) return false;
  let hasUnits = false;
  for (const column of [columns.time, columns.duration]) {
    const unit = column && /^(?:us|ms|s)$/.exec(toPlainName(cells[Number(column.field)]?.replace("µ", "u") ?? ""))?.[0];
    if (!unit) continue;
    column.unit ??= unit;
    if (column.unit !== unit)
      throw new UnitError(`the header says ${column.unit}, and this row says ${unit}. Remove one of the units.`);
    hasUnits = true;
  }
  return hasUnits;
}

function readCsv(text: string, reader: RowReader): void {
  // Spreadsheets may name their separator in a first line.
  const named = /^sep=(.)\n/.exec(text)?.[1];
  const table = findTable(text);
  const delimiter = named ?? table.delimiter;
  reader.mayGroupWithPoints = delimiter === ";";
  let width = 0;
  function addRow(cells: string[]): void {
    if (cells[0]!.startsWith("```")) return;
    const isFirst = reader.columns === undefined;
    const isHeader = isFirst && !looksLikeJob(cells);
    reader.columns ??= isHeader ? findColumns(cells, reader.roles) : assumeColumns(cells, reader.roles);
    if (isFirst) width = cells.length;
    if (cells.slice(width).some((cell) => cell !== ""))
      throw new UnitError(`it has more than the ${width} columns of the first row. Quote values with "${delimiter}".`);
    if (isHeader || isTotal(cells, reader.columns)) return;
    if (reader.log.timesMs.length === 0 && takeUnits(cells, reader.columns)) return;
    reader.add(cells as unknown as Row);
  }
  // Empty lines take the place of those above the table, so that messages have the file's line numbers.
  const rows = "\n".repeat(table.above.length) + text.slice(table.above.map((line) => `${line}\n`).join("").length);
  try {
    parse(rows, {
      delimiter,
      comment: "#",
      comment_no_infix: true,
      trim: true,
      relax_column_count: true,
      relax_quotes: true,
      skip_records_with_empty_values: true,
      on_record(cells: string[], { lines }) {
        atPlace(`line ${lines}`, () => addRow(cells));
        return null;
      },
    });
  } catch (error) {
    throw error instanceof CsvError ? new UnitError(`line ${error.lines}: a quote is misplaced or not closed.`) : error;
  }
}

function atPlace(place: string, read: () => void): void {
  try {
    read();
  } catch (error) {
    throw error instanceof UnitError ? new UnitError(`${place}: ${error.message}`) : error;
  }
}

const OPTION_INSTEAD = { time: "", key: ", or pass --keys", duration: ", or pass --job-time" };

function findColumns(
  names: readonly string[],
  roles: readonly ColumnRole[],
  fields: readonly Column["field"][] = [...names.keys()],
): Columns {
  const plain = names.map(toPlainName);
  const hasUnknown = plain.some((name) => name && !Object.values(COLUMN_NAMES).some((known) => known.test(name)));
  const entries = roles.map((role): [ColumnRole, Column | undefined] => {
    const [index, other] = [...plain.keys()].filter((at) => COLUMN_NAMES[role].test(plain[at]!));
    if (other !== undefined)
      throw new UnitError(`both "${names[index!]}" and "${names[other]}" could be the ${role}. Rename one of them.`);
    // One of the unknown columns may be the missing one, under another name.
    if (index === undefined && (role === "time" || hasUnknown))
      throw new UnitError(`no column is named "${role}". Rename that column${OPTION_INSTEAD[role]}.`);
    if (index === undefined) return [role, undefined];
    return [role, { field: fields[index]!, unit: COLUMN_NAMES[role].exec(plain[index]!)![1]?.replace(/^s.+/, "s") }];
  });
  return Object.fromEntries(entries);
}

/** Without a header, the columns are the time, the key and the duration. */
function assumeColumns(cells: readonly string[], roles: readonly ColumnRole[]): Columns {
  const count = cells.findLastIndex((cell) => cell !== "") + 1;
  if (count > 3 || (count === 2 && /^[\d.,]+\s*(us|ms|s)?$/.test(cells[1]!)))
    throw new UnitError("it is unclear what the columns are. Add a header, such as time,key,duration_ms.");
  const present = (["time", "key", "duration"] as const).slice(0, count);
  return Object.fromEntries(present.flatMap((role, field) => (roles.includes(role) ? [[role, { field }]] : [])));
}

const ISO_TIME = /^(\d{4}-\d\d-\d\d)[T ](\d\d:\d\d:\d\d)(?:[.,](\d+))?\s*(?:(Z|UTC)|([+-]\d\d):?(\d\d)?)?$/i;
const PLAIN_NUMBER = /^\d+(?:[.,]\d+)?(?:e[+-]?\d+)?$/i;
const NO_VALUE = /^(?:|-|n\/?a|nan|null|none)$/i;
/** Any Unix time since 1973 has at least this many seconds, so its size tells its unit. */
const FIRST_EPOCH_S = 1e8;

class RowReader {
  readonly log: JobLog = { timesMs: [], keys: [], durationsMs: [] };
  readonly roles: readonly ColumnRole[];
  columns: Columns | undefined;
  /** Spreadsheets separate with semicolons where 1.250 means 1250. */
  mayGroupWithPoints = false;
  private readonly keyNumbers = new Map<string, number>();
  private timeKind: string | undefined;

  constructor(roles: readonly ColumnRole[]) {
    this.roles = roles;
  }

  add(row: Row): void {
    const { time, key, duration } = this.columns!;
    const { log, keyNumbers } = this;
    log.timesMs.push(this.readTimeMs(requireCell(row, time!, "time"), time!.unit));
    if (key) log.keys.push(keyNumbers.getOrInsert(requireCell(row, key, "key"), keyNumbers.size + 1));
    if (!duration) return;
    // NFKC turns full-width digits into plain ones, and the micro sign into a Greek letter.
    const text = readCell(row, duration).normalize("NFKC").replace("μ", "u");
    const durationMs = NO_VALUE.test(text) ? undefined : this.readDurationMs(text, duration.unit, "duration");
    log.durationsMs[log.timesMs.length - 1] = durationMs;
  }

  private readTimeMs(text: string, unit: string | undefined): number {
    const [, date, time, fraction = "0", utc, hours, minutes = "00"] = ISO_TIME.exec(text) ?? [];
    const dateMs = date ? Date.parse(`${date}T${time}${hours ? `${hours}:${minutes}` : "Z"}`) : Number.NaN;
    if (!Number.isNaN(dateMs)) {
      this.expectKind(utc || hours ? "a date with a time zone" : "a date without a time zone");
      return dateMs + 1_000 * Number(`0.${fraction}`);
    }
    if (!/^\d+(?:[.,]\d+)?\s*[a-zµ]*$/.test(text))
      throw new UnitError("the time is not valid. Write 2027-01-09T08:00:00.250Z, or a Unix time with all its digits.");
    const number = Number(text.replace(",", "."));
    const msPerUnit = [1e-6, 1e-3, 1, 1e3].find((factor) => number * factor >= 1e3 * FIRST_EPOCH_S);
    this.expectKind(msPerUnit ? "a Unix time" : "an offset");
    return msPerUnit ? number * msPerUnit : this.readDurationMs(text, unit, "time");
  }

  private readDurationMs(text: string, unit: string | undefined, role: ColumnRole): number {
    const [, mark] = /^[1-9]\d{0,2}([.,])\d{3}(?!\d)/.exec(text) ?? [];
    const isInSeconds = unit === "s" || /\d\s*s$/.test(text);
    if (!isInSeconds && (mark === "," || (mark === "." && this.mayGroupWithPoints)))
      throw new UnitError(`"${text}" is ambiguous. Export it with commas between columns, and no thousands separator.`);
    const isPlain = PLAIN_NUMBER.test(text);
    if (isPlain && unit === undefined)
      throw new UnitError(`the ${role} ${text} has no unit. Name its column ${role}_ms or ${role}_s.`);
    return parseDurationMs(text.replace(",", ".") + (isPlain ? unit : ""));
  }

  private expectKind(kind: string): void {
    this.timeKind ??= kind;
    if (kind !== this.timeKind)
      throw new UnitError(`the time is ${kind}, but the first one is ${this.timeKind}. Use one form for all.`);
  }
}

function readCell(row: Row, { field }: Column): string {
  const value = row[field] ?? "";
  return typeof value === "object" ? JSON.stringify(value) : String(value).trim();
}

function requireCell(row: Row, column: Column, role: ColumnRole): string {
  const text = readCell(row, column);
  if (text === "") throw new UnitError(`the ${role} is missing. Add it, or remove the line.`);
  return text;
}
