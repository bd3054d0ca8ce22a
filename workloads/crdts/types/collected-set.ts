import { type PureType, pureAdapter } from "./pure-adapter.ts";
import { emptyMap, mapGet, mapWith, mapWithout, mergeMaps, type SortedMap } from "./sorted-map.ts";
import {
  commonVersion,
  compareTags,
  covers,
  dominates,
  emptyVersion,
  hasTag,
  mergeVersions,
  NO_TAGS,
  nextTag,
  type Tag,
  type Tags,
  unionTags,
  type VersionVector,
  withTag,
} from "./version-vector.ts";

/** Records that the add with `tag` was removed by the operation `by`. Of several removes, the lowest tag is kept. */
interface Tombstone {
  readonly tag: Tag;
  readonly by: Tag;
}

interface CollectedMembership {
  readonly live: Tags;
  /** The element's removed adds, sorted by `tag`. */
  readonly tombstones: readonly Tombstone[];
}

/**
 * An add-wins set that garbage-collects its tombstones. `version` counts adds and removes, and `matrix` holds the
 * version that each region is known to have reached. A tombstone and its add are dropped once every region is known to
 * have seen the remove. The list of regions must never change. Two merge rules keep a collected element from being
 * resurrected:
 *
 * - An incoming state is ignored if the receiver already knows everything in it.
 * - An incoming add counts as removed if the receiver lacks its tag, but the receiver's version covers it. The first
 *   rule alone is not enough, because an old snapshot may contain the removed add together with something new.
 *
 * Sources: G. T. J. Wuu, A. J. Bernstein: Efficient Solutions to the Replicated Log and Dictionary Problems (PODC 1984)
 * for the matrix; A. Bieniusa et al.: An optimized conflict-free replicated set (INRIA RR-8083, 2012) for the second
 * rule.
 */
export interface CollectedSet {
  readonly elements: SortedMap<CollectedMembership>;
  readonly version: VersionVector;
  /** The version that each region is known to have reached. No entry exceeds this replica's own `version`. */
  readonly matrix: SortedMap<VersionVector>;
}

const EMPTY: CollectedSet = { elements: emptyMap(), version: emptyVersion(), matrix: emptyMap() };
const ABSENT: CollectedMembership = { live: NO_TAGS, tombstones: [] };

export function emptyCollectedSet(): CollectedSet {
  return EMPTY;
}

export function addToCollectedSet(set: CollectedSet, region: string, element: string): CollectedSet {
  const tag = nextTag(set.version, region);
  const { live, tombstones } = mapGet(set.elements, element) ?? ABSENT;
  return advance(set, region, tag, element, { live: unionTags(live, [tag]), tombstones });
}

/** Removes the adds that this replica has seen. Returns the same set if the element is absent. */
export function removeFromCollectedSet(set: CollectedSet, region: string, element: string): CollectedSet {
  const { live, tombstones } = mapGet(set.elements, element) ?? ABSENT;
  if (live.length === 0) return set;
  const by = nextTag(set.version, region);
  const buried = [...tombstones, ...live.map((tag) => ({ tag, by }))].sort((a, b) => compareTags(a.tag, b.tag));
  return advance(set, region, by, element, { live: NO_TAGS, tombstones: buried });
}

/** The elements, sorted by UTF-16 code unit, without duplicates. */
export function collectedSetValues({ elements }: CollectedSet): string[] {
  return elements.keys.filter((_, index) => (elements.values[index] as CollectedMembership).live.length > 0);
}

/**
 * Merges a peer's state into this replica's.
 * @param region the owner of `ours`, whose entry in the version matrix becomes the merged version
 */
export function mergeCollectedSets(region: string, ours: CollectedSet, theirs: CollectedSet): CollectedSet {
  const ignored = dominates(ours.version, theirs.version);
  const version = ignored ? ours.version : mergeVersions(ours.version, theirs.version);
  const elements = ignored ? ours.elements : mergeElements(ours, theirs);
  let matrix = mergeMaps(ours.matrix, theirs.matrix, mergeVersions);
  if (!ignored) matrix = mapWith(matrix, region, version);
  if (version === ours.version && elements === ours.elements && matrix === ours.matrix) return ours;
  return { elements, version, matrix };
}

/** Returns the version vector of the operations that every region is known to have seen. */
export function stableCut({ matrix }: CollectedSet, membership: readonly string[]): VersionVector {
  return commonVersion(membership.map((region) => mapGet(matrix, region) ?? emptyVersion()));
}

/**
 * Garbage-collects the tombstones whose removes `cut` covers.
 * @param cut a version that every region has reached, as from `stableCut`
 */
export function collectTombstones(set: CollectedSet, cut: VersionVector): CollectedSet {
  let elements = set.elements;
  for (let index = 0; index < set.elements.keys.length; index += 1) {
    const element = set.elements.keys[index] as string;
    const { live, tombstones } = set.elements.values[index] as CollectedMembership;
    const kept = tombstones.filter(({ by }) => !covers(cut, by));
    if (kept.length === tombstones.length) continue;
    elements =
      live.length === 0 && kept.length === 0
        ? mapWithout(elements, element)
        : mapWith(elements, element, { live, tombstones: kept });
  }
  return elements === set.elements ? set : { elements, version: set.version, matrix: set.matrix };
}

export function countTombstones({ elements }: CollectedSet): number {
  return elements.values.reduce((count, { tombstones }) => count + tombstones.length, 0);
}

function advance(
  set: CollectedSet,
  region: string,
  tag: Tag,
  element: string,
  membership: CollectedMembership,
): CollectedSet {
  const version = withTag(set.version, tag);
  return {
    elements: mapWith(set.elements, element, membership),
    version,
    matrix: mapWith(set.matrix, region, version),
  };
}

function mergeElements(ours: CollectedSet, theirs: CollectedSet): SortedMap<CollectedMembership> {
  const elements = new Set([...ours.elements.keys, ...theirs.elements.keys]);
  let merged = ours.elements;
  for (const element of elements) {
    const before = mapGet(ours.elements, element) ?? ABSENT;
    const after = mergeMembership(before, ours.version, mapGet(theirs.elements, element) ?? ABSENT, theirs.version);
    if (after === before) continue;
    merged =
      after.live.length === 0 && after.tombstones.length === 0
        ? mapWithout(merged, element)
        : mapWith(merged, element, after);
  }
  return merged;
}

function mergeMembership(
  ours: CollectedMembership,
  ourVersion: VersionVector,
  theirs: CollectedMembership,
  theirVersion: VersionVector,
): CollectedMembership {
  const tombstones = mergeTombstones(ours.tombstones, theirs.tombstones, ourVersion);
  const buried = tombstones.map(({ tag }) => tag);
  const isDead = (tag: Tag, others: CollectedMembership, othersVersion: VersionVector) =>
    hasTag(buried, tag) || (!hasTag(others.live, tag) && covers(othersVersion, tag));
  const live = unionTags(
    ours.live.filter((tag) => !isDead(tag, theirs, theirVersion)),
    theirs.live.filter((tag) => !isDead(tag, ours, ourVersion)),
  );
  return live.length === ours.live.length && tombstones === ours.tombstones && unionTags(ours.live, live) === ours.live
    ? ours
    : { live, tombstones };
}

/**
 * Merges two tombstone lists. Skips incoming tombstones that this replica has already garbage-collected: it lacks them,
 * but its version covers their remove.
 */
function mergeTombstones(
  ours: readonly Tombstone[],
  theirs: readonly Tombstone[],
  ourVersion: VersionVector,
): readonly Tombstone[] {
  let merged: Tombstone[] | undefined;
  for (const theirTombstone of theirs) {
    const index = ours.findIndex(({ tag }) => compareTags(tag, theirTombstone.tag) === 0);
    const known = ours[index];
    if (known === undefined ? covers(ourVersion, theirTombstone.by) : compareTags(known.by, theirTombstone.by) <= 0) {
      continue;
    }
    merged ??= ours.slice();
    if (known === undefined) merged.push(theirTombstone);
    else merged[index] = theirTombstone;
  }
  return merged === undefined ? ours : merged.sort((a, b) => compareTags(a.tag, b.tag));
}

export const collectedSetType: PureType<CollectedSet, CollectedSet, VersionVector> = {
  name: "collected-set",
  fields: [{ name: "elements", type: "set", conflict: "add-wins" }],
  initial: emptyCollectedSet,
  apply: (set, { kind, element }, { id }) =>
    kind === "add" ? addToCollectedSet(set, id, element) : removeFromCollectedSet(set, id, element),
  message: (set) => set,
  receive: (ours, theirs, { id }) => mergeCollectedSets(id, ours, theirs),
  show: (set) => ({ elements: collectedSetValues(set) }),
  essence: ({ version, elements }) => ({
    version,
    live: elements.keys.flatMap((element, at) => {
      const live = elements.values[at]?.live ?? [];
      return live.length === 0 ? [] : [{ element, live }];
    }),
  }),
  version: ({ version }) => version,
  /**
   * Garbage-collects what all regions have seen, according to either the set's own version matrix or the versions that
   * the test runner supplies.
   */
  collect(set, { regions, versions }) {
    const heard = commonVersion(versions.map((version) => version ?? emptyVersion()));
    return collectTombstones(set, mergeVersions(stableCut(set, regions), heard));
  },
  tombstones: countTombstones,
};

export const createAdapter = () => pureAdapter(collectedSetType);
