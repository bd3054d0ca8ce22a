import { ABSENT } from "../../contracts/crdt-adapter.ts";
import type { Operation, OperationKind } from "../../contracts/crdt-fields.ts";
import { liveOperations } from "../oracles/judge-lists.ts";
import type { Cell } from "../schedule/pool.ts";
import { same } from "../values.ts";
import { type Region, refusePromise } from "./region.ts";
import type { World } from "./world.ts";

/** Adds an accepted operation to the ground truth. Returns its number there. */
export function recordOperation(world: World, region: Region, cell: Cell | undefined, operation: Operation): number {
  const { truth, written, operations } = world;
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
  return adapter.canon === undefined ? value : refusePromise(adapter.canon(value), "canon", adapter);
}

const NONE: readonly number[] = [];

/** The operations that placed an item or a node. They lose their effect when it is erased or moved. */
export function replacedBy(
  world: World,
  region: Region,
  cell: Cell | undefined,
  kind: OperationKind,
  item: unknown,
): readonly number[] {
  if (cell === undefined || (kind !== "erase" && kind !== "move")) return NONE;
  const isPlaced = (each: number) => same(world.written[each], item);
  const placed = liveOperations(world, region.index, cell).filter(isPlaced);
  // The region shows the item. So it has an insert of the item, even if this was open so far.
  if (placed.length === 0) return world.truth.openOperations(region.index, [cell]).filter(isPlaced);
  const { field } = cell.group;
  if (field.type !== "list" || field.moves || placed.length < 2) return placed;
  // Undos restored the item twice. Only one of the two copies is erased.
  return [placed.find((each) => world.truth.region[each] === region.index) ?? placed[0]!];
}
