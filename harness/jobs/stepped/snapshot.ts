// Snapshots of the data and side effects at one point in a job, and functions that compare two snapshots.

import type { KeyCopies } from "../../redis/key-copies.ts";
import type { JournaledDatabase, JournalRow } from "../../service/data/journaled-database.ts";
import type { Tables } from "../../service/data/outcome.ts";
import type { SeenEffect } from "../../service/effects.ts";

export type JobEffect = Omit<SeenEffect, "text">;

export interface Snapshot {
  /** When the snapshot was taken, by the servers' wall clock. */
  timeMs: number;
  keys: KeyCopies;
  /** The rows that were added or removed since before the job was enqueued, by their database. */
  journals: ReadonlyMap<JournaledDatabase, JournalRow[]>;
  /** The changed rows, and the values of the changed Redis keys in the same format. */
  tables: Tables;
  /**
   * All Redis keys and changed rows, serialized for comparison and indexed by a unique id. `place` is the name of the
   * key or table.
   */
  items: ReadonlyMap<string, { place: string; content: string }>;
  effects: JobEffect[];
}

type KeysAndRows = Pick<Snapshot, "items">;

/**
 * Indexes keys and rows by a unique id. A TTL counts only as present or absent, so neither passing time nor a renewal
 * is a change.
 */
export function indexKeysAndRows(keys: KeyCopies, rows: readonly JournalRow[]): Snapshot["items"] {
  return new Map([
    ...[...keys].map(
      ([id, { key, dump, ttlMs }]) =>
        [id, { place: String(key), content: `${ttlMs < 0} ${dump.toString("latin1")}` }] as const,
    ),
    ...rows.map(({ name, text, n }) => [`${name} ${text}`, { place: name, content: String(n) }] as const),
  ]);
}

export const isSameItem = (id: string, one: KeysAndRows, other: KeysAndRows): boolean =>
  one.items.get(id)?.content === other.items.get(id)?.content;

export function listChangedData(before: KeysAndRows, after: KeysAndRows): string[] {
  const changed = [...before.items, ...after.items].filter(([id]) => !isSameItem(id, before, after));
  return [...new Set(changed.map(([, { place }]) => place))].sort();
}

export function createCounter(): (text: string) => number {
  const counts = new Map<string, number>();
  return (text) => counts.set(text, (counts.get(text) ?? 0) + 1).get(text)!;
}
