import type { Cell, CellGroup } from "../schedule/key-pool.ts";
import { same } from "../values.ts";
import type { Region } from "../world/region.ts";
import { assertSynchronous } from "../world/replica.ts";
import type { World } from "../world/world.ts";

/**
 * The RIGHTS check for bounded counters: the decrement quotas (rights) held by all regions or in transfer must not
 * exceed the counter's value. That value includes every operation that some region still has.
 */
export function checkRights(world: World, touched: Region): boolean {
  for (const group of world.pool.groups) {
    if (group.field.type !== "bounded-counter" || group.field.transfers === false) continue;
    if (!checkRightsOf(world, touched, group)) return false;
  }
  return true;
}

function checkRightsOf(world: World, touched: Region, group: CellGroup): boolean {
  const { truth, regions } = world;
  const { operations } = world.operationLog;
  const cell = group.cells[0]!.index;
  let value = group.field.type === "bounded-counter" ? (group.field.initial ?? 0) : 0;
  let inFlight = 0;
  for (let number = 0; number < truth.count; number++) {
    if (truth.cell[number] !== cell) continue;
    const { kind, to, amount } = operations[number]!;
    // If it is uncertain whether any region still has an operation, count it only if it is an increment. That
    // overestimates the counter's value, so a correct CRDT never fails this check.
    const isKnown = kind === "increment" ? truth.mayHave : truth.knows;
    if (!regions.some(({ index }) => isKnown.call(truth, index, number))) continue;
    value += truth.amount[number]!;
    if (kind !== "transfer") continue;
    const receiver = regions.find(({ id }) => id === to);
    if (receiver !== undefined && !truth.mayHave(receiver.index, number)) inFlight += amount;
  }
  let held = 0;
  for (const { replica } of regions) {
    held += assertSynchronous(replica.rights?.(group.field.name, group.key), "rights", world.adapter) ?? 0;
  }
  if (held + inFlight <= value) return true;
  const all = regions.map(({ id, replica }) => `${id} ${replica.rights?.(group.field.name, group.key)}`).join(", ");
  world.fail(
    "RIGHTS",
    touched.index,
    `the quotas for ${group.label} add up to at most its value, ${value}`,
    `${held + inFlight}: held by ${all}; in flight ${inFlight}`,
  );
  return false;
}

/** UNIQUENESS: fails if another owner already has an accepted claim of the same key. */
export function checkClaims(world: World, region: Region, cell: Cell, claim: number): void {
  const { truth, regions } = world;
  const { written, operations } = world.operationLog;
  for (let number = 0; number < claim; number++) {
    if (truth.cell[number] !== cell.index || same(written[number], written[claim])) continue;
    if (!isCarried(world, number)) continue;
    const first = `${written[number]} in ${regions[truth.region[number]!]!.id}`;
    world.fail(
      "UNIQUENESS",
      region.index,
      `${region.id} refuses ${written[claim]}'s claim to ${cell.group.label}, because ${first} already has it`,
      `accepted (operation ${operations[claim]!.number})`,
    );
    return;
  }
}

/** Whether an operation still exists on some replica or in some message, and so has not been permanently lost. */
function isCarried({ truth, regions, mail }: World, operation: number): boolean {
  if (regions.some(({ index }) => truth.knows(index, operation))) return true;
  const bit = 1 << (operation & 31);
  for (let message = 0; message < mail.count; message++) {
    if ((mail.carried[message * truth.words + (operation >>> 5)]! & bit) !== 0) return true;
  }
  return false;
}
