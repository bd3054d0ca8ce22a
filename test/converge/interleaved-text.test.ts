// @module-tag long
// @module-tag build

import { expect, test } from "vitest";
import { search } from "../fixtures/converge/search-fixture.ts";

const PLAN = { schedules: 40, regions: 2 };

test("two concurrent inserts whose characters interleave are no lost update", async () => {
  const { causes, limits, crdt } = await search("apps/logoot", {}, PLAN);
  expect([causes.map(({ oracle }) => oracle), limits, crdt.failed["CONCURRENT-LOSS"] ?? 0]).toEqual([[], [], 0]);
});

test("two concurrent inserts that lose characters are a lost update", async () => {
  const { causes } = await search("apps/logoot", { overwrites: true }, PLAN);
  expect(causes.map(({ oracle }) => oracle)).toEqual(["CONCURRENT-LOSS"]);
});
