import { expect, test } from "vitest";
import { expectedWallS } from "../support/costs/costs.ts";
import { dealToShards } from "../support/costs/sequencer.ts";

test("shards get about the same work, and each file is in exactly one", () => {
  const costs = new Map(Object.entries({ a: 1, b: 60, c: 20, d: 30, e: 9 }));
  expect(dealToShards(costs, 2)).toEqual([["b"], ["d", "c", "e", "a"]]);
});

test("a file without a record is assumed to cost what is usual in its tier", () => {
  const file = "test/packaging/debian-13.test.ts";
  expect([expectedWallS(file, {}), expectedWallS(file, { [file]: [700, 5] })]).toEqual([60, 700]);
});

test("a file that was measured only on an overloaded machine costs its processor time", () => {
  expect(expectedWallS("a.test.ts", { "a.test.ts": [null, 5] })).toBe(5);
});
