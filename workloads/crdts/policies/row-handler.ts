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
 * Builds a policy that resolves concurrent writes with a user-defined handler, like BDR's
 * `bdr.bdr_create_conflict_handler`. Each of the two regions calls the handler with its own row first. Two regions
 * converge only if the handler is commutative, and three only if it is also associative. They may still converge on a
 * wrong value, because the handler sees only the two rows, and not the operations that produced them.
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
 * A commutative conflict handler, the best possible without history: it keeps all keys, the greater field, the lower
 * counter and the union of sets.
 */
const carefulHandler: ConflictHandler = (local, remote) => ({
  fields: mergeMaps(local.fields, remote.fields, (a, b) => (sortKey(a) >= sortKey(b) ? a : b)),
  counters: mergeMaps(local.counters, remote.counters, Math.min),
  sets: mergeMaps(local.sets, remote.sets, (a, b) => [...new Set([...a, ...b])].sort()),
});

/**
 * A conflict handler that assumes that the incoming row is newer. It is not commutative: two regions swap their values.
 */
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
 * Maps a value to a string for tie-breaking. Any total order works, if it is the same in all regions and distinguishes
 * different values.
 */
function sortKey(value: unknown): string {
  return Object.is(value, -0) ? "number:-0" : `${typeof value}:${JSON.stringify(value) ?? ""}:${String(value)}`;
}
