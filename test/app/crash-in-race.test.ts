// @module-tag long
// @module-tag build

import { expect, test } from "vitest";
import { startHarness } from "../support/run-harness.ts";
import { project } from "../support/simulations/project.ts";

/** The data is right, but a request that loses the race ends its process. */
const makeServer = (crash: string) => `import { createServer } from "node:http";
import pg from "pg";
const pool = new pg.Pool();
createServer(async (_, response) => {
  const isFree = (await pool.query("SELECT FROM seats")).rowCount === 0;
  const { rowCount } = await pool.query("INSERT INTO seats VALUES (1) ON CONFLICT DO NOTHING");
  if (isFree && rowCount === 0) ${crash};
  response.end();
}).listen(process.env.PORT);`;

test.each([
  ["after its response, in virtual time", 'setTimeout(() => { throw new Error("seat vanished"); }, 50)', ["--virtual"]],
  ["before its response, on real processes", 'throw new Error("seat vanished")', []],
])("a service that crashes in a race %s fails, and shows its stack", async (_, crash, mode) => {
  const cwd = project(
    {
      "server.mjs": makeServer(crash),
      "schema.sql": "CREATE TABLE seats (id int PRIMARY KEY);",
      "book.mjs": 'export default { actions: { book: ({ client }) => client()("/", { method: "POST" }) } };',
    },
    ["pg"],
  );
  const options = [...mode, "--faults", "none", "--postgres", "schema.sql", "--scenario", "book.mjs"];
  const { exitCode, stdout } = await startHarness(["app", ...options, "--", "node", "server.mjs"], cwd);
  expect(stdout).toContain("seat vanished");
  expect(stdout).toMatch(/server\.mjs:7/);
  expect(exitCode).toBe(1);
});
