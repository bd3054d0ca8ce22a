import { expect, test } from "vitest";
import { callExplore } from "../../../../harness/commands/regression-test.ts";
import { parseKnown } from "../../../../harness/commands/simulation/counterexample.ts";

const counterexample = { property: "atomic", seed: 7, faults: [], trial: ["pay", "é😀"], bookkeeping: ["tokens.uses"] };

test("a generated test contains the whole counterexample, including string arrays", () => {
  const [constant] = callExplore({}, { counterexample }).body.split("assertHolds");
  expect(new Function(`${constant} return counterexample;`)()).toEqual(counterexample);
});

test("a counterexample accepts strings that 0.4.0 encoded as objects of characters, but rejects other objects", () => {
  const spread = (texts) => texts.map((text) => ({ ...text }));
  const { trial, bookkeeping } = counterexample;
  expect(parseKnown({ ...counterexample, trial: spread(trial), bookkeeping: spread(bookkeeping) })).toEqual(
    counterexample,
  );
  expect(() => parseKnown({ ...counterexample, trial: [{ name: "pay" }] })).toThrow("trial.0");
});
