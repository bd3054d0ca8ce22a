import { type PureType, pureAdapter } from "./pure-adapter.ts";
import { emptyMap, mapGet, mapWith, mergeMaps, type SortedMap } from "./sorted-map.ts";
import { NO_TAGS, type Tag, type Tags, unionTags, withoutTags } from "./version-vector.ts";

/** One element's state in an observed-remove set: the tags of its live and removed adds. */
export interface Membership {
  /**
   * The tags of the element's adds that have not been removed. The element is in the set while at least one remains.
   */
  readonly live: Tags;
  /** Tombstones: the tags of the element's removed adds. They keep an old message from resurrecting those adds. */
  readonly removed: Tags;
}

/**
 * A set of strings in which an add wins over a concurrent remove (observed-remove set). Every add has a tag of its
 * own. A remove takes away only the tags that it has seen. Tombstones stay for ever; `collected-set.ts` removes them.
 * Source: Shapiro et al. 2011 (RR-7506), 3.3.5.
 */
export type OrSet = SortedMap<Membership>;

export function emptySet(): OrSet {
  return emptyMap();
}

/**
 * Adds an element to the set.
 * @param tag a globally unique id for this add
 */
export function addToSet(set: OrSet, element: string, tag: Tag): OrSet {
  const membership = mapGet(set, element);
  return mapWith(
    set,
    element,
    membership === undefined
      ? { live: [tag], removed: NO_TAGS }
      : { live: unionTags(membership.live, [tag]), removed: membership.removed },
  );
}

/** Removes the adds that this replica has seen. Returns the same set if the element is absent. */
export function removeFromSet(set: OrSet, element: string): OrSet {
  const membership = mapGet(set, element);
  if (membership === undefined || membership.live.length === 0) return set;
  return mapWith(set, element, { live: NO_TAGS, removed: unionTags(membership.removed, membership.live) });
}

/** The elements, sorted by UTF-16 code unit, without duplicates. */
export function setValues(set: OrSet): string[] {
  const elements: string[] = [];
  for (let index = 0; index < set.keys.length; index += 1) {
    if ((set.values[index] as Membership).live.length > 0) elements.push(set.keys[index] as string);
  }
  return elements;
}

export function mergeSets(a: OrSet, b: OrSet): OrSet {
  return mergeMaps(a, b, mergeMemberships);
}

function mergeMemberships(a: Membership, b: Membership): Membership {
  const removed = unionTags(a.removed, b.removed);
  const live = withoutTags(unionTags(a.live, b.live), removed);
  if (sameTags(live, a.live) && removed === a.removed) return a;
  if (sameTags(live, b.live) && removed === b.removed) return b;
  return { live, removed };
}

/**
 * Whether two tag lists are equal. `unionTags` returns `a` itself if `b` is a subset, and a subset of the same length
 * is equal.
 */
function sameTags(a: Tags, b: Tags): boolean {
  return a === b || (a.length === b.length && unionTags(a, b) === a);
}

export interface TaggingSet {
  readonly set: OrSet;
  /** The sequence number of this region's last add, from which unique tags are made. */
  readonly sequence: number;
}

export const orSetType: PureType<TaggingSet, OrSet> = {
  name: "or-set",
  fields: [{ name: "elements", type: "set", conflict: "add-wins" }],
  initial: () => ({ set: emptySet(), sequence: 0 }),
  apply({ set, sequence }, { kind, element }, { id }) {
    if (kind === "remove") return { set: removeFromSet(set, element), sequence };
    return { set: addToSet(set, element, { region: id, sequence: sequence + 1 }), sequence: sequence + 1 };
  },
  message: ({ set }) => set,
  receive(ours, theirs) {
    const set = mergeSets(ours.set, theirs);
    return set === ours.set ? ours : { set, sequence: ours.sequence };
  },
  show: ({ set }) => ({ elements: setValues(set) }),
  essence: ({ set }) => set,
};

export const createAdapter = () => pureAdapter(orSetType);
