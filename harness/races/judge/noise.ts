// Detects the fields that hold generated ids, timestamps and tokens, by comparing repeated runs of the same requests.
import type { Outcome, Row, Tables } from "../../service/data/outcome.ts";

/**
 * The fields that differ in every run, as `table.column` or `table.column.field`. Only whether they are null is
 * compared.
 */
export type VolatileFields = ReadonlySet<string>;

/** Tolerance for timestamps that were rounded to whole seconds, and may thus fall just outside the run. */
export const TIMESTAMP_SLACK_MS = 2_000;

export const toResponseFieldName = (action: string): string => `answer of ${action}`;
export const isObject = (value: unknown): value is Row => typeof value === "object" && value !== null;

/**
 * Finds the fields that differ in every run, such as ids and timestamps. Each group holds repeated runs of the same
 * requests.
 */
export function findVolatileFields(groups: readonly (readonly Outcome[])[]): VolatileFields {
  const noise = new Set<string>();
  for (const [first, ...others] of groups) {
    if (!first) continue;
    for (const other of others) for (const field of findUnequalFields(first, other)) noise.add(field);
    for (const field of findTimestampFields(first)) noise.add(field);
    for (const [name, { generated = [], rows }] of Object.entries(first.tables))
      if (rows.length > 0) for (const column of generated) noise.add(`${name}.${column}`);
  }
  return noise;
}

function findUnequalFields(first: Outcome, second: Outcome): string[] {
  const [own, other] = [collectValuesByField(first, second), collectValuesByField(second, first)];
  const join = (values: unknown[]) => String(values.map((value) => JSON.stringify(value)).sort());
  return [...new Set([...own.keys(), ...other.keys()])].flatMap((field) => {
    if (own.has(field) && other.has(field)) return join(own.get(field)!) === join(other.get(field)!) ? [] : [field];
    // If a JSON key exists in only one of two identical runs, the object is probably keyed by generated ids, so ignore
    // the whole object.
    const parent = field.slice(0, field.lastIndexOf("."));
    return parent in first.tables || parent in second.tables ? [] : [parent];
  });
}

/**
 * Finds the fields that hold a timestamp from during the run. Diffing two runs would miss these if both ran within the
 * same second.
 */
export function findTimestampFields(outcome: Outcome): string[] {
  const isReading = (value: unknown) => isTimestampWithin(value, outcome.clock);
  return [...collectValuesByField(outcome)].filter(([, values]) => values.some(isReading)).map(([field]) => field);
}

export function isTimestampWithin(value: unknown, { fromMs, untilMs }: Outcome["clock"]): boolean {
  const ms = parseTimestampMs(value);
  return ms !== undefined && ms >= fromMs - TIMESTAMP_SLACK_MS && ms <= untilMs + TIMESTAMP_SLACK_MS;
}

/**
 * Lists one run's rows of a table, to diff against another run. Runs store only changed rows, so the originals of the
 * rows that `other` changed are added.
 */
export const listComparedRows = (name: string, own: Tables, other: Tables): Row[] => [
  ...(own[name]?.rows ?? []),
  ...(other[name]?.before ?? []),
];

/**
 * Collects all values of each field in a run's rows and responses. The items of an array count as values of one field.
 */
export function collectValuesByField(
  { tables, answers }: Pick<Outcome, "tables" | "answers">,
  other?: Outcome,
): Map<string, unknown[]> {
  const values = new Map<string, unknown[]>();
  const visit = (value: unknown, field: string): void => {
    if (Array.isArray(value)) for (const item of value) visit(item, field);
    else if (isObject(value)) for (const [name, inner] of Object.entries(value)) visit(inner, `${field}.${name}`);
    else if (values.has(field)) values.get(field)!.push(value);
    else values.set(field, [value]);
  };
  for (const name of Object.keys({ ...tables, ...other?.tables }))
    visit(listComparedRows(name, tables, other?.tables ?? {}), name);
  for (const { action, body, location } of answers) visit({ body, location }, toResponseFieldName(action));
  return values;
}

const ISO_TIME = /^\d{4}-\d\d-\d\d(?<time>[T ]\d\d:\d\d[\d:.]*(?<zone>Z|[+-]\d\d:\d\d)?)?$/;
/** Numbers from September 2001 to the year 2096 may be Unix times. */
const UNIX_TIME_RANGE = { least: 1e9, most: 4e9 };

/** Reads a date, a time, or a Unix time in s or ms. A time without a zone is taken as UTC. */
export function parseTimestampMs(value: unknown): number | undefined {
  if (typeof value === "number") {
    const seconds = [value, value / 1_000].find((one) => one >= UNIX_TIME_RANGE.least && one <= UNIX_TIME_RANGE.most);
    return seconds && seconds * 1_000;
  }
  const parts = typeof value === "string" ? ISO_TIME.exec(value)?.groups : undefined;
  return parts && (Date.parse(parts.time && !parts.zone ? `${value}Z` : String(value)) || undefined);
}

/**
 * Only generated strings of at least this length are expected to be unique, because shorter ones could repeat by
 * chance.
 */
const MIN_TOKEN_LENGTH = 8;

/**
 * Finds the fields in which a generated string, such as a token, occurs twice in the tested run but never does in
 * sequential runs.
 */
export function findDuplicateTokens(seen: Outcome, baselines: readonly Outcome[], noise: VolatileFields): string[] {
  const listRepeated = (outcome: Outcome) =>
    [...collectValuesByField({ ...outcome, answers: [] })].flatMap(([field, values]) => {
      const texts = values.filter(
        (value) =>
          typeof value === "string" && value.length >= MIN_TOKEN_LENGTH && parseTimestampMs(value) === undefined,
      );
      return noise.has(field) && new Set(texts).size < texts.length ? field : [];
    });
  const repeated = listRepeated(seen);
  const usual = repeated.length > 0 ? baselines.flatMap(listRepeated) : [];
  return repeated.filter((field) => !usual.includes(field));
}
