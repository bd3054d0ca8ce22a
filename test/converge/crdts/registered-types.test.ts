// @module-tag gate
// @module-tag build

import { describe, expect, it } from "vitest";
import { crdtRegistry } from "../../../workloads/crdts/registry.ts";
import { exchange, exportFull, loadAdapter, sites, someOperations } from "./fixture.ts";

it.each([
  ["document", { maxDriftMs: "x" }, /maxDriftMs is "x"\. Give a number/],
  ["document", { maxDriftMs: -1 }, /maxDriftMs is -1\. Give a number/],
  ["yjs", { undoesKeys: "yes" }, /undoesKeys is "yes"\. Give true or false/],
  ["automerge", { keepsPassages: 1 }, /keepsPassages is 1\. Give true or false/],
])("the CRDT adapter %s rejects the invalid options %j", async (name, options, message) => {
  await expect(loadAdapter(name, options)).rejects.toThrow(message);
});

describe.each(crdtRegistry.filter(({ family }) => family !== "broken").map(({ name }) => name))(
  "the built-in CRDT %s",
  (name) => {
    it("applies operations, and all replicas agree after syncing", async () => {
      const adapter = await loadAdapter(name);
      const all = sites(adapter);
      const [first] = all;
      const before = JSON.stringify(show(first?.replica.value()));
      const refusals = someOperations(adapter).map((each) => all.map(({ replica }) => replica.apply(each)));
      expect(refusals.flat()).toContain(undefined);
      exchange(adapter, all);
      exchange(adapter, all);
      const shown = all.map(({ replica }) => JSON.stringify(show(replica.value())));
      expect(new Set(shown).size).toBe(1);
      expect(shown[0]).not.toBe(before);
      expect(adapter.name).toBe(name);
    });

    it("declares in writesWaitFor what its writes must wait for, and this matches its registry entry", async () => {
      const { cost = "none" } = crdtRegistry.find((entry) => entry.name === name) ?? {};
      expect((await loadAdapter(name)).writesWaitFor ?? "none").toBe(cost);
    });

    it("round-trips its state through save and load, and its messages through its codec", async () => {
      const adapter = await loadAdapter(name);
      const [first, second] = sites(adapter);
      if (first === undefined || second === undefined) throw new Error("There are regions.");
      for (const each of someOperations(adapter)) first.replica.apply(each);
      const loaded = adapter.load(first.replica.save(), first.context, undefined);
      expect(show(loaded.value())).toEqual(show(first.replica.value()));
      const encoding = adapter.encodings.find(({ kind }) => kind === "full")?.name ?? "";
      const message = exportFull(first.replica, encoding);
      if (adapter.codec === undefined || message === undefined) return;
      expect(adapter.codec.decode(adapter.codec.encode(message))).toEqual(message);
    });

    it("syncs in every message encoding that it declares", async () => {
      const adapter = await loadAdapter(name);
      for (const { name: encoding } of adapter.encodings) {
        const [first, second] = sites(adapter);
        if (first === undefined || second === undefined) throw new Error("There are regions.");
        let applied = 0;
        for (const each of someOperations(adapter)) if (first.replica.apply(each) === undefined) applied += 1;
        const since = second.replica.version?.();
        const message = first.replica.export(encoding, { peer: "cai", since, from: 0, to: applied });
        if (applied === 0) continue;
        expect(message, encoding).toBeDefined();
        expect(second.replica.receive(message), encoding).toBeUndefined();
        expect(show(second.replica.value()), encoding).toEqual(show(first.replica.value()));
      }
    });
  },
);

/** Converts maps and sets to arrays, so that their contents appear in JSON. */
function show(value: unknown): unknown {
  if (value instanceof Map) return [...value].map(([key, part]) => [key, show(part)]);
  if (value instanceof Set) return [...value].sort();
  if (Array.isArray(value) || typeof value !== "object" || value === null) return value;
  return Object.entries(value).map(([key, part]) => [key, show(part)]);
}
