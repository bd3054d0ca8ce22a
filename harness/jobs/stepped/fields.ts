// Reduces a snapshot to fields, the unit in which the crash test compares data. A field is a column, a Redis key
// pattern, or a path inside a hash or JSON value: `orders.refunded`, `Redis user:*.credit`.
import { redactAndTruncate } from "../../core/secrets.ts";
import { collectValuesByField } from "../../races/judge/noise.ts";
import type { Row, Table } from "../../service/data/outcome.ts";
import type { Snapshot } from "./snapshot.ts";

/** How a field changed: for each value as JSON, how many copies were added (positive) or removed (negative). */
export type Change = ReadonlyMap<string, number>;

export interface Field {
  /** The table or key pattern. */
  table: string;
  /** The table, or one of the keys, by its real name. */
  place: string;
  change: Change;
}

export const NO_CHANGE: Change = new Map();
const MAX_SHOWN_VALUES = 3;
const MAX_VALUE_LENGTH = 40;
/** Matches the ids and dates that serve as names inside a hash or JSON object. */
const GENERATED_NAME = /^\d+$|\d.*\d.*\d|^(?=.*[A-Z-].*[A-Z-].*[A-Z-].*[A-Z-]).{20,}$/;
const SECRET_NAME = /passw|secret|token|api_?key/i;

function sumCounts(entries: Iterable<readonly [string, number]>): Change {
  const sums = new Map<string, number>();
  for (const [value, count] of entries) sums.set(value, (sums.get(value) ?? 0) + count);
  return new Map([...sums].filter(([, count]) => count !== 0));
}

export const subtract = (one: Change, other: Change): Change =>
  sumCounts([...one, ...[...other].map(([value, count]) => [value, -count] as const)]);

export const isSameChange = (one: Change, other: Change): boolean => subtract(one, other).size === 0;

export const listAdded = (change: Change): string[] =>
  [...change].flatMap(([value, count]) => Array<string>(Math.max(0, count)).fill(value));

export const listRemoved = (change: Change): string[] => listAdded(subtract(NO_CHANGE, change));

/** Replaces the new values by `*`, so that only their number, and whether they are null, is compared. */
export const maskValues = (change: Change): Change =>
  sumCounts([...change].map(([value, count]) => [count > 0 && value !== "null" ? "*" : value, count]));

function listValues(table: string, source: Table["source"], row: Row): [string, unknown[]][] {
  const isKey = source === "reads";
  const rows = [isKey ? { value: row.value } : row];
  return [...collectValuesByField({ tables: { "": { source, rows } }, answers: [] })].map(([path, values]) => {
    const [, column, ...inner] = path.split(".");
    const names = inner.map((name) => (GENERATED_NAME.test(name) ? "*" : name));
    return [[table, ...(isKey ? [] : [column]), ...names].join("."), values];
  });
}

/** Lists the fields that differ between two snapshots, by name. */
export function diffFields(from: Pick<Snapshot, "tables">, to: Pick<Snapshot, "tables">): Map<string, Field> {
  const found = new Map<string, { table: string; place: string; counts: [string, number][] }>();
  function count(table: string, source: Table["source"], rows: readonly Row[], sign: number): void {
    for (const row of rows)
      for (const [name, values] of listValues(table, source, row)) {
        if (!found.has(name))
          found.set(name, { table, place: source === "reads" ? String(row.key) : table, counts: [] });
        for (const value of values) found.get(name)!.counts.push([JSON.stringify(value), sign]);
      }
  }
  for (const [{ tables }, sign] of [
    [to, 1],
    [from, -1],
  ] as const)
    for (const [table, { source, rows, before = [] }] of Object.entries(tables)) {
      count(table, source, rows, sign);
      count(table, source, before, -sign);
    }
  const fields = [...found].map(
    ([name, { counts, ...field }]) => [name, { ...field, change: sumCounts(counts) }] as const,
  );
  return new Map(fields.filter(([, { change }]) => change.size > 0));
}

/** Shows a field's values in two runs: `orders.refunded: 20, expected 10`. */
export function describeValues(name: string, seen: Change, expected: Change): string {
  const show = (own: Change, other: Change) => {
    const untouched = listRemoved(subtract(onlyRemoved(other), onlyRemoved(own)));
    const values = [...listAdded(own), ...untouched];
    const shown = values.slice(0, MAX_SHOWN_VALUES).map((value) => {
      if (value === "*") return "a new value";
      return SECRET_NAME.test(name) && value.startsWith('"') ? "***" : redactAndTruncate(value, MAX_VALUE_LENGTH);
    });
    if (values.length > MAX_SHOWN_VALUES) shown.push(`${values.length - MAX_SHOWN_VALUES} more`);
    return values.length > 1 ? `[${shown.join(", ")}]` : (shown[0] ?? "none");
  };
  return `${name}: ${show(seen, expected)}, expected ${show(expected, seen)}`;
}

const onlyRemoved = (change: Change): Change => new Map([...change].filter(([, count]) => count < 0));
