import { ErrorReply } from "../../redis/resp.ts";
import { SortedSet } from "./sorted-set.ts";
import { Stream } from "./stream.ts";

/**
 * The value types of Redis keys, under the names that TYPE returns. Strings are binary-safe, with one character per
 * byte.
 */
interface Types {
  string: string;
  list: string[];
  hash: Map<string, string>;
  set: Set<string>;
  zset: SortedSet;
  stream: Stream;
}

export type Value = Types[keyof Types];

export interface StoredEntry {
  value: Value;
  /** The expiry time on the server's clock, or Infinity if the key has no TTL. */
  expiresAtMs: number;
}

/** A key's access statistics, for LRU and LFU eviction. */
export interface KeyAccessStats {
  uses: number;
  usedAtMs: number;
  /** The sequence number of the last access, which orders accesses within one millisecond. */
  usedInTurn: number;
}

let lastTurn = 0;

export const NEVER = Number.POSITIVE_INFINITY;

/** What a database needs from its server. */
export interface KeyspaceHost {
  nowMs(): number;
  /**
   * Called for each key that a command changed, but not when a key expires. `isValue` is true if the change also counts
   * for WATCH.
   */
  changed(db: number, key: string, isValue: boolean): void;
  /** Publishes a keyspace notification. */
  notify(db: number, event: string, key: string): void;
}

/**
 * The keys of one Redis database. Expired keys are deleted lazily on access. Each `event` parameter names the keyspace
 * notification to publish.
 */
export class Keyspace {
  #entries = new Map<string, StoredEntry & KeyAccessStats>();
  readonly index: number;
  readonly #host: KeyspaceHost;

  constructor(index: number, host: KeyspaceHost) {
    this.index = index;
    this.#host = host;
  }

  /** All entries, including expired ones. Reading them here does not update their LRU or LFU statistics. */
  get stored(): ReadonlyMap<string, StoredEntry & KeyAccessStats> {
    return this.#entries;
  }

  get(key: string): Value | undefined {
    const entry = this.#entry(key);
    if (!entry) return undefined;
    entry.uses += 1;
    this.#touch(entry);
    return entry.value;
  }

  has(key: string): boolean {
    return this.#entry(key) !== undefined;
  }

  /**
   * Returns a key's value as the expected type, or undefined if the key does not exist.
   * @throws ErrorReply WRONGTYPE for a key of another type
   */
  as<Type extends keyof Types>(type: Type, key: string): Types[Type] | undefined {
    const value = this.get(key);
    if (value === undefined || typeOf(value) === type) return value as Types[Type] | undefined;
    throw new ErrorReply("WRONGTYPE Operation against a key holding the wrong kind of value");
  }

  /** Gives a key a new value and a new expiry. An empty collection deletes the key. */
  put(key: string, value: Value, expiresAtMs: number, event?: string): void {
    if (isEmpty(value)) return void this.delete(key);
    const before = this.#entry(key);
    if (!before) this.notify("new", key);
    const uses = before ? before.uses + 1 : 0;
    this.#entries.set(key, { value, expiresAtMs, uses, usedAtMs: this.#host.nowMs(), usedInTurn: ++lastTurn });
    this.#host.changed(this.index, key, true);
    if (event) this.notify(event, key);
  }

  /**
   * Stores a value that is new or was changed in place. The key keeps its expiry. An empty collection deletes the key.
   */
  save(key: string, value: Value, event: string): void {
    if (isEmpty(value)) this.notify(event, key);
    this.put(key, value, this.expiresAtMs(key) ?? NEVER, event);
  }

  /** Call this after the consumer groups of a stream were changed. This change does not count for WATCH. */
  groupsChanged(key: string, event?: string): void {
    this.#host.changed(this.index, key, false);
    if (event) this.notify(event, key);
  }

  notify(event: string, key: string): void {
    this.#host.notify(this.index, event, key);
  }

  delete(key: string, event = "del"): boolean {
    if (!this.has(key)) return false;
    this.#entries.delete(key);
    this.#host.changed(this.index, key, true);
    this.notify(event, key);
    return true;
  }

  clear(): void {
    const keys = this.keys();
    this.#entries.clear();
    for (const key of keys) this.#host.changed(this.index, key, true);
  }

  swap(other: Keyspace): void {
    const keys = new Set([...this.keys(), ...other.keys()]);
    [this.#entries, other.#entries] = [other.#entries, this.#entries];
    for (const key of keys) for (const { index } of [this, other]) this.#host.changed(index, key, true);
  }

  /** Returns a key's expiry time: Infinity if it has no TTL, and undefined if it does not exist. */
  expiresAtMs(key: string): number | undefined {
    return this.#entry(key)?.expiresAtMs;
  }

  /** Sets a key's expiry time. A time that is not in the future deletes the key immediately. */
  expireAt(key: string, atMs: number): void {
    const entry = this.#entry(key);
    if (!entry || (entry.expiresAtMs === NEVER && atMs === NEVER)) return;
    if (atMs <= this.#host.nowMs()) return void this.delete(key);
    entry.expiresAtMs = atMs;
    this.#touch(entry);
    this.#host.changed(this.index, key, true);
    this.notify(atMs === NEVER ? "persist" : "expire", key);
  }

  /** Lists the live keys, and deletes the expired ones as a side effect. */
  keys(): string[] {
    return this.#entries.size === 0 ? [] : [...this.#entries.keys()].filter((key) => this.has(key));
  }

  dropExpired(): void {
    const nowMs = this.#host.nowMs();
    for (const [key, { expiresAtMs }] of this.#entries) if (expiresAtMs < nowMs) this.#entry(key);
  }

  /**
   * Returns a copy of a key's value and expiry that later commands do not change, or undefined if the key does not
   * exist.
   */
  copy(key: string): StoredEntry | undefined {
    const entry = this.#entry(key);
    return entry && { value: cloneValue(entry.value), expiresAtMs: entry.expiresAtMs };
  }

  #touch(entry: KeyAccessStats): void {
    entry.usedAtMs = this.#host.nowMs();
    entry.usedInTurn = ++lastTurn;
  }

  /**
   * Looks up a key, and deletes it if it has expired. As in Redis, a key lives until the end of the millisecond in
   * which it expires.
   */
  #entry(key: string): (StoredEntry & KeyAccessStats) | undefined {
    const entry = this.#entries.get(key);
    if (!entry || entry.expiresAtMs >= this.#host.nowMs()) return entry;
    this.#entries.delete(key);
    this.notify("expired", key);
    return undefined;
  }
}

export function typeOf(value: Value | undefined): keyof Types | "none" {
  if (typeof value === "string") return "string";
  if (value === undefined) return "none";
  if (Array.isArray(value)) return "list";
  if (value instanceof Map) return "hash";
  if (value instanceof Set) return "set";
  return value instanceof SortedSet ? "zset" : "stream";
}

function isEmpty(value: Value): boolean {
  if (typeof value === "string" || value instanceof Stream) return false;
  return (Array.isArray(value) ? value.length : value.size) === 0;
}

export function cloneValue(value: Value): Value {
  if (typeof value === "string") return value;
  if (Array.isArray(value)) return [...value];
  if (value instanceof Map) return new Map(value);
  if (value instanceof Set) return new Set(value);
  return value.clone();
}
