// @module-tag gate

import { expect, test } from "vitest";
import { diagnose } from "../../../harness/converge/oracles/diagnosis.ts";
import { replayRecording } from "../../../harness/converge/search/counterexample.ts";
import { search } from "../search.ts";

const union = (ours, theirs) => [...new Set([...ours, ...theirs])];
const show = (log) => ({ stock: log.reduce((sum, { amount }) => sum + amount, 0) });

/**
 * Clients resend a change until a response contains it. On each upload, the server flushes to disk if `isDue` returns
 * true.
 */
function engine({ answers = "disk", shows = "memory", isDue = () => true, isPrompt = false, ...declared }) {
  const server = ({ clock }, disk) => {
    const state = { disk, memory: disk };
    let [pushes, writtenMs] = [0, clock.now()];
    return {
      apply() {},
      receive(changes) {
        const memory = union(state.memory, changes);
        if (isDue({ pushes: ++pushes, waitedMs: clock.now() - writtenMs })) {
          state.disk = isPrompt ? memory : state.memory;
          writtenMs = clock.now();
        }
        state.memory = memory;
      },
      export: () => state[answers],
      value: () => show(state[shows]),
      save: () => ({ confirmed: state.disk }),
    };
  };
  const client = ({ confirmed, outbox = [] }) => ({
    apply({ amount }) {
      outbox = [...outbox, { amount }];
    },
    export: () => outbox,
    receive(log) {
      confirmed = union(confirmed, log);
      outbox = outbox.filter((change) => !log.includes(change));
    },
    value: () => show(union(confirmed, outbox)),
    save: () => ({ confirmed, outbox }),
  });
  const load = (saved, context) => (context.index === 0 ? server(context, saved.confirmed) : client(saved));
  return {
    name: "engine",
    style: "immutable",
    server: true,
    survivesOldBackups: false,
    fields: [{ name: "stock", type: "counter" }],
    encodings: [{ name: "log", kind: "full" }],
    create: (context) => load({ confirmed: [] }, context),
    load,
    ...declared,
  };
}

test.each([
  ["at the next push", {}],
  ["at the next push, and shows only its disk", { shows: "disk" }],
  ["at every fifth push", { isDue: ({ pushes }) => pushes % 5 === 0 }],
  ["a second after its last write", { isDue: ({ waitedMs }) => Math.abs(waitedMs) >= 1_000 }],
])("a sync server that flushes %s passes if it acknowledges only flushed writes", async (_, options) => {
  const { failed, traits } = await search(engine(options), 60);
  expect({ failed, writesLate: traits.writesLate }).toEqual({ failed: {}, writesLate: true });
});

test("the convergence search does not assume delayed disk writes for a sync server that writes immediately, or declares writesLate: false", async () => {
  const { failed, traits } = await search(engine({ isPrompt: true }), 30);
  expect({ failed, writesLate: traits.writesLate }).toEqual({ failed: {}, writesLate: undefined });
  expect((await search(engine({ writesLate: false }), 30)).failure).toBeDefined();
});

test("a sync server that acknowledges unflushed writes fails, and the counterexample shows the acknowledgement", async () => {
  const early = engine({ answers: "memory" });
  const { failure } = await search(early, 30);
  expect(failure.steps.slice(0, 6).map(({ text }) => text)).toEqual([
    "cai adds 1 to stock",
    "cai sends m0 (log) to fra",
    "fra receives m0 from cai",
    "fra sends m1 (log) to cai",
    "cai receives m1 from fra: the acknowledgement of its write in step 1",
    "fra restarts from what it saved",
  ]);
  expect(failure).toMatchObject({ oracle: "LOST-UPDATE", region: 0 });
  expect(diagnose(failure).fix).toBe("Acknowledge a write only after save() includes it, and make load() restore it.");
  expect(replayRecording(early, failure.recording).steps).toEqual(failure.steps);
  expect(replayRecording(engine({}), failure.recording).oracle).toBe("");
});
