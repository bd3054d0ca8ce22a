import { expect, test } from "vitest";
import { type ComparedStep, findFirstDifference } from "../../harness/search/contrast.ts";

/** Parses steps such as `a SET OK`. Their position is their time. */
const run = (...steps: string[]): ComparedStep[] =>
  steps.map((step, at) => {
    const [actor = "", action = "", outcome = ""] = step.split(" ");
    return { actor, action, outcome, at };
  });

const passing = run("a SET OK", "b SET nil", "a DEL 1");

test.each([
  ["another interleaving", run("b SET nil", "a SET OK", "a DEL 1"), undefined],
  ["another reply", run("a SET OK", "b SET OK", "a DEL 0"), ["b SET OK", "b SET nil"]],
  ["a missing step", run("a SET OK", "b SET nil"), [undefined, "a DEL 1"]],
  ["an extra step", run("a SET OK", "c GET 1", "b SET nil", "a DEL 0"), ["c GET 1", undefined]],
])("the first difference of a run with %s", (_, failing, expected) => {
  const found = findFirstDifference(failing, passing);
  const texts =
    found && [found.failing, found.passing].map((step) => step && `${step.actor} ${step.action} ${step.outcome}`);
  expect(texts).toEqual(expected);
});
