/**
 * An immutable map from strings to values, sorted by key (UTF-16 code unit), from which the CRDTs' states are built.
 * Sorting lets a merge run in one pass, and gives equal maps equal arrays. `__proto__`, `constructor`, "" and "1" are
 * ordinary keys. Each write copies the map, so it suits only a few keys, as in one row or one counter.
 */
export interface SortedMap<Value> {
  readonly keys: readonly string[];
  /** `values[i]` belongs to `keys[i]`. */
  readonly values: readonly Value[];
}

const EMPTY: SortedMap<never> = { keys: [], values: [] };

export function emptyMap<Value>(): SortedMap<Value> {
  return EMPTY;
}

/** Builds a sorted map from unsorted entries. For duplicate keys, the last entry wins. */
export function mapOf<Value>(entries: Iterable<readonly [string, Value]>): SortedMap<Value> {
  let map = emptyMap<Value>();
  for (const [key, value] of entries) map = mapWith(map, key, value);
  return map;
}

export function mapGet<Value>(map: SortedMap<Value>, key: string): Value | undefined {
  const index = indexOf(map.keys, key);
  return index < 0 ? undefined : map.values[index];
}

export function mapHas<Value>(map: SortedMap<Value>, key: string): boolean {
  return indexOf(map.keys, key) >= 0;
}

/** Returns a copy of the map with `key` set to `value`, or the map itself if it already has that exact value. */
export function mapWith<Value>(map: SortedMap<Value>, key: string, value: Value): SortedMap<Value> {
  const index = indexOf(map.keys, key);
  if (index >= 0 && Object.is(map.values[index], value)) return map;
  const values = map.values.slice();
  if (index >= 0) {
    values[index] = value;
    return { keys: map.keys, values };
  }
  const keys = map.keys.slice();
  if (~index === keys.length) {
    keys.push(key);
    values.push(value);
  } else {
    keys.splice(~index, 0, key);
    values.splice(~index, 0, value);
  }
  return { keys, values };
}

/** Returns a copy of the map without `key`, or the map itself if it lacks that key. */
export function mapWithout<Value>(map: SortedMap<Value>, key: string): SortedMap<Value> {
  const index = indexOf(map.keys, key);
  if (index < 0) return map;
  return { keys: map.keys.toSpliced(index, 1), values: map.values.toSpliced(index, 1) };
}

export function mapEntries<Value>(map: SortedMap<Value>): [string, Value][] {
  return map.keys.map((key, index) => [key, map.values[index] as Value]);
}

/**
 * Merges two maps, calling `merge` for keys that both have. If the result equals `a`, or else `b`, that object itself
 * is returned, so that callers can detect "no change" by comparing references.
 */
export function mergeMaps<Value>(
  a: SortedMap<Value>,
  b: SortedMap<Value>,
  merge: (ours: Value, theirs: Value) => Value,
): SortedMap<Value> {
  if (a === b || b.keys.length === 0) return a;
  if (a.keys.length === 0) return b;
  return sameKeys(a.keys, b.keys) ? mergeSameKeys(a, b, merge) : mergeAnyKeys(a, b, merge);
}

function mergeSameKeys<Value>(
  a: SortedMap<Value>,
  b: SortedMap<Value>,
  merge: (ours: Value, theirs: Value) => Value,
): SortedMap<Value> {
  let values: Value[] | undefined;
  let isB = true;
  for (let index = 0; index < a.values.length; index += 1) {
    const ours = a.values[index] as Value;
    const theirs = b.values[index] as Value;
    const merged = ours === theirs ? ours : merge(ours, theirs);
    if (merged !== theirs) isB = false;
    if (values !== undefined) values.push(merged);
    else if (merged !== ours) {
      values = a.values.slice(0, index);
      values.push(merged);
    }
  }
  if (values === undefined) return a;
  return isB ? b : { keys: a.keys, values };
}

function mergeAnyKeys<Value>(
  a: SortedMap<Value>,
  b: SortedMap<Value>,
  merge: (ours: Value, theirs: Value) => Value,
): SortedMap<Value> {
  const keys: string[] = [];
  const values: Value[] = [];
  let isA = true;
  let isB = true;
  let i = 0;
  let j = 0;
  while (i < a.keys.length || j < b.keys.length) {
    const keyOfA = a.keys[i];
    const keyOfB = b.keys[j];
    if (keyOfB === undefined || (keyOfA !== undefined && keyOfA < keyOfB)) {
      keys.push(keyOfA as string);
      values.push(a.values[i++] as Value);
      isB = false;
    } else if (keyOfA === undefined || keyOfB < keyOfA) {
      keys.push(keyOfB);
      values.push(b.values[j++] as Value);
      isA = false;
    } else {
      const ours = a.values[i++] as Value;
      const theirs = b.values[j++] as Value;
      const merged = ours === theirs ? ours : merge(ours, theirs);
      if (merged !== ours) isA = false;
      if (merged !== theirs) isB = false;
      keys.push(keyOfA);
      values.push(merged);
    }
  }
  if (isA) return a;
  return isB ? b : { keys, values };
}

function sameKeys(a: readonly string[], b: readonly string[]): boolean {
  if (a === b) return true;
  if (a.length !== b.length) return false;
  for (let index = 0; index < a.length; index += 1) if (a[index] !== b[index]) return false;
  return true;
}

/** The index of `key`, or `~index` of the place where it would go. */
function indexOf(keys: readonly string[], key: string): number {
  let low = 0;
  let high = keys.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    const candidate = keys[middle] as string;
    if (candidate === key) return middle;
    if (candidate < key) low = middle + 1;
    else high = middle;
  }
  return ~low;
}
