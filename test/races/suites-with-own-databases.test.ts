// @module-tag long
// @module-tag build

// Checks `--tests` with suites that create and drop their own databases and tables.
import { expect, test } from "vitest";
import { NO_FAULTS } from "../fixtures/scenario/project.ts";
import { startHarness } from "../support/run-harness.ts";
import { project } from "../support/simulations/project.ts";

const TABLE = "create table wallets (id int primary key, cents int)";

// The pool has no error handler, so this server crashes if a database connection is broken.
const SERVER = `import { createServer } from "node:http";
import pg from "pg";
const pool = new pg.Pool();
const other = new pg.Pool({ database: process.env.SECOND });
await pool.query("select 1");
const ROUTES = {
  async "/racy"() {
    const { rows } = await pool.query("select cents from wallets");
    await pool.query("update wallets set cents = $1", [rows[0].cents + 30]);
  },
  async "/refused"() {
    await pool.query("select from wallets");
    // Keep the service busy. The recorder reads changes only when it is idle, so the test's next statement runs first.
    setImmediate(() => { for (const endMs = Date.now() + 500; Date.now() < endMs; ); });
    throw new Error("refused");
  },
  async "/sound"() {
    if (process.env.SECOND) await other.query("insert into invoices values (1)");
    if ((await pool.query("update wallets set cents = cents - 1")).rowCount === 0) throw new Error("no wallet");
  },
};
createServer(({ url }, response) =>
  ROUTES[url]().then(() => 200, () => 500).then((status) => response.writeHead(status).end()),
).listen(process.env.PORT);`;

const HEAD = `import pg from "pg";
async function sql(database, text) {
  const client = new pg.Client({ database });
  await client.connect();
  await client.query(text).finally(() => client.end());
}
const fill = (database) => sql(database, "${TABLE}; insert into wallets values (1, 100)");
async function post(path) {
  const { status } = await fetch(process.env.BASE_URL + path, { method: "POST" });
  if (status !== 200) throw new Error(path + " got " + status);
}
`;

async function run(tests, schema, ...flags) {
  const cwd = project({ "server.mjs": SERVER, "tests.mjs": HEAD + tests, "schema.sql": schema }, ["pg"]);
  const own = ["--json", "--workers", "1", ...NO_FAULTS, "--postgres", "schema.sql", "--tests", "node tests.mjs"];
  const { stdout, stderr } = await startHarness(["app", ...own, ...flags, "--", "node", "server.mjs"], cwd);
  expect(stdout, stderr).not.toBe("");
  const { routes, leftOut, counterexample } = JSON.parse(stdout);
  expect(leftOut.join()).not.toContain("that failed");
  return { grades: routes.map(({ route, grade }) => `${route}: ${grade}`), counterexample };
}

const RIGHT = ["POST /racy: wrong data", "POST /racy + POST /sound: wrong data", "POST /sound: held"];

test.each([
  [
    "a database of their own for each test",
    `for (const path of ["/racy", "/sound"]) {
      const name = "test_" + Math.random().toString(36).slice(2);
      await sql("postgres", "create database " + name);
      await fill(name);
      await post(path);
      await sql("postgres", "drop database " + name);
    }`,
    TABLE,
  ],
  [
    "copies of a template",
    `await sql("postgres", "create database pattern");
    await fill("pattern");
    for (const path of ["/racy", "/sound"]) {
      await sql("postgres", 'drop database if exists "Shop" with (force)');
      await sql("postgres", 'create database "Shop" template pattern');
      await post(path);
    }`,
    "select 1",
  ],
  [
    "the database of DATABASE_URL, dropped and made again",
    `for (const path of ["/racy", "/sound"]) {
      await sql("postgres", "drop database app");
      await sql("postgres", "create database app");
      await fill("app");
      await post(path);
    }`,
    TABLE,
  ],
  [
    "tables that they drop at their end",
    `for (const path of ["/racy", "/sound"]) {
      await fill("app");
      await post(path);
      await sql("app", "drop table wallets");
    }`,
    "select 1",
  ],
])(
  "harness app --tests gives each route the right race verdict if the user's test suite uses %s",
  async (_, tests, schema) => {
    const { grades, counterexample } = await run(tests, schema);
    expect(grades).toEqual(RIGHT);
    expect(counterexample.message).toMatch(/ left wallets.cents at /);
  },
);

test("--tests keeps the service on its own database when the suite also writes to a second one", async () => {
  const tests = `await sql("billing", "create table invoices (id int)"); await post("/racy"); await post("/sound");`;
  const schema = `${TABLE}; insert into wallets values (1, 100); create database billing;`;
  expect((await run(tests, schema, "--env", "SECOND=billing")).grades).toEqual(RIGHT);
});

test("--tests does not attribute the suite's cleanup after a rejected request to that request", async () => {
  const tests = `await fill("app");
    const client = new pg.Client();
    await client.connect();
    await post("/sound");
    await post("/refused").catch(() => client.query("delete from wallets"));
    await client.end();`;
  expect((await run(tests, "select 1")).grades).toEqual(["POST /sound: held"]);
});

test("a test whose open transaction blocks the service does not hang the run", async () => {
  const tests = `await fill("app");
    const client = new pg.Client();
    await client.connect();
    await client.query("begin");
    await client.query("update wallets set cents = 0");
    await post("/racy").catch(() => client.query("rollback"));
    await client.end();
    await post("/sound");`;
  expect((await run(tests, "select 1")).grades).toEqual(["POST /sound: held"]);
});
