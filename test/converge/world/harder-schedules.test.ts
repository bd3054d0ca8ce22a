// @module-tag gate

import { setImmediate } from "node:timers/promises";
import { expect, test } from "vitest";
import { applyPlanDefaults } from "../../../harness/converge/plan.ts";
import { replayRecording } from "../../../harness/converge/search/counterexample.ts";
import { ChunkRunner } from "../../../harness/converge/threads/replica-worker.ts";
import { search } from "../search.ts";

const union = (ours, theirs) => [...ours, ...theirs.filter(({ id }) => !ours.some((own) => own.id === id))];
const show = (log) => ({ stock: log.reduce((sum, { amount }) => sum + amount, 0) });
const counter = (load, more = {}) => ({
  name: "counter",
  style: "immutable",
  survivesOldBackups: false,
  fields: [{ name: "stock", type: "counter" }],
  encodings: [{ name: "log", kind: "full" }],
  create: (context) => load({ log: [], author: context.id }, context),
  load,
  ...more,
});

/** A counter CRDT stored as a log of changes. `nameOf` gives each change its id, and `merge` applies a received log. */
function logCounter({
  nameOf = ({ id, count }) => `${id}:${count}`,
  merge = (state, theirs) => void Object.assign(state, { log: union(state.log, theirs) }),
}) {
  return counter(({ log, author, count = 0 }, { id }) => {
    const state = { log };
    return {
      apply({ amount }) {
        state.log = union(state.log, [{ id: nameOf({ id, author, count: ++count, amount }), amount }]);
      },
      export: () => state.log,
      receive: (theirs) => merge(state, theirs),
      value: () => show(state.log),
      save: () => ({ log: state.log, author, count }),
    };
  });
}

/**
 * A client-server counter. Clients upload `batch(outbox)`, and `keep` returns what stays in the outbox after a
 * response.
 */
function engine(batch, keep = (outbox, log) => union(log, outbox).slice(log.length)) {
  const load = ({ log, outbox = [], count = 0 }, { id, index }) => ({
    apply({ amount }) {
      outbox = [...outbox, { id: `${id}:${++count}`, amount }];
    },
    export: () => (index === 0 ? log : batch(outbox)),
    receive(theirs) {
      log = union(log, theirs);
      outbox = keep(outbox, log);
    },
    value: () => show(union(log, outbox)),
    save: () => ({ log, outbox, count }),
  });
  return counter(load, { server: true });
}

test.each([1, 2, 10])("a sync client that uploads %i changes per batch passes the convergence search", async (size) => {
  const { failed, traits } = await search(engine((outbox) => outbox.slice(0, size)));
  expect({ failed, sendsInParts: traits.sendsInParts }).toEqual({ failed: {}, sendsInParts: true });
});

test("a sync client that clears its whole outbox after uploading one batch fails with LOST-UPDATE", async () => {
  const keep = (outbox, log) => (log.some(({ id }) => id === outbox[0]?.id) ? [] : outbox);
  const { failed, traits } = await search(engine((outbox) => outbox.slice(0, 2), keep));
  expect(traits.sendsInParts).toBeUndefined();
  expect(failed).toHaveProperty("LOST-UPDATE");
});

test("a replica cloned from another's saved state fails if it keeps the original's id, and passes if it uses its own", async () => {
  const keepsAuthor = logCounter({ nameOf: ({ author, count }) => `${author}:${count}` });
  expect((await search(keepsAuthor)).failed).toEqual({});
  expect((await search(logCounter({}), 60, undefined, { copies: true })).failed).toEqual({});
  const { failure } = await search(keepsAuthor, 60, undefined, { copies: true });
  expect(failure.contrast.event).toBe("copy");
  expect(replayRecording(keepsAuthor, failure.recording).oracle).toBe(failure.oracle);
});

test("overlapping calls expose a CRDT whose receive() awaits between its read and its write, but not one that awaits before both", async () => {
  const waiting = (isRacy) =>
    logCounter({
      async merge(state, theirs) {
        const before = state.log;
        await setImmediate();
        state.log = union(isRacy ? before : state.log, theirs);
      },
    });
  const run = async (adapter, overlaps) => {
    const chunks = new ChunkRunner(adapter, { seed: 1, regions: 3, ops: 24, mode: "fuzz" }, undefined, { overlaps });
    const [found] = (await chunks.run({ first: 2_000, stride: 1, count: 40 })).found.best;
    return found && (await chunks.shrinkAndDescribe(found));
  };
  expect(await run(waiting(true), undefined)).toBeUndefined();
  expect(await run(waiting(false), true)).toBeUndefined();
  const failure = await run(waiting(true), true);
  expect(failure.steps.filter(({ overlaps }) => overlaps)).toHaveLength(1);
  expect((await replayRecording(waiting(true), failure.recording)).oracle).toBe(failure.oracle);
  expect((await replayRecording(waiting(false), failure.recording)).oracle).toBe("");
});

test("schedules often have identical concurrent operations", () => {
  // Changes whose amount is a multiple of 3 use it as their id, so identical concurrent changes collide.
  const byAmount = logCounter({
    nameOf: ({ id, count, amount }) => (amount % 3 === 0 && amount !== 0 ? `${amount}` : `${id}:${count}`),
  });
  const chunks = new ChunkRunner(byAmount, applyPlanDefaults({ crdts: [], seed: 1, ops: 12 }));
  const { counts } = chunks.run({ first: 2_000, stride: 1, count: 200 }).found;
  expect(Object.values(counts).reduce((sum, count) => sum + count, 0)).toBeGreaterThan(10);
});
