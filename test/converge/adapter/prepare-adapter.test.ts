// @module-tag gate

import { setImmediate } from "node:timers/promises";
import { expect, test } from "vitest";
import { prepareAdapter } from "../../../harness/converge/adapter/prepare-adapter.ts";
import { ExhaustiveSearch } from "../../../harness/converge/search/exhaustive-search.ts";
import { ChunkRunner } from "../../../harness/converge/threads/replica-worker.ts";
import { loadAdapter } from "../crdts/fixture.ts";

const GIVES_REPLICA = ["create", "load", "fork"];

/** Wraps an adapter so that its functions await `pause` before they run. */
function delayed(object, pause, isDelayed = (_name) => true) {
  return new Proxy(
    {},
    {
      get(_, name) {
        const value = object[name];
        if (value && (name === "codec" || name === "hlc")) return delayed(value, pause, isDelayed);
        if (typeof value !== "function" || name === "canon") return value;
        const call = (args) => {
          const answer = value.apply(object, args);
          return GIVES_REPLICA.includes(name) ? delayed(answer, pause, isDelayed) : answer;
        };
        return (...args) => (isDelayed(name) ? pause().then(() => call(args)) : call(args));
      },
    },
  );
}

const microtask = () => Promise.resolve();
const plan = { seed: 3, regions: undefined, ops: 30, mode: "zoo" };

/** Runs 8 schedules, and returns their coverage, their failures and the first shrunk counterexample. */
async function outcomeOf(adapter) {
  const chunks = new ChunkRunner(await prepareAdapter(adapter), plan);
  const { coverage, found } = await chunks.run({ first: 2_000, stride: 1, count: 8 });
  return { coverage, found, shrunk: found.best[0] && (await chunks.shrinkAndDescribe(found.best[0])) };
}

test.each([
  "document",
  "delta-set",
  "op-set",
  "collected-set",
  "bounded-counter",
  "outline",
  "home-region",
  "broken/hlc-never-receives",
])("the CRDT %s gives the same search results when all its adapter functions are asynchronous", async (name) => {
  const adapter = await loadAdapter(name);
  const expected = await outcomeOf(adapter);
  expect(expected.coverage.schedules).toBe(8);
  expect(await outcomeOf(delayed(adapter, microtask))).toEqual(expected);
});

test.each(["apply", "export", "receive", "value", "create", "stamp", "messageStamp"])(
  "a CRDT adapter gives the same search results when only %s() is asynchronous",
  async (only) => {
    const adapter = await loadAdapter("lww-register");
    expect(await outcomeOf(delayed(adapter, setImmediate, (name) => name === only))).toEqual(await outcomeOf(adapter));
  },
);

test("an exhaustive search gives the same report for an asynchronous CRDT adapter as for a synchronous one", async () => {
  const adapter = await loadAdapter("pn-counter");
  const part = { regions: 2, depth: 2, symmetry: true, alphabet: "standard", allOracles: false, part: 0, parts: 1 };
  const reports = [];
  for (const each of [adapter, await prepareAdapter(delayed(adapter, microtask))]) {
    const search = new ExhaustiveSearch(each, part);
    expect(await search.advance()).toBe(true);
    reports.push(search.report());
  }
  expect(reports[1]).toEqual(reports[0]);
});

const withReplica = (adapter, change) => ({
  ...adapter,
  create(context) {
    const replica = adapter.create(context);
    return Object.assign(replica, change(replica));
  },
});

test("a CRDT adapter may be a frozen class instance with private fields", async () => {
  const counter = await loadAdapter("pn-counter");
  class Adapter {
    #inner = counter;
    name = "mine";
    style = counter.style;
    fields = counter.fields;
    encodings = counter.encodings;
    async create(context) {
      return this.#inner.create(context);
    }
    load(saved, context) {
      return this.#inner.load(saved, context);
    }
  }
  expect((await outcomeOf(Object.freeze(new Adapter()))).found.counts).toEqual({});
});

test("a rejected promise from a CRDT adapter is reported as a crash that names the function", async () => {
  const rejecting = withReplica(await loadAdapter("pn-counter"), () => ({
    receive: () => Promise.reject(new Error("disk full")),
  }));
  expect((await outcomeOf(rejecting)).shrunk).toMatchObject({
    oracle: "CRASH",
    actual: "receive() threw Error: disk full",
  });
});

test("a CRDT adapter whose value() is only sometimes asynchronous is rejected with an explanation", async () => {
  const sometimes = withReplica(await loadAdapter("pn-counter"), (replica) => {
    const value = replica.value.bind(replica);
    const empty = replica.state();
    return { value: () => (replica.state() === empty ? value() : Promise.resolve(value())) };
  });
  await expect(outcomeOf(sometimes)).rejects.toMatchObject({
    exitCode: 64,
    message: expect.stringContaining("value() returned a promise, but was synchronous on a new replica"),
  });
});
