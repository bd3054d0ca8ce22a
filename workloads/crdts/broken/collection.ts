import {
  type CollectedSet,
  collectedSetType,
  collectTombstones,
  mergeCollectedSets,
  stableCut,
} from "../types/collected-set.ts";
import { type PureType, pureAdapter } from "../types/pure-adapter.ts";
import { emptyMap, mapGet, mapWith, type SortedMap } from "../types/sorted-map.ts";
import { dominates, emptyVersion, NO_TAGS, type Tag, unionTags, type VersionVector } from "../types/version-vector.ts";
import { brokenCrdts, type Unnamed } from "./broken-crdts.ts";

export const crdts = brokenCrdts({
  "collects-too-early": (broken) =>
    pureAdapter({
      ...collectedSetType,
      ...broken,
      receive: (ours, theirs, { id }) => mergeTrustingTombstones(id, ours, theirs),
      collect: (set) => collectTombstones(set, set.version),
    }),

  "collects-by-age": (broken) => pureAdapter({ ...collectsByAge, ...broken }),

  /**
   * Deliberate bug: garbage-collects tombstones once the reachable regions have seen them, ignoring the unreachable
   * ones.
   */
  "collects-by-live-members": (broken) =>
    pureAdapter({
      ...collectedSetType,
      ...broken,
      receive: (ours, theirs, context) => {
        const { id, index, regions } = context;
        const merged = mergeTrustingTombstones(id, ours, theirs);
        const asked = regions.filter((_, region) => region === index || context.reaches(region));
        return collectTombstones(merged, stableCut(merged, asked));
      },
    }),

  "collects-by-scalar-clock": (broken) =>
    pureAdapter({
      ...collectedSetType,
      ...broken,
      receive: (ours, theirs, { id }) => mergeTrustingTombstones(id, ours, theirs),
      collect(set, { versions }) {
        const horizon = Math.min(...versions.map((version) => scalar(version ?? emptyVersion())));
        return collectTombstones(set, { keys: set.version.keys, values: set.version.values.map(() => horizon) });
      },
    }),

  "forgets-what-it-collected": (broken) =>
    pureAdapter({
      ...collectedSetType,
      ...broken,
      receive: (ours, theirs, { id, regions }) => collectStable(mergeForgetting(id, ours, theirs), regions),
    }),

  /**
   * Deliberate bug: ignores only incoming states that are entirely old. A partly old state then resurrects removed
   * elements.
   */
  "ignores-only-old-states": (broken) =>
    pureAdapter({
      ...collectedSetType,
      ...broken,
      receive: (ours, theirs, { id, regions }) =>
        collectStable(dominates(ours.version, theirs.version) ? ours : mergeForgetting(id, ours, theirs), regions),
    }),
});

/**
 * A merge that treats an add as removed only if there is a tombstone for it, as an ordinary OR-set does. If the sender
 * has garbage-collected that tombstone too early, the removal is lost.
 */
function mergeTrustingTombstones(region: string, ours: CollectedSet, theirs: CollectedSet): CollectedSet {
  return mergeCollectedSets(region, ours, withAdds(theirs, ours));
}

/** Like `mergeTrustingTombstones`, but also resurrects adds whose tombstones this replica has garbage-collected. */
function mergeForgetting(region: string, ours: CollectedSet, theirs: CollectedSet): CollectedSet {
  return mergeCollectedSets(region, withAdds(ours, theirs), withAdds(theirs, ours));
}

/** Correct garbage collection: drops only the tombstones that every region is known to have seen. */
function collectStable(set: CollectedSet, regions: readonly string[]): CollectedSet {
  return collectTombstones(set, stableCut(set, regions));
}

/**
 * Copies the live adds of `other` into `set`, except those for which `set` has a tombstone. This resurrects adds whose
 * tombstones `set` has already garbage-collected.
 */
function withAdds(set: CollectedSet, other: CollectedSet): CollectedSet {
  let { elements } = set;
  for (const [at, element] of other.elements.keys.entries()) {
    const { live, tombstones } = mapGet(elements, element) ?? { live: NO_TAGS, tombstones: [] };
    const isBuried = (tag: Tag) =>
      tombstones.some((each) => each.tag.region === tag.region && each.tag.sequence === tag.sequence);
    const missing = (other.elements.values[at]?.live ?? NO_TAGS).filter((tag) => !isBuried(tag));
    if (missing.length > 0) elements = mapWith(elements, element, { live: unionTags(live, missing), tombstones });
  }
  return { ...set, elements };
}

interface AgeingSet {
  readonly set: CollectedSet;
  /**
   * For each region, the sequence number of its latest operation that this replica has seen, and the time at which it
   * first saw that operation.
   */
  readonly seenAtMs: SortedMap<{ readonly sequence: number; readonly ms: number }>;
}

const GRACE_MS = 60_000;

/** Deliberate bug: garbage-collects tombstones by age, whether or not every region has seen them. */
const collectsByAge: Unnamed<PureType<AgeingSet, CollectedSet, VersionVector>> = {
  fields: collectedSetType.fields,
  initial: (context) => ({ set: collectedSetType.initial(context), seenAtMs: emptyMap() }),
  apply: ({ set, seenAtMs }, operation, context) =>
    aged(collectedSetType.apply(set, operation, context) as CollectedSet, seenAtMs, context.clock.now()),
  message: ({ set }) => set,
  receive: ({ set, seenAtMs }, theirs, { id, clock }) =>
    withoutOld(aged(mergeTrustingTombstones(id, set, theirs), seenAtMs, clock.now()), clock.now()),
  show: ({ set }, context) => collectedSetType.show(set, context),
  essence: ({ set }) => collectedSetType.essence?.(set),
  version: ({ set }) => set.version,
};

function withoutOld({ set, seenAtMs }: AgeingSet, nowMs: number): AgeingSet {
  const old = seenAtMs.values.map(({ sequence, ms }) => (nowMs - ms >= GRACE_MS ? sequence : 0));
  return { set: collectTombstones(set, { keys: seenAtMs.keys, values: old }), seenAtMs };
}

function aged(set: CollectedSet, before: AgeingSet["seenAtMs"], nowMs: number): AgeingSet {
  let seenAtMs = before;
  for (const [at, region] of set.version.keys.entries()) {
    const sequence = set.version.values[at] as number;
    if ((mapGet(seenAtMs, region)?.sequence ?? 0) < sequence)
      seenAtMs = mapWith(seenAtMs, region, { sequence, ms: nowMs });
  }
  return { set, seenAtMs };
}

/** Reduces a version vector to one number: its greatest entry. */
const scalar = ({ values }: VersionVector) => Math.max(0, ...values);
