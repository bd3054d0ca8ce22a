// @module-tag long
// @module-tag build

// A difference between a simulated device and a browser must neither fail a correct application nor hide a bug.
import { expect, test } from "vitest";
import { defineTags, searchFiles } from "../fixtures/converge/search-files.ts";
import { findTool } from "../tools/find-tool.ts";

const PASSED = { causes: [], status: "passed" };
const SERVER = "server: (_, all = {}) => async (request) => Response.json(Object.assign(all, await request.json()))";
const POST = 'const post = async (tags) => (await fetch("/", { method: "POST", body: JSON.stringify(tags) })).json();';
const searchBrowser = (members, plan = {}, files = {}, head = "") =>
  searchFiles(
    { ...files, "replicas.mjs": defineTags(`environment: "browser", maxOfflineMs: 0, ${members}`, POST + head) },
    { schedules: 8, ...plan },
  );

const defineEvents = (onConnect) => `sync: undefined,
  server(_, all = {}, listeners = new Set()) {
    return async (request) => {
      if (request.method === "POST") {
        Object.assign(all, await request.json());
        for (const tell of listeners) tell();
        return Response.json({});
      }
      const start = (controller) => {
        const tell = () => controller.enqueue(Buffer.from("data: " + JSON.stringify(all) + "\\n\\n"));
        request.signal.onabort = () => listeners.delete(tell);
        listeners.add(tell);
        ${onConnect};
      };
      return new Response(new ReadableStream({ start }), { headers: { "content-type": "text/event-stream" } });
    };
  },
  create(_, app = {}) {
    new EventSource("/events").onmessage = ({ data }) => Object.assign(app, JSON.parse(data));
    (window.push = () => void post(app).catch(() => setTimeout(push, 1000)))();
    return app;
  },
  actions: { tag(app, pick) { app[pick.fresh()] = 1; push(); } }`;

test("an app that syncs by server-sent events passes only if reconnecting clients receive what they missed", async () => {
  expect(await searchBrowser(defineEvents("tell()"), { schedules: 24 })).toMatchObject(PASSED);
  const { causes } = await searchBrowser(defineEvents(""), { schedules: 60, ops: 16 });
  expect(causes.flatMap(({ steps }) => steps.map(({ text }) => text)).join()).toMatch(
    /a chunk of GET \/events to \w+ is lost/,
  );
}, 120_000);

test("a Fastify sync server runs in the simulation and receives the simulated browser's Origin header", async () => {
  const server = `const all = {};
    exports.listening = require(${JSON.stringify(findTool("fastify"))})({ logger: true })
      .post("/tags", async ({ headers, body }) => headers.origin === "http://" + headers.host ? Object.assign(all, JSON.parse(body)) : {})
      .listen({ port: 8123 });`;
  const members = 'server: async () => (await import("./server.cjs")).listening';
  expect(await searchBrowser(members, { schedules: 3 }, { "server.cjs": server })).toMatchObject(PASSED);
});

test("an app whose sync responses are HTTP-cached for a year fails, and passes with a short max-age", async () => {
  const define = (
    seconds,
  ) => `sync: async (app) => { await post(app); Object.assign(app, await (await fetch("/all")).json()); },
    server: (_, all = {}) => async (request) => Response.json(Object.assign(all, request.body && await request.json()), { headers: { "cache-control": "max-age=${seconds}" } })`;
  const { causes } = await searchBrowser(define(31_536_000), { index: 0 });
  expect(JSON.stringify(causes[0].steps)).toContain("GET /all is answered from the HTTP cache");
  expect(await searchBrowser(define(5), { schedules: 20 })).toMatchObject(PASSED);
});

test.each([
  [
    "in every sync",
    'sync: (app) => post(app).then((all) => new Worker("a.js").postMessage(all)).catch(() => {})',
    "Worker",
  ],
  [
    "only after a lost request",
    "sync: async (app) => Object.assign(app, await post({})), actions: { tag(app, pick) { app[pick.fresh()] = 1; post(app).catch(async () => { try { await navigator.serviceWorker.ready; } catch {} }); } }",
    "navigator.serviceWorker.ready",
  ],
])(
  "an unsupported browser API is reported as a usage error even if its exception is caught %s",
  async (_, members, name) => {
    const error = await searchBrowser(`${members}, ${SERVER}`, { index: 0 }).catch((thrown) => thrown);
    expect(error).toMatchObject({
      exitCode: 64,
      message: expect.stringContaining(`:3: The application uses ${name},`),
    });
    expect(error.message).toContain("Add a working implementation");
  },
);

test("using an unsupported browser API with a working fallback gives a warning, but feature detection does not", async () => {
  const run = await searchBrowser(
    SERVER,
    {},
    {},
    "try { matchMedia('print'); } catch {} try { Deno.env; } catch {} typeof Worker;",
  );
  expect(run).toMatchObject({ ...PASSED, warnings: [expect.stringContaining(":2 uses matchMedia,")] });
});

test("the verdict is UNKNOWN if only the fallback of an API that carries data was tested", async () => {
  const run = await searchBrowser(SERVER, {}, {}, "try { caches.open('a'); } catch {}");
  expect(run).toMatchObject({ status: "unknown", statusReason: expect.stringContaining(":2 uses caches,") });
});

const COUNTER = "let count = 0; exports.uniqueId = () => ++count;";

test("simulated devices do not share lodash's module state", async () => {
  const head = 'import { uniqueId } from "lodash"; assert.equal(uniqueId(), 1);';
  expect(await searchBrowser(SERVER, {}, { "node_modules/lodash/index.js": COUNTER }, head)).toMatchObject(PASSED);
});
