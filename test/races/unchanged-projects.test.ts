// @module-tag long
// @module-tag build

// `--tests` works on a project without any change to its code, and reports findings while it runs.
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test, vi } from "vitest";
import { startHarness } from "../support/run-harness.ts";
import { project } from "../support/simulations/project.ts";

const SCHEMA =
  "create table votes (poll int); create table stars (post int primary key); create table notes (text text)";
const APP = `import { createServer } from "node:http";
import pg from "pg";
export const pool = new pg.Pool({ idleTimeoutMillis: 0 });
async function addOnce(table) {
  if ((await pool.query("select from " + table)).rowCount > 0) return 409;
  await pool.query("insert into " + table + " values (1) on conflict do nothing");
}
let hasSession = !process.env.NEEDS_SESSION;
const ROUTES = {
  "/login": () => void (hasSession = true),
  "/notes": async () => void (await pool.query("insert into notes values ('a')")),
  "/votes": () => (hasSession ? addOnce("votes") : 401),
  "/star": () => addOnce("stars"),
};
export const serve = (port, mount = "") => createServer(async ({ url, headers }, response) => {
  if (process.env.TENANT && headers.host !== process.env.TENANT) return response.writeHead(400).end();
  const route = url.startsWith(mount) && ROUTES[url.slice(mount.length)];
  response.writeHead(route ? ((await route()) ?? 201) : 404).end();
}).listen(port);`;
const IMPORTS = `import fs from "node:fs"; import pg from "pg"; import { pool, serve } from "./app.mjs";
const { env } = process;
async function post(path, port = new URL(env.BASE_URL).port) {
  const { ok } = await fetch("http://localhost:" + port + path, { method: "POST", signal: AbortSignal.timeout(Number(env.LIMIT_MS ?? 60000)) });
  if (!ok) process.exit(1);
}
`;

function start(tests, server = "serve(env.PORT)", ...flags) {
  const cwd = project(
    {
      "app.mjs": APP,
      "schema.sql": SCHEMA,
      "server.mjs": IMPORTS + server,
      "tests.mjs": `${IMPORTS} fs.appendFileSync("runs", "x"); ${tests}; process.exit()`,
    },
    ["pg"],
  );
  const own = ["--json", "--workers", "1", "--faults", "none", "--postgres", "schema.sql", "--tests", "node tests.mjs"];
  const child = startHarness(["app", ...own, "--allow-write", ".", ...flags, "--", "node", "server.mjs"], cwd);
  async function finish() {
    const { stdout, stderr } = await child;
    expect(stdout, stderr).not.toBe("");
    return { ...JSON.parse(stdout), stderr, testRuns: readFileSync(join(cwd, "runs"), "utf8").length };
  }
  return { cwd, child, finish };
}

const OWN_DATABASE = `await pool.query("create database own"); await new pg.Pool({ database: "own" }).query("${SCHEMA}");`;
const STANDBY = `await (await pool.connect()).query("select pg_advisory_lock(1)"); pool.query("select pg_advisory_lock(1)"); serve(env.PORT)`;
const POST_TO_TENANT = `const { request } = await import("node:http");
await new Promise((done) => request(env.BASE_URL + "/votes", { method: "POST", headers: { host: env.TENANT } }, done).end())`;
const SLOW_START = 'await pool.query("select 1"); setTimeout(() => serve(env.PORT), 8000)';

test.each([
  ["a path prefix", 2, 'await post("/votes")', 'serve(env.PORT, "/polls/v7")', []],
  ["a shared port variable", 1, 'await post("/votes", env.WEB)', "serve(env.WEB)", ["--env", "WEB={http}"]],
  [
    "tests that listen on that port",
    1,
    'serve(env.WEB); await post("/votes", env.WEB)',
    "serve(env.WEB)",
    ["--env", "WEB={http}"],
  ],
  ["a fixed port", 1, 'await post("/votes")', "serve(8006)", ["--network", "private"]],
  [
    "a metrics port that opens first",
    1,
    'await post("/votes")',
    'serve(0, "/metrics"); setTimeout(() => serve(env.PORT), 3000)',
    [],
  ],
  ["a standby that waits to become the leader", 1, 'await post("/votes")', STANDBY, ["--start-within", "1h"]],
  ["a tenant in the Host header", 1, POST_TO_TENANT, undefined, ["--env", "TENANT=shop.example"]],
  ["a shared PORT", 2, 'await post("/votes", String(env.PORT))', undefined, []],
  ["a start that outlasts a test", 2, `${OWN_DATABASE} await post("/votes")`, SLOW_START, ["--env", "LIMIT_MS=7000"]],
  ["sessions in memory", 2, 'await post("/login"); await post("/votes")', undefined, ["--env", "NEEDS_SESSION=1"]],
])(
  "harness app --tests finds a race despite %s, and runs the user's suite %i times",
  async (_, runs, tests, server, flags) => {
    const { status, routes, leftOut, testRuns } = await start(tests, server, ...flags).finish();
    expect([status, testRuns]).toEqual(["failed", runs]);
    expect(routes).toMatchObject([{ route: "POST /votes", grade: "wrong data" }]);
    expect(leftOut.join()).not.toContain("that failed");
  },
);

test("harness app --tests gives a warning, not a failure, if two identical concurrent requests both succeed although a repeat normally gets a 409", async () => {
  const { status, warnings } = await start('await post("/star")').finish();
  expect([status, warnings]).toEqual(["passed", [expect.stringMatching(/^POST .star: .* both succeeded.* 409/)]]);
});

test("--tests tries the likeliest race first, prints it immediately, and still reports FAILED after Ctrl-C", async () => {
  const { cwd, child, finish } = start(
    'await post("/notes"); await post("/votes")',
    undefined,
    "--background-within",
    "10s",
  );
  const page = join(cwd, "harness-results/latest/report.html");
  await vi.waitUntil(() => existsSync(page) && readFileSync(page, "utf8").includes("twice in votes"), {
    timeout: 200_000,
  });
  child.kill("SIGINT");
  const { status, routes, stderr } = await finish();
  expect(stderr).toMatch(/Found at app.mjs:6: .*POST .votes/);
  expect(status).toBe("failed");
  expect(routes).toMatchObject([
    { route: "POST /votes", grade: "wrong data" },
    { route: "POST /notes", isPending: true },
  ]);
});
