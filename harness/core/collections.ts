/** `Map.groupBy` for code that is preloaded into the user's program, which may run on an older Node. */
export function groupBy<Value, Name = string>(
  values: Iterable<Value>,
  nameOf: (value: Value) => Name,
): Map<Name, Value[]> {
  const groups = new Map<Name, Value[]>();
  for (const value of values) {
    const name = nameOf(value);
    const group = groups.get(name);
    if (group) group.push(value);
    else groups.set(name, [value]);
  }
  return groups;
}

/** The value with the greatest measure. In a tie, the first value wins. */
export function maxBy<Value>(values: readonly Value[], measure: (value: Value) => number): Value {
  return values.reduce((best, value) => (measure(value) > measure(best) ? value : best));
}

/**
 * Memoizes `compute` per object, for the object's lifetime. This lets several checks share the data derived from one
 * round's history.
 */
export function memoizePerObject<Key extends object, Value>(compute: (key: Key) => Value): (key: Key) => Value {
  // Cache the result in a private field of the key. In a WeakMap, a result that references its key would keep the key
  // and all its data alive until the next full garbage collection.
  class WithAnswer extends SameObject {
    readonly #answer: Value;

    constructor(key: Key, answer: Value) {
      super(key);
      this.#answer = answer;
    }

    static of = (key: Key): Value => (#answer in key ? key : new WithAnswer(key, compute(key))).#answer;
  }
  return WithAnswer.of;
}

/** A class that extends this one adds its private fields to an object that exists already. */
class SameObject {
  constructor(object: object) {
    // biome-ignore lint/correctness/noConstructorReturn: this is the purpose of the class
    return object;
  }
}
