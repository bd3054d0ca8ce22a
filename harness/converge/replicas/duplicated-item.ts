import { same } from "../values.ts";
import { listKeysAndPrimitives, listWrittenValues } from "./copy.ts";

/**
 * Returns a list item that `view` shows twice, although no run without concurrency does. The usual cause is a move that
 * deletes the item and inserts it again. The view must be a sequential result plus that one copy, so that conflict
 * copies and multi-value registers, which keep two versions of a whole row or list, do not count.
 * @param sequential the results of both actions, in either order
 * @param others the view before the actions, and the results of each action alone
 */
export function findDuplicatedItem(view: unknown, sequential: readonly unknown[], others: readonly unknown[]): unknown {
  const countLeaves = (value: unknown): number => listKeysAndPrimitives(value).length;
  const items = listItems(view);
  return items.find((item, index) => {
    const [written] = listWrittenValues(item);
    if (written === undefined || !items.slice(index + 1).some((other) => same(item, other))) return false;
    const countIn = (value: unknown): number => listWrittenValues(value).filter((each) => each === written).length;
    return (
      [...sequential, ...others].every((sample) => countIn(sample) < countIn(view)) &&
      sequential.some((sample) => countLeaves(sample) + countLeaves(item) === countLeaves(view))
    );
  });
}

/** Lists the items of every array that is nested anywhere in `value`. */
function listItems(value: unknown): unknown[] {
  if (Array.isArray(value)) return [...value, ...value.flatMap(listItems)];
  if (typeof value !== "object" || value === null) return [];
  return (value instanceof Map ? [...value.values()] : Object.values(value)).flatMap(listItems);
}
