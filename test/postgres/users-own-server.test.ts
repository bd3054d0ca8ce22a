// @module-tag long
// @module-tag build

import { once } from "node:events";
import { existsSync } from "node:fs";
import net from "node:net";
import { join } from "node:path";
import { expect, onTestFinished, test, vi } from "vitest";
import { startHarness } from "../support/run-harness.ts";
import { project } from "../support/simulations/project.ts";

vi.setConfig({ testTimeout: 900_000 });

/** Creates a project whose settings point to a decoy for the user's database, which counts connections. */
async function projectWithOwnServer(files) {
  let connections = 0;
  const server = net.createServer((socket) => {
    connections += 1;
    socket.destroy();
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => void server.close());
  const url = `postgres://postgres@127.0.0.1:${server.address().port}/postgres`;
  const cwd = project({ "package.json": "{}", ".env": `DIRECT_URL=${url}`, "server.mjs": SERVER, ...files }, ["pg"]);
  return { cwd, countConnections: () => connections };
}

const SERVER = `import { createServer } from "node:http";
import { Redis } from "ioredis";
import pg from "pg";
process.loadEnvFile();
const redis = new Redis(process.env.REDIS_URL);
const pool = new pg.Pool({ connectionString: process.env.DIRECT_URL });
createServer(async ({ url }, response) => {
  if (!process.env.NO_SQL) await pool.query("insert into orders values ($1)", [url]);
  await redis.incr("orders");
  response.end();
}).listen(process.env.PORT);`;
const migrate = (load) => `import { readFileSync } from "node:fs";
import { parseEnv } from "node:util";
import pg from "pg";
${load};
const client = new pg.Client(process.env.DIRECT_URL);
await client.connect();
await client.query("create table orders (id text)");
await client.end();`;
const COMMON = ["app", "--workers", "1", "--jobs", "2", "--faults", "none", "--request", "POST /{id}"];
const start = (cwd, ...options) => startHarness([...COMMON, ...options, "--", "node", "server.mjs"], cwd);

test("a database URL in .env is redirected to Holdfast's PostgreSQL for both the migration and the program", async () => {
  const { cwd, countConnections } = await projectWithOwnServer({ "migrate.mjs": migrate("process.loadEnvFile()") });
  const run = await start(cwd, "--listen", "0", "--postgres", "node migrate.mjs");
  expect(run.exitCode, run.stderr).toBe(0);
  expect(countConnections()).toBe(0);
});

test("a migration that overrides its environment from .env is stopped before it reaches the user's database", async () => {
  const load = 'Object.assign(process.env, parseEnv(readFileSync(".env", "utf8")))';
  const { cwd, countConnections } = await projectWithOwnServer({ "migrate.mjs": migrate(load) });
  const run = await start(cwd, "--virtual", "--postgres", "node migrate.mjs");
  expect(run.exitCode).toBe(64);
  expect(run.stderr).toMatch(/DIRECT_URL\s+in\s+\.env/);
  expect(countConnections()).toBe(0);
});

test("harness app --postgres exits with 64 if the program never connects to Holdfast's PostgreSQL", async () => {
  const { cwd } = await projectWithOwnServer({});
  const run = await start(cwd, "--listen", "0", "--postgres", "empty", "--env", "NO_SQL=1");
  expect(run.exitCode).toBe(64);
  expect(run.stderr).toMatch(/never\s+connected/);
});

test("Ctrl-C interrupts a hanging --postgres setup command", async () => {
  const { cwd } = await projectWithOwnServer({});
  const run = start(cwd, "--virtual", "--allow-write", ".", "--postgres", "touch began; sleep 3600");
  await vi.waitFor(() => expect(existsSync(join(cwd, "began"))).toBe(true), { timeout: 600_000 });
  run.kill("SIGINT");
  expect((await run).stdout).toContain("INTERRUPTED");
});

test("harness app stops a program with a hard-coded Redis address before it sends anything there", async () => {
  let received = "";
  const own = net.createServer((socket) => socket.on("error", () => {}).on("data", (bytes) => (received += bytes)));
  await once(own.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => void own.close());
  const { cwd } = await projectWithOwnServer({
    "cache.cjs": `module.exports = { port: ${own.address().port} };`,
    "server.mjs": `import cache from "./cache.cjs"; new Redis(cache).on("error", () => {});\n${SERVER}`,
  });
  const run = await start(cwd, "--listen", "0", "--env", "NO_SQL=1");
  expect(run.stderr).toMatch(/server\.mjs.*your\s+own\s+Redis/s);
  expect([run.exitCode, received]).toEqual([64, ""]);
});
