import type { CrdtAdapter } from "../../../harness/contracts/crdt-adapter.ts";
import { type PureType, pureAdapter } from "../types/pure-adapter.ts";
import { mergeMaps, type SortedMap } from "../types/sorted-map.ts";
import {
  dominates,
  emptyVersion,
  mergeVersions,
  nextTag,
  type VersionVector,
  withTag,
} from "../types/version-vector.ts";
import { changeRow, emptyRow, type PlainRow, ROW_FIELDS, showRow } from "./row.ts";

/** A user-defined conflict handler: returns the row to keep when two regions have changed it concurrently. */
type ConflictHandler = (local: PlainRow, remote: PlainRow) => PlainRow;

interface VersionedRow {
  readonly row: PlainRow;
  /** The row's version vector, which distinguishes concurrent writes from successive ones. */
  readonly version: VersionVector;
}

/**
 * A conflict handler that a user writes, as BDR allows (`bdr.bdr_create_conflict_handler`). Both regions call it,
 * with the two rows swapped. If it is not commutative, the regions differ for ever. If it is, two regions agree;
 * three agree only if it is associative, too. They may still agree on a wrong value: two rows do not tell the handler
 * what was done to them.
 */
function rowHandlerType(name: string, handler: ConflictHandler): PureType<VersionedRow, VersionedRow, VersionVector> {
  return {
    name,
    fields: ROW_FIELDS,
    initial: () => ({ row: emptyRow(), version: emptyVersion() }),
    apply: ({ row, version }, operation, { id }) => ({
      row: changeRow(row, operation),
      version: withTag(version, nextTag(version, id)),
    }),
    message: (state) => state,
    receive(ours, theirs) {
      if (dominates(ours.version, theirs.version)) return ours;
      if (dominates(theirs.version, ours.version)) return theirs;
      return { row: handler(ours.row, theirs.row), version: mergeVersions(ours.version, theirs.version) };
    },
    show: ({ row }) => showRow(row),
    version: ({ version }) => version,
  };
}

/**
 * A commutative conflict handler, the best possible without history: it keeps all keys, the greater field, the lower counter and the
 * union of sets.
 */
const carefulHandler: ConflictHandler = (local, remote) => ({
  fields: mergeMaps(local.fields, remote.fields, (a, b) => (sortKey(a) >= sortKey(b) ? a : b)),
  counters: mergeMaps(local.counters, remote.counters, Math.min),
  sets: mergeMaps(local.sets, remote.sets, (a, b) => [...new Set([...a, ...b])].sort()),
});

/** Assumes that the incoming row is newer. This is not commutative: each region takes the values of the other. */
const remoteFirstHandler: ConflictHandler = (local, remote) => {
  const remoteFirst = <Value>(ours: SortedMap<Value>, theirs: SortedMap<Value>) => mergeMaps(ours, theirs, (_, b) => b);
  return {
    fields: remoteFirst(local.fields, remote.fields),
    counters: remoteFirst(local.counters, remote.counters),
    sets: remoteFirst(local.sets, remote.sets),
  };
};

export const adapterOptions = { handler: "careful (default) or remote-first" };

/** @param options `handler`: `careful` (default) or `remote-first` */
export function createAdapter({ handler = "careful" }: Readonly<Record<string, unknown>>): CrdtAdapter {
  const chosen = { careful: carefulHandler, "remote-first": remoteFirstHandler }[String(handler)];
  if (chosen === undefined) {
    throw new TypeError(`row-handler has no handler "${handler}": use careful or remote-first.`);
  }
  return pureAdapter(rowHandlerType("row-handler", chosen)) as CrdtAdapter;
}

/**
 * Maps a value to a string for tie-breaking. Any total order works, if it is the same in all regions and distinguishes different
 * values.
 */
function sortKey(value: unknown): string {
  return Object.is(value, -0) ? "number:-0" : `${typeof value}:${JSON.stringify(value) ?? ""}:${String(value)}`;
}
