import { ErrorReply } from "./resp.ts";

/** What a key can hold: a string, a list, a hash, a set, a sorted set or a stream. Strings are byte strings, see `Reply`. */
export type Value = string | string[] | Map<string, string> | Set<string> | SortedSet | Stream;

interface Entry {
  value: Value;
  /** Ms on the server's clock; Infinity: never. */
  expiresAtMs: number;
}

const wrongType = () => new ErrorReply("WRONGTYPE Operation against a key holding the wrong kind of value");

/** The keys of one database. An expired key is deleted at the next access. */
export class Keyspace {
  readonly #entries = new Map<string, Entry>();
  readonly #nowMs: () => number;
  readonly #onChange: (key: string, isValue: boolean) => void;

  /**
   * @param onChange is called for each key that a command changed, but not for an expiry. `isValue`: the change also
   * counts for WATCH
   */
  constructor(nowMs: () => number, onChange: (key: string, isValue: boolean) => void) {
    this.#nowMs = nowMs;
    this.#onChange = onChange;
  }

  get(key: string): Value | undefined {
    return this.#entry(key)?.value;
  }

  has(key: string): boolean {
    return this.#entry(key) !== undefined;
  }

  // One reader for each type. It returns undefined for a missing key, and throws an error of Redis for a key of another
  // type.

  string(key: string): string | undefined {
    const value = this.get(key);
    if (value === undefined || typeof value === "string") return value;
    throw wrongType();
  }

  list(key: string): string[] | undefined {
    const value = this.get(key);
    if (value === undefined || Array.isArray(value)) return value;
    throw wrongType();
  }

  hash(key: string): Map<string, string> | undefined {
    const value = this.get(key);
    if (value === undefined || value instanceof Map) return value;
    throw wrongType();
  }

  set(key: string): Set<string> | undefined {
    const value = this.get(key);
    if (value === undefined || value instanceof Set) return value;
    throw wrongType();
  }

  sortedSet(key: string): SortedSet | undefined {
    const value = this.get(key);
    if (value === undefined || value instanceof SortedSet) return value;
    throw wrongType();
  }

  stream(key: string): Stream | undefined {
    const value = this.get(key);
    if (value === undefined || value instanceof Stream) return value;
    throw wrongType();
  }

  /**
   * Sets the value of a key.
   * @param expiresAtMs absent: the key keeps its expiry
   */
  put(key: string, value: Value, expiresAtMs = this.expiresAtMs(key) ?? Number.POSITIVE_INFINITY): void {
    this.#entries.set(key, { value, expiresAtMs });
    this.#onChange(key, true);
  }

  /** Call this after a value was changed in place. It deletes an empty collection, unless it is a stream. */
  changed(key: string): void {
    const value = this.#entries.get(key)?.value;
    if (value !== undefined && isEmpty(value)) this.#entries.delete(key);
    this.#onChange(key, true);
  }

  /** Call this after the consumer groups of a stream were changed. This change does not count for WATCH. */
  groupsChanged(key: string): void {
    this.#onChange(key, false);
  }

  delete(key: string): boolean {
    if (!this.has(key)) return false;
    this.#entries.delete(key);
    this.#onChange(key, true);
    return true;
  }

  clear(): void {
    const keys = this.keys();
    this.#entries.clear();
    for (const key of keys) this.#onChange(key, true);
  }

  /** Infinity: it never expires. Undefined: there is no such key. */
  expiresAtMs(key: string): number | undefined {
    return this.#entry(key)?.expiresAtMs;
  }

  expireAt(key: string, atMs: number): void {
    const entry = this.#entry(key);
    if (!entry) return;
    entry.expiresAtMs = atMs;
    this.#onChange(key, true);
  }

  keys(): string[] {
    return [...this.#entries.keys()].filter((key) => this.has(key));
  }

  /** A copy of a key's entry. Later commands do not change it. Undefined: there is no such key. */
  copy(key: string): Entry | undefined {
    const entry = this.#entry(key);
    return entry && { value: cloneValue(entry.value), expiresAtMs: entry.expiresAtMs };
  }

  /** Redis keeps a key to the end of the millisecond in which it expires. */
  #entry(key: string): Entry | undefined {
    const entry = this.#entries.get(key);
    if (!entry || entry.expiresAtMs >= this.#nowMs()) return entry;
    this.#entries.delete(key);
    return undefined;
  }
}

export type StoredEntry = Entry;

function isEmpty(value: Value): boolean {
  if (Array.isArray(value)) return value.length === 0;
  return (value instanceof Map || value instanceof Set || value instanceof SortedSet) && value.size === 0;
}

export function cloneValue(value: Value): Value {
  if (typeof value === "string") return value;
  if (Array.isArray(value)) return [...value];
  if (value instanceof Map) return new Map(value);
  if (value instanceof Set) return new Set(value);
  return value.clone();
}

export interface ScoredMember {
  member: string;
  score: number;
}

/** Members in the order of their scores, and of their bytes where scores are equal. */
export class SortedSet {
  readonly #scores = new Map<string, number>();
  readonly #order: ScoredMember[] = [];

  get size(): number {
    return this.#order.length;
  }

  /** All members from the lowest to the highest. Not to be changed. */
  get members(): readonly ScoredMember[] {
    return this.#order;
  }

  score(member: string): number | undefined {
    return this.#scores.get(member);
  }

  put(member: string, score: number): void {
    this.delete(member);
    this.#scores.set(member, score);
    this.#order.splice(this.#placeOf(member, score), 0, { member, score });
  }

  delete(member: string): boolean {
    const score = this.#scores.get(member);
    if (score === undefined) return false;
    this.#scores.delete(member);
    this.#order.splice(this.#placeOf(member, score), 1);
    return true;
  }

  /** From 0; undefined: no member. */
  rank(member: string): number | undefined {
    const score = this.#scores.get(member);
    return score === undefined ? undefined : this.#placeOf(member, score);
  }

  clone(): SortedSet {
    const copy = new SortedSet();
    for (const { member, score } of this.#order) {
      copy.#scores.set(member, score);
      copy.#order.push({ member, score });
    }
    return copy;
  }

  /** The index of the first member that is not lower than this one. */
  #placeOf(member: string, score: number): number {
    let low = 0;
    let high = this.#order.length;
    while (low < high) {
      const middle = (low + high) >> 1;
      const there = this.#order[middle]!;
      if (there.score < score || (there.score === score && there.member < member)) low = middle + 1;
      else high = middle;
    }
    return low;
  }
}

/** The id of a stream entry: a time in ms, and a sequence number within this millisecond. */
export interface StreamId {
  ms: number;
  seq: number;
}

export interface StreamEntry {
  id: StreamId;
  /** A flat list: name, value, name, value, ... */
  fields: readonly string[];
}

/** An entry that a consumer has got and not acknowledged. */
export interface PendingEntry {
  id: StreamId;
  consumer: string;
  deliveredAtMs: number;
  deliveries: number;
}

export interface ConsumerGroup {
  lastDelivered: StreamId;
  /** In the order of their ids. */
  pending: PendingEntry[];
  /** Names, with the time at which each was seen last. */
  consumers: Map<string, number>;
}

export const FIRST_ID: StreamId = { ms: 0, seq: 0 };
export const LAST_ID: StreamId = { ms: Number.MAX_SAFE_INTEGER, seq: Number.MAX_SAFE_INTEGER };

export const compareIds = (a: StreamId, b: StreamId): number => a.ms - b.ms || a.seq - b.seq;
export const formatId = ({ ms, seq }: StreamId): string => `${ms}-${seq}`;

export class Stream {
  /** In the order of their ids. */
  entries: StreamEntry[] = [];
  lastId: StreamId = FIRST_ID;
  readonly groups = new Map<string, ConsumerGroup>();

  /** The entries between two ids, including both. */
  range(from: StreamId, to: StreamId): StreamEntry[] {
    return this.entries.slice(lowerBound(this.entries, from), placeAfter(this.entries, to));
  }

  /** At most `count` entries after this id. */
  after(id: StreamId, count = Number.POSITIVE_INFINITY): StreamEntry[] {
    const start = placeAfter(this.entries, id);
    return this.entries.slice(start, start + count);
  }

  entry(id: StreamId): StreamEntry | undefined {
    const found = this.entries[lowerBound(this.entries, id)];
    return found && compareIds(found.id, id) === 0 ? found : undefined;
  }

  delete(id: StreamId): boolean {
    const place = lowerBound(this.entries, id);
    const found = this.entries[place];
    if (!found || compareIds(found.id, id) !== 0) return false;
    this.entries.splice(place, 1);
    return true;
  }

  clone(): Stream {
    const copy = new Stream();
    copy.entries = [...this.entries];
    copy.lastId = this.lastId;
    for (const [name, { lastDelivered, pending, consumers }] of this.groups) {
      copy.groups.set(name, {
        lastDelivered,
        pending: pending.map((entry) => ({ ...entry })),
        consumers: new Map(consumers),
      });
    }
    return copy;
  }
}

/** The index of the first item whose id is not lower than this id. */
export function lowerBound(items: readonly { id: StreamId }[], id: StreamId): number {
  let low = 0;
  let high = items.length;
  while (low < high) {
    const middle = (low + high) >> 1;
    if (compareIds(items[middle]!.id, id) < 0) low = middle + 1;
    else high = middle;
  }
  return low;
}

function placeAfter(items: readonly { id: StreamId }[], id: StreamId): number {
  const place = lowerBound(items, id);
  const there = items[place];
  return there && compareIds(there.id, id) === 0 ? place + 1 : place;
}
