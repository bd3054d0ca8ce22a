import type { CrdtModule } from "../../../harness/contracts/crdt-adapter.ts";
import type { Field, Operation } from "../../../harness/contracts/crdt-fields.ts";
import { assertInteger } from "./pn-counter.ts";
import { type PureType, pureAdapter } from "./pure-adapter.ts";
import { emptyMap, mapGet, mapWith, mapWithout, mergeMaps, type SortedMap } from "./sorted-map.ts";
import {
  compareTags,
  covers,
  dominates,
  emptyVersion,
  NO_TAGS,
  nextTag,
  sequenceOf,
  type Tag,
  type Tags,
  unionTags,
  type VersionVector,
  withoutTags,
  withTag,
} from "./version-vector.ts";

/** An operation with its unique id and causal dependencies, as replicas exchange it. */
export interface LoggedOperation<Payload> {
  readonly tag: Tag;
  /** The operations that must be applied first: those that the region knew when it made this operation. */
  readonly causes: VersionVector;
  readonly payload: Payload;
}

/**
 * An operation-based CRDT, which sends operations instead of states. Each operation is applied once, after its causal
 * dependencies. An operation that arrives too early is buffered, and a duplicate is recognized by its tag. A replica
 * also saves its buffered operations, because no peer resends them.
 * Sources: Shapiro et al. 2011 (RR-7506), 2.3 (op-based CRDTs and their need for causal, exactly-once delivery); K.
 * Birman, A. Schiper, P. Stephenson: Lightweight Causal and Atomic Group Multicast (ACM TOCS, 1991) for the buffer.
 */
export interface OperationState<State, Payload> {
  readonly state: State;
  /** The version vector of the operations that have been applied. */
  readonly version: VersionVector;
  /** All applied operations, in the order in which they were applied here. */
  readonly log: readonly LoggedOperation<Payload>[];
  /** The received operations whose causal dependencies are still missing, sorted by tag. */
  readonly pending: readonly LoggedOperation<Payload>[];
}

/** Applies an operation to a CRDT's state. Concurrent operations must give the same result in either order. */
export type Effect<State, Payload> = (state: State, payload: Payload, tag: Tag) => State;

export function emptyOperationState<State, Payload>(state: State): OperationState<State, Payload> {
  return { state, version: emptyVersion(), log: [], pending: [] };
}

/** Carries out a local operation. */
export function issue<State, Payload>(
  ours: OperationState<State, Payload>,
  effect: Effect<State, Payload>,
  region: string,
  payload: Payload,
): OperationState<State, Payload> {
  return applied(ours, effect, { tag: nextTag(ours.version, region), causes: ours.version, payload });
}

/** Receives remote operations, tolerating reordering and duplicates. */
export function receiveOperations<State, Payload>(
  ours: OperationState<State, Payload>,
  effect: Effect<State, Payload>,
  operations: readonly LoggedOperation<Payload>[],
): OperationState<State, Payload> {
  const unknown = operations.filter(({ tag }) => !covers(ours.version, tag) && !isPending(ours, tag));
  if (unknown.length === 0) return ours;
  const waiting = [...ours.pending, ...unknown].sort((a, b) => compareTags(a.tag, b.tag));
  return drain(
    ours,
    effect,
    waiting.filter(({ tag }, at) => at === 0 || !isSame(tag, waiting[at - 1])),
  );
}

/** Lists the operations that a peer at version `since` lacks, including those still buffered here. */
export function operationsSince<State, Payload>(
  { log, pending }: OperationState<State, Payload>,
  since: VersionVector,
): LoggedOperation<Payload>[] {
  return [...log, ...pending].filter(({ tag }) => !covers(since, tag));
}

/** Lists the region's local operations with sequence numbers `from` to `to`, inclusive and starting at 1. */
export function ownOperations<State, Payload>(
  { log }: OperationState<State, Payload>,
  region: string,
  from: number,
  to: number,
): LoggedOperation<Payload>[] {
  return log.filter(({ tag }) => tag.region === region && tag.sequence >= from && tag.sequence <= to);
}

/** Applies buffered operations until all remaining ones have missing dependencies. */
function drain<State, Payload>(
  ours: OperationState<State, Payload>,
  effect: Effect<State, Payload>,
  waiting: readonly LoggedOperation<Payload>[],
): OperationState<State, Payload> {
  let { state, version } = ours;
  const log = ours.log.slice();
  const pending = waiting.slice();
  for (let at = findReady(version, pending); at >= 0; at = findReady(version, pending)) {
    const [ready] = pending.splice(at, 1) as [LoggedOperation<Payload>];
    state = effect(state, ready.payload, ready.tag);
    version = withTag(version, ready.tag);
    log.push(ready);
  }
  return { state, version, log, pending };
}

function findReady<Payload>(version: VersionVector, pending: readonly LoggedOperation<Payload>[]): number {
  return pending.findIndex(
    ({ tag, causes }) => sequenceOf(version, tag.region) === tag.sequence - 1 && dominates(version, causes),
  );
}

function applied<State, Payload>(
  { state, version, log, pending }: OperationState<State, Payload>,
  effect: Effect<State, Payload>,
  operation: LoggedOperation<Payload>,
): OperationState<State, Payload> {
  return {
    state: effect(state, operation.payload, operation.tag),
    version: withTag(version, operation.tag),
    log: [...log, operation],
    pending,
  };
}

function isPending<State, Payload>({ pending }: OperationState<State, Payload>, tag: Tag): boolean {
  return pending.some((operation) => compareTags(operation.tag, tag) === 0);
}

function isSame<Payload>(tag: Tag, operation: LoggedOperation<Payload> | undefined): boolean {
  return operation !== undefined && compareTags(operation.tag, tag) === 0;
}

type OperationMessage<Payload> = readonly LoggedOperation<Payload>[];

export interface ByOperation<State, Payload> {
  name: string;
  fields: readonly Field[];
  empty: State;
  effect: Effect<State, Payload>;
  /** Makes the payload that is sent for a local operation. */
  payload(whole: OperationState<State, Payload>, operation: Operation): Payload;
  show(state: State): unknown;
}

/**
 * Builds an operation-based CRDT with three message encodings: the region's local operations, those that a peer lacks,
 * or the full log.
 */
export function byOperation<State, Payload>({
  name,
  fields,
  empty,
  effect,
  payload,
  show,
}: ByOperation<State, Payload>): PureType<OperationState<State, Payload>, OperationMessage<Payload>, VersionVector> {
  return {
    name,
    fields,
    encodings: [
      { name: "operations", kind: "operations" },
      { name: "lacking", kind: "delta" },
      { name: "log", kind: "full" },
    ],
    underGaps: "buffered",
    exportsPending: true,
    initial: () => emptyOperationState(empty),
    apply: (ours, operation, { id }) => issue(ours, effect, id, payload(ours, operation)),
    message(ours, encoding, { since, from, to }, { id }) {
      const operations =
        encoding === "operations"
          ? ownOperations(ours, id, from + 1, to)
          : operationsSince(ours, encoding === "lacking" ? (since ?? emptyVersion()) : emptyVersion());
      return operations.length === 0 ? undefined : operations;
    },
    receive: (ours, operations) => receiveOperations(ours, effect, operations),
    show: ({ state }) => show(state),
    essence: ({ state, version }) => ({ state, version }),
    version: ({ version }) => version,
  };
}

/**
 * Records that a counter reset cancelled a region's first `sequence` operations. `total` is the sum of their
 * increments.
 */
interface TakenBack {
  readonly sequence: number;
  readonly total: number;
}

/** An operation-based counter whose reset cancels only the increments that it has observed, and not concurrent ones. */
export interface OpCounter {
  /** The sum of each region's increments. */
  readonly totals: SortedMap<number>;
  readonly takenBack: SortedMap<TakenBack>;
}

export type CounterOperation =
  | { readonly kind: "increment"; readonly amount: number }
  | { readonly kind: "reset"; readonly takenBack: SortedMap<TakenBack> };

export function emptyOpCounter(): OpCounter {
  return { totals: emptyMap(), takenBack: emptyMap() };
}

/** @throws TypeError if `amount` is not an integer */
export function incrementOperation(amount: number): CounterOperation {
  assertInteger(amount);
  return { kind: "increment", amount };
}

/**
 * Creates a reset that cancels the increments seen so far.
 * @param version the resetting replica's version vector
 */
export function resetOperation({ totals }: OpCounter, version: VersionVector): CounterOperation {
  const takenBack = {
    keys: totals.keys,
    values: totals.values.map((total, index) => ({
      sequence: sequenceOf(version, totals.keys[index] as string),
      total,
    })),
  };
  return { kind: "reset", takenBack };
}

/** An increment counts each time it is applied, so it must be delivered exactly once. A repeated reset does no harm. */
export const counterEffect: Effect<OpCounter, CounterOperation> = ({ totals, takenBack }, operation, { region }) =>
  operation.kind === "reset"
    ? { totals, takenBack: mergeMaps(takenBack, operation.takenBack, (a, b) => (a.sequence >= b.sequence ? a : b)) }
    : { totals: mapWith(totals, region, (mapGet(totals, region) ?? 0) + operation.amount), takenBack };

export function opCounterValue({ totals, takenBack }: OpCounter): number {
  let value = 0;
  for (const total of totals.values) value += total;
  for (const { total } of takenBack.values) value -= total;
  return value;
}

export const opCounterType = byOperation<OpCounter, CounterOperation>({
  name: "op-counter",
  fields: [{ name: "count", type: "counter", resets: true }],
  empty: emptyOpCounter(),
  effect: counterEffect,
  payload: ({ state, version }, { kind, amount }) =>
    kind === "reset" ? resetOperation(state, version) : incrementOperation(amount),
  show: (counter) => ({ count: opCounterValue(counter) }),
});

/**
 * An operation-based add-wins set. It maps each element to the tags of its live adds, where an add's tag is that of its
 * operation.
 */
export type OpSet = SortedMap<Tags>;

export type SetOperation =
  | { readonly kind: "add"; readonly element: string }
  /** A remove lists the tags of the adds that its replica had observed. */
  | { readonly kind: "remove"; readonly element: string; readonly adds: Tags };

export function emptyOpSet(): OpSet {
  return emptyMap();
}

export function removeOperation(set: OpSet, element: string): SetOperation {
  return { kind: "remove", element, adds: mapGet(set, element) ?? NO_TAGS };
}

/**
 * Applies an add or a remove. No tombstones are needed, because causal delivery ensures that a remove follows the adds
 * that it cancels.
 */
export const setEffect: Effect<OpSet, SetOperation> = (set, operation, tag) => {
  const adds = mapGet(set, operation.element) ?? NO_TAGS;
  const after = operation.kind === "add" ? unionTags(adds, [tag]) : withoutTags(adds, operation.adds);
  if (after === adds) return set;
  return after.length === 0 ? mapWithout(set, operation.element) : mapWith(set, operation.element, after);
};

export const opSetType = byOperation<OpSet, SetOperation>({
  name: "op-set",
  fields: [{ name: "elements", type: "set", conflict: "add-wins" }],
  empty: emptyOpSet(),
  effect: setEffect,
  payload: ({ state }, { kind, element }) =>
    kind === "add" ? { kind: "add", element } : removeOperation(state, element),
  show: ({ keys }) => ({ elements: keys }),
});

export const crdts: Readonly<Record<string, CrdtModule>> = {
  "op-counter": { createAdapter: () => pureAdapter(opCounterType) },
  "op-set": { createAdapter: () => pureAdapter(opSetType) },
};
