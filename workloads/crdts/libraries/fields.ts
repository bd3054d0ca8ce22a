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

export const FIELD_OPTION = { field: "The only field to test. Default: all" };

/**
 * Applies the adapter option `field`.
 * @throws TypeError if there is no such field
 */
export function selectFields({ field }: Readonly<Record<string, unknown>>, fields: readonly Field[]): readonly Field[] {
  if (field === undefined) return fields;
  const selected = fields.filter(({ name }) => name === field);
  if (selected.length > 0) return selected;
  throw new TypeError(`field is ${JSON.stringify(field)}. Give one of ${fields.map(({ name }) => name).join(", ")}.`);
}

/**
 * Reads a boolean adapter option, which defaults to false.
 * @throws TypeError for any other type
 */
export function isOn(options: Readonly<Record<string, unknown>>, name: string): boolean {
  const value = options[name] ?? false;
  if (typeof value === "boolean") return value;
  throw new TypeError(`${name} is ${JSON.stringify(value)}. Give true or false.`);
}
