// Deep copies of views and messages. `structuredClone` is unsuitable: it drops class methods, rejects proxies, and is
// slow.

/**
 * Deep copies check for circular references only from this nesting depth on, because tracking every object would double
 * their time.
 */
const MIN_DEPTH_FOR_CYCLE_CHECK = 32;

/** A deep copy in which class instances keep their methods. */
export const copyMessage = (value: unknown): unknown => deepCopy(value, false, 0, undefined);

/** A deep copy in which class instances, such as a library's rows and maps, are replaced by their `toJSON()`. */
export const copyView = (value: unknown): unknown => deepCopy(value, true, 0, undefined);

function deepCopy(value: unknown, usesJson: boolean, depth: number, ancestors: Set<unknown> | undefined): unknown {
  if (typeof value !== "object" || value === null) return usesJson && typeof value === "function" ? undefined : value;
  if (depth < MIN_DEPTH_FOR_CYCLE_CHECK) return copyObject(value, usesJson, depth + 1, undefined);
  const path = ancestors ?? new Set();
  if (path.has(value))
    throw new TypeError("the value has a circular reference. A view, a message and a saved state must be plain data");
  const copied = copyObject(value, usesJson, depth + 1, path.add(value));
  path.delete(value);
  return copied;
}

function copyObject(value: object, usesJson: boolean, depth: number, ancestors: Set<unknown> | undefined): unknown {
  const inner = (item: unknown) => deepCopy(item, usesJson, depth, ancestors);
  if (Array.isArray(value)) return value.map(inner);
  const prototype = Object.getPrototypeOf(value);
  if (prototype !== Object.prototype) {
    if (value instanceof Map) return new Map(Array.from(value, ([key, item]) => [inner(key), inner(item)]));
    if (value instanceof Set) return new Set(Array.from(value, inner));
    if (value instanceof Uint8Array) return Uint8Array.prototype.slice.call(value);
    if (ArrayBuffer.isView(value) || CLONEABLE_CLASSES.some((type) => value instanceof type))
      return structuredClone(value);
    if (usesJson && "toJSON" in value && typeof value.toJSON === "function") return inner(value.toJSON());
    // Copy an iterable that has no own properties, such as a library's list class, as an array. Otherwise any two of
    // them would compare as equal.
    if (usesJson && Symbol.iterator in value && Object.keys(value).length === 0)
      return Array.from(value as Iterable<unknown>, inner);
    if (usesJson && value instanceof Promise) throw new TypeError("the view contains a promise. Await it in view()");
  }
  // Unlike assignment, spreading preserves an own property named `__proto__`.
  const copied: Record<string, unknown> = { ...value };
  for (const key in copied) copied[key] = inner(copied[key]);
  return prototype === Object.prototype ? copied : Object.setPrototypeOf(copied, prototype);
}

const CLONEABLE_CLASSES = [Date, RegExp, Error, ArrayBuffer, Blob];

export function listKeysAndPrimitives(value: unknown, leaves: unknown[] = []): unknown[] {
  if (typeof value !== "object" || value === null) leaves.push(value);
  else
    for (const item of Symbol.iterator in value ? (value as Iterable<unknown>) : Object.entries(value))
      listKeysAndPrimitives(item, leaves);
  return leaves;
}

/**
 * Lists the unique strings ("v1", "v2", ...) that `pick.fresh()` generated and a view contains, even inside longer
 * strings or in upper case.
 */
export const listGeneratedStrings = (view: unknown): string[] =>
  listKeysAndPrimitives(view).flatMap(
    (leaf) => (typeof leaf === "string" && leaf.toLowerCase().match(/v\d+(-\d+)?/g)) || [],
  );

/**
 * Matches the unique values ("v1", "v2", ...) that test actions write. Only whole words match, because random ids and
 * paths such as `/api/v1` look similar.
 */
export const WRITTEN_VALUE = /(?<![\w/+-])v\d+(-\d+)?\b/g;

export const listWrittenValues = (data: unknown): string[] =>
  listKeysAndPrimitives(data).flatMap((leaf) => (typeof leaf === "string" && leaf.match(WRITTEN_VALUE)) || []);

/** Returns the number of items in the largest array, map or object that is nested anywhere in `value`. */
export function maxCollectionSize(value: unknown): number {
  if (typeof value !== "object" || value === null) return 0;
  const items = value instanceof Map || value instanceof Set ? [...value.values()] : Object.values(value);
  return items.reduce<number>((most, item) => Math.max(most, maxCollectionSize(item)), items.length);
}
