import { expect, test } from "vitest";
import { mergeProperties, verdictOf } from "../../../../harness/verdict/verdict.ts";

const held = (name, tested = { rounds: 1 }) => ({ name, state: "held", tested });
const violated = (name, ...findings) => ({ name, state: "violated", message: "It broke.", findings });
const notTested = (name) => ({ name, state: "not tested", message: "No fault came." });

test.each([
  ["passed", [held("a"), held("b")]],
  ["unknown", [held("a"), notTested("b")]],
  ["unknown", []],
  ["failed", [held("a"), notTested("b"), violated("c")]],
])("%s: %j", (verdict, properties) => {
  expect(verdictOf(properties)).toBe(verdict);
});

test("one violation decides, wherever it stands, and all findings are kept", () => {
  const attempts = [held("a"), violated("a", "x: 1"), notTested("a"), violated("a", "x: 1", "x: 2"), held("a")];
  expect(mergeProperties(attempts)).toEqual([violated("a", "x: 1", "x: 2")]);
});

test("a property held if any attempt tested it, and the counts add up", () => {
  const attempts = [notTested("a"), held("a", { rounds: 2 }), held("a", { rounds: 1, schedules: 9 }), notTested("a")];
  expect(mergeProperties(attempts)).toEqual([held("a", { rounds: 3, schedules: 9 })]);
});

test("the properties of two locks stay apart", () => {
  const table = [
    { ...held("a"), arm: "one" },
    { ...notTested("a"), arm: "two" },
  ];
  expect(mergeProperties(table)).toEqual(table);
});
