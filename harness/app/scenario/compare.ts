// Compares outcomes without their noise: ids, times and tokens. All of this is pure.
import { remembered } from "../../core/remembered.ts";
import type { Outcome, Row, Table } from "./outcome.ts";

/** The fields whose values are not compared, as `table.column` or `table.column.field`. Whether they are null still counts. */
export type Noise = ReadonlySet<string>;

export interface Masks {
  noise: Noise;
  /** Tables and fields that are left out altogether. */
  ignored: readonly string[];
}

/** A row that only one of two outcomes has. */
export interface Difference {
  table: string;
  source: Table["source"];
  text: string;
  /** True: the run under test has it. False: the reference has it. */
  isExtra: boolean;
}

/** Foreign keys are followed this far. They may run in a circle. */
const LINK_DEPTH = 2;
/** A shorter text may equal a primary key by chance. */
const SHORTEST_ID = 12;

/** @param groups each has runs of the same requests, with other random numbers and another clock */
export function learnNoise(groups: readonly (readonly Outcome[])[]): Noise {
  const noise = new Set<string>();
  for (const outcomes of groups) {
    const [first = new Map(), ...others] = outcomes.map(listValues);
    for (const other of others)
      for (const field of new Set([...first.keys(), ...other.keys()])) {
        if (first.has(field) && other.has(field)) {
          if (first.get(field).sort().join() !== other.get(field)!.sort().join()) noise.add(field);
          continue;
        }
        // The keys of this object are ids themselves.
        const parent = field.slice(0, field.lastIndexOf("."));
        if (!(parent in outcomes[0]!.tables)) noise.add(parent);
      }
    for (const [name, { generated = [], rows }] of Object.entries(outcomes[0]?.tables ?? {}))
      if (rows.length > 0) for (const column of generated) noise.add(`${name}.${column}`);
  }
  return noise;
}

/** The values of each field. The items of a list share one field. */
function listValues({ tables, answers }: Outcome): Map<string, string[]> {
  const values = new Map<string, string[]>();
  const visit = (value: unknown, field: string): void => {
    if (Array.isArray(value)) for (const item of value) visit(item, field);
    else if (isObject(value)) for (const [name, inner] of Object.entries(value)) visit(inner, `${field}.${name}`);
    else remembered(values, field, () => []).push(JSON.stringify(value));
  };
  for (const [name, { rows }] of Object.entries(tables)) visit(rows, name);
  for (const { action, body } of answers) visit(body, nameAnswer(action));
  return values;
}

export const nameAnswer = (action: string): string => `answer of ${action}`;
const isObject = (value: unknown): value is Row => typeof value === "object" && value !== null;

/** A value as text, with `*` for noise. @param resolve gives the row for which a noisy value stands */
export function describeValue(
  value: unknown,
  field: string,
  masks: Masks,
  resolve?: (id: unknown) => string | undefined,
): string {
  if (value === null || value === undefined) return "null";
  if (Array.isArray(value)) return `[${value.map((item) => describeValue(item, field, masks, resolve)).join(", ")}]`;
  if (masks.noise.has(field)) return resolve?.(value) ?? "*";
  if (!isObject(value)) return JSON.stringify(value);
  const names = Object.keys(value).filter((name) => !masks.ignored.includes(`${field}.${name}`));
  return `{${names
    .sort()
    .map((name) => `${name}: ${describeValue(value[name], `${field}.${name}`, masks, resolve)}`)
    .join(", ")}}`;
}

/** For each table, its rows as text. A foreign key, or a copy of a random primary key, stands for the row that it points to. */
function describeRows({ tables }: Outcome, masks: Masks, mostDepth: number): Map<string, string[]> {
  const indexes = new Map<string, Map<unknown, Row>>();
  const findRow = (name: string, column: string, value: unknown) =>
    remembered(indexes, `${name}.${column}`, () => new Map(tables[name]?.rows.map((row) => [row[column], row]))).get(
      value,
    );
  const describe = (name: string, row: Row, depth: number): string => {
    const follow = (table: string, column: string | undefined, value: unknown) => {
      const target = column === undefined || masks.ignored.includes(table) ? undefined : findRow(table, column, value);
      if (!target || target === row) return undefined;
      return depth < mostDepth ? `${table}(${describe(table, target, depth + 1)})` : `${table}(…)`;
    };
    const resolve = (id: unknown) => {
      if (typeof id !== "string" || id.length < SHORTEST_ID) return undefined;
      return Object.entries(tables).flatMap(([table, { key }]) => follow(table, key, id) ?? [])[0];
    };
    const columns = Object.keys(row).filter((column) => !masks.ignored.includes(`${name}.${column}`));
    const cells = columns.map((column) => {
      const link = tables[name]!.links?.[column];
      const linked = link && row[column] !== null ? follow(link.table, link.column, row[column]) : undefined;
      return `${column}=${linked ?? describeValue(row[column], `${name}.${column}`, masks, resolve)}`;
    });
    return cells.join(" ");
  };
  const compared = Object.entries(tables).filter(([name]) => !masks.ignored.includes(name));
  return new Map(compared.map(([name, { rows }]) => [name, rows.map((row) => describe(name, row, 0))]));
}

/** The rows, calls and reads in which two outcomes differ, as multisets. */
export function findDifferences(seen: Outcome, reference: Outcome, masks: Masks): Difference[] {
  // A changed row also changes all that point to it. So links are followed only if the rows themselves agree.
  for (const depth of [0, LINK_DEPTH]) {
    const [own, other] = [describeRows(seen, masks, depth), describeRows(reference, masks, depth)];
    const differences = [...new Set([...own.keys(), ...other.keys()])].flatMap((table) => {
      const { source } = (seen.tables[table] ?? reference.tables[table])!;
      const [rows, expected] = [own.get(table) ?? [], other.get(table) ?? []];
      return [
        ...subtract(expected, rows).map((text) => ({ table, source, text, isExtra: false })),
        ...subtract(rows, expected).map((text) => ({ table, source, text, isExtra: true })),
      ];
    });
    if (differences.length > 0) return differences;
  }
  return [];
}

export function subtract(texts: readonly string[], others: readonly string[]): string[] {
  const left = new Map<string, number>();
  for (const text of others) left.set(text, (left.get(text) ?? 0) + 1);
  return texts.filter((text) => left.set(text, (left.get(text) ?? 0) - 1).get(text)! < 0);
}
