// @module-tag long
// @module-tag build

import { existsSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { makeService, NO_FAULTS } from "../fixtures/scenario/project.ts";
import { startHarness } from "../support/run-harness.ts";
import { project } from "../support/simulations/project.ts";

const read = (name) => readFileSync(join(import.meta.dirname, "../fixtures/parallel-tests", name), "utf8");

test("harness app --tests gives a verdict per route for a test suite that uses long polls, streams and concurrent requests", async () => {
  const { run } = makeService({ "server.mjs": read("server.mjs"), "tests.mjs": read("tests.mjs") });
  const { routes, said } = await run("--tests", "node tests.mjs", "--workers", "1", ...NO_FAULTS);
  expect(routes?.map(({ route, grade }) => `${route}: ${grade}`).sort() ?? said).toEqual([
    "POST /add: wrong data",
    "POST /export: left out",
    "POST /meet: left out",
    "POST /order: held",
    "POST /poll: left out",
  ]);
});

const WRITE_THEN_READ = `import { writeFileSync } from "node:fs";
const send = async (route, init) => (await fetch(process.env.BASE_URL + route, init)).text();
const headers = { authorization: "Bearer ann" };
await send("/login", { method: "POST", body: '{"token":"ann"}' });
await send("/add", { method: "POST", headers });
await send("/orders", { headers });
await send("/tags", { headers });
writeFileSync("ended", "");`;

test("a replay of a --tests finding stops the user's suite at the failing request, and ignores the same columns as the run", async () => {
  const { run, cwd, harness } = makeService({ "tests.mjs": WRITE_THEN_READ });
  const { counterexample } = await run("--tests", "node tests.mjs", "--workers", "1", ...NO_FAULTS);
  expect(counterexample.message).toContain("accounts.cents");
  const { bookkeeping, ...rest } = JSON.parse(
    readFileSync(join(cwd, "harness-results/latest/counterexample.json"), "utf8"),
  );
  const replay = async (stored) => {
    rmSync(join(cwd, "ended"), { force: true });
    writeFileSync(join(cwd, "counterexample.json"), JSON.stringify(stored));
    const { exitCode, stdout } = await harness("replay", "counterexample.json", "--allow-write", ".");
    return [exitCode, stdout.includes("left tokens.uses"), existsSync(join(cwd, "ended"))];
  };
  expect(bookkeeping).toEqual(["tokens.uses"]);
  expect(await replay({ ...rest, bookkeeping })).toEqual([1, false, false]);
  expect(await replay(rest)).toEqual([1, false, true]);
});

test("--tests checks requests that redeem a single-use token for races, even if they change nothing but the token", async () => {
  const tests = `for (const route of ["/login", "/refresh", "/redeem"])
    await fetch(process.env.BASE_URL + route, { method: "POST", body: '{"token":"ann"}' });`;
  const { routes } = await makeService({ "tests.mjs": tests }).run("--tests", "node tests.mjs", ...NO_FAULTS);
  expect(routes).toMatchObject([
    { route: "POST /refresh", grade: "wrong answers", detail: expect.stringContaining("200 and 401") },
    { route: "POST /login", grade: "held" },
    { route: "POST /redeem", grade: "held" },
  ]);
});

test("--tests lists routes as untested and exits with 2 when --time runs out", async () => {
  const { run } = makeService({ "tests.mjs": WRITE_THEN_READ });
  const { exitCode, routes } = await run("--tests", "node tests.mjs", "--workers", "1", "--time", "1s");
  expect([exitCode, routes.map(({ grade }) => grade)]).toEqual([2, ["left out", "left out"]]);
});

const IN_A_PACKAGE = {
  "package.json": "{}",
  "api/.env": "DATABASE_URL=postgresql+asyncpg://ann@db.example/shop",
  "api/tests.mjs": `if (!process.env.DATABASE_URL.startsWith("postgresql+asyncpg://")) throw new Error("another scheme");
if (!(process.env.HTTP_PORT > 0) || process.env.PORT) throw new Error("another port");
await fetch(process.env.API_URL + process.argv[2], { method: "POST" });
console.log("2 failing");
process.exit(1);`,
  "api/server.mjs": `import { createServer } from "node:http";
import pg from "pg";
const pool = new pg.Pool().on("error", () => {});
createServer(async ({ url }, response) => {
  if (url === "/api/tags") await pool.query("insert into tags values ('red')");
  response.writeHead(url === "/api/tags" ? 201 : 404).end();
}).listen(process.env.PORT);`,
};
const MIGRATION = `import pg from "pg"; await new pg.Pool().query("create table tags (name text)"); process.exit();`;

function runInPackage(files, path) {
  const cwd = join(project({ ...IN_A_PACKAGE, ...files }, ["pg"]), "api");
  const flags = [
    "--json",
    "--workers",
    "1",
    ...NO_FAULTS,
    "--postgres",
    "node migrate.mjs",
    "--env",
    "API_URL={baseUrl}",
    "--env",
    "HTTP_PORT={http}",
  ];
  return startHarness(["app", ...flags, "--tests", `node tests.mjs ${path}`, "--", "node", "server.mjs"], cwd);
}

test("--tests reports how many of the user's tests failed, and runs the migration in the current folder", async () => {
  const files = { "api/migrate.mjs": MIGRATION, "migrate.mjs": "throw 1" };
  const { exitCode, stdout, stderr } = await runInPackage(files, "/api/tags");
  expect(exitCode, stderr).toBe(0);
  expect(JSON.parse(stdout).leftOut).toContain("the remaining requests of 2 tests that failed");
});

test("--tests exits with 64 if no URL prefix fits the suite's requests", async () => {
  const { exitCode, stderr } = await runInPackage({ "api/migrate.mjs": MIGRATION }, "/labels");
  expect([exitCode, stderr.replaceAll(/\s+/g, " ")]).toEqual([
    64,
    expect.stringContaining("found no path prefix that works"),
  ]);
});
