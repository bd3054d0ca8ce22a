import type { Shard } from "../results/shards.ts";

export const WHOLE: Shard = { index: 0, count: 1 };

/**
 * The items of one shard. Each item goes to exactly one shard. Each round of the deal begins one shard later, so that no shard always gets
 * the same command.
 */
export function* dealTo<Item>({ index, count }: Shard, items: Iterable<Item>): Generator<Item, undefined> {
  let position = 0;
  for (const item of items) {
    if ((position + Math.floor(position / count)) % count === index) yield item;
    position += 1;
  }
}

/** How many of these schedules a shard runs. Each needs at least the one without faults. */
export const countShare = (schedules: number, { index, count }: Shard): number =>
  Math.max(1, Math.ceil((schedules - index) / count));
