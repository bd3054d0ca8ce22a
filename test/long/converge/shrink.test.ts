import { expect, test } from "vitest";
import { shrink } from "../../../harness/converge/search/shrink.ts";

test("shrinking ends after a fixed number of steps, so that its result is always the same", () => {
  // With equal steps, most candidates would be equal, and run only once.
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
