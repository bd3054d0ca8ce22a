// Compares a view with those of several calm runs. A part in which the calm runs differ, such as a time or a random id, is not compared.
import { same, show } from "../values.ts";

/** Whether the view differs in a part on which all samples agree. */
export function differs(view: unknown, samples: readonly unknown[]): boolean {
  const [first] = samples;
  if (samples.some((sample) => same(view, sample))) return false;
  if (samples.every((sample) => same(sample, first))) return true;
  if (samples.every(isRecord)) return !isRecord(view) || recordDiffers(toMap(view), samples.map(toMap));
  if (!samples.every(isList)) return false;
  const lists = samples.map((sample) => [...sample]);
  return !isList(view) || itemsDiffer([...view], lists);
}

function recordDiffers(record: Fields, samples: readonly Fields[]): boolean {
  const common = new Set([...samples[0]!.keys()].filter((key) => samples.every((sample) => sample.has(key))));
  const fieldDiffers = (key: string) =>
    !record.has(key) ||
    differs(
      record.get(key),
      samples.map((sample) => sample.get(key)),
    );
  // The other keys may be random ids, so only what stands under them is compared.
  const listOthers = (fields: Fields) => [...fields].flatMap(([key, value]) => (common.has(key) ? [] : [value]));
  return [...common].some(fieldDiffers) || itemsDiffer(listOthers(record), samples.map(listOthers));
}

/** Items with times or random ids are often sorted by them. So their order is not compared, but only how often each value occurs. */
function itemsDiffer(items: readonly unknown[], samples: readonly (readonly unknown[])[]): boolean {
  const { length } = samples[0]!;
  if (samples.some((sample) => sample.length !== length)) return false;
  if (items.length !== length) return true;
  const [counts, first, ...others] = [items, ...samples].map((list) => countValues(list, "", new Map()));
  return [...first!].some(
    ([value, count]) => counts!.get(value) !== count && others.every((other) => other.get(value) === count),
  );
}

/** Counts each simple value together with the key under which it stands. */
function countValues(value: unknown, key: string, counts: Map<string, number>): Map<string, number> {
  if (isList(value)) for (const item of value) countValues(item, key, counts);
  else if (isRecord(value)) for (const [name, item] of toMap(value)) countValues(item, name, counts);
  else {
    const text = `${key}: ${show(value)}`;
    counts.set(text, (counts.get(text) ?? 0) + 1);
  }
  return counts;
}

type Fields = ReadonlyMap<string, unknown>;

const isList = (value: unknown): value is Iterable<unknown> => Array.isArray(value) || value instanceof Set;

const isRecord = (value: unknown): value is object =>
  typeof value === "object" &&
  value !== null &&
  !isList(value) &&
  !(value instanceof Date) &&
  !ArrayBuffer.isView(value);

const toMap = (record: object): Fields =>
  new Map(record instanceof Map ? Array.from(record, ([key, value]) => [show(key), value]) : Object.entries(record));

/** The parts of a value by key, or those of a list of rows by index. A list of simple values has no parts, since an index there names no item. */
export function splitParts(value: unknown): Fields {
  if (isRecord(value)) return toMap(value);
  if (!Array.isArray(value) || !value.every((item) => isRecord(item) || isList(item))) return new Map();
  return new Map(value.map((item, at) => [`${at} of ${value.length}`, item]));
}
