// @module-tag long
// @module-tag build

// Checks that in-process test clients, such as supertest, are redirected to the service that Holdfast started, under
// each test runner.
import { spawnSync } from "node:child_process";
import { once } from "node:events";
import { createServer } from "node:http";
import { text } from "node:stream/consumers";
import { execa } from "execa";
import { expect, onTestFinished, test } from "vitest";
import { startSupervisor } from "../../harness/core/supervisor/parent.ts";
import { listInstalledFrameworks, TEST_SETUP_SNIPPETS } from "../../harness/races/recorded/frameworks.ts";
import { prepareForwarding } from "../../harness/races/recorded/own-process.ts";
import { project } from "../support/simulations/project.ts";

/** Runs a test command as `--tests` does, against a service that records the requests it receives. */
async function runTests(command, cwd) {
  const received = [];
  const service = createServer(async (request, response) => {
    received.push(`${request.method} ${request.url} ${await text(request)}`);
    response.writeHead(201, { "content-type": "text/plain", "set-cookie": ["a=1", "b=2"] }).end("service");
  });
  const supervisor = await startSupervisor({ runId: `tests-as-written-${process.pid}-${Date.now()}` });
  onTestFinished(() => Promise.all([supervisor.close(), service.close()]));
  await once(service.listen(0, "127.0.0.1"), "listening");
  const BASE_URL = `http://127.0.0.1:${service.address().port}`;
  const { env, readNotes } = prepareForwarding({ BASE_URL }, BASE_URL, cwd, supervisor);
  const { exitCode, all } = await execa(command, { shell: true, cwd, env, all: true, reject: false });
  expect(exitCode, all).toBe(0);
  return { received: received.sort(), notes: readNotes() };
}

const APPLICATIONS = `const local = (_, response) => response.end("local");
const plain = local;
const routed = express().use(local);
const injected = fastify().post("/*", async () => "local");
const happy = Hapi.server();
const edge = new Hono().post("/*", (context) => context.text("local"));`;

const TESTS = `const body = { method: "POST", body: "x" };
async function call(handler, path) {
  const server = http.createServer(handler);
  await new Promise((resolve) => server.listen(0, "127.0.0.1", resolve));
  const answer = await (await fetch("http://127.0.0.1:" + server.address().port + path, body)).text();
  server.close().closeAllConnections();
  return answer;
}
it("reaches the service, and its own mocks", async () => {
  const { text, headers } = await request(routed).post("/supertest?q=1").send("x");
  const answers = [
    text + headers["set-cookie"].length,
    await call(plain, "/plain"),
    await call(routed, "/express"),
    (await injected.inject({ ...body, url: "/inject", headers: { "content-type": "text/plain" } })).body,
    (await happy.inject({ method: "POST", url: "/hapi", payload: "x" })).result,
    await (await edge.request("/hono", body)).text(),
    await call((_, response) => response.end("mock"), "/mock"),
    await call(express().use((_, response) => response.end("mock")), "/mock"),
  ];
  assert.equal(answers.join(), "service2,service,service,service,service,service,mock,mock");
});`;

const LIBRARIES = {
  assert: "node:assert",
  http: "node:http",
  request: "supertest",
  express: "express",
  fastify: "fastify",
  Hapi: "@hapi/hapi",
  "{ Hono }": "hono",
};
const NAMES = "{ plain, routed, injected, happy, edge }";

function makeProject(extension, runner) {
  const isModule = extension === "mjs";
  const load = (name, from) => (isModule ? `import ${name} from "${from}";` : `const ${name} = require("${from}");`);
  const head = Object.entries(LIBRARIES)
    .map(([name, from]) => load(name, from))
    .join("\n");
  const files = {
    "package.json": "{}",
    [`src/app.${extension}`]: `${head}\n${APPLICATIONS}\n${isModule ? "export" : "module.exports ="} ${NAMES};`,
    [`api.test.${extension}`]: `${head}\n${runner ? load("{ it }", runner) : ""}\n${load(NAMES, `./src/app.${extension}`)}\n${TESTS}`,
  };
  return project(files, ["supertest", "express", "fastify", "@hapi/hapi", "hono", "jest", "mocha", "vitest"]);
}

test.each([
  ["node --test", "mjs", "node:test"],
  ["node node_modules/mocha/bin/mocha.js --timeout 0 --parallel --jobs 2 api.test.js", "js", undefined],
  [
    "node --experimental-vm-modules node_modules/jest/bin/jest.js --testTimeout 200000 --transform={} --no-cache",
    "js",
    undefined,
  ],
  ["node node_modules/vitest/vitest.mjs run --testTimeout 0 --pool forks", "mjs", "vitest"],
  ["node node_modules/vitest/vitest.mjs run --testTimeout 0 --pool threads", "mjs", "vitest"],
])(
  "under %s, in-process HTTP test clients are redirected to the service under test, but mocks are not",
  async (command, extension, runner) => {
    const { received, notes } = await runTests(command, makeProject(extension, runner));
    expect(received).toEqual(
      ["/express", "/hapi", "/hono", "/inject", "/plain", "/supertest?q=1"].map((path) => `POST ${path} x`),
    );
    expect(notes).toEqual({
      forwarded: ["Fastify's inject", "Hapi's inject", "Hono's app.request", `src/app.${extension}`, "supertest"],
      mock: [`api.test.${extension}`],
      refused: [],
    });
  },
);

test.each([
  [
    "hono",
    'app = new (require("hono").Hono)()',
    'app.request("/a", { method: "POST", body: "x" }).then((r) => r.text())',
  ],
  [
    "fastify",
    'app = require("fastify")()',
    'app.inject({ method: "POST", url: "/a", payload: "x" }).then((r) => r.body)',
  ],
  [
    "@hapi/hapi",
    'server = require("@hapi/hapi").server()',
    'server.inject({ method: "POST", url: "/a", payload: "x" }).then((r) => r.payload)',
  ],
])(
  "the suggested setup snippet redirects %s test requests to the service when Holdfast's preload is disabled",
  async (name, create, call) => {
    const script = `process.exitCode = 1; const ${create}; ${TEST_SETUP_SNIPPETS[name]} ${call}.then((text) => process.exit(text === "service" ? 0 : 1));`;
    const cwd = project({ "test.cjs": script }, [name]);
    expect(listInstalledFrameworks(cwd)).toContain(name);
    expect((await runTests("NODE_OPTIONS= node test.cjs", cwd)).received).toEqual(["POST /a x"]);
  },
);

test("--tests does not redirect another process's request to a server in the suite, and records refused ports", async () => {
  const provider = `import { execFile } from "node:child_process";
import { createServer } from "node:http";
const server = createServer((_, response) => response.end("local")).listen(0, "127.0.0.1", () => {
  const url = "http://127.0.0.1:" + server.address().port;
  execFile(process.execPath, ["-e", \`fetch("\${url}").then((answer) => answer.text()).then(console.log)\`], (_, answer) => {
    process.exitCode = answer === "local\\n" ? 0 : 1;
    server.close(() => fetch(url).catch(() => {}));
  });
});`;
  const { received, notes } = await runTests("node provider.mjs", project({ "provider.mjs": provider }));
  expect([received, notes.refused]).toEqual([[], [expect.stringMatching(/^localhost:\d+$/)]]);
});

const PYTHON = "/usr/bin/python3";
const hasClients = spawnSync(PYTHON, ["-c", "import flask, httpx, starlette"]).status === 0;

test.runIf(hasClients)(
  "--tests redirects the Starlette, HTTPX and Flask test clients to the service under test",
  async () => {
    const tests = `import asyncio, flask, httpx
from starlette.applications import Starlette
from starlette.testclient import TestClient

async def post():
    async with httpx.AsyncClient(transport=httpx.ASGITransport(app=Starlette()), base_url="http://test") as client:
        return await client.post("/httpx", content="x")

with TestClient(Starlette()) as client:
    answers = [client.post("/starlette?q=1", content="x"), asyncio.run(post()), flask.Flask("app").test_client().post("/flask/%C3%A4?q=1", data="x")]
    assert dict(client.cookies) == {"a": "1", "b": "2"}
assert [(answer.status_code, answer.text) for answer in answers] == [(201, "service")] * 3
`;
    const { received } = await runTests(`${PYTHON} tests.py`, project({ "tests.py": tests }));
    expect(received).toEqual(["POST /flask/%C3%A4?q=1 x", "POST /httpx x", "POST /starlette?q=1 x"]);
  },
);

test.runIf(hasClients)("--tests does not redirect a WebSocket of Starlette's TestClient", async () => {
  const tests = `from starlette.testclient import TestClient

async def app(scope, receive, send):
    await receive()
    await send({"type": "websocket.accept"})
    await send({"type": "websocket.send", "text": "local"})

with TestClient(app).websocket_connect("/feed") as socket:
    assert socket.receive_text() == "local"
`;
  expect((await runTests(`${PYTHON} tests.py`, project({ "tests.py": tests }))).received).toEqual([]);
});

test.runIf(hasClients)("--tests redirects ASGITransport even if HTTPX is installed as httpx2", async () => {
  const tests = `import asyncio, shutil, importlib, httpx
shutil.copytree(httpx.__path__[0], "httpx2")
importlib.invalidate_caches()
import httpx2
asyncio.run(httpx2.AsyncClient(transport=httpx2.ASGITransport(app=None)).post("http://test/two", content="x"))
`;
  expect((await runTests(`${PYTHON} tests.py`, project({ "tests.py": tests }))).received).toEqual(["POST /two x"]);
});
