// @module-tag long
// @module-tag build

import { expect, test } from "vitest";
import { diagnose } from "../../harness/converge/oracles/diagnosis.ts";
import { defineTags, searchFiles } from "../fixtures/converge/search-files.ts";

const POST = 'const post = async (body) => (await fetch("/", { method: "POST", body: JSON.stringify(body) })).json();';
const SERVER = "server: (_, all = {}) => async (request) => Response.json(Object.assign(all, await request.json()))";

/** Searches a client that overwrites its local tags with each response, even while it has unsent edits. */
const searchReplacingClient = (upload: string) =>
  searchFiles(
    {
      "replicas.mjs": defineTags(
        `environment: "node", ${SERVER}, create: () => ({ tags: {}, outbox: [] }), view: (app) => app.tags,
        actions: { tag(app, pick) { const edit = { [pick.fresh()]: 1 }; Object.assign(app.tags, edit); app.outbox.push(edit); } },
        async sync(app) { app.tags = await post({}); while (app.outbox.length > 0) { ${upload} } }`,
        POST,
      ),
    },
    { schedules: 4 },
  );

test("a local edit that disappears during sync and later returns is reported as a temporary revert", async () => {
  const { causes } = await searchReplacingClient("app.tags = await post(app.outbox[0]); app.outbox.shift();");
  expect(causes).toMatchObject([{ oracle: "SYNC-CHANGED", about: "a temporary revert", needs: ["tag()"] }]);
});

test("the convergence search still reports a permanently lost edit if the app also reverts edits temporarily during every sync", async () => {
  const { causes } = await searchReplacingClient("app.tags = await post(app.outbox.shift());");
  expect(causes).toContainEqual(expect.objectContaining({ about: undefined, needs: ["loss", "tag()"] }));
});

test.each([
  [
    "writer",
    "const edits = { ...app }; for (const tag in app) if (sent.has(tag)) delete edits[tag]; else sent.add(tag); Object.assign(app, await post(edits));",
    SERVER,
  ],
  ["server", "Object.assign(app, await post(app));", "server: () => () => Response.json({ at: undefined })"],
  ["reader", "await post(app);", SERVER],
])(
  "when replicas diverge, the finding says that the missing value got no further than the %s, and shows one sync that did not deliver it",
  async (stuckAt, sync, server) => {
    const text = defineTags(
      `environment: "node", ${server}, async sync(app) { ${sync} }`,
      `${POST} const sent = new Set();`,
    );
    const { causes, crdt } = await searchFiles({ "replicas.mjs": text }, { index: 0, regions: 3 });
    const [{ harm, steps }] = causes;
    const fate = { writer: "upload lost", server: "not forwarded", reader: "ignored" }[stuckAt];
    expect(harm).toMatchObject({ value: "v1", fate });
    expect(steps.filter(({ region, received }) => received && region === harm.reader)).toMatchObject([
      { isEvidence: true },
    ]);
    expect(diagnose(causes[0], crdt.regionIds).fix !== undefined).toBe(stuckAt === "writer");
  },
);

test("a divergence finding does not guess how far a missing value travelled if sync messages are base64-encoded", async () => {
  const text = defineTags(
    `environment: "node", ${SERVER}, sync: (app) => post({ data: btoa(JSON.stringify(app)) })`,
    POST,
  );
  const { causes } = await searchFiles({ "replicas.mjs": text }, { index: 0, regions: 3 });
  expect([causes[0].oracle, causes[0].harm]).toEqual(["DIVERGED", undefined]);
});

test("a failed IndexedDB write is reported with the application's source line", async () => {
  const text = defineTags(
    `environment: "browser", restarts: false,
    actions: { tag: () => finish(db.transaction("tags", "readwrite").objectStore("tags").add(1, "key")) }`,
    `const finish = (request) => new Promise((resolve, reject) => Object.assign(request, { onsuccess: () => resolve(request.result), onerror: () => reject(request.error) }));
    const db = await finish(Object.assign(indexedDB.open("app"), { onupgradeneeded: ({ target }) => target.result.createObjectStore("tags") }));`,
  );
  const { causes } = await searchFiles({ "replicas.mjs": text });
  expect(causes).toMatchObject([
    { actual: expect.stringContaining("ConstraintError"), about: expect.stringMatching(/^\S*replicas.mjs:5$/) },
  ]);
});

test("a sync client that treats a 503 response as an acknowledgement is reported as diverged", async () => {
  const text = defineTags(
    `environment: "node", ${SERVER},
    async sync(app) {
      const tags = Object.keys(app);
      if (tags.some((tag) => !sent.has(tag))) await fetch("/", { method: "POST", body: JSON.stringify(app) });
      for (const tag of tags) sent.add(tag);
      Object.assign(app, await post({}));
    }`,
    `${POST} const sent = new Set();`,
  );
  const { causes } = await searchFiles({ "replicas.mjs": text }, { schedules: 24, ops: 12 });
  expect(causes).toMatchObject([{ oracle: "DIVERGED", needs: ["gateway error", "loss", "tag()"] }]);
});

test.each([
  [10, "failed"],
  [Infinity, "passed"],
])("a WebSocket sync client limited to %d reconnection attempts gets the status %s", async (attempts, status) => {
  const text = defineTags(
    `environment: "browser", sync: undefined, create: () => connect(),
    server: (_, all = {}, sockets = []) => ({ websocket(socket) {
      sockets.push(socket);
      socket.onmessage = ({ data }) => { for (const each of sockets) each.send(JSON.stringify(Object.assign(all, JSON.parse(data)))); };
    } }),
    actions: { tag(_, pick) { app[pick.fresh()] = 1; push(); } }`,
    `const app = {}; let push, failures = 0;
    function connect() {
      const socket = new WebSocket("/");
      push = socket.onopen = () => socket.readyState === 1 && socket.send(JSON.stringify(app));
      socket.onmessage = ({ data }) => { failures = 0; Object.assign(app, JSON.parse(data)); };
      socket.onclose = () => failures++ < ${attempts} && setTimeout(connect, 30_000);
      return app;
    }`,
  );
  expect((await searchFiles({ "replicas.mjs": text }, { schedules: 20, ops: 18 })).status).toBe(status);
});
