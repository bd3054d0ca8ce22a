import { DEFAULT_KEYS, type Field, type Operation } from "../../../harness/contracts/crdt-fields.ts";
import { emptyMap, mapEntries, mapGet, mapWith, mapWithout, type SortedMap } from "../types/sorted-map.ts";

/** A row of a database without CRDTs: only values, without their history. */
export interface PlainRow {
  readonly fields: SortedMap<unknown>;
  readonly counters: SortedMap<number>;
  readonly sets: SortedMap<readonly string[]>;
}

const EMPTY: PlainRow = { fields: emptyMap(), counters: emptyMap(), sets: emptyMap() };

export function emptyRow(): PlainRow {
  return EMPTY;
}

/** Applies an operation as a read-modify-write. */
export function changeRow(row: PlainRow, { kind, key, value, element, amount }: Operation): PlainRow {
  const { fields, counters, sets } = row;
  if (kind === "set") return { fields: mapWith(fields, key, value), counters, sets };
  if (kind === "delete") return { fields: mapWithout(fields, key), counters, sets };
  if (kind === "increment") {
    return { fields, counters: mapWith(counters, key, (mapGet(counters, key) ?? 0) + amount), sets };
  }
  const others = (mapGet(sets, key) ?? []).filter((each) => each !== element);
  return { fields, counters, sets: mapWith(sets, key, kind === "add" ? [...others, element].sort() : others) };
}

/** Converts a row to its user-visible value, in the shape that `ROW_FIELDS` declares. */
export function showRow({ fields, counters, sets }: PlainRow): unknown {
  return {
    fields: new Map(mapEntries(fields)),
    counters: new Map(mapEntries(counters)),
    sets: new Map(mapEntries(sets)),
  };
}

/**
 * The schema of a row with fields, counters and sets, which the document CRDT and all database conflict policies share.
 */
export const ROW_FIELDS: readonly Field[] = [
  { name: "fields", type: "map", keys: DEFAULT_KEYS, conflict: "lww" },
  { name: "counters", type: "counter", keys: DEFAULT_KEYS },
  { name: "sets", type: "set", keys: DEFAULT_KEYS, conflict: "add-wins" },
];
