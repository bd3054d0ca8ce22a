// @module-tag long
// @module-tag build

import { cpSync, existsSync, symlinkSync } from "node:fs";
import { join, resolve } from "node:path";
import { expect, test } from "vitest";
import { defineTags, searchFiles } from "../fixtures/converge/search-files.ts";
import { search } from "../fixtures/converge/search-fixture.ts";
import { folderForTest } from "../support/run-harness.ts";
import { findTool } from "../tools/find-tool.ts";

const PASSED = { causes: [], status: "passed" };
const searchPath = (path, options, plan) => search("", {}, { crdts: [{ name: "app", path, options }], ...plan });

test.each([
  ["push-pull", 5, /GET \/changes\?since=0 → 200 \(examples.*broken.js:5\)/],
  ["websocket", 0, /is lost, and its socket closes \(examples.*broken.js:13\)/],
  ["shared-file", 12, /PUT \/bookmarks.json → 204 \(examples.*broken.js:7\)/],
])(
  "the broken version of examples/sync-%s fails the convergence search, and the fixed version passes",
  async (name, index, line) => {
    const path = resolve(`examples/sync-${name}/replicas.js`);
    const { causes } = await searchPath(path, {}, { index });
    expect(causes[0].steps.map(({ text }) => text).join("\n")).toMatch(line);
    expect(await searchPath(path, { fixed: true }, { schedules: 24 })).toMatchObject(PASSED);
  },
);

test("Dexie, idb, Express, path aliases and mocks work on simulated devices across restarts", async () => {
  const folder = folderForTest();
  cpSync("test/fixtures/converge/devices/libraries", folder, { recursive: true });
  symlinkSync(join(findTool("dexie"), ".."), join(folder, "node_modules"));
  const run = await searchPath(join(folder, "replicas.ts"), {}, { schedules: 11 });
  expect(run).toMatchObject(PASSED);
  expect(run.crdt.histogram.restart).toBeGreaterThan(1);
}, 120_000);

test("each simulated device has its own modules, globals, environment variables, files and start time", async () => {
  const run = await searchFiles(
    {
      "node_modules/counter/package.json": '{ "main": "node.js", "browser": "browser.js" }',
      "node_modules/counter/node.js": 'throw new Error("not the browser build")',
      "node_modules/counter/browser.js": "var module; module.exports.starts = [];",
      "one.js": "var App = App || { one: 1 }; let count = 0;",
      "two.js": "var App = App || {}; function increment() { return ++count + App.one; }",
      "replicas.mjs": defineTags(
        `environment: "browser", restarts: false, scripts: ["./one.js", "./two.js"], globals: { navigator: { vendor: "x" } },
      async create({ id }) {
        const file = new URL("data.txt", import.meta.url);
        await fs.appendFile(file, id);
        assert.equal(await fs.readFile(file, "utf8"), id);
        assert.deepEqual([starts.push(id), increment(), navigator.vendor, navigator.onLine], [1, 2, "x", true]);
        assert.deepEqual([window.owner ??= id, owner, process.env.OWNER ??= id, localStorage.owner ??= id], [id, id, id, id]);
        new BroadcastChannel("tabs").onmessage = ({ data }) => assert.equal(data, id);
        new BroadcastChannel("tabs").postMessage(id);
        return {};
      },
      state: (app) => [app, startMs], merge(app, [theirs, ms]) { assert.notEqual(ms, startMs); Object.assign(app, theirs); }`,
        'import fs from "node:fs/promises"; import { starts } from "counter"; const startMs = Date.now();',
      ),
    },
    { schedules: 12 },
  );
  expect(run).toMatchObject(PASSED);
  expect(existsSync(join(run.folder, "data.txt"))).toBe(false);
});

test("a simulated browser restart keeps localStorage but loses an in-memory outbox, which is reported as divergence", async () => {
  const text = defineTags(
    `environment: "browser", create: () => ({ outbox: {} }), view: () => ({ ...localStorage }),
    server: (_, all = {}) => ({ fetch: async (request) => Response.json(Object.assign(all, await request.json())) }),
    sync: async ({ outbox }) => Object.assign(localStorage, await (await fetch("/", { method: "POST", body: JSON.stringify(outbox) })).json()),
    actions: { tag({ outbox }, pick) { const tag = pick.fresh(); outbox[tag] = localStorage[tag] = "1"; } }`,
  );
  const { causes } = await searchFiles({ "replicas.mjs": text }, { index: 8 });
  expect(causes).toMatchObject([{ oracle: "DIVERGED", needs: ["restart", "tag()"] }]);
});

test("simulated devices support cookies, redirects, binary data and online events with an HTTPS and ws server", async () => {
  const run = await searchFiles(
    {
      "server.cjs": `const all = {};
      const server = require("https").createServer((request, response) => {
        if (request.url === "/login") response.writeHead(303, { "set-cookie": "user=ann", location: "/me" });
        response.end(request.method + request.headers.cookie);
      }).listen(80);
      const sockets = new (require("ws").Server)({ server, verifyClient: ({ req }) => req.headers["sec-websocket-key"] && req.headers.cookie === "user=ann" });
      sockets.on("connection", (socket) => socket.on("message", (data) => {
        for (const client of sockets.clients) client.send(Buffer.from(JSON.stringify(Object.assign(all, JSON.parse(data)))));
      }));`,
      "replicas.mjs": defineTags(
        `environment: "browser", server: () => import("./server.cjs"), sync: undefined,
      async create() {
        const app = {};
        const request = new XMLHttpRequest();
        await new Promise((resolve) => { request.onload = resolve; request.open("POST", "/login"); request.send("x"); });
        assert.equal(request.responseText, "GETuser=ann");
        (function connect() {
          const socket = new WebSocket("/live");
          window.push = socket.onopen = window.ononline = () => navigator.onLine && socket.readyState === 1 && socket.send(new Blob([JSON.stringify(app)]));
          socket.onmessage = async ({ data }) => Object.assign(app, JSON.parse(await data.text()));
          socket.onclose = () => setTimeout(connect, 500);
        })();
        return app;
      },
      invisibleActions: ["whileOffline"],
      actions: { tag(app, pick) { app[pick.fresh()] = 1; push(); }, whileOffline: (_, pick) => pick(navigator.onLine ? [] : [1]) }`,
      ),
    },
    { schedules: 100 },
  );
  expect(run).toMatchObject(PASSED);
});

test("a simulated server can end a long poll with response.setTimeout()", async () => {
  const text = defineTags(
    `environment: "node", maxOfflineMs: 0,
    server: (_, all = {}) => (request, response) => {
      request.on("data", (tags) => Object.assign(all, JSON.parse(tags)));
      response.setTimeout(30_000, () => response.end(JSON.stringify(all)));
    }`,
  );
  expect(await searchFiles({ "replicas.mjs": text }, { schedules: 8 })).toMatchObject(PASSED);
});

test("simulated time advances between a device's edits, and before they reach the server", async () => {
  const text = defineTags(
    `environment: "node", maxClockSkewMs: 0,
    server: (_, all = {}) => async (request) => {
      const tags = await request.json();
      assert(Object.values(tags).every((ms) => ms < Date.now()));
      return Response.json(Object.assign(all, tags));
    },
    actions: { tag(app, pick) { assert(Object.values(app).every((ms) => ms < Date.now())); app[pick.fresh()] = Date.now(); } }`,
  );
  expect(await searchFiles({ "replicas.mjs": text }, { schedules: 8 })).toMatchObject(PASSED);
});

test("SQLite libraries on a simulated device use a private in-memory database", async () => {
  const run = await searchFiles(
    {
      "node_modules/better-sqlite3/index.js":
        "module.exports = class { constructor(path) { this.name = path; } function() {} };",
      // Like the real sql.js, this stub names each database with a random number.
      "node_modules/sql.js/index.js": `const names = new Set();
      module.exports = async () => ({ Database: class { isNew = names.size < names.add(Math.random()).size; close() {} } });`,
      "replicas.mjs": defineTags(
        'environment: "node"',
        'import Native from "better-sqlite3"; import init from "sql.js"; assert.equal(new (class extends Native { path() { return this.name; } })("app.db").path(), ":memory:"); assert(new (await init()).Database().isNew);',
      ),
    },
    { schedules: 12 },
  );
  expect(run).toMatchObject(PASSED);
});

test("the convergence search finds an offline queue that keeps only one failed edit", async () => {
  const text = defineTags(
    `environment: "browser",
    server: (_, all = {}) => async (request) => Response.json(Object.assign(all, await request.json())),
    sync: async (app) => Object.assign(app, await post(queued)),
    actions: { tag(app, pick) { const edit = { [pick.fresh()]: 1 }; Object.assign(app, edit); post(edit).catch(() => { queued = edit; }); } }`,
    'let queued = {}; const post = async (edit) => (await fetch("/", { method: "POST", body: JSON.stringify(edit) })).json();',
  );
  const { causes } = await searchFiles({ "replicas.mjs": text }, { schedules: 20, ops: 12 });
  expect(causes).toContainEqual(expect.objectContaining({ oracle: "DIVERGED", needs: ["offline", "tag()"] }));
});

test("the first schedule of a convergence search exposes a timestamp tie between two edits", async () => {
  const text = defineTags(
    `environment: "node", maxClockSkewMs: 0, maxOfflineMs: 0, view: (app) => app.text ?? "",
    merge: (app, theirs) => theirs.ms > (app.ms ?? 0) && Object.assign(app, theirs),
    actions: { write: (app, pick) => Object.assign(app, { text: pick.fresh(), ms: Date.now() }) }`,
  );
  const { causes } = await searchFiles({ "replicas.mjs": text }, { index: 0 });
  expect(causes).toMatchObject([{ oracle: "DIVERGED", needs: ["write()"] }]);
});

test("a replicas definition can import TypeScript through a path alias alongside an ESM-only package", async () => {
  const run = await searchFiles(
    {
      "tsconfig.json": '{ "compilerOptions": { "paths": { "@/*": ["./src/*"] } } }',
      "src/merge.ts": "export const merge = (app: object, theirs: object) => Object.assign(app, theirs);",
      "node_modules/esm-only/package.json": '{ "type": "module", "main": "index.js" }',
      "node_modules/esm-only/index.js": 'export * from "./inner.js";',
      "node_modules/esm-only/inner.js": "export const one = 1;",
      "replicas.mjs": defineTags("merge", 'import "esm-only"; import { merge } from "@/merge";'),
    },
    { schedules: 12 },
  );
  expect(run).toMatchObject(PASSED);
});

test.each([
  ['environment: "browser"', "matchMedia();", /:2: matchMedia is not defined.*globals: \{ matchMedia/],
  ['environment: "browser", check() { try { toast(); } catch (error) { console.error(error); } }', "", /:3: toast is/],
  [
    'environment: "browser"',
    'import "expo-sqlite";',
    /npm install expo-sqlite.*mocks: \{ "expo-sqlite": ".\/in-memory/,
  ],
  ['environment: "browser", check: () => document.getElementById("a").hidden', "", /there is no DOM/],
  ['environment: "browser", check: () => navigator.storage.persist()', "", /navigator: \{ storage: \{ persist/],
  ["", "localStorage.clear();", /Add `environment: "browser"`/],
  ["environment", 'const environment = "node";', /Write it as a literal/],
  ['environment: "node", mocks: { auth: 3 }', "", /`mocks.auth` is 3/],
  ['environment: "node", server: () => ({ fetch: () => Response.json({}, { status: 401 }) })', "", /POST \/tags → 401/],
])(
  "an invalid device definition exits with 64 and advice (members `%s`, top-level code `%s`)",
  async (members, head, advice) => {
    const error = await searchFiles({ "replicas.mjs": defineTags(members, head) }).catch((thrown) => thrown);
    expect(error).toMatchObject({ exitCode: 64, message: expect.stringMatching(advice) });
  },
);
