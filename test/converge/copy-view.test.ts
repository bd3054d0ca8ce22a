import { expect, test } from "vitest";
import { copyView } from "../../harness/converge/replicas/copy.ts";

test("copyView expands iterators and rejects promises in a replica's view", () => {
  expect(copyView({ notes: new Map([["a", 1]]).keys() })).toEqual({ notes: ["a"] });
  expect(() => copyView({ notes: Promise.resolve([]) })).toThrow("Await it");
});
