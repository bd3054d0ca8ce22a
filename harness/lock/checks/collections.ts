/** Groups values by name. The groups are in the order of their first values. */
export function groupBy<Value>(values: Iterable<Value>, nameOf: (value: Value) => string): Map<string, Value[]> {
  const groups = new Map<string, Value[]>();
  for (const value of values) {
    const name = nameOf(value);
    const group = groups.get(name);
    if (group) group.push(value);
    else groups.set(name, [value]);
  }
  return groups;
}

/** The value with the greatest measure. In a tie, the first value wins. */
export function greatest<Value>(values: readonly Value[], measure: (value: Value) => number): Value {
  return values.reduce((best, value) => (measure(value) > measure(best) ? value : best));
}

/**
 * Makes a function that computes its answer once for each object and keeps it as long as the object lives. Several checks
 * need the same facts of a round: the first one computes them.
 */
export function oncePerObject<Key extends object, Value>(compute: (key: Key) => Value): (key: Key) => Value {
  const answers = new WeakMap<Key, { value: Value }>();
  return (key) => {
    let answer = answers.get(key);
    if (!answer) {
      answer = { value: compute(key) };
      answers.set(key, answer);
    }
    return answer.value;
  };
}
