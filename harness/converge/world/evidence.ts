// Counts what each schedule actually exercised on a CRDT, so that an untested property cannot pass.
import { fingerprint } from "../values.ts";
import type { Region } from "./region.ts";
import type { World } from "./world.ts";

/**
 * For an adapter that declares no fields, detects whether any operation had an effect, by comparing the value's hash
 * with the initial one.
 */
export function detectValueChange(world: World, { replica }: Region): void {
  if (world.hasChanged || world.adapter.fields.length > 0) return;
  const value = fingerprint(replica.value());
  world.initialValueHash ??= value;
  world.hasChanged = value !== world.initialValueHash;
}

/**
 * Adds a passing schedule's operations to the coverage counters. Every write counts as a changed value, because the
 * checks have verified its effect.
 */
export function countEvidence(world: World): void {
  const { coverage, truth, pool } = world;
  const { operations } = world.operationLog;
  if (world.failure !== undefined) return;
  let changed = Number(world.hasChanged);
  let placed = 0;
  let guarded = 0;
  for (let at = 0; at < truth.count; at++) {
    const { kind, amount } = operations[at]!;
    if (kind === "insert" || kind === "move") placed++;
    else if (kind === "decrement" || kind === "claim") guarded++;
    else if (kind === "set" || kind === "add" || (kind === "increment" && amount !== 0)) changed++;
  }
  changed += placed + guarded;
  coverage.count("operations", truth.count);
  coverage.count("changed values", changed);
  coverage.count("synced changes", changed);
  coverage.count("placed items", placed);
  coverage.count("guarded operations", guarded);
  coverage.count("undos", world.operationLog.undos);
  coverage.reach("operations", truth.count);
  if (pool.cells.length - pool.fields.length >= coverage.reached.rows) coverage.reach("rows", countUsedCells(world));
}

/** Returns the largest number of distinct keys or set elements that the schedule touched in any one field. */
function countUsedCells({ truth, pool }: World): number {
  const counts = pool.fields.map(() => 0);
  for (const cell of new Set(truth.cell.subarray(0, truth.count)))
    if (cell < pool.cells.length) counts[pool.cellFields[cell]!]!++;
  return Math.max(0, ...counts);
}
