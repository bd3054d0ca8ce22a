import type { Operation } from "../../contracts/crdt-fields.ts";
import type { Cell } from "../schedule/key-pool.ts";
import { same, show } from "../values.ts";
import type { Region } from "../world/region.ts";
import type { ListInsert } from "../world/schedule-state.ts";
import type { World } from "../world/world.ts";
import { mismatch } from "./value-oracles.ts";
import { asItems, readView } from "./views.ts";

/**
 * Checks a list's value: each item that the replica has received and not erased must appear once, and no two items may
 * ever swap order.
 */
export function judgeList(world: World, region: number, cell: Cell, shown: unknown): boolean {
  const items = asItems(shown);
  if (items === undefined) return mismatch(world, region, cell, shown, ["an array or a string"]);
  const { written } = world.operationLog;
  const { field } = cell.group;
  const inserts = liveOperations(world, region, cell);
  if (items.length === 0 && inserts.length === 0) return true;
  if (field.type === "list" && field.moves) return judgeMovable(world, region, cell, items, inserts);
  const order = insertsOf(items, inserts, written);
  if (items.length !== inserts.length || order.includes(-1)) {
    const expected = [inserts.map((operation) => written[operation])];
    const isKnown = (item: unknown) => inserts.some((insert) => same(written[insert], item));
    return mismatch(world, region, cell, shown, expected, { repeated: items.every(isKnown) && order.includes(-1) });
  }
  // Skip the order check if a list item appears twice, as it does after two regions restore it by concurrent undos. The
  // two copies cannot be told apart.
  if (field.undo && hasDuplicates(inserts, written)) return true;
  const swapped = world.lists!.note(order);
  if (!swapped) return true;
  const [first, second] = swapped.map((operation) => show(written[operation]));
  const before = `${cell.group.label} has ${first} before ${second}, the order that was shown earlier`;
  world.fail("ORDER", region, before, show(shown), field.name);
  return false;
}

/**
 * Maps each list item to the operation that inserted it, or to -1, using each operation at most once. Avoids closures,
 * because it runs after every step.
 */
function insertsOf(items: readonly unknown[], inserts: readonly number[], written: readonly unknown[]): number[] {
  const order: number[] = [];
  for (let at = 0; at < items.length; at++) {
    const item = items[at];
    let insert = -1;
    for (let candidate = 0; candidate < inserts.length && insert < 0; candidate++) {
      const operation = inserts[candidate]!;
      if (isSameItem(written[operation], item) && !order.includes(operation)) insert = operation;
    }
    order.push(insert);
  }
  return order;
}

function hasDuplicates(inserts: readonly number[], written: readonly unknown[]): boolean {
  for (let at = 1; at < inserts.length; at++) {
    const item = written[inserts[at]!];
    for (let before = 0; before < at; before++) if (isSameItem(written[inserts[before]!], item)) return true;
  }
  return false;
}

/** Deep equality, with a fast path for the numbers and strings that most list items are. */
const isSameItem = (one: unknown, other: unknown): boolean =>
  Object.is(one, other) || (typeof one === "object" && same(one, other));

/**
 * Checks a list with moves. Items may change places, but each item must show once, even if several replicas moved it.
 */
function judgeMovable(
  world: World,
  region: number,
  cell: Cell,
  items: readonly unknown[],
  placed: readonly number[],
): boolean {
  const values = placed.map((operation) => world.operationLog.written[operation]);
  const distinct = values.filter((value, at) => placeOf(values, value) === at);
  const repeated = items.some((item, at) => placeOf(items, item) !== at);
  const isRight =
    !repeated &&
    items.every((item) => placeOf(distinct, item) >= 0) &&
    distinct.every((value) => placeOf(items, value) >= 0 || isErasedConcurrently(world, region, cell, value, placed));
  return isRight || mismatch(world, region, cell, items, [distinct], { repeated });
}

/**
 * Returns the index of the first item that deeply equals `wanted`, or -1. Numbers and strings, the usual items, are
 * found with the faster `indexOf`.
 */
function placeOf(items: readonly unknown[], wanted: unknown): number {
  const isObject = typeof wanted === "object" && wanted !== null;
  return isObject ? items.findIndex((item) => same(item, wanted)) : items.indexOf(wanted);
}

/**
 * Whether the region may have received an erase of this list item that is concurrent with the item's moves. The item
 * may then correctly be missing.
 */
function isErasedConcurrently(
  { truth, operationLog }: World,
  region: number,
  cell: Cell,
  value: unknown,
  placed: readonly number[],
): boolean {
  const { written } = operationLog;
  const moves = placed.filter((operation) => same(written[operation], value));
  return truth.mayKnow(
    region,
    cell.index,
    (operation) =>
      truth.isRemoval(operation, cell.index) &&
      truth.hasDominated(operation, (other) => same(written[other], value)) &&
      !moves.some((move) => truth.saw(move, operation)),
  );
}

/** The ORDER check for a local insert or move: the replica must then show the item at the requested index. */
export function judgeItemPosition(
  world: World,
  region: Region,
  cell: Cell,
  { kind, index, value }: Operation,
): boolean {
  const shown = readView(region.view, cell.group);
  if (typeof shown === "string" && shown[index] === value) return true;
  const item = asItems(shown)?.[index];
  const canonical = world.operationLog.written[world.truth.count - 1];
  if (same(item, canonical)) return true;
  const { label, field } = cell.group;
  const what = `${show(canonical)} is at index ${index} of ${label}, where it was ${kind === "move" ? "moved" : "inserted"}`;
  world.fail("ORDER", region.index, what, show(shown), field.name);
  return false;
}

/**
 * Lists the writes to a cell (a register, list or set element) that a region has applied, and that no operation it
 * knows has superseded.
 */
export function liveOperations({ truth }: World, region: number, cell: Cell): number[] {
  const operations: number[] = [];
  for (let word = 0; word < truth.words; word++) {
    let live = truth.liveWord(region, cell.index, word);
    while (live !== 0) {
      const bit = live & -live;
      live ^= bit;
      operations.push(word * 32 + 31 - Math.clz32(bit));
    }
  }
  return operations;
}

/**
 * Records an inserted list item and its neighbours, for the later check that concurrently typed text does not
 * interleave.
 */
export function recordListInsert(
  { truth, operationLog }: World,
  region: Region,
  cell: Cell,
  insert: number,
  index: number,
): void {
  const { typed } = operationLog;
  const items = asItems(readView(region.view, cell.group)) ?? [];
  typed.push({
    cell,
    insert,
    item: items[index],
    left: items[index - 1],
    right: items[index + 1],
    author: region.id,
    isSure: !truth.mayKnow(region.index, cell.index, (operation) => truth.isRemoval(operation, cell.index)),
  });
}

/** The fewest list items that can interleave: two concurrent runs of two items each. */
const MIN_INTERLEAVING_ITEMS = 4;

/**
 * The INTERLEAVED check: after the final exchange, two items that one replica typed next to each other must still be
 * adjacent, unless an insert targeted that gap. Source: Weidner and Kleppmann, "The Art of the Fugue: Minimizing
 * Interleaving in Collaborative Text Editing", 2023.
 */
export function judgeInterleaving(world: World): boolean {
  if (world.operationLog.typed.length < MIN_INTERLEAVING_ITEMS) return true;
  for (const { cells, field } of world.pool.groups) {
    if (field.type !== "list" || field.moves || field.mayInterleave === "always") continue;
    if (!judgeCell(world, cells[0]!, field.mayInterleave === "never")) return false;
  }
  return true;
}

function judgeCell(world: World, cell: Cell, alsoBackwards: boolean): boolean {
  const shown = readView(world.regions[0]!.view, cell.group);
  const items = asItems(shown) ?? [];
  const places = new Map(items.map((item, at) => [item, at]));
  if (places.size < MIN_INTERLEAVING_ITEMS) return true;
  const typed = world.operationLog.typed.filter((each) => each.cell === cell);
  const byItem = new Map(typed.map((each) => [each.item, each]));
  const behind = counts(typed.map(({ left }) => left));
  const before = counts(typed.map(({ right }) => right));
  // Check only items that were never erased or moved, because an item that an undo restored may have another position.
  const standsStill = ({ item, insert }: ListInsert) => places.has(item) && !world.truth.isEverDominated(insert);
  for (const own of typed) {
    if (!own.isSure || !standsStill(own)) continue;
    const [left, right] = [byItem.get(own.left), byItem.get(own.right)];
    const isForwards = left?.author === own.author && behind.get(left.item) === 1 && standsStill(left);
    const isBackwards =
      alsoBackwards &&
      right?.author === own.author &&
      right.left === own.left &&
      before.get(right.item) === 1 &&
      !behind.has(own.item) &&
      standsStill(right);
    if (!isForwards && !isBackwards) continue;
    const [first, second] = isForwards ? [left.item, own.item] : [own.item, right!.item];
    const [at, nextAt] = [places.get(first)!, places.get(second)!];
    const between = items.slice(at + 1, nextAt).map((item) => byItem.get(item));
    if (nextAt > at && !between.some((other) => other && standsStill(other))) continue;
    const expected = `${cell.group.label} has ${show(second)} directly after ${show(first)}: ${own.author} typed them in that order, and nobody typed in between`;
    world.fail("INTERLEAVED", 0, expected, show(shown), cell.group.field.name);
    return false;
  }
  return true;
}

function counts(values: readonly unknown[]): Map<unknown, number> {
  const found = new Map<unknown, number>();
  for (const value of values) found.set(value, 1 + (found.get(value) ?? 0));
  return found;
}
