import {
  DEFAULT_KEYS,
  DEFAULT_VALUES,
  type Field,
  type ListField,
  type MapField,
} from "../../../harness/contracts/crdt-fields.ts";

/**
 * Declares a map field with a library-defined conflict policy: any of the concurrent writes may win, as long as all
 * replicas agree.
 */
export function mapField(keys: readonly string[] = DEFAULT_KEYS): MapField {
  return { name: "map", type: "map", keys, conflict: "any", values: DEFAULT_VALUES };
}

export const LIST_FIELD: ListField = { name: "list", type: "list" };

/** Declares a collaborative text field, in which each insert adds a unique character. */
export const TEXT_FIELD: ListField = { name: "text", type: "list", fresh: (n) => String.fromCharCode(0x4e00 + n) };

export const COUNTER_FIELD: Field = { name: "count", type: "counter" };

/**
 * Reads a boolean adapter option, which defaults to false.
 * @throws TypeError for any other type
 */
export function isOn(options: Readonly<Record<string, unknown>>, name: string): boolean {
  const value = options[name] ?? false;
  if (typeof value === "boolean") return value;
  throw new TypeError(`${name} is ${JSON.stringify(value)}. Give true or false.`);
}
