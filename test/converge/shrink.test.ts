// @module-tag gate

import { expect, test } from "vitest";
import { shrink } from "../../harness/converge/search/shrink.ts";

test("counterexample shrinking stops after a fixed step budget, so that it is deterministic", () => {
  // The steps must differ, because identical shrink candidates run only once.
  const increment = { event: "operation", region: "fra", kind: "increment", field: "count" };
  const different = Array.from({ length: 1_500 }, (_, amount) => ({ ...increment, amount }));
  const failing = { regions: 2, cells: [], encodings: ["state"], finish: 0, random: 0, steps: different };
  let steps = 0;
  const stillFails = (candidate) => {
    steps += candidate.steps.length;
    return candidate.steps.length === 1_500;
  };
  expect(shrink(failing, { fields: [], stillFails }).wasCutShort).toBe(true);
  expect(steps).toBeLessThan(600_000);
});
