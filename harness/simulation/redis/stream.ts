import { partitionPoint } from "./sorted-set.ts";

/** The id of a stream entry as one number: 64 bits of time in ms, then 64 bits of a sequence number. */
export type StreamId = bigint;

export const LAST_SEQUENCE = 2n ** 64n - 1n;
export const LAST_ID: StreamId = 2n ** 128n - 1n;
export const formatId = (id: StreamId): string => `${id >> 64n}-${id & LAST_SEQUENCE}`;

export interface StreamEntry {
  id: StreamId;
  /** A flat list: name, value, name, value, ... */
  fields: readonly string[];
  /**
   * The number of the block that holds this entry. Redis stores entries in blocks, and `MAXLEN ~` removes only whole
   * blocks.
   */
  block: number;
}

/** A stream entry that was delivered to a consumer, but not yet acknowledged. */
export interface PendingEntry {
  id: StreamId;
  consumer: string;
  deliveredAtMs: number;
  deliveries: number;
}

export interface ConsumerGroup {
  lastDelivered: StreamId;
  /** How many entries were added to the stream up to `lastDelivered`, or undefined if that is unknown. */
  entriesRead: number | undefined;
  /** The entries that were delivered but not acknowledged, sorted by id. */
  pending: PendingEntry[];
  /** Maps each consumer's name to the time when it was last active. */
  consumers: Map<string, number>;
}

/** The index of the first item whose id is not lower than this id. */
export const placeOf = (items: readonly { id: StreamId }[], id: StreamId): number =>
  partitionPoint(items, (item) => item.id < id);

export function findById<Item extends { id: StreamId }>(items: readonly Item[], id: StreamId): Item | undefined {
  const found = items[placeOf(items, id)];
  return found?.id === id ? found : undefined;
}

export function removeById(items: { id: StreamId }[], id: StreamId): boolean {
  return findById(items, id) !== undefined && items.splice(placeOf(items, id), 1).length > 0;
}

export class Stream {
  /** The stream's entries, sorted by id. */
  entries: StreamEntry[] = [];
  lastId: StreamId = 0n;
  /** The greatest id that XDEL has deleted. */
  lastDeletedId: StreamId = 0n;
  /** The number of entries ever added to the stream, including deleted ones. */
  added = 0;
  groups = new Map<string, ConsumerGroup>();
  /** How many entries were added to the last block. */
  private inLastBlock = 0;

  add(id: StreamId, fields: readonly string[], blockLength: number): void {
    const last = this.entries.at(-1);
    const fits = last !== undefined && (blockLength === 0 || this.inLastBlock < blockLength);
    this.inLastBlock = fits ? this.inLastBlock + 1 : 1;
    this.entries.push({ id, fields, block: fits ? last.block : this.added });
    this.lastId = id;
    this.added += 1;
  }

  /** At most `count` entries after this id. */
  after(id: StreamId, count = Number.POSITIVE_INFINITY): StreamEntry[] {
    const start = placeOf(this.entries, id + 1n);
    return this.entries.slice(start, start + count);
  }

  /**
   * Returns how many entries a consumer group has not read yet, or undefined if deleted entries make that impossible to
   * tell.
   */
  lag({ lastDelivered, entriesRead }: ConsumerGroup): number | undefined {
    if (this.added === 0) return 0;
    const read =
      entriesRead === undefined || this.hasHoleFrom(lastDelivered) ? this.addedUpTo(lastDelivered) : entriesRead;
    return read === undefined ? undefined : this.added - read;
  }

  /** Records that the entry `id` was delivered to a consumer group, and updates the group's count of entries read. */
  deliver(group: ConsumerGroup, id: StreamId): void {
    const { entriesRead } = group;
    group.entriesRead = entriesRead === undefined || this.hasHoleFrom(id) ? this.addedUpTo(id) : entriesRead + 1;
    group.lastDelivered = id;
  }

  clone(): Stream {
    return Object.assign(new Stream(), this, { entries: [...this.entries], groups: structuredClone(this.groups) });
  }

  private hasHoleFrom(id: StreamId): boolean {
    const first = this.entries[0];
    return first !== undefined && this.lastDeletedId >= first.id && this.lastDeletedId >= id;
  }

  /**
   * Counts the entries ever added up to `id`. As in Redis, this is known only at the two ends of the stream, and
   * undefined in between.
   */
  private addedUpTo(id: StreamId): number | undefined {
    const first = this.entries[0];
    if (id === this.lastId || (!first && id < this.lastId)) return this.added;
    if (!first || id > first.id || this.hasHoleFrom(0n)) return undefined;
    return this.added - this.entries.length + Number(id === first.id);
  }
}
