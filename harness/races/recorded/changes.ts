// Summarises which tables, columns and rows a recorded request changed.
import type { Row, Tables } from "../../service/data/outcome.ts";
import { parseTimestampMs } from "../judge/noise.ts";

export interface RequestChanges {
  /**
   * The changed data: a table name if rows were added or removed, otherwise `table.column`. A change between two past
   * timestamps is ignored.
   */
  fields: string[];
  /** The updated and deleted rows, as table name and primary key. */
  rows: string[];
}

export function summariseChanges(changes: Tables, nowMs: number): RequestChanges {
  const footprint: RequestChanges = { fields: [], rows: [] };
  for (const [table, { rows, before = [], key }] of Object.entries(changes)) {
    const describe = (value: unknown) =>
      (parseTimestampMs(value) ?? Number.NaN) <= nowMs ? "past" : JSON.stringify(value);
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
 * Finds the fields that most GET routes change, such as a request log, so that they can be ignored. `reads` has each
 * GET route's changed fields.
 */
export function findFieldsWrittenByGets(reads: readonly (readonly string[])[]): string[] {
  return [...Map.groupBy(reads.flat(), String)]
    .filter(([, same]) => same.length >= Math.max(2, reads.length / 2))
    .map(([field]) => field);
}
