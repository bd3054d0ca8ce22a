/**
 * `getOrInsertComputed` for code that is preloaded into the user's program, which may run on an older Node. It also
 * differs in that it computes a stored `undefined` again.
 */
export function getOrCompute<Key, Value>(
  map: { get(key: Key): Value | undefined; set(key: Key, value: Value): unknown },
  key: Key,
  make: (key: Key) => Value,
): Value {
  const known = map.get(key);
  if (known !== undefined) return known;
  const value = make(key);
  map.set(key, value);
  return value;
}
