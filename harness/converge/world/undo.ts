// Checks a CRDT's undo. Each region keeps a stack of the visible changes that its own operations made. An undo must
// revert the newest change that can still be undone, and must not remove other replicas' writes. Where concurrent edits
// or a restart allow several outcomes, all are accepted.

import { ABSENT } from "../../contracts/crdt-adapter.ts";
import type { Operation } from "../../contracts/crdt-fields.ts";
import { liveOperations } from "../oracles/judge-lists.ts";
import { asItems, readView } from "../oracles/views.ts";
import type { Cell, CellGroup } from "../schedule/key-pool.ts";
import { type Task, wait } from "../task.ts";
import { same, show } from "../values.ts";
import type { Region, UndoableChange } from "./region.ts";
import { assertSynchronous } from "./replica.ts";
import type { World } from "./world.ts";

/** Records the change by the region's last operation, so that a later undo can be checked. */
export function noteUndoable(region: Region, { group, element }: Cell, { kind }: Operation, before: unknown): void {
  if (!group.field.undo) return;
  const after = readView(region.view, group);
  const [change] = changesOf(group, readView(before, group), after);
  if (change !== undefined) {
    region.undoable.push(change);
    return;
  }
  // Record the operation although it changed nothing visible. Undoing it can still have an effect, once other replicas
  // have removed the data that masked it.
  const { type } = group.field;
  const came = type === "register" || type === "map" ? after : kind === "add" ? element : ABSENT;
  region.undoable.push({ group, gone: ABSENT, came, amount: 0, among: [], isRemembered: false });
}

/** The changes between two states of a field or key. A list or a set has one change for each added or removed item. */
function changesOf(group: CellGroup, before: unknown, after: unknown): UndoableChange[] {
  const change = (gone: unknown, came: unknown, amount = 0, among: readonly unknown[] = []) => ({
    group,
    gone,
    came,
    amount,
    among,
    isRemembered: true,
  });
  switch (group.field.type) {
    case "counter": {
      const amount = asNumber(after) - asNumber(before);
      return amount === 0 ? [] : [change(ABSENT, ABSENT, amount)];
    }
    case "list":
    case "set": {
      const [old, now] = [asItems(before) ?? [], asItems(after) ?? []];
      const gone = without(old, now).map((item) => change(item, ABSENT, 0, old));
      return [...gone, ...without(now, old).map((item) => change(ABSENT, item))];
    }
    default:
      return same(before, after) ? [] : [change(before, after)];
  }
}

const asNumber = (shown: unknown): number => (shown === ABSENT ? 0 : Number(shown));

/** Returns the multiset difference `items` minus `others`, using deep equality. */
function without(items: readonly unknown[], others: readonly unknown[]): unknown[] {
  const rest = [...items];
  for (const other of others) {
    const at = rest.findIndex((item) => same(item, other));
    if (at >= 0) rest.splice(at, 1);
  }
  return rest;
}

/**
 * Applies an undo, and checks that it reverts the replica's newest undoable operation. Returns the equivalent ordinary
 * operation, such as an erase for an undone insert, or undefined if the undo was rejected or wrong.
 */
export function* applyUndo(
  world: World,
  region: Region,
  operation: Operation,
): Task<{ made: Operation; cell: Cell | undefined; undone: UndoableChange | undefined } | undefined> {
  const { adapter, action } = world;
  const before = region.view ?? assertSynchronous(region.replica.value(), "value", adapter);
  const refusal = yield* wait(region.replica.apply(operation));
  action.refusal = typeof refusal === "string" ? refusal : undefined;
  const after = assertSynchronous(region.replica.value(), "value", adapter);
  const changes = world.pool.groups.flatMap((group) =>
    changesOf(group, readView(before, group), readView(after, group)),
  );
  const isOfOthers = changes.some((change) => removesForeignWrite(world, region, change));
  const [change] = changes;
  const undone = change && region.undoable.findLast((own) => isInverse(world, region, own, change));
  const isFirst = !region.hasUndone;
  region.hasUndone = true;
  if (isFirst && refusal !== undefined && changes.length === 0) region.undoable.length = 0;
  const wrong =
    popUndoneChange(world, region, changes) ??
    (isOfOthers
      ? "after an undo, other replicas' writes are visible, including those that the undone write had hidden"
      : undefined);
  if (wrong !== undefined) {
    world.fail("UNDO", region.index, wrong, describe(changes), changes[0]?.group.field.name);
    return undefined;
  }
  if (refusal !== undefined) return undefined;
  const made = change === undefined ? operation : asOperation(change, operation);
  return { made, cell: change?.group.cells.find(({ element }) => element === made.element), undone };
}

/**
 * Pops the change that an undo reverted from the expected undo stack. If the undo was wrong, returns a description of
 * the expected behaviour.
 */
function popUndoneChange(world: World, region: Region, changes: readonly UndoableChange[]): string | undefined {
  const { undoable } = region;
  const newest = undoable.findLast((own) => mustBeUndone(world, region, own));
  const expected = expectedOf(region, newest);
  if (changes.length > 1) return expected;
  const [change] = changes;
  if (change === undefined) {
    if (newest !== undefined && newest === undoable.at(-1)) return expected;
    // The undo changed nothing. The replica may have skipped and discarded older undo entries too, so none of them is
    // certain any more.
    undoable.pop();
    for (const [at, own] of undoable.entries()) undoable[at] = { ...own, isRemembered: false };
    return undefined;
  }
  const undone = undoable.findLastIndex((own) => isInverse(world, region, own, change));
  if (undone < 0 || (newest !== undefined && undone < undoable.indexOf(newest))) return expected;
  undoable.length = undone;
  return undefined;
}

/**
 * Describes what a wrong undo should have done, for the failure's `expected` text.
 * @param newest the newest change that the replica must be able to undo
 */
function expectedOf({ id, undoable }: Region, newest: UndoableChange | undefined): string {
  if (undoable.length === 0) return "an undo changes nothing";
  if (newest !== undefined && newest === undoable.at(-1)) return `an undo takes back: ${describe([newest])}`;
  return `an undo reverts what ${id} did last, or changes nothing`;
}

/**
 * Checks that undoing an erase restores the list item between its former neighbours. Skipped if a neighbour is gone, or
 * another replica has touched any of the three items.
 */
export function judgeRestoredPosition(world: World, region: Region, erase: UndoableChange): void {
  const { group, gone, among } = erase;
  if (gone === ABSENT || !mustBeUndone(world, region, erase)) return;
  const shown = readView(region.view, group);
  const items = asItems(shown) ?? [];
  const placeOf = (wanted: unknown) => items.findIndex((item) => same(item, wanted));
  const at = among.findIndex((item) => same(item, gone));
  const [left, right] = [among.slice(0, at).slice(-1), among.slice(at + 1, at + 2)];
  const neighbours = [...left, ...right];
  if (!neighbours.every((item) => placeOf(item) >= 0 && isUntouched(world, region, group, item))) return;
  const place = placeOf(gone);
  if (left.every((item) => placeOf(item) < place) && right.every((item) => placeOf(item) > place)) return;
  const where = neighbours.length === 2 ? "between" : left.length === 1 ? "behind" : "before";
  const expected = `an undo puts ${show(gone)} back ${where} ${neighbours.map(show).join(" and ")}`;
  world.fail("UNDO", region.index, expected, show(shown), group.field.name);
}

/**
 * Whether an undo wrongly removes another replica's write. This check uses the operation history, because two replicas
 * can write the same value. After the undo, a register must show a write that no other replica has overwritten, and an
 * add-wins set must keep each element that another replica has added.
 */
function removesForeignWrite(world: World, region: Region, { group, gone, came }: UndoableChange): boolean {
  const { truth } = world;
  const { written } = world.operationLog;
  const { field, cells } = group;
  if (world.capabilities.hasGaps && !truth.isCertain(region.index)) return false;
  if (field.type === "set") {
    const cell = cells.find(({ element }) => element === gone);
    return field.conflict === "add-wins" && cell !== undefined && writesOfOthers(world, region, cell).length > 0;
  }
  if ((field.type !== "register" && field.type !== "map") || field.conflict === "multi-value") return false;
  const others = writesOfOthers(world, region, cells[0]!);
  const isShown = (value: unknown) => same(value, came) || (value === ABSENT && world.isDefault(field, came));
  const isRight = (write: number) => isShown(written[write]) && !others.some((other) => truth.saw(other, write));
  return others.length > 0 && !truth.mayKnow(region.index, cells[0]!.index, isRight);
}

/**
 * Lists other replicas' writes to `cell` that are still in effect in this region, excluding any that their author may
 * have undone.
 */
function writesOfOthers(world: World, region: Region, cell: Cell): number[] {
  const { truth } = world;
  const { operations } = world.operationLog;
  const isUndo = (operation: number) => operations[operation]!.kind === "undo";
  const mayBeTakenBack = (write: number) => {
    for (let later = write; later < truth.count; later++) {
      if (truth.author[later] === truth.author[write] && isUndo(later)) return true;
    }
    return false;
  };
  return liveOperations(world, region.index, cell).filter(
    (write) => truth.author[write] !== region.context.number && !mayBeTakenBack(write),
  );
}

function isInverse(world: World, region: Region, own: UndoableChange, change: UndoableChange): boolean {
  if (own.group !== change.group) return false;
  // Undoing a move can remove the item, if another replica has undone its insert in the meantime.
  const isMove = own.gone === ABSENT && own.came === ABSENT && own.group.field.type === "list";
  if (isMove) return !isOnlyWriter(world, region, own.group);
  if (!same(own.came, change.gone) || own.amount !== -change.amount) return false;
  if (same(own.gone, change.came)) return true;
  const { type } = own.group.field;
  // Undoing a register write need not restore the previous value if another replica has also written, because that
  // write may now win.
  return (type === "register" || type === "map") && !isOnlyWriter(world, region, own.group);
}

/**
 * Whether a correct undo must revert this change: it is still in the replica's undo history, and no other replica can
 * have removed or replaced it.
 */
function mustBeUndone(world: World, region: Region, { group, gone, came, isRemembered }: UndoableChange): boolean {
  if (!isRemembered || (world.capabilities.partial && !world.truth.isCertain(region.index))) return false;
  if (group.field.type === "list") return isUntouched(world, region, group, gone === ABSENT ? came : gone);
  return group.field.type === "counter" || isOnlyWriter(world, region, group);
}

/**
 * Whether the region cannot have received another replica's erase, move or restore of this list item. Any undo by the
 * item's author also counts as touching it, because undoing the insert of an erased item has no visible effect.
 */
function isUntouched({ truth, operationLog }: World, region: Region, { cells }: CellGroup, item: unknown): boolean {
  const { written, operations } = operationLog;
  const { index } = cells[0]!;
  const isPlaced = (operation: number) => truth.cell[operation] === index && same(written[operation], item);
  let typed = 0;
  while (typed < truth.count && !isPlaced(typed)) typed++;
  for (let operation = typed + 1; operation < truth.count; operation++) {
    if (truth.author[operation] === region.context.number || !truth.mayHave(region.index, operation)) continue;
    const isUndoOfTyped = operations[operation]!.kind === "undo" && truth.author[operation] === truth.author[typed];
    if (isUndoOfTyped || isPlaced(operation) || truth.hasDominated(operation, isPlaced)) return false;
  }
  return true;
}

/** Whether the region cannot have received any other replica's operation on this field or key. */
function isOnlyWriter({ truth }: World, region: Region, { cells }: CellGroup): boolean {
  const isForeign = (operation: number) => truth.author[operation] !== region.context.number;
  return !cells.some(({ index }) => truth.mayKnow(region.index, index, isForeign));
}

/** Converts the change that an undo made into the ordinary operation with the same effect, for the reference model. */
function asOperation({ group, gone, came, amount }: UndoableChange, undo: Operation): Operation {
  const { type, name } = group.field;
  const place = { ...undo, field: name, key: group.key };
  if (type === "counter") return { ...place, kind: "increment", amount };
  if (type === "list" && came === ABSENT) return { ...place, kind: "erase", value: gone };
  if (type === "list") return { ...place, kind: "insert", value: came };
  if (type === "set")
    return { ...place, kind: came === ABSENT ? "remove" : "add", element: String(came === ABSENT ? gone : came) };
  return { ...place, kind: came === ABSENT ? "delete" : "set", value: came };
}

const describe = (changes: readonly UndoableChange[]): string =>
  changes.length === 0 ? "nothing changed" : changes.map(describeOne).join(", and ");

function describeOne({ group, gone, came, amount }: UndoableChange): string {
  if (amount !== 0) return `${group.label} changed by ${amount}`;
  if (gone === ABSENT) return `${show(came)} came into ${group.label}`;
  if (came === ABSENT) return `${show(gone)} went out of ${group.label}`;
  return `${group.label} changed from ${show(gone)} to ${show(came)}`;
}
