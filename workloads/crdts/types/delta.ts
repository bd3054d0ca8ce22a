import type { CrdtModule } from "../../../harness/contracts/crdt-adapter.ts";
import type { Field, Operation } from "../../../harness/contracts/crdt-fields.ts";
import { addToCounter, counterValue, emptyCounter, mergeCounters, type PnCounter } from "./pn-counter.ts";
import { type PureType, pureAdapter } from "./pure-adapter.ts";
import { emptyMap, mapGet, mapOf, mapWith, mapWithout, type SortedMap } from "./sorted-map.ts";
import {
  covers,
  dominates,
  emptyVersion,
  hasTag,
  mergeVersions,
  NO_TAGS,
  nextTag,
  sequenceOf,
  type Tag,
  type Tags,
  unionTags,
  type VersionVector,
  withTag,
} from "./version-vector.ts";

/** A change that brings a state from the version `after` to the version `upTo`. */
export interface Delta<Change> {
  readonly after: VersionVector;
  readonly upTo: VersionVector;
  readonly change: Change;
}

/**
 * A delta-state CRDT: each operation produces a small change (a delta), and only deltas are sent. A replica accepts a
 * delta only if it has all earlier ones. Otherwise its version would cover changes that it never received, and no peer
 * would resend them. Source: P. S. Almeida, A. Shoker, C. Baquero: Delta State Replicated Data Types (JPDC 111, 2018),
 * algorithm 2. Here version vectors replace the paper's acknowledged sequence numbers.
 */
export interface DeltaState<State, Change> {
  readonly state: State;
  readonly version: VersionVector;
  /** All local and received deltas, in the order in which this replica applied them. */
  readonly log: readonly Delta<Change>[];
}

/** The functions that a data type needs for replication by deltas. */
export interface DeltaType<State, Change> {
  readonly empty: State;
  /** Applies a delta to a state whose version vector is `version`. */
  join(state: State, version: VersionVector, change: Change): State;
  /** Combines two consecutive deltas into one. */
  joinChanges(earlier: Change, later: Change): Change;
  /** Merges two whole states. */
  joinStates(ours: State, ourVersion: VersionVector, theirs: State, theirVersion: VersionVector): State;
}

export function emptyDeltaState<State, Change>(type: DeltaType<State, Change>): DeltaState<State, Change> {
  return { state: type.empty, version: emptyVersion(), log: [] };
}

/** Applies a local operation's delta. The version advances even if the operation changes nothing. */
export function applyChange<State, Change>(
  type: DeltaType<State, Change>,
  { state, version, log }: DeltaState<State, Change>,
  region: string,
  change: Change,
): DeltaState<State, Change> {
  const tag = nextTag(version, region);
  const delta = { after: version, upTo: mapOf([[region, tag.sequence]]), change };
  return { state: type.join(state, version, change), version: withTag(version, tag), log: [...log, delta] };
}

/**
 * Combines everything that a peer at version `since` lacks into one delta. Returns undefined if the peer is up to date.
 */
export function deltaSince<State, Change>(
  type: DeltaType<State, Change>,
  { version, log }: DeltaState<State, Change>,
  since: VersionVector,
): Delta<Change> | undefined {
  const lacking = log.filter(({ upTo }) => !dominates(since, upTo));
  return joined(type, lacking, since, version);
}

/**
 * Combines a range of the region's local operations into one delta, for broadcast.
 * @param from the first sequence number, starting at 1
 * @param to the last sequence number, inclusive
 */
export function ownDelta<State, Change>(
  type: DeltaType<State, Change>,
  { log }: DeltaState<State, Change>,
  region: string,
  from: number,
  to: number,
): Delta<Change> | undefined {
  const own = log.filter(({ upTo }) => upTo.keys.length === 1 && isWithin(sequenceOf(upTo, region), from, to));
  const last = own.at(-1);
  if (last === undefined) return undefined;
  const after = { keys: last.after.keys, values: last.after.values.slice() };
  const place = after.keys.indexOf(region);
  if (place >= 0) after.values[place] = from - 1;
  return joined(type, own, after, last.upTo);
}

/** Merges a received delta into `ours`. Returns "GAP" and changes nothing if an earlier change is missing. */
export function receiveDelta<State, Change>(
  type: DeltaType<State, Change>,
  ours: DeltaState<State, Change>,
  delta: Delta<Change>,
): DeltaState<State, Change> | "GAP" {
  const { state, version, log } = ours;
  if (dominates(version, delta.upTo)) return ours;
  if (!dominates(version, delta.after)) return "GAP";
  return {
    state: type.join(state, version, delta.change),
    version: mergeVersions(version, delta.upTo),
    log: [...log, delta],
  };
}

/** Merges the whole state of a peer, including its log. */
export function mergeDeltaStates<State, Change>(
  type: DeltaType<State, Change>,
  ours: DeltaState<State, Change>,
  theirs: DeltaState<State, Change>,
): DeltaState<State, Change> {
  if (dominates(ours.version, theirs.version)) return ours;
  const unknown = theirs.log.filter(({ upTo }) => !dominates(ours.version, upTo));
  return {
    state: type.joinStates(ours.state, ours.version, theirs.state, theirs.version),
    version: mergeVersions(ours.version, theirs.version),
    log: [...ours.log, ...unknown],
  };
}

function joined<State, Change>(
  type: DeltaType<State, Change>,
  deltas: readonly Delta<Change>[],
  after: VersionVector,
  upTo: VersionVector,
): Delta<Change> | undefined {
  const [first, ...rest] = deltas;
  if (first === undefined) return undefined;
  return { after, upTo, change: rest.reduce((change, delta) => type.joinChanges(change, delta.change), first.change) };
}

const isWithin = (sequence: number, from: number, to: number) => sequence >= from && sequence <= to;

type DeltaMessage<State, Change> =
  | { readonly kind: "state"; readonly whole: DeltaState<State, Change> }
  | { readonly kind: "delta"; readonly delta: Delta<Change> };

export interface ByDelta<State, Change> {
  name: string;
  fields: readonly Field[];
  delta: DeltaType<State, Change>;
  /** Returns the delta that a local operation produces. */
  change(whole: DeltaState<State, Change>, operation: Operation, region: string): Change;
  show(state: State): unknown;
}

/**
 * Builds a delta-state CRDT with three message encodings: what a peer lacks, the region's latest local changes, or the
 * full state.
 */
export function byDelta<State, Change>({
  name,
  fields,
  delta: type,
  change,
  show,
}: ByDelta<State, Change>): PureType<DeltaState<State, Change>, DeltaMessage<State, Change>, VersionVector> {
  return {
    name,
    fields,
    encodings: [
      { name: "state", kind: "full" },
      { name: "delta", kind: "delta" },
      { name: "own-delta", kind: "operations" },
    ],
    initial: () => emptyDeltaState(type),
    apply: (ours, operation, { id }) => applyChange(type, ours, id, change(ours, operation, id)),
    message(ours, encoding, { since, from, to }, { id }) {
      if (encoding === "state") return { kind: "state", whole: ours };
      const delta =
        encoding === "delta" ? deltaSince(type, ours, since ?? emptyVersion()) : ownDelta(type, ours, id, from + 1, to);
      return delta === undefined ? undefined : { kind: "delta", delta };
    },
    receive: (ours, message) =>
      message.kind === "state" ? mergeDeltaStates(type, ours, message.whole) : receiveDelta(type, ours, message.delta),
    show: ({ state }) => show(state),
    essence: ({ state, version }) => ({ state, version }),
    version: ({ version }) => version,
  };
}

/**
 * A delta-state counter. Each delta is one region's new total, which, unlike an increment, is safe to deliver twice.
 * Source: Almeida et al. 2018, figure 1.
 */
export const deltaCounter: DeltaType<PnCounter, PnCounter> = {
  empty: emptyCounter(),
  join: (counter, _version, change) => mergeCounters(counter, change),
  joinChanges: mergeCounters,
  joinStates: (ours, _ourVersion, theirs) => mergeCounters(ours, theirs),
};

/**
 * Returns the change that adds `delta` to a counter.
 * @throws TypeError if `delta` is not an integer
 */
export function counterChange(counter: PnCounter, region: string, delta: number): PnCounter {
  const { p, n } = addToCounter(counter, region, delta);
  const slot = (side: PnCounter["p"]) => mapOf([[region, mapGet(side, region) ?? 0]]);
  if (delta === 0) return emptyCounter();
  return delta > 0 ? { p: slot(p), n: emptyMap() } : { p: emptyMap(), n: slot(n) };
}

export const deltaCounterType = byDelta<PnCounter, PnCounter>({
  name: "delta-counter",
  fields: [{ name: "count", type: "counter" }],
  delta: deltaCounter,
  change: ({ state }, { amount }, region) => counterChange(state, region, amount),
  show: (counter) => ({ count: counterValue(counter) }),
});

/** Maps each element to the tags (unique ids) of its adds that have not been removed. */
export type LiveAdds = SortedMap<Tags>;

export interface SetChange {
  readonly live: LiveAdds;
  /** The delta's causal context: the tags of all adds that it covers. Those missing from `live` were removed. */
  readonly context: Tags;
}

/**
 * A delta-state add-wins set without tombstones. An add counts as removed if the version vector covers it, but the set
 * does not contain it. That inference holds only if no delta is missing.
 * Sources: A. Bieniusa et al.: An optimized conflict-free replicated set (INRIA RR-8083, 2012); Almeida et al. 2018,
 * figure 4 (add-wins set on a causal context).
 */
export const deltaSet: DeltaType<LiveAdds, SetChange> = {
  empty: emptyMap(),
  join: (live, version, change) => joinLive(live, (tag) => covers(version, tag), change.live, inTags(change.context)),
  joinChanges: (earlier, later) => ({
    live: joinLive(earlier.live, inTags(earlier.context), later.live, inTags(later.context)),
    context: unionTags(earlier.context, later.context),
  }),
  joinStates: (ours, ourVersion, theirs, theirVersion) =>
    joinLive(
      ours,
      (tag) => covers(ourVersion, tag),
      theirs,
      (tag) => covers(theirVersion, tag),
    ),
};

/**
 * Returns the delta for adding an element. The new add replaces all adds of that element that this replica has seen.
 * @param tag the unique id of the new add
 */
export function addChange(live: LiveAdds, element: string, tag: Tag): SetChange {
  return { live: mapOf([[element, [tag]]]), context: unionTags(mapGet(live, element) ?? NO_TAGS, [tag]) };
}

/** Returns the delta for removing an element. It cancels all adds of that element that this replica has seen. */
export function removeChange(live: LiveAdds, element: string): SetChange {
  return { live: emptyMap(), context: mapGet(live, element) ?? NO_TAGS };
}

/**
 * Merges two sets' live adds. An add survives if both sides have it, or if the side that lacks it has never seen it,
 * and so cannot have removed it.
 */
function joinLive(
  ours: LiveAdds,
  weKnow: (tag: Tag) => boolean,
  theirs: LiveAdds,
  theyKnow: (tag: Tag) => boolean,
): LiveAdds {
  let joined = ours;
  for (const element of new Set([...ours.keys, ...theirs.keys])) {
    const ourAdds = mapGet(ours, element) ?? NO_TAGS;
    const theirAdds = mapGet(theirs, element) ?? NO_TAGS;
    const kept = unionTags(
      ourAdds.filter((tag) => hasTag(theirAdds, tag) || !theyKnow(tag)),
      theirAdds.filter((tag) => hasTag(ourAdds, tag) || !weKnow(tag)),
    );
    if (kept.length === 0) joined = mapWithout(joined, element);
    else if (kept.length !== ourAdds.length || unionTags(ourAdds, kept) !== ourAdds) {
      joined = mapWith(joined, element, kept);
    }
  }
  return joined;
}

const inTags = (tags: Tags) => (tag: Tag) => hasTag(tags, tag);

export const deltaSetType = byDelta<LiveAdds, SetChange>({
  name: "delta-set",
  fields: [{ name: "elements", type: "set", conflict: "add-wins" }],
  delta: deltaSet,
  change: ({ state, version }, { kind, element }, region) =>
    kind === "add" ? addChange(state, element, nextTag(version, region)) : removeChange(state, element),
  show: ({ keys }) => ({ elements: keys }),
});

export const crdts: Readonly<Record<string, CrdtModule>> = {
  "delta-counter": { createAdapter: () => pureAdapter(deltaCounterType) },
  "delta-set": { createAdapter: () => pureAdapter(deltaSetType) },
};
