import * as fc from "fast-check";
import { expect } from "vitest";
import { deepFreeze } from "./arbitrary.ts";

/**
 * Asserts that a merge is commutative, associative and idempotent, mutates none of its inputs, and returns its first
 * argument itself if the second adds nothing new. `essence` selects the part of the state that the laws apply to.
 */
export async function holdsTheLaws<State>(
  states: fc.Arbitrary<readonly [State, State, State]>,
  merge: (a: State, b: State) => State,
  essence: (state: State) => unknown = (state) => state,
): Promise<void> {
  await fc.assert(
    fc.property(states, (generated) => {
      const [a, b, c] = deepFreeze(generated);
      expect(essence(merge(a, b))).toEqual(essence(merge(b, a)));
      expect(essence(merge(merge(a, b), c))).toEqual(essence(merge(a, merge(b, c))));
      expect(merge(a, a)).toBe(a);
      const both = merge(a, b);
      expect(merge(both, b)).toBe(both);
      expect(merge(both, a)).toBe(both);
    }),
    { numRuns: 100 },
  );
}
