// @module-tag long
// @module-tag build

// With `--tests`, all routes share one wait for background repair of partial writes. Sharing it must not change any
// verdict.
import { expect, test } from "vitest";
import { makeService } from "../fixtures/scenario/project.ts";

/** Each route writes two rows without a transaction. With REPAIR_MS, `/a` retries its second write from a timer. */
const FILES = {
  "schema.sql": ["a", "b", "c"]
    .map((name) => `CREATE TABLE ${name}_orders (id int PRIMARY KEY); CREATE TABLE ${name}_bills (id int PRIMARY KEY);`)
    .join(""),
  "server.mjs": `import { createServer } from "node:http";
import pg from "pg";
const { REPAIR_MS, PORT } = process.env;
const pool = new pg.Pool().on("error", () => {});
createServer(async ({ url }, response) => {
  const insert = (table) => pool.query("INSERT INTO " + url.slice(1) + table + " VALUES (1) ON CONFLICT DO NOTHING");
  const repair = () => pool.query("INSERT INTO a_bills SELECT id FROM a_orders ON CONFLICT DO NOTHING").catch(() => {});
  await insert("_orders").catch(() => insert("_orders"));
  await insert("_bills").catch(() => REPAIR_MS && url === "/a" && setTimeout(repair, REPAIR_MS));
  response.end();
}).listen(PORT);`,
  "tests.mjs": 'for (const name of "abc") await fetch(process.env.BASE_URL + "/" + name, { method: "POST" });',
};

async function run(...flags) {
  const options = [
    "--tests",
    "node tests.mjs",
    "--only-faults",
    "reset,reset-after-apply",
    "--recover-within",
    "12s",
    ...flags,
  ];
  const { routes, stderr, said } = await makeService(FILES).run(...options);
  expect(routes, said).toHaveLength(3);
  const failed = routes.filter(({ grade }) => grade === "wrong data").map(({ route }) => route);
  return { failed, waits: stderr.match(/Waiting/g)?.length };
}

test("harness app fails three routes that leave partial writes, and waits only once to see whether the service repairs them in the background", async () => {
  expect(await run()).toEqual({ failed: ["POST /a", "POST /b", "POST /c"], waits: 1 });
});

test.each([100, 8000])(
  "harness app passes a route whose partial write is repaired in the background after %i ms, and fails routes without such a repair",
  async (ms) => {
    expect((await run("--env", `REPAIR_MS=${ms}`)).failed).toEqual(["POST /b", "POST /c"]);
  },
);
