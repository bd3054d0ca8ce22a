// @module-tag long
// @module-tag build

import { expect, test } from "vitest";
import type { CrdtAdapter } from "../../../harness/contracts/crdt-adapter.ts";
import { ChunkRunner } from "../../../harness/converge/threads/replica-worker.ts";
import { loadAdapter } from "./fixture.ts";

function run(adapter: CrdtAdapter, count: number) {
  const plan = { seed: 1, regions: undefined, ops: 60, mode: "fuzz" } as const;
  const chunks = new ChunkRunner(adapter, plan);
  const { found } = chunks.run({ first: 2_000, stride: 1, count });
  return { found, chunks };
}

test("the built-in outline CRDT passes the undo, move and tree checks", async () => {
  expect(run(await loadAdapter("outline"), 200).found.counts).toEqual({});
});

test.each([
  ["broken/undo-of-anybody", "UNDO", "undoes"],
  ["broken/move-as-erase-and-insert", "DOUBLE-COUNT", "moves"],
  ["broken/tree-with-circles", "CIRCLE", "moves"],
])("the CRDT %s fails the %s check with a counterexample of at most ten steps", async (name, oracle, step) => {
  const { found, chunks } = run(await loadAdapter(name), 2_000);
  const first = found.best.find((each) => each.oracle === oracle);
  const shrunk = chunks.shrinkAndDescribe(first!);
  expect(shrunk.eventsAfter).toBeLessThanOrEqual(10);
  expect(shrunk.steps.map(({ text }) => text).join()).toContain(step);
});
