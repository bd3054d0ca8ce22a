// Tries whether an action still takes effect. Only unique values count, since any other write may change nothing by
// chance.

import { catchUp, type MeasuredReplicas, type RepeatableAction } from "./measured-replicas.ts";

/** A sync of much data is slow, so further writes are tried only if one of the first was lost. */
const WRITES = { first: 4, further: 8 };
const MIN_LOST_SHARE = 1 / 3;

/** Lets the first replica run an action `count` times, with a sync after each. */
export async function countLostWrites(
  replicas: MeasuredReplicas,
  action: RepeatableAction,
  count: number,
): Promise<number> {
  let lost = 0;
  let before = await replicas.readWrittenValues();
  for (let left = count; left > 0; left--) {
    await action.run(0);
    await catchUp(replicas);
    const after = await replicas.readWrittenValues();
    if (after.symmetricDifference(before).size === 0) lost++;
    before = after;
  }
  return lost;
}

export async function losesWrites(replicas: MeasuredReplicas, action: RepeatableAction): Promise<boolean> {
  const first = await countLostWrites(replicas, action, WRITES.first);
  if (first === 0) return false;
  const further = await countLostWrites(replicas, action, WRITES.further);
  return first + further >= MIN_LOST_SHARE * (WRITES.first + WRITES.further);
}
