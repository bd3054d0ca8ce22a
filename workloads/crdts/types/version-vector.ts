import { emptyMap, mapGet, mapWith, mergeMaps, type SortedMap } from "./sorted-map.ts";

/**
 * Counts the known operations of each region. It is valid only if a state has each region's operations without gaps.
 * Source: D. S. Parker et al.: Detection of Mutual Inconsistency in Distributed Systems (IEEE TSE, 1983).
 */
export type VersionVector = SortedMap<number>;

export function emptyVersion(): VersionVector {
  return emptyMap();
}

export function sequenceOf(version: VersionVector, region: string): number {
  return mapGet(version, region) ?? 0;
}

/** Whether a version vector includes the operation with this tag. */
export function covers(version: VersionVector, { region, sequence }: Tag): boolean {
  return sequence <= sequenceOf(version, region);
}

/** Advances a version vector to include the operation `tag`, and with it all earlier operations of the same region. */
export function withTag(version: VersionVector, tag: Tag): VersionVector {
  return covers(version, tag) ? version : mapWith(version, tag.region, tag.sequence);
}

export function nextTag(version: VersionVector, region: string): Tag {
  return { region, sequence: sequenceOf(version, region) + 1 };
}

export function mergeVersions(a: VersionVector, b: VersionVector): VersionVector {
  return mergeMaps(a, b, Math.max);
}

/** Whether version vector `a` includes every operation that `b` does. */
export function dominates(a: VersionVector, b: VersionVector): boolean {
  if (a === b) return true;
  for (let index = 0; index < b.keys.length; index += 1) {
    if (sequenceOf(a, b.keys[index] as string) < (b.values[index] as number)) return false;
  }
  return true;
}

/**
 * Returns the version vector of the operations that all given vectors include. For an empty list, that is the empty
 * vector.
 */
export function commonVersion(versions: readonly VersionVector[]): VersionVector {
  const [first, ...rest] = versions;
  if (first === undefined) return emptyVersion();
  let common = emptyVersion();
  for (let index = 0; index < first.keys.length; index += 1) {
    const region = first.keys[index] as string;
    const sequence = Math.min(first.values[index] as number, ...rest.map((version) => sequenceOf(version, region)));
    if (sequence > 0) common = mapWith(common, region, sequence);
  }
  return common;
}

/**
 * The unique id of one operation, also called a dot: its region, and its sequence number within that region. It stays
 * unique only if the region remembers its last sequence number after a restart. A region that has lost that number must
 * rejoin under a new id.
 */
export interface Tag {
  readonly region: string;
  /** The operation's number within its region, starting at 1. */
  readonly sequence: number;
}

/** Tags sorted by region (UTF-16 code unit), then sequence, without duplicates. */
export type Tags = readonly Tag[];

export const NO_TAGS: Tags = [];

export function compareTags(a: Tag, b: Tag): number {
  if (a === b) return 0;
  if (a.region !== b.region) return a.region < b.region ? -1 : 1;
  return a.sequence - b.sequence;
}

export function hasTag(tags: Tags, tag: Tag): boolean {
  for (const each of tags) if (compareTags(each, tag) === 0) return true;
  return false;
}

/** Returns the union of two tag lists, as `a` or `b` itself if that already contains all the tags. */
export function unionTags(a: Tags, b: Tags): Tags {
  if (a === b || b.length === 0) return a;
  if (a.length === 0) return b;
  const union: Tag[] = [];
  let i = 0;
  let j = 0;
  while (i < a.length || j < b.length) {
    const ofA = a[i];
    const ofB = b[j];
    const order = ofA === undefined ? 1 : ofB === undefined ? -1 : compareTags(ofA, ofB);
    union.push((order <= 0 ? ofA : ofB) as Tag);
    if (order <= 0) i += 1;
    if (order >= 0) j += 1;
  }
  if (union.length === a.length) return a;
  return union.length === b.length ? b : union;
}

/** Returns the tags of `a` that are not in `b`, as `a` itself if the two have no tag in common. */
export function withoutTags(a: Tags, b: Tags): Tags {
  if (a.length === 0 || b.length === 0) return a;
  const kept = a.filter((tag) => !hasTag(b, tag));
  return kept.length === a.length ? a : kept;
}

/** Formats a tag as `region:sequence`, such as `cai:3`. */
export function formatTag({ region, sequence }: Tag): string {
  return `${region}:${sequence}`;
}
