// @module-tag long
// @module-tag build

import { expect, test } from "vitest";
import { ChunkRunner } from "../../../harness/converge/threads/replica-worker.ts";
import { soundDeltas } from "../../fixtures/converge/sound-deltas.ts";
import { loadAdapter } from "./fixture.ts";

const failuresOf = (adapter, count, ops) =>
  new ChunkRunner(adapter, { seed: 1, regions: 3, ops, mode: "fuzz" }).run({ first: 0, stride: 1, count }).found.counts;

test.each(soundDeltas())(
  "a correct CRDT passes even if its deltas contain more than the receiver asked for: $name",
  (adapter) => {
    expect(failuresOf(adapter, 8_000, 30)).toEqual({});
  },
);

test.each(["op-counter", "op-set"])(
  "the CRDT %s passes the convergence search whether or not its adapter sets the exportsPending option",
  async (name) => {
    const adapter = await loadAdapter(name);
    expect(failuresOf(adapter, 1_000, 60)).toEqual({});
    expect(failuresOf({ ...adapter, exportsPending: false }, 1_000, 60)).toEqual({});
  },
);
