// @module-tag gate

import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, describe, expect, test, vi } from "vitest";
import type { CrdtAdapter, ReplicaContext } from "../../../harness/contracts/crdt-adapter.ts";
import { checkAdapter, loadAdapter, mixVersions } from "../../../harness/converge/adapter/load-adapter.ts";
import { documentAdapter } from "../../fixtures/converge/document.ts";

const folder = mkdtempSync(join(tmpdir(), "holdfast-adapter-"));
afterAll(() => rmSync(folder, { recursive: true }));
const load = (name: string, text: string) => {
  const path = join(folder, name);
  writeFileSync(path, text);
  return loadAdapter({ name: "mine", path });
};

describe("checkAdapter", () => {
  test("returns a valid CRDT adapter unchanged", () => {
    const adapter = documentAdapter();
    expect(checkAdapter(adapter, "x")).toBe(adapter);
  });

  test("lists every problem of an invalid CRDT adapter", () => {
    const wrong = { ...documentAdapter(), style: "fast", encodings: [], load: undefined };
    expect(() => checkAdapter(wrong, "mine.ts")).toThrow(
      /mine\.ts does not export a valid CRDT adapter:\n {2}- style: .*\n {2}- encodings: needs at least one encoding\n {2}- load: must be a function/,
    );
  });

  test("rejects duplicate field names, an adapter without fields, and undefined", () => {
    const [field] = documentAdapter().fields;
    expect(() => checkAdapter({ ...documentAdapter(), fields: [field, field] }, "x")).toThrow(
      "two fields have the same name",
    );
    expect(() => checkAdapter({ ...documentAdapter(), fields: [] }, "x")).toThrow("nothing to test");
    expect(() => checkAdapter(undefined, "x")).toThrow("(it gave undefined)");
  });

  test("rejects unknown keys, and a fresh() that returns duplicate values", () => {
    const wrong =
      (field: object, more: object = {}) =>
      () =>
        checkAdapter({ ...documentAdapter(), fields: [field], ...more }, "x");
    expect(wrong({ name: "n", type: "counter", reset: true })).toThrow(/fields\.0: Unrecognized key: "reset"/);
    expect(wrong({ name: "n", type: "counter" }, { survivesOldBackup: false })).toThrow(
      'Did you mean "survivesOldBackups"?',
    );
    expect(wrong({ name: "text", type: "list", fresh: () => "a" })).toThrow(
      "fields.text.fresh: returns duplicate values",
    );
  });
});

describe("loadAdapter", () => {
  const body = `{ name: "mine", style: "immutable", fields: [{ name: "n", type: "counter" }],
    encodings: [{ name: "state", kind: "full" }], create: () => ({}), load: () => ({}) }`;

  test("loads a sync or async createAdapter from ESM, CommonJS and TypeScript, as a named or default export", async () => {
    expect((await load("a.mjs", `export const createAdapter = async () => (${body})`)).name).toBe("mine");
    expect((await load("b.cjs", `exports.createAdapter = () => (${body})`)).name).toBe("mine");
    expect((await load("c.ts", `export default { createAdapter(options: object) { return ${body} } }`)).name).toBe(
      "mine",
    );
  });

  test("names a missing package and the command that installs it", async () => {
    const missing = load("d.mjs", 'import "not-installed-here"; export const createAdapter = () => {}');
    await expect(missing).rejects.toMatchObject({
      exitCode: 69,
      message: expect.stringContaining("npm install not-installed-here"),
    });
    const late = load("e.mjs", 'export const createAdapter = () => import("@scope/not-installed")');
    await expect(late).rejects.toMatchObject({
      exitCode: 69,
      message: expect.stringContaining("npm install @scope/not-installed"),
    });
    const told = load(
      "h.mjs",
      'export const createAdapter = () => { throw Object.assign(new Error("npm install it"), { code: "MISSING_PACKAGE" }) }',
    );
    await expect(told).rejects.toMatchObject({ exitCode: 69, message: "mine: npm install it" });
  });

  test("lists a module's exports if createAdapter is missing, and quotes its error if it throws", async () => {
    await expect(load("f.mjs", "export const other = 1")).rejects.toMatchObject({
      exitCode: 64,
      message: expect.stringMatching(/must export a function `createAdapter`.*exports other.*defineReplicas/),
    });
    await expect(
      load("g.mjs", 'export const createAdapter = () => { throw new Error("no luck") }'),
    ).rejects.toMatchObject({
      exitCode: 64,
      message: expect.stringContaining("no luck"),
    });
  });

  test("rejects unknown options if the adapter declares which it accepts", async () => {
    const withOptions = (name: string, text: string, options: Record<string, unknown>) => {
      const path = join(folder, name);
      writeFileSync(path, text);
      return loadAdapter({ name: "mine", path, argument: "./mine.mjs", options });
    };
    const declared = `export const adapterOptions = { width: "bits" }; export const createAdapter = (options) => (${body})`;
    expect((await withOptions("takes-width.mjs", declared, { width: 3 })).name).toBe("mine");
    await expect(withOptions("takes-width.mjs", declared, { widht: 3 })).rejects.toMatchObject({
      exitCode: 64,
      message: './mine.mjs has no option "widht" (--crdt-args): it takes width. Did you mean "width"?',
    });
    for (const [at, head] of ["() =>", "async () =>", "function ()", "function createAdapter()"].entries()) {
      const text = `export const createAdapter = ${head} ${head.includes("=>") ? `(${body})` : `{ return ${body} }`}`;
      await expect(withOptions(`takes-none-${at}.mjs`, text, { nope: 1 }), head).rejects.toThrow(
        './mine.mjs has no option "nope" (--crdt-args): it takes none.',
      );
    }
    const silent = `export const createAdapter = ({ nope } = {}) => (${body})`;
    expect((await withOptions("takes-anything.mjs", silent, { nope: 1 })).name).toBe("mine");
  });
});

test("a createAdapter() that never resolves times out with an error that names it", async () => {
  vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout"] });
  try {
    const text = "export const createAdapter = () => { globalThis.adapterIsAsked(); return new Promise(() => {}); };\n";
    const asked = new Promise<void>((resolve) => vi.stubGlobal("adapterIsAsked", resolve));
    const loaded = expect(load("never.mjs", text)).rejects.toThrow(/createAdapter failed.*still pending after 20 s/);
    await asked;
    await Promise.resolve();
    await vi.advanceTimersByTimeAsync(60_000);
    await loaded;
  } finally {
    vi.useRealTimers();
    vi.unstubAllGlobals();
  }
});

const made: string[] = [];
const version = (name: string, encodings: readonly string[]): CrdtAdapter => ({
  ...documentAdapter(),
  encodings: encodings.map((each) => ({ name: each, kind: "full" as const })),
  create: (context) => {
    made.push(name);
    return documentAdapter().create(context as never);
  },
});

test("mixVersions alternates adapter versions across replicas, and uses only their common encodings", () => {
  const mixed = mixVersions([version("old", ["state"]), version("new", ["state", "state-v2"])]);
  expect(mixed.encodings.map(({ name }) => name)).toEqual(["state"]);
  for (const index of [0, 1, 2]) {
    mixed.create({ id: `${index}`, index, clock: { now: () => 0 } } as unknown as ReplicaContext);
  }
  expect(made).toEqual(["old", "new", "old"]);
});

test("mixVersions rejects adapter versions without a common encoding", () => {
  expect(() => mixVersions([version("old", ["a"]), version("new", ["b"])])).toThrow("no encodings in common");
});

test("mixVersions uses only the capabilities that all adapter versions share, even if the newer one is listed first", () => {
  const having = (keys: string[], persistsPending: boolean): CrdtAdapter => ({
    ...documentAdapter(),
    persistsPending,
    fields: [{ name: "tags", type: "set", conflict: "add-wins", keys, elements: keys }],
  });
  expect(mixVersions([having(["a", ""], true), having(["a"], false)])).toMatchObject({
    persistsPending: false,
    fields: [{ keys: ["a"], elements: ["a"] }],
  });
});

test("a CRDT adapter defaults to the mutable style and a full-state encoding", () => {
  const adapter = { name: "mine", fields: [{ name: "n", type: "counter" }], create() {}, load() {} };
  const { name, style, encodings } = checkAdapter(adapter, "mine.mjs");
  expect({ name, style, encodings }).toEqual({
    name: "mine",
    style: "mutable",
    encodings: [{ name: "state", kind: "full" }],
  });
});
