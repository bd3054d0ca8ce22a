import {
  DEFAULT_KEYS,
  DEFAULT_VALUES,
  type Field,
  type ListField,
  type MapField,
} from "../../../harness/contracts/crdt-fields.ts";

/** A map whose conflict policy is the library's own: any maximal write may win, as long as all agree. */
export function mapField(keys: readonly string[] = DEFAULT_KEYS): MapField {
  return { name: "map", type: "map", keys, conflict: "any", values: DEFAULT_VALUES };
}

export const LIST_FIELD: ListField = { name: "list", type: "list" };

/** A text, one distinct character per insert. */
export const TEXT_FIELD: ListField = { name: "text", type: "list", fresh: (n) => String.fromCharCode(0x4e00 + n) };

export const COUNTER_FIELD: Field = { name: "count", type: "counter" };

/** An option that is true or false. Default: false. @throws TypeError for another value */
export function isOn(options: Readonly<Record<string, unknown>>, name: string): boolean {
  const value = options[name] ?? false;
  if (typeof value === "boolean") return value;
  throw new TypeError(`${name} is ${JSON.stringify(value)}. Give true or false.`);
}
