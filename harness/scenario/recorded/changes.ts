// Reads from the changed rows of the recorded requests what is mere bookkeeping, and which requests are neighbours.
import { groupBy } from "../../core/collections.ts";
import { readTimeMs } from "../judge/noise.ts";
import type { Row, Tables } from "../outcome.ts";

/** What one request has changed. */
export interface Footprint {
  /** `table` if it has more or fewer rows, and otherwise each `table.column` with other values. Past times do not count. */
  fields: string[];
  /** The rows of those tables that it has updated or deleted, by their key. */
  rows: string[];
}

export function readFootprint(changes: Tables, nowMs: number): Footprint {
  const footprint: Footprint = { fields: [], rows: [] };
  for (const [table, { rows, before = [], key }] of Object.entries(changes)) {
    const describe = (value: unknown) => ((readTimeMs(value) ?? Number.NaN) <= nowMs ? "past" : JSON.stringify(value));
    const listValues = (side: Row[], column: string) => String(side.map((row) => describe(row[column])).sort());
    const columns = Object.keys(rows[0] ?? {}).filter(
      (column) => listValues(rows, column) !== listValues(before, column),
    );
    const fields = rows.length === before.length ? columns.map((column) => `${table}.${column}`) : [table];
    footprint.fields.push(...fields);
    if (key && fields.length > 0) footprint.rows.push(...before.map((row) => `${table} ${JSON.stringify(row[key])}`));
  }
  return footprint;
}

/**
 * What most reading routes write, such as a log of requests or a token's count of uses, is no data of any one of them.
 * @param reads the fields that each reading route has changed
 */
export function findBookkeeping(reads: readonly (readonly string[])[]): string[] {
  return [...groupBy(reads.flat(), String)]
    .filter(([, same]) => same.length >= Math.max(2, reads.length / 2))
    .map(([field]) => field);
}
