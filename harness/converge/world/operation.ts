// Generates and applies local CRDT operations, such as sets, increments and inserts. Each accepted operation is
// recorded in the reference model, and the replica's value is then checked. Most written values are unique, and most
// increments are powers of three, so that a wrong result identifies the operation that was lost or duplicated.

import { ABSENT, type Awaitable } from "../../contracts/crdt-adapter.ts";
import { DEFAULT_VALUES, OPERATION_KINDS, type Operation, type OperationKind } from "../../contracts/crdt-fields.ts";
import { checkClock, toDriftRefusal } from "../oracles/clock-oracles.ts";
import { judgeItemPosition, liveOperations, recordListInsert } from "../oracles/judge-lists.ts";
import { judge } from "../oracles/judge-values.ts";
import { checkClaims, checkRights } from "../oracles/rights-and-claims.ts";
import { asItems, asPairs, listAncestors, readView } from "../oracles/views.ts";
import type { Cell, OperationTemplate } from "../schedule/key-pool.ts";
import { SAME_OPERATION } from "../schedule/schedule.ts";
import { isPromise, recover, resume, runTask, type Task, wait } from "../task.ts";
import { fingerprint, nthUniqueValue, same, show } from "../values.ts";
import { SITUATION } from "./coverage.ts";
import { detectValueChange } from "./evidence.ts";
import type { Region } from "./region.ts";
import { applyUndo, judgeRestoredPosition, noteUndoable } from "./undo.ts";
import type { World } from "./world.ts";

/**
 * Decodes a local operation from three random integers: `a` selects the region, `b` the operation's kind and key, and
 * `c` its arguments.
 */
export function chooseOperation(world: World, a: number, b: number, c: number): boolean {
  const { action, regions, pool } = world;
  const region = world.hasServer ? regions[1 + (a % (regions.length - 1))]! : regions[a % regions.length]!;
  if (b === SAME_OPERATION) return chooseSameOperation(world, region, c);
  action.region = region.index;
  action.author = region.index;
  action.template = pool.templates[world.choose(b, pool.templates.length)]!;
  action.operation = makeOperation(world, region, action.template, c);
  return action.operation !== undefined;
}

/** Repeats the previous operation on a different region, to produce identical concurrent operations. */
function chooseSameOperation(world: World, wanted: Region, choice: number): boolean {
  const { action, regions } = world;
  const { operation: last, template } = action;
  const next = regions[wanted.index + 1] ?? regions[world.hasServer ? 1 : 0]!;
  const region = wanted.index === action.author ? next : wanted;
  action.region = region.index;
  action.author = region.index;
  const own = makeOperation(world, region, template!, choice);
  action.operation = own && last && canRepeat(world, last) ? { ...last, number: own.number } : own;
  return action.operation !== undefined;
}

/**
 * Whether an operation may be repeated with identical arguments. Inserts, claims and undoable writes may not, because
 * the checks identify them by their unique values. Large increments could overflow the sum.
 */
const canRepeat = ({ pool }: World, { kind, amount }: Operation): boolean =>
  kind === "increment" ? Math.abs(amount) < 3 ** MAX_POWER : kind === "own" || (kind === "set" && !pool.hasUndo);

/**
 * Whether a replayed operation is still valid. Shrinking may have removed the step that created its list item or tree
 * node.
 */
export function isPossible({ action, regions }: World): boolean {
  const { kind, index, value, parent } = action.operation!;
  const cell = action.template!.cell;
  if (cell === undefined || (kind !== "insert" && kind !== "move" && kind !== "erase")) return true;
  const region = regions[action.region]!;
  if (cell.group.field.type === "tree") {
    const parents = shownParents(region, cell);
    const isNode = kind === "insert" || parents.has(String(value));
    return isNode && canHaveParent(String(value), parent, parents);
  }
  const items = shownItems(region, cell);
  if (kind === "move" && !items.some((item) => same(item, value))) return false;
  return index < items.length + (kind === "insert" ? 1 : 0);
}

export function performOperation(world: World): Awaitable<boolean> {
  const { action } = world;
  const region = world.regions[action.region]!;
  const operation = action.operation!;
  if (operation.kind === "undo") return runTask(performUndo(world, region, operation));
  const { cell } = action.template!;
  if (cell === undefined) detectValueChange(world, region);
  const erased = operation.kind === "erase" && operation.value === undefined && cell !== undefined;
  const item = erased ? shownItems(region, cell)[operation.index] : operation.value;
  const replaced = replacedBy(world, region, cell, operation.kind, item);
  const before = world.pool.hasUndo ? (region.view ?? region.replica.value()) : undefined;
  const refusal = world.checks.deep
    ? runTask(applyAndCompare(world, region, operation))
    : applyTo(world, region, copyOf(operation));
  return isPromise(refusal)
    ? resume(refusal, handleApplyResult, world, region, replaced, before)
    : handleApplyResult(refusal, world, region, replaced, before);
}

/**
 * Handles the result of a replica's `apply()`: records the operation in the reference model, and runs the checks.
 * @param replaced the inserts and moves that this operation supersedes
 * @param before the replica's previous value, if it supports undo
 */
function handleApplyResult(
  refusal: string | undefined,
  world: World,
  region: Region,
  replaced: readonly number[],
  before: unknown,
): true {
  if (world.failure !== undefined) return true;
  const { action } = world;
  const operation = action.operation!;
  const { cell } = action.template!;
  action.refusal = typeof refusal === "string" ? refusal : undefined;
  if (world.coordination.learnedPairs.length > 0) learnBefore(world, region);
  if (refusal !== undefined) return handleRefusal(world, region, refusal);
  const number = recordOperation(world, region, cell, operation);
  for (const each of replaced) world.truth.noteDominates(number, each);
  noteAccepted(world, operation.kind, number);
  if (world.capabilities.hasGaps && !world.truth.isCertain(region.index)) world.truth.noteUnsure(region.index, number);
  noteRestartBetween(world, region, operation, number);
  world.truth.learnOne(region.index, number);
  if (world.adapter.hlc !== undefined) {
    const mustAdvance = operation.kind === "set" || operation.kind === "delete";
    if (!checkClock(world, region, "operation", mustAdvance, undefined, undefined)) return true;
    world.truth.stampL[number] = region.stampL;
    world.truth.stampC[number] = region.stampC;
  }
  if (world.coordination.learnedPairs.length > 0 && !learnAfter(world, region)) return true;
  if (!judge(world, region)) return true;
  if (cell === undefined) detectValueChange(world, region);
  if (cell?.group.field.type === "list" && operation.kind !== "erase") {
    if (!judgeItemPosition(world, region, cell, operation)) return true;
    if (operation.kind === "insert") recordListInsert(world, region, cell, number, operation.index);
  }
  if (world.pool.hasUndo && cell !== undefined) noteUndoable(region, cell, operation, before);
  if (world.capabilities.reportsRights) checkRights(world, region);
  if (operation.kind === "claim") checkClaims(world, region, cell!, number);
  return true;
}

/**
 * Performs an undo, and records it in the reference model as the equivalent ordinary operation, such as an erase for an
 * undone insert.
 */
function* performUndo(world: World, region: Region, operation: Operation): Task<true> {
  const { truth } = world;
  const undo = yield* applyUndo(world, region, operation);
  if (undo === undefined) return true;
  const { made, cell, undone } = undo;
  world.operationLog.undos++;
  const number = recordOperation(world, region, cell, made);
  world.operationLog.operations[number] = operation;
  for (const each of replacedBy(world, region, cell, made.kind, made.value)) truth.noteDominates(number, each);
  if (world.capabilities.hasGaps && !truth.isCertain(region.index)) truth.noteUnsure(region.index, number);
  truth.learnOne(region.index, number);
  if (judge(world, region) && undone?.group.field.type === "list") judgeRestoredPosition(world, region, undone);
  return true;
}

/**
 * Copies an operation before passing it to a replica, which might mutate it. Listing the properties is faster than a
 * spread.
 */
const copyOf = ({ kind, field, key, value, element, amount, index, parent, to, number }: Operation): Operation => ({
  kind,
  field,
  key,
  value,
  element,
  amount,
  index,
  parent,
  to,
  number,
});

function applyTo(world: World, region: Region, operation: Operation): Awaitable<string | undefined> {
  try {
    const refusal = region.replica.apply(operation);
    if (!isPromise(refusal)) return refusal;
    return resume(recover(refusal, toDriftRefusal, world, region, undefined), readOthersAgain, world);
  } catch (error) {
    return toDriftRefusal(error, world, region, undefined);
  }
}

/**
 * Reads every replica's value again if the operation contacted other replicas, which an adapter reports with
 * `context.learned`. Such an operation can change those replicas, so their cached values may be stale.
 */
async function readOthersAgain(refusal: string | undefined, { regions, coordination }: World) {
  const { learnedPairs } = coordination;
  if (learnedPairs.length > 0) for (const { replica } of regions) await replica.readAgain?.();
  return refusal;
}

function changedProperty(original: Operation, given: Operation): keyof Operation | undefined {
  for (const key in given) if (!Object.is(given[key as never], original[key as never])) return key as keyof Operation;
  return undefined;
}

/** Applies an operation, and fails with INPUT-MUTATED if the replica's `apply()` modified its argument. */
function* applyAndCompare(world: World, region: Region, operation: Operation): Task<string | undefined> {
  const given = copyOf(operation);
  const before = fingerprint(operation.value);
  const refusal = yield* wait(applyTo(world, region, given));
  const name = fingerprint(given.value) === before ? changedProperty(operation, given) : "value";
  if (name !== undefined) {
    const expected = `apply() does not mutate its argument, whose ${name} stays ${show(operation[name])}`;
    world.fail("INPUT-MUTATED", region.index, expected, `apply() changed it to ${show(given[name])}`);
  }
  return refusal;
}

/** Adds an accepted operation to the reference model, and returns its index there. */
function recordOperation(world: World, region: Region, cell: Cell | undefined, operation: Operation): number {
  const { truth } = world;
  const { written, operations } = world.operationLog;
  const cellIndex = cell === undefined ? truth.cells - 1 : cell.index;
  const number = truth.add(region.index, cellIndex, deltaOf(operation));
  truth.author[number] = region.context.number;
  operations[number] = operation;
  written[number] = undefined;
  switch (operation.kind) {
    case "set":
    case "delete":
      written[number] = operation.kind === "delete" ? ABSENT : canonical(world, operation.value);
      truth.noteDominatesSeen(number, truth.effects, cellIndex);
      truth.noteEffect(number, cellIndex);
      break;
    case "add":
      truth.noteDominatesSeen(number, truth.removals, cellIndex);
      truth.noteEffect(number, cellIndex);
      break;
    case "remove":
    case "reset":
      truth.noteDominatesSeen(number, truth.effects, cellIndex);
      truth.noteRemoval(number, cellIndex);
      break;
    case "insert":
    case "move":
      written[number] = canonical(world, operation.value);
      truth.noteEffect(number, cellIndex);
      break;
    case "erase":
      truth.noteRemoval(number, cellIndex);
      break;
    case "claim":
      written[number] = operation.value;
      truth.noteEffect(number, cellIndex);
      break;
    case "increment":
    case "decrement":
      truth.noteEffect(number, cellIndex);
      break;
  }
  region.own[region.ownCount++] = number;
  return number;
}

function deltaOf({ kind, amount }: Operation): number {
  return kind === "increment" ? amount : kind === "decrement" ? -amount : 0;
}

function canonical({ adapter }: World, value: unknown): unknown {
  return adapter.canon === undefined ? value : adapter.canon(value);
}

const NONE: readonly number[] = [];

/**
 * For an erase or move, returns the earlier inserts and moves of the same list item or tree node, which it supersedes.
 */
function replacedBy(
  world: World,
  region: Region,
  cell: Cell | undefined,
  kind: OperationKind,
  item: unknown,
): readonly number[] {
  if (cell === undefined || (kind !== "erase" && kind !== "move")) return NONE;
  const isPlaced = (each: number) => same(world.operationLog.written[each], item);
  const placed = liveOperations(world, region.index, cell).filter(isPlaced);
  // The replica shows the item, but no operation that it certainly received put it there. So look among the operations
  // that it may have received.
  if (placed.length === 0) return world.truth.openOperations(region.index, [cell]).filter(isPlaced);
  const { field } = cell.group;
  if (field.type !== "list" || field.moves || placed.length < 2) return placed;
  // Concurrent undos have restored the item twice, and an erase removes only one copy. Prefer this region's own.
  return [placed.find((each) => world.truth.region[each] === region.index) ?? placed[0]!];
}

/**
 * Records in the coverage statistics that a replica accepted this kind of operation. A removal counts only if it
 * removed something.
 */
function noteAccepted({ truth, coverage }: World, kind: OperationKind, number: number): void {
  if ((kind !== "remove" && kind !== "delete") || truth.dominatesAny(number)) {
    coverage.accepted |= 1 << OPERATION_KINDS.indexOf(kind);
  }
}

function handleRefusal(world: World, region: Region, refusal: string): true {
  world.coordination.learnedPairs.length = 0;
  if (typeof refusal !== "string") {
    world.fail(
      "CRASH",
      region.index,
      "apply() returns undefined or an error code",
      `apply() returned ${show(refusal)}`,
    );
    return true;
  }
  world.coverage.countSituation(SITUATION.operationRefused);
  world.coverage.refused[OPERATION_KINDS.indexOf(world.action.operation!.kind)]!++;
  judge(world, region);
  return true;
}

/**
 * Updates the reference model for a replica that read other replicas' state directly during its operation: it now has
 * their operations.
 */
function learnBefore({ truth, coordination }: World, region: Region): void {
  const { learnedPairs } = coordination;
  for (let at = 0; at < learnedPairs.length; at += 2) {
    if (learnedPairs[at] === region.index) truth.learn(region.index, truth.known, learnedPairs[at + 1]! * truth.words);
  }
}

/**
 * Updates the reference model for the other replicas that an operation synced directly, without a message, and checks
 * their values.
 */
function learnAfter(world: World, region: Region): boolean {
  const { truth, regions } = world;
  const { learnedPairs } = world.coordination;
  for (let at = 0; at < learnedPairs.length; at += 2) {
    const learner = learnedPairs[at]!;
    if (learner === region.index) continue;
    truth.learn(learner, truth.known, learnedPairs[at + 1]! * truth.words);
    if (!judge(world, regions[learner]!)) return false;
  }
  learnedPairs.length = 0;
  return true;
}

function noteRestartBetween({ truth, coverage }: World, region: Region, { kind }: Operation, number: number): void {
  if (kind !== "remove" || region.restartedAt < 0) return;
  for (let operation = 0; operation < region.restartedAt; operation++) {
    const bit = 1 << (operation & 31);
    if ((truth.dominates[number * truth.words + (operation >>> 5)]! & bit) === 0) continue;
    coverage.countSituation(SITUATION.restartBetween);
    return;
  }
}

/**
 * Counter increments are powers of three below 3^MAX_POWER, so that a wrong sum reveals which increment was lost or
 * counted twice.
 */
const MAX_POWER = 16;
/** Large counter increments that overflow 32-bit integers. One increment in 16 is large. */
const LARGE_INCREMENTS: readonly number[] = [2 ** 31 - 1, 2 ** 31, 2 ** 32 - 1, 2 ** 32, 2 ** 32 + 1, 2 ** 40];
/**
 * An upper bound on the sum of a schedule's small counter increments. It is reserved so that large ones cannot push the
 * total past 2^53.
 */
const SMALL_DELTAS_TOTAL = 2 ** 33;

/**
 * Builds an operation from a template and the random integer `choice`. Returns undefined if the region's current state
 * does not allow the operation.
 */
export function makeOperation(
  world: World,
  region: Region,
  template: OperationTemplate,
  choice: number,
): Operation | undefined {
  const { cell, kind, own } = template;
  if (kind === "undo") return operation(world, kind, "", "", undefined, "", 0, 0, "");
  if (cell === undefined) {
    const values = own!.arguments ?? [undefined];
    return operation(world, kind, own!.name, "", values[world.choose(choice, values.length)], "", 0, 0, "");
  }
  const { field, key } = cell.group;
  const { element } = cell;
  switch (kind) {
    case "set":
      return operation(world, kind, field.name, key, chooseValue(world, region, cell, choice), element, 0, 0, "");
    case "claim":
      return operation(
        world,
        kind,
        field.name,
        key,
        `${region.id}-${world.operationLog.freshValues++}`,
        element,
        0,
        0,
        "",
      );
    case "increment":
      return operation(world, kind, field.name, key, undefined, element, chooseDelta(world, cell, choice), 0, "");
    case "decrement":
      return operation(world, kind, field.name, key, undefined, element, chooseAmount(world, cell, choice), 0, "");
    case "transfer": {
      // Pick the recipient of a bounded counter's quota. It is sometimes the sender itself, to test that a
      // self-transfer changes nothing.
      const to = (region.index + 1 + ((choice >>> 2) % world.regions.length)) % world.regions.length;
      return operation(
        world,
        kind,
        field.name,
        key,
        undefined,
        element,
        chooseAmount(world, cell, choice),
        0,
        world.regions[to]!.id,
      );
    }
    case "insert": {
      if (field.type === "tree") return operationOnTree(world, region, cell, kind, choice);
      const index = chooseIndex(world, region, cell, choice);
      return operation(world, kind, field.name, key, freshValue(world, cell), element, 0, index, "");
    }
    case "move": {
      if (field.type === "tree") return operationOnTree(world, region, cell, kind, choice);
      const items = shownItems(region, cell);
      if (items.length < 2) return undefined;
      const item = items[world.choose(choice, items.length)];
      return operation(world, kind, field.name, key, item, element, 0, world.choose(choice >>> 4, items.length), "");
    }
    case "erase": {
      if (field.type === "tree") return operationOnTree(world, region, cell, kind, choice);
      const { length } = shownItems(region, cell);
      return length === 0
        ? undefined
        : operation(world, kind, field.name, key, undefined, element, 0, world.choose(choice, length), "");
    }
    default:
      return operation(world, kind, field.name, key, undefined, element, 0, 0, "");
  }
}

const shownItems = (region: Region, cell: Cell): readonly unknown[] =>
  asItems(readView(region.view ?? region.replica.value(), cell.group)) ?? [];

/**
 * Chooses the index for a list insert. Half of the inserts go directly before or after the region's previous one,
 * because people mostly continue typing in the same place.
 */
function chooseIndex(world: World, region: Region, cell: Cell, choice: number): number {
  const items = shownItems(region, cell);
  const way = choice >>> 6;
  const last =
    way < 2 ? undefined : world.operationLog.typed.findLast((each) => each.cell === cell && each.author === region.id);
  const place = last === undefined ? -1 : items.indexOf(last.item);
  return place < 0 ? world.choose(choice, items.length + 1) : place + (way === 2 ? 1 : 0);
}

const shownParents = (region: Region, cell: Cell): ReadonlyMap<string, string> =>
  new Map(asPairs(readView(region.view ?? region.replica.value(), cell.group)));

/**
 * Whether a tree node may be placed under `parent`: it must be the root (""), or an existing node outside the node's
 * own subtree.
 */
const canHaveParent = (node: string, parent: string, parents: ReadonlyMap<string, string>): boolean =>
  parent === "" || (parent !== node && parents.has(parent) && !listAncestors(parent, parents).includes(node));

/** Builds a tree insert, move or erase. The random integer `choice` selects the node and its new parent. */
function operationOnTree(
  world: World,
  region: Region,
  cell: Cell,
  kind: OperationKind,
  choice: number,
): Operation | undefined {
  const { field, key } = cell.group;
  const parents = shownParents(region, cell);
  // Most moves use the same few nodes, because a cycle needs concurrent moves of related nodes.
  const nodes = [...parents.keys()].slice(0, kind === "move" && choice < 192 ? 3 : undefined);
  if (kind !== "insert" && nodes.length === 0) return undefined;
  const node = kind === "insert" ? freshValue(world, cell) : nodes[world.choose(choice, nodes.length)];
  const places = ["", ...nodes.filter((each) => canHaveParent(String(node), each, parents))];
  const parent = kind === "erase" ? "" : places[world.choose(choice >>> 3, places.length)];
  return operation(world, kind, field.name, key, node, "", 0, 0, "", parent);
}

/** The single constructor for generated operations, so that they all have the same object shape. */
function operation(
  world: World,
  kind: OperationKind,
  field: string,
  key: string,
  value: unknown,
  element: string,
  amount: number,
  index: number,
  to: string,
  parent = "",
): Operation {
  return { kind, field, key, value, element, amount, index, parent, to, number: world.operationLog.attempts++ };
}

/**
 * A placeholder in a field's `values` list that means "generate a unique value". It replaces a default value that the
 * CRDT does not support.
 */
export const NEW_VALUE = Symbol("a new value");

function chooseValue(world: World, region: Region, cell: Cell, choice: number): unknown {
  const { field } = cell.group;
  const special = (field.type === "register" || field.type === "map" ? field.values : undefined) ?? DEFAULT_VALUES;
  if (world.options.arguments === "unit" || choice % 4 !== 3) return freshValue(world, cell);
  // When undo is tested, rewrite the register's current value instead of writing an edge-case value. All other writes
  // are unique, so that a value restored by an undo identifies its write.
  if (world.pool.hasUndo) return findCurrentValue(world, region, cell) ?? freshValue(world, cell);
  const value = special.length === 0 ? NEW_VALUE : special[world.choose(choice >>> 2, special.length)];
  return value === NEW_VALUE ? freshValue(world, cell) : value;
}

/** Returns the value of the latest write to this register that the region has applied and not overwritten. */
const findCurrentValue = (world: World, region: Region, cell: Cell): unknown =>
  liveOperations(world, region.index, cell)
    .map((write) => world.operationLog.operations[write]!.value)
    .at(-1);

function freshValue(world: World, cell: Cell): unknown {
  const { field } = cell.group;
  return nthUniqueValue(field, world.operationLog.freshValues++);
}

/**
 * Chooses the amount of a bounded counter's decrement or transfer. Some schedules scale it to the initial value, which
 * small amounts would never exhaust.
 */
function chooseAmount(world: World, { group: { field } }: Cell, choice: number): number {
  const stock = world.wide && field.type === "bounded-counter" ? (field.initial ?? 0) : 0;
  return 1 + world.choose(choice, Math.max(3, Math.ceil(stock / 2)));
}

function chooseDelta(world: World, cell: Cell, choice: number): number {
  const { field } = cell.group;
  const canDecrease = !(field.type === "counter" && field.decrements === false);
  if (world.options.arguments === "unit") return choice % 2 === 1 && field.type === "counter" && canDecrease ? -1 : 1;
  if (field.type === "bounded-counter") return 1 + (choice % 3);
  const size = chooseSize(world, choice >>> 1);
  return choice % 2 === 1 && canDecrease && size > 0 ? -size : size;
}

/**
 * Chooses the magnitude of a counter increment. A schedule's total stays below 2^53, because CRDTs need not be exact
 * beyond that.
 */
function chooseSize(world: World, choice: number): number {
  const place = choice % 16;
  if (place === 14) return 0;
  const rest = Number.MAX_SAFE_INTEGER - SMALL_DELTAS_TOTAL - world.operationLog.magnitude;
  if (place === 15 && rest > 0) {
    const size = LARGE_INCREMENTS[choice >>> 4] ?? rest;
    if (size <= rest) {
      world.operationLog.magnitude += size;
      return size;
    }
  }
  return 3 ** (world.operationLog.increments++ % MAX_POWER);
}
