// Compares the tables of two runs, ignoring noise (ids, timestamps and tokens that differ in every run).
import { isLongNumberString } from "../../service/data/exact-json.ts";
import type { Outcome, Row, Table, Tables } from "../../service/data/outcome.ts";
import { isObject, listComparedRows, type VolatileFields } from "./noise.ts";

export interface FieldMasks {
  noise: VolatileFields;
  ignored: readonly string[];
}

/** A row in which values that differ in every run, such as ids and timestamps, are replaced by `*`. */
export interface MaskedRow {
  text: string;
  cells: Readonly<Record<string, string>>;
}

/**
 * One line of the diff between the tested run and a sequential run: a table row, external call or response that is
 * extra or missing.
 */
export interface RowDiff extends MaskedRow {
  table: string;
  source: Table["source"] | "answers";
  host?: string | undefined;
  /** True if only the tested run has this row; false if only the sequential run that it is compared with has it. */
  isExtra: boolean;
  /** True if this extra row is an exact duplicate of an expected row. */
  isRepeat?: boolean | undefined;
}

/**
 * When rows are compared, foreign keys are replaced by the referenced rows up to this depth. The limit also stops
 * cycles.
 */
const MAX_FOREIGN_KEY_DEPTH = 2;
/** Shorter strings are not treated as references to a primary key, because they could match by chance. */
const MIN_ID_LENGTH = 12;

export const isTableIgnored = (name: string, { host }: Table, { ignored }: FieldMasks): boolean =>
  ignored.some((entry) => entry === name || entry.replace(/:\d+$/, "") === host);

/**
 * Formats a value, with `*` for fields that differ in every run.
 * @param resolve describes the row that a generated id refers to
 */
export function formatMasked(
  value: unknown,
  field: string,
  masks: FieldMasks,
  resolve?: (id: unknown) => string | undefined,
): string {
  if (value === null || value === undefined) return "null";
  if (Array.isArray(value)) return `[${value.map((item) => formatMasked(item, field, masks, resolve)).join(", ")}]`;
  if (masks.noise.has(field)) return resolve?.(value) ?? "*";
  if (isLongNumberString(value)) return value;
  if (!isObject(value)) return JSON.stringify(value);
  const names = Object.keys(value).filter((name) => !masks.ignored.includes(`${field}.${name}`));
  return `{${names
    .sort()
    .map((name) => `${name}: ${formatMasked(value[name], `${field}.${name}`, masks, resolve)}`)
    .join(", ")}}`;
}

export const formatRowCells = (cells: MaskedRow["cells"]): string =>
  Object.entries(cells)
    .map(([column, text]) => `${column}=${text}`)
    .join(" ");

/**
 * Returns a function that masks ids and timestamps in a run's rows. A foreign key is replaced by the content of the row
 * that it references.
 */
function createRowMasker(tables: Tables, schema: Tables, masks: FieldMasks, maxDepth: number) {
  const indexes = new Map<string, Map<unknown, Row>>();
  const findRow = (name: string, column: string, value: unknown) => {
    if (!indexes.has(`${name}.${column}`)) {
      const index = new Map(tables[name]?.rows.map((row) => [row[column], row]));
      // Compare references to rows that existed before the run by key, not by content. Their keys are stable, and we
      // have their content only if the run changed them.
      for (const row of tables[name]?.before ?? []) index.delete(row[column]);
      indexes.set(`${name}.${column}`, index);
    }
    return indexes.get(`${name}.${column}`)!.get(value);
  };
  const mask = (name: string, row: Row, depth = 0): MaskedRow => {
    const follow = (table: string, column: string | undefined, value: unknown) => {
      const target = column === undefined || masks.ignored.includes(table) ? undefined : findRow(table, column, value);
      if (!target || target === row) return undefined;
      return depth < maxDepth ? `${table}(${mask(table, target, depth + 1).text})` : `${table}(…)`;
    };
    const resolve = (id: unknown) => {
      if (typeof id !== "string" || id.length < MIN_ID_LENGTH) return undefined;
      return Object.entries(tables).flatMap(([table, { key }]) => follow(table, key, id) ?? [])[0];
    };
    const columns = Object.keys(row).filter((column) => !masks.ignored.includes(`${name}.${column}`));
    const cells = Object.fromEntries(
      columns.map((column) => {
        const link = schema[name]!.links?.[column];
        const linked = link && row[column] !== null ? follow(link.table, link.column, row[column]) : undefined;
        return [column, linked ?? formatMasked(row[column], `${name}.${column}`, masks, resolve)];
      }),
    );
    return { cells, text: formatRowCells(cells) };
  };
  return mask;
}

/**
 * Diffs two runs' table rows, external calls and `observe` results. The order of rows is ignored, but a duplicate row
 * is a difference.
 */
export function findDifferences(
  { tables: seen }: Pick<Outcome, "tables">,
  { tables: baseline }: Pick<Outcome, "tables">,
  masks: FieldMasks,
): RowDiff[] {
  const schema = { ...seen, ...baseline };
  const compared = Object.entries(schema).filter(([name, table]) => !isTableIgnored(name, table, masks));
  // Compare without following foreign keys first. Otherwise one changed row would also be reported for every row that
  // references it.
  for (const depth of [0, MAX_FOREIGN_KEY_DEPTH]) {
    const [maskOwn, maskOther] = [
      createRowMasker(seen, schema, masks, depth),
      createRowMasker(baseline, schema, masks, depth),
    ];
    const differences = compared.flatMap(([table, { source, host }]): RowDiff[] => {
      const rows = listComparedRows(table, seen, baseline).map((row) => maskOwn(table, row));
      const expected = listComparedRows(table, baseline, seen).map((row) => maskOther(table, row));
      const written = new Set(expected.slice(0, baseline[table]?.rows.length ?? 0).map(({ text }) => text));
      const about = { table, source, host };
      return [
        ...subtractMultiset(expected, rows).map((row) => ({ ...about, ...row, isExtra: false })),
        ...subtractMultiset(rows, expected).map((row) => ({
          ...about,
          ...row,
          isExtra: true,
          isRepeat: written.has(row.text),
        })),
      ];
    });
    if (differences.length > 0) return differences;
  }
  return [];
}

export function subtractMultiset<Item extends { text: string }>(
  items: readonly Item[],
  others: readonly Item[],
): Item[] {
  const left = new Map<string, number>();
  for (const { text } of others) left.set(text, (left.get(text) ?? 0) + 1);
  return items.filter(({ text }) => left.set(text, (left.get(text) ?? 0) - 1).get(text)! < 0);
}
