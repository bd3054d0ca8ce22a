import { expect, test } from "vitest";
import { copyView } from "../../../../harness/converge/replicas/copy.ts";

test("a view hides nothing in an iterator or a promise", () => {
  expect(copyView({ notes: new Map([["a", 1]]).keys() })).toEqual({ notes: ["a"] });
  expect(() => copyView({ notes: Promise.resolve([]) })).toThrow("Await it");
});
