// Compares a view with the views of several baseline runs, ignoring parts that vary between those runs, such as
// timestamps and random ids.
import { same, show } from "../values.ts";

/**
 * Whether a replica's view differs from the expected views (`samples`). Parts that vary between the samples, such as
 * timestamps, are ignored.
 */
export function differsFromAll(view: unknown, samples: readonly unknown[]): boolean {
  const [first] = samples;
  if (samples.some((sample) => same(view, sample))) return false;
  if (samples.every((sample) => same(sample, first))) return true;
  if (samples.every(isRecord)) return !isRecord(view) || recordDiffersFromSamples(toMap(view), samples.map(toMap));
  if (!samples.every(isList)) return false;
  const lists = samples.map((sample) => [...sample]);
  return !isList(view) || listDiffersFromSamples([...view], lists);
}

function recordDiffersFromSamples(record: FieldMap, samples: readonly FieldMap[]): boolean {
  const common = new Set([...samples[0]!.keys()].filter((key) => samples.every((sample) => sample.has(key))));
  const fieldDiffers = (key: string) =>
    !record.has(key) ||
    differsFromAll(
      record.get(key),
      samples.map((sample) => sample.get(key)),
    );
  // Keys that only some of the expected objects have may be random ids, so compare their values and ignore the keys.
  const listOthers = (fields: FieldMap) => [...fields].flatMap(([key, value]) => (common.has(key) ? [] : [value]));
  return [...common].some(fieldDiffers) || listDiffersFromSamples(listOthers(record), samples.map(listOthers));
}

/**
 * Compares lists by how often each value occurs. Order is ignored, because lists are often sorted by timestamps or
 * random ids.
 */
function listDiffersFromSamples(items: readonly unknown[], samples: readonly (readonly unknown[])[]): boolean {
  const { length } = samples[0]!;
  if (samples.some((sample) => sample.length !== length)) return false;
  if (items.length !== length) return true;
  const [counts, first, ...others] = [items, ...samples].map((list) => countLeafValues(list, "", new Map()));
  return [...first!].some(
    ([value, count]) => counts!.get(value) !== count && others.every((other) => other.get(value) === count),
  );
}

/** Counts the occurrences of each pair of property name and primitive value. */
function countLeafValues(value: unknown, key: string, counts: Map<string, number>): Map<string, number> {
  if (isList(value)) for (const item of value) countLeafValues(item, key, counts);
  else if (isRecord(value)) for (const [name, item] of toMap(value)) countLeafValues(item, name, counts);
  else {
    const text = `${key}: ${show(value)}`;
    counts.set(text, (counts.get(text) ?? 0) + 1);
  }
  return counts;
}

type FieldMap = ReadonlyMap<string, unknown>;

const isList = (value: unknown): value is Iterable<unknown> => Array.isArray(value) || value instanceof Set;

const isRecord = (value: unknown): value is object =>
  typeof value === "object" &&
  value !== null &&
  !isList(value) &&
  !(value instanceof Date) &&
  !ArrayBuffer.isView(value);

const toMap = (record: object): FieldMap =>
  new Map(record instanceof Map ? Array.from(record, ([key, value]) => [show(key), value]) : Object.entries(record));

/**
 * Splits a value into parts that can be compared separately: an object by key, and an array of rows by index. An array
 * of primitives is not split, because its indexes are not stable.
 */
export function splitByKeyOrIndex(value: unknown): FieldMap {
  if (isRecord(value)) return toMap(value);
  if (!Array.isArray(value) || !value.every((item) => isRecord(item) || isList(item))) return new Map();
  return new Map(value.map((item, at) => [`${at} of ${value.length}`, item]));
}
