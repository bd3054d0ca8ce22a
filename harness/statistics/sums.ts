/** The sum of what `measure` returns for each value. */
export function sum<Value>(values: readonly Value[], measure: (value: Value) => number): number {
  return values.reduce((total, value) => total + measure(value), 0);
}

/** The sum of each of these fields. */
export const sumFields = <Key extends string>(
  parts: readonly Readonly<Record<Key, number>>[],
  ...keys: readonly Key[]
): Record<Key, number> =>
  Object.fromEntries(keys.map((key) => [key, sum(parts, (part) => part[key])])) as Record<Key, number>;

export function addCountsByName(tables: readonly Readonly<Record<string, number>>[]): Record<string, number> {
  const sums: Record<string, number> = {};
  for (const table of tables) for (const [name, count] of Object.entries(table)) sums[name] = (sums[name] ?? 0) + count;
  return sums;
}
