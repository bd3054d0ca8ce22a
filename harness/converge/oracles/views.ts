import { ABSENT } from "../../contracts/crdt-adapter.ts";
import type { Field } from "../../contracts/crdt-fields.ts";
import { type CellGroup, FEW_KEYS } from "../schedule/key-pool.ts";
import type { World } from "../world/world.ts";

/**
 * Reads one field, or one key of a keyed field, from the result of a replica's `value()`. Returns ABSENT if it is
 * missing.
 */
export function readView(view: unknown, group: CellGroup): unknown {
  if (typeof view !== "object" || view === null) return ABSENT;
  return readGroup(view, (view as Record<string, unknown>)[group.field.name], group);
}

/** Like `readView`, but the caller has already read the field's value from `view`, and passes it as `field`. */
export function readGroup(view: object, field: unknown, group: CellGroup): unknown {
  if (!group.keyed) {
    return field !== undefined || Object.hasOwn(view, group.field.name) ? field : ABSENT;
  }
  if (typeof field !== "object" || field === null) return ABSENT;
  if (field instanceof Map) {
    const value = field.get(group.key);
    return value !== undefined || field.has(group.key) ? value : ABSENT;
  }
  const value = (field as Record<string, unknown>)[group.key];
  if (value !== undefined && group.plainKey) return value;
  return Object.hasOwn(field, group.key) ? value : ABSENT;
}

/**
 * Finds a key that appears in a field although the schedule never used it. Declared keys that still have their initial
 * value are allowed.
 */
export function unexpectedKey(shown: unknown, groups: readonly CellGroup[], world: World): unknown {
  if (typeof shown !== "object" || shown === null) return undefined;
  const { field } = groups[0]!;
  if (shown instanceof Map) {
    for (const key of shown.keys())
      if (!hasKey(groups, key) && !isUnwritten(world, field, key, shown.get(key))) return key;
    return undefined;
  }
  for (const key in shown) {
    if (!hasKey(groups, key) && Object.hasOwn(shown, key) && !isUnwritten(world, field, key, shown[key as never]))
      return key;
  }
  return undefined;
}

/** Whether `key` is one of the field's declared keys, and `shown` is its initial value. */
function isUnwritten(world: World, field: Field, key: unknown, shown: unknown): boolean {
  if (!field.keys?.includes(key as string)) return false;
  if (field.type === "counter" || field.type === "bounded-counter") return Number(shown) === (field.initial ?? 0);
  if (field.type === "register" || field.type === "map") return world.isDefault(field, shown);
  return asItems(shown)?.length === 0;
}

/** Caches the keys of large fields as sets, because a linear search for each key would be too slow. */
const keySets = new WeakMap<readonly CellGroup[], ReadonlySet<unknown>>();

function hasKey(groups: readonly CellGroup[], key: unknown): boolean {
  if (groups.length > FEW_KEYS) {
    if (!keySets.has(groups)) keySets.set(groups, new Set(groups.map((group) => group.key)));
    return keySets.get(groups)!.has(key);
  }
  for (let at = 0; at < groups.length; at++) if (groups[at]!.key === key) return true;
  return false;
}

/**
 * Converts a list or set field's value to an array. Returns [] if the field is absent, and undefined if the value has
 * the wrong type.
 */
export function asItems(shown: unknown): readonly unknown[] | undefined {
  if (Array.isArray(shown)) return shown;
  if (shown === ABSENT) return NOTHING;
  if (typeof shown === "string" || shown instanceof Set) return [...shown];
  return undefined;
}

export const NOTHING: readonly unknown[] = [];

/** Converts a tree field's value to [node, parent] pairs. Returns undefined if the value has the wrong type. */
export function asPairs(shown: unknown): readonly (readonly [string, string])[] | undefined {
  if (shown === ABSENT) return [];
  const pairs = shown instanceof Map ? [...shown] : shown;
  const isPair = (pair: unknown) =>
    Array.isArray(pair) && pair.length === 2 && pair.every((name) => typeof name === "string");
  return Array.isArray(pairs) && pairs.every(isPair) ? pairs : undefined;
}

/** The ancestors of a node, the nearest first. The root is "". In a cycle, the path ends before a node repeats. */
export function listAncestors(node: string, parents: ReadonlyMap<string, string>): string[] {
  const path: string[] = [];
  for (let above = parents.get(node); above !== undefined && !path.includes(above); above = parents.get(above)) {
    path.push(above);
  }
  return path;
}
