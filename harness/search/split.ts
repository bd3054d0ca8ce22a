import type { Shard } from "../results/shards.ts";

export const SINGLE_SHARD: Shard = { index: 0, count: 1 };

/**
 * Yields one shard's items, distributed round-robin. The starting shard rotates, so that no shard always gets the same
 * command.
 */
export function* selectForShard<Item>({ index, count }: Shard, items: Iterable<Item>): Generator<Item, undefined> {
  let position = 0;
  for (const item of items) {
    if ((position + Math.floor(position / count)) % count === index) yield item;
    position += 1;
  }
}

/** The number of schedules that one shard runs. Every shard runs at least the fault-free schedule. */
export const countShardSchedules = (schedules: number, { index, count }: Shard): number =>
  Math.max(1, Math.ceil((schedules - index) / count));
