import { expect, test } from "vitest";
import { checkAdapter } from "../../../harness/converge/adapter/load-adapter.ts";
import { ChunkRunner } from "../../../harness/converge/threads/replica-worker.ts";

async function search(load, declared, plan = {}) {
  const adapter = checkAdapter(
    { name: "type", load, create: (context) => load(undefined, context), ...declared },
    "test",
  );
  const runner = new ChunkRunner(adapter, { seed: 1, regions: 3, ops: 30, mode: "fuzz", ...plan });
  return (await runner.run({ first: 0, stride: 1, count: 150 })).found.counts;
}

test("a CRDT whose merge deletes the losing values of a conflict passes, because it is checked only after syncing has settled", async () => {
  function load(saved = [[], []]) {
    const [added, removed] = saved.map((items) => new Set(items));
    const live = () => [...added].filter((item) => !removed.has(item));
    const keep = (winner) => void live().map((item) => item !== winner && removed.add(item));
    const save = () => [[...added], [...removed]];
    return {
      apply({ field, number }) {
        keep(undefined);
        if (field === "write") added.add(number);
      },
      receive(theirs) {
        for (const item of theirs[0]) added.add(item);
        for (const item of theirs[1]) removed.add(item);
        keep(Math.max(...live()));
      },
      export: save,
      save,
      value: () => ({ live: live() }),
    };
  }
  expect(
    await search(load, { fields: [], operations: [{ name: "write" }, { name: "clear" }] }, { oracles: "all" }),
  ).toEqual({});
});

test("a FIFO network never reorders requests or responses, and delivers each response only to its client", async () => {
  let sent = 0;
  function load(_, { id, index }) {
    const last = {};
    return {
      apply() {},
      export: (_encoding, { peer }) => ({ from: id, peer, number: ++sent }),
      receive({ from, peer, number }) {
        if (number < last[from] || (index > 0 && peer !== id)) throw new Error("a wrong message");
        last[from] = number;
      },
      save: () => 0,
      value: () => ({}),
    };
  }
  const declared = { fields: [], operations: [{ name: "nothing" }], server: true };
  expect(await search(load, { ...declared, network: { order: "fifo" } }, { ops: 90 })).toEqual({});
  expect(await search(load, declared)).toHaveProperty("CRASH");
});
