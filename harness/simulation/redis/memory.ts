import { type KeyAccessStats, type Keyspace, NEVER, type StoredEntry, type Value } from "./keyspace.ts";
import { SortedSet } from "./sorted-set.ts";
import { Stream } from "./stream.ts";

/** The approximate memory use of a Redis server without keys. */
const EMPTY_SERVER_BYTES = 1_000_000;
/** Redis's approximate memory overhead per key and per collection item. */
const KEY_BYTES = 64;
const ITEM_BYTES = 16;

type Rank = (entry: StoredEntry & KeyAccessStats, nowMs: number) => number;

/**
 * The ranking of each eviction policy. The lowest rank is evicted first. Real Redis ranks a sample of keys, and the
 * simulation ranks all.
 */
const RANKS: Readonly<Record<string, Rank>> = {
  lru: ({ usedInTurn }) => usedInTurn,
  // Redis's LFU counter grows with the square root of the accesses, and decays by one per idle minute.
  lfu: ({ uses, usedAtMs }, nowMs) => Math.max(0, 5 + Math.sqrt(uses / 5) - Math.floor((nowMs - usedAtMs) / 60_000)),
  ttl: ({ expiresAtMs }) => expiresAtMs,
};

/** Estimates the memory of a server that has a `maxmemory`, and evicts keys by its policy. */
export class Memory {
  #usedBytes = EMPTY_SERVER_BYTES;
  readonly #databases: readonly Keyspace[];
  readonly #random: (limit: number) => number;
  /** Per database: each key's last measured size, and the keys that have changed and must be measured again. */
  readonly #bytes: Map<string, number>[];
  readonly #changed: Set<string>[];

  constructor(databases: readonly Keyspace[], random: (limit: number) => number) {
    this.#databases = databases;
    this.#random = random;
    this.#bytes = databases.map(() => new Map());
    this.#changed = databases.map((database) => new Set(database.keys()));
  }

  changed(db: number, key: string): void {
    this.#changed[db]!.add(key);
  }

  /**
   * Evicts keys until memory use is within `limitBytes`, or the policy allows no more evictions. Returns whether the
   * limit is met.
   */
  fitInto(limitBytes: number, policy: string, nowMs: number): boolean {
    if (this.#measure() <= limitBytes) return true;
    // Delete expired keys before evicting any, because a real server would already have removed them in the background.
    for (const database of this.#databases) database.dropExpired();
    while (this.#measure() > limitBytes) if (policy === "noeviction" || !this.#evictOne(policy, nowMs)) return false;
    return true;
  }

  #evictOne(policy: string, nowMs: number): boolean {
    const [scope, way = ""] = policy.split("-");
    const rankEntry = RANKS[way] ?? (() => this.#random(2 ** 32));
    let first: { database: Keyspace; key: string; rank: number } | undefined;
    for (const database of this.#databases) {
      for (const [key, entry] of database.stored) {
        if (scope === "volatile" && entry.expiresAtMs === NEVER) continue;
        const rank = rankEntry(entry, nowMs);
        if (!first || rank < first.rank) first = { database, key, rank };
      }
    }
    first?.database.delete(first.key, "evicted");
    return first !== undefined;
  }

  #measure(): number {
    for (const [db, keys] of this.#changed.entries()) {
      const sizes = this.#bytes[db]!;
      for (const key of keys) {
        const entry = this.#databases[db]!.stored.get(key);
        const bytes = entry ? estimateBytes(key, entry.value) : 0;
        this.#usedBytes += bytes - (sizes.get(key) ?? 0);
        if (entry) sizes.set(key, bytes);
        else sizes.delete(key);
      }
      keys.clear();
    }
    return this.#usedBytes;
  }
}

/** The approximate memory that a key takes in Redis. */
export const estimateBytes = (key: string, value: Value): number => KEY_BYTES + key.length + estimateValueBytes(value);

function estimateValueBytes(value: Value): number {
  if (typeof value === "string") return value.length;
  let bytes = 0;
  for (const item of listItems(value)) bytes += ITEM_BYTES + item.length;
  return bytes;
}

function listItems(value: Exclude<Value, string>): Iterable<string> {
  if (value instanceof Stream) return value.entries.flatMap(({ fields }) => fields);
  if (value instanceof SortedSet) return value.members.map(({ member }) => member);
  return value instanceof Map ? [...value].flat() : value;
}
