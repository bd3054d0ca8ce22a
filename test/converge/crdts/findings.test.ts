// @module-tag gate
// @module-tag build

import * as automerge from "@automerge/automerge";
import { type JsonSchema, LoroDoc } from "loro-crdt";
import { describe, expect, it } from "vitest";
import * as yjs from "yjs";

// Reproduces what searches found in CRDT libraries, using only the library. These tests pin actual behaviour, not
// desired behaviour. If one fails after an upgrade, the library has improved and its adapter can be made stricter.

describe("automerge 3.6", () => {
  type Content = { map: Record<string, unknown> };
  const base = automerge.from<Content>({ map: {} }, { actor: "aa" });
  const replica = (actor: string) => automerge.clone(base, { actor });
  const set = (doc: automerge.Doc<Content>, key: string, value: unknown) =>
    automerge.change(doc, (draft) => {
      draft.map[key] = value;
    });
  const remove = (doc: automerge.Doc<Content>, key: string) =>
    automerge.change(doc, (draft) => {
      delete draft.map[key];
    });

  it("ignores a write of the current value, so a concurrent deletion wins", () => {
    const a = set(replica("01"), "key", true);
    const b = remove(automerge.merge(replica("02"), a), "key");
    const again = set(a, "key", true);
    expect(automerge.getHeads(again)).toEqual(automerge.getHeads(a));
    expect(automerge.merge(again, b).map).toEqual({});
  });

  it("rejects undefined as a value and __proto__ as a key", () => {
    expect(() => set(replica("01"), "key", undefined)).toThrow("undefined");
    expect(() => set(replica("01"), "__proto__", 1)).toThrow("__proto__");
  });
});

describe("yjs 13.6", () => {
  it("does not change a document's state vector on a deletion", () => {
    const [a, b] = [new yjs.Doc(), new yjs.Doc()];
    a.getMap("map").set("key", 1);
    yjs.applyUpdate(b, yjs.encodeStateAsUpdate(a));
    a.getMap("map").delete("key");
    expect(yjs.encodeStateVector(a)).toEqual(yjs.encodeStateVector(b));
    expect(b.getMap("map").size).toBe(1);
    yjs.applyUpdate(b, yjs.encodeStateAsUpdate(a, yjs.encodeStateVector(b)));
    expect(b.getMap("map").size).toBe(0);
  });

  it("keeps a lone surrogate locally, but syncs it as a replacement character", () => {
    const [a, b] = [new yjs.Doc(), new yjs.Doc()];
    a.getMap("map").set("key", "\ud800");
    yjs.applyUpdate(b, yjs.encodeStateAsUpdate(a));
    expect([a, b].map((doc) => doc.getMap("map").get("key"))).toEqual(["\ud800", "\ufffd"]);
  });

  it("applies an update before a causally earlier update to another key", () => {
    const [a, b, c] = [new yjs.Doc(), new yjs.Doc(), new yjs.Doc()];
    a.getMap("map").set("cause", 1);
    yjs.applyUpdate(b, yjs.encodeStateAsUpdate(a));
    let update: Uint8Array = new Uint8Array();
    b.on("update", (made: Uint8Array) => {
      update = made;
    });
    b.getMap("map").set("effect", 2);
    yjs.applyUpdate(c, update);
    expect(c.getMap("map").toJSON()).toEqual({ effect: 2 });
  });

  it("cannot undo a key's deletion after later writes to it were undone", () => {
    const map = new yjs.Doc().getMap("map");
    map.set("key", 0);
    const undoManager = new yjs.UndoManager(map, { captureTimeout: 0 });
    map.delete("key");
    for (const value of [1, 2]) {
      map.set("key", value);
      undoManager.undo();
    }
    expect(undoManager.undo()).toBe(null);
    expect(map.toJSON()).toEqual({});
  });
});

describe("loro 1.21", () => {
  it("turns NaN into null in JSON updates, although the versions of the two documents are equal", () => {
    const [a, b] = [new LoroDoc(), new LoroDoc()];
    a.getMap("map").set("key", Number.NaN);
    a.commit();
    b.importJsonUpdates(JSON.parse(JSON.stringify(a.exportJsonUpdates())) as JsonSchema);
    expect(b.version().toJSON()).toEqual(a.version().toJSON());
    expect([a, b].map((doc) => doc.getMap("map").get("key"))).toEqual([Number.NaN, null]);
  });

  it("records no operation for a write of the current value", () => {
    const doc = new LoroDoc();
    doc.getMap("map").set("key", 1);
    doc.commit();
    const before = doc.version().toJSON();
    doc.getMap("map").set("key", 1);
    doc.commit();
    expect(doc.version().toJSON()).toEqual(before);
  });
});
