import { expect, test } from "vitest";
import { generateExploreTestBody } from "../../harness/commands/regression-test.ts";
import { parseSimulationCounterexample } from "../../harness/commands/simulation/counterexample.ts";

const counterexample = { property: "atomic", seed: 7, faults: [], trial: ["pay", "é😀"], bookkeeping: ["tokens.uses"] };

test("a generated test contains the whole counterexample, including string arrays", () => {
  const [constant] = generateExploreTestBody({}, { counterexample }).body.split("assertHolds");
  expect(new Function(`${constant} return counterexample;`)()).toEqual(counterexample);
});

test("a counterexample accepts strings that 0.4.0 encoded as objects of characters, but rejects other objects", () => {
  const spread = (texts) => texts.map((text) => ({ ...text }));
  const { trial, bookkeeping } = counterexample;
  expect(
    parseSimulationCounterexample({ ...counterexample, trial: spread(trial), bookkeeping: spread(bookkeeping) }),
  ).toEqual(counterexample);
  expect(() => parseSimulationCounterexample({ ...counterexample, trial: [{ name: "pay" }] })).toThrow("trial.0");
});
