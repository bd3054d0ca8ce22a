import { expect, test } from "vitest";
import { causeOfDefect } from "../../../../reports/documents/explore.ts";
import { exploreResult } from "../../../fixtures/results/explore-result.ts";

test.each([
  [0, 1, "This happens without any fault."],
  [1, 1, "No other fault is needed."],
  [2, 2, "No other fault is needed."],
  [2, 3, "The search had injected 3 faults, and this needs 2 of them."],
])("a defect needs %i of %i faults: %s", (needed, faultsBefore, sentence) => {
  const result = exploreResult();
  const defect = { ...result.defects[0]!, faultsBefore, steps: Array<string>(needed).fill("A worker died.") };
  expect(causeOfDefect(result, defect).steps?.at(-1)).toContain(sentence);
});
