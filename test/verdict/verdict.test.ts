import { expect, test } from "vitest";
import { z } from "zod";
import { verdictSchemaFields } from "../../harness/verdict/property.ts";
import { mergePropertyResults, verdictOf } from "../../harness/verdict/verdict.ts";

const held = (name, tested = { rounds: 1 }) => ({ name, state: "held", tested });
const violated = (name, ...findings) => ({ name, state: "violated", message: "It broke.", findings });
const notTested = (name) => ({ name, state: "not tested", message: "No fault came." });

test.each([
  ["passed", [held("a"), held("b")]],
  ["unknown", [held("a"), notTested("b")]],
  ["unknown", []],
  ["failed", [held("a"), notTested("b"), violated("c")]],
])("the verdict is %s for the properties %j", (verdict, properties) => {
  expect(verdictOf(properties)).toBe(verdict);
});

test("merging property results keeps a violation at any position, with all its findings", () => {
  const attempts = [held("a"), violated("a", "x: 1"), notTested("a"), violated("a", "x: 1", "x: 2"), held("a")];
  expect(mergePropertyResults(attempts)).toEqual([violated("a", "x: 1", "x: 2")]);
});

test("when results are merged, a property passes if any of them tested it, and its coverage counts are summed", () => {
  const attempts = [notTested("a"), held("a", { rounds: 2 }), held("a", { rounds: 1, schedules: 9 }), notTested("a")];
  expect(mergePropertyResults(attempts)).toEqual([held("a", { rounds: 3, schedules: 9 })]);
});

test("merging property results keeps the same property separate for different locks", () => {
  const table = [
    { ...held("a"), arm: "one" },
    { ...notTested("a"), arm: "two" },
  ];
  expect(mergePropertyResults(table)).toEqual(table);
});

test("merging property results with the same state keeps the first message, and adds no empty list of findings", () => {
  const [own, untested] = [{ name: "a", state: "violated", message: "First." }, notTested("b")];
  const again = [own, untested].map((row) => ({ ...row, message: "Second." }));
  expect(mergePropertyResults([own, untested, ...again])).toEqual([own, untested]);
  expect(mergePropertyResults([own, violated("a", "x: 1")])).toEqual([{ ...own, findings: ["x: 1"] }]);
});

test("the result schema accepts a complete list of property results, and rejects a property that lacks its required fields", () => {
  const schema = z.object(verdictSchemaFields);
  const stored = {
    properties: [{ ...held("a"), arm: "one" }, { ...violated("b", "x: 1"), evidence: ["2 > 1"] }, notTested("c")],
    leftOut: ["fencing"],
    limits: [{ arm: "one", property: "a", message: "A long pause." }],
  };
  expect(schema.parse(stored)).toEqual(stored);
  for (const state of ["held", "violated", "not tested", "fine"])
    expect(schema.safeParse({ properties: [{ name: "a", state }] }).success).toBe(false);
});
