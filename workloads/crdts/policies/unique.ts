import type { CrdtAdapter, CrdtModule } from "../../../harness/contracts/crdt-adapter.ts";
import { type PureType, pureAdapter } from "../types/pure-adapter.ts";
import { emptyMap, mapGet, mapHas, mapWith, mergeMaps, type SortedMap } from "../types/sorted-map.ts";
import { compareTags, type Tag } from "../types/version-vector.ts";
import { homeOfKey, NotHomeError } from "./home-region.ts";

/** Records that a region assigned an email address to an owner. */
interface Claim {
  readonly owner: string;
  readonly tag: Tag;
}

/**
 * Maps email addresses to their owners, to show that merging cannot enforce uniqueness. Two regions may both find an
 * address free and assign it. The merge then keeps both claims, whereas a register would silently drop one account. The
 * fix is to assign each address only in its home region.
 * Source: P. Bailis et al.: Coordination Avoidance in Database Systems (VLDB 2015), table 2: uniqueness of specific
 * values is not invariant confluent.
 */
export type Directory = SortedMap<readonly Claim[]>;

/** Thrown when a claimed email address already has an owner. The directory is unchanged. */
class TakenError extends Error {
  readonly code = "TAKEN";

  constructor(address: string, owner: string) {
    super(`${address} belongs to ${owner}.`);
    this.name = "TakenError";
  }
}

export function emptyDirectory(): Directory {
  return emptyMap();
}

/**
 * Claims an email address that is free in the local directory. Another region can concurrently assign it to someone
 * else.
 * @throws TakenError
 */
export function claimLocally(directory: Directory, address: string, owner: string, tag: Tag): Directory {
  const [holder] = mapGet(directory, address) ?? [];
  if (holder !== undefined) throw new TakenError(address, holder.owner);
  return mapWith(directory, address, [{ owner, tag }]);
}

/**
 * Claims an email address, provided that `tag.region` is its home region.
 * @param regions all regions, in the same order everywhere
 * @throws NotHomeError with the region to ask, or TakenError
 */
export function claimAtHome(
  directory: Directory,
  address: string,
  owner: string,
  tag: Tag,
  regions: readonly string[],
): Directory {
  const home = homeOfKey(address, regions);
  if (tag.region !== home) throw new NotHomeError(tag.region, home);
  return claimLocally(directory, address, owner, tag);
}

/** Lists the owners whose claim of an email address was accepted. More than one owner violates uniqueness. */
export function ownersOf(directory: Directory, address: string): string[] {
  return (mapGet(directory, address) ?? []).map(({ owner }) => owner);
}

export function mergeDirectories(a: Directory, b: Directory): Directory {
  return mergeMaps(a, b, mergeClaims);
}

function mergeClaims(a: readonly Claim[], b: readonly Claim[]): readonly Claim[] {
  const unknown = b.filter((claim) => !a.some(({ tag }) => compareTags(tag, claim.tag) === 0));
  if (unknown.length === 0) return a;
  return [...a, ...unknown].sort((one, other) => compareTags(one.tag, other.tag));
}

interface ClaimingDirectory {
  readonly directory: Directory;
  /** The sequence number of this region's last operation, from which unique tags are made. */
  readonly sequence: number;
}

const ADDRESSES = ["ada@example.com", "adel@example.com"] as const;

/** A policy in which any region accepts a claim of an email address that is free in its local directory. */
export const uniqueLocalType: PureType<ClaimingDirectory, Directory> = {
  name: "unique-local",
  fields: [{ name: "accounts", type: "unique", keys: ADDRESSES }],
  initial: () => ({ directory: emptyDirectory(), sequence: 0 }),
  apply({ directory, sequence }, { key, value }, { id }) {
    if (mapHas(directory, key)) return "TAKEN";
    const tag = { region: id, sequence: sequence + 1 };
    return { directory: claimLocally(directory, key, String(value), tag), sequence: tag.sequence };
  },
  message: ({ directory }) => directory,
  receive: (ours, theirs) => ({ directory: mergeDirectories(ours.directory, theirs), sequence: ours.sequence }),
  show: ({ directory }) => ({ accounts: new Map(directory.keys.map((key) => [key, ownersOf(directory, key)[0]])) }),
  essence: ({ directory }) => directory,
};

/** A policy in which only an email address's home region accepts a claim of that address. */
export const uniqueHomeType: PureType<ClaimingDirectory, Directory> = {
  ...uniqueLocalType,
  name: "unique-home",
  apply(state, operation, context) {
    if (homeOfKey(operation.key, context.regions) !== context.id) return "NOT_HOME";
    return uniqueLocalType.apply(state, operation, context);
  },
};

export const crdts: Readonly<Record<string, CrdtModule>> = {
  "unique-home": { createAdapter: () => pureAdapter(uniqueHomeType) as CrdtAdapter },
  "unique-local": { createAdapter: () => pureAdapter(uniqueLocalType) as CrdtAdapter },
};
