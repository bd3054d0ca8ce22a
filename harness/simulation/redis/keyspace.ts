import { ErrorReply } from "../../redis/resp.ts";
import { SortedSet } from "./sorted-set.ts";
import { Stream } from "./stream.ts";

/** What a key can hold, by the names that TYPE gives. Strings are byte strings, see `Reply`. */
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
  /** Ms on the server's clock; Infinity: never. */
  expiresAtMs: number;
}

/** How a key was used. The eviction policies choose by it. */
export interface Use {
  uses: number;
  usedAtMs: number;
  /** Orders the uses within one millisecond, too. */
  usedInTurn: number;
}

let lastTurn = 0;

export const NEVER = Number.POSITIVE_INFINITY;

/** What a database needs from its server. */
export interface KeyspaceHost {
  nowMs(): number;
  /** Called for each key that a command changed, but not for an expiry. `isValue`: the change also counts for WATCH. */
  changed(db: number, key: string, isValue: boolean): void;
  /** Publishes a keyspace notification. */
  notify(db: number, event: string, key: string): void;
}

/** The keys of one database. An expired key is deleted at the next access. An `event` is that of a keyspace notification. */
export class Keyspace {
  #entries = new Map<string, StoredEntry & Use>();
  readonly index: number;
  readonly #host: KeyspaceHost;

  constructor(index: number, host: KeyspaceHost) {
    this.index = index;
    this.#host = host;
  }

  /** All entries, also those that have expired. To look at them is no use of a key. */
  get stored(): ReadonlyMap<string, StoredEntry & Use> {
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

  /** Undefined: there is no such key. @throws ErrorReply for a key of another type */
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

  /** Stores a value that is new or was changed in place. The key keeps its expiry. An empty collection deletes the key. */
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

  /** Infinity: it never expires. Undefined: there is no such key. */
  expiresAtMs(key: string): number | undefined {
    return this.#entry(key)?.expiresAtMs;
  }

  /** A time that has come deletes the key. */
  expireAt(key: string, atMs: number): void {
    const entry = this.#entry(key);
    if (!entry || (entry.expiresAtMs === NEVER && atMs === NEVER)) return;
    if (atMs <= this.#host.nowMs()) return void this.delete(key);
    entry.expiresAtMs = atMs;
    this.#touch(entry);
    this.#host.changed(this.index, key, true);
    this.notify(atMs === NEVER ? "persist" : "expire", key);
  }

  /** It also deletes all keys that have expired. */
  keys(): string[] {
    return this.#entries.size === 0 ? [] : [...this.#entries.keys()].filter((key) => this.has(key));
  }

  dropExpired(): void {
    const nowMs = this.#host.nowMs();
    for (const [key, { expiresAtMs }] of this.#entries) if (expiresAtMs < nowMs) this.#entry(key);
  }

  /** A copy of a key's entry. Later commands do not change it. Undefined: there is no such key. */
  copy(key: string): StoredEntry | undefined {
    const entry = this.#entry(key);
    return entry && { value: cloneValue(entry.value), expiresAtMs: entry.expiresAtMs };
  }

  #touch(entry: Use): void {
    entry.usedAtMs = this.#host.nowMs();
    entry.usedInTurn = ++lastTurn;
  }

  /** Redis keeps a key to the end of the millisecond in which it expires. */
  #entry(key: string): (StoredEntry & Use) | undefined {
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
