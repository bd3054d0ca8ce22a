import { expect, test } from "vitest";
import { startHarness } from "../../support/run-harness.ts";
import { project } from "../../support/simulations/project.ts";

// The response and the data are right, but a request that loses the race also ends its process.
const SERVER = `import { createServer } from "node:http";
import pg from "pg";
const pool = new pg.Pool();
createServer(async (_, response) => {
  const isFree = (await pool.query("SELECT FROM seats")).rowCount === 0;
  const { rowCount } = await pool.query("INSERT INTO seats VALUES (1) ON CONFLICT DO NOTHING");
  response.end();
  if (isFree && rowCount === 0) setTimeout(() => { throw new Error("seat vanished"); }, 50);
}).listen(process.env.PORT);`;

test("in virtual time, a service that crashes in a race fails", async () => {
  const cwd = project(
    {
      "server.mjs": SERVER,
      "schema.sql": "CREATE TABLE seats (id int PRIMARY KEY);",
      "book.mjs": 'export default { actions: { book: ({ client }) => client()("/", { method: "POST" }) } };',
    },
    ["pg"],
  );
  const options = ["--virtual", "--faults", "none", "--postgres", "schema.sql", "--scenario", "book.mjs"];
  const { exitCode, stdout } = await startHarness(["app", ...options, "--", "node", "server.mjs"], cwd);
  expect(stdout).toContain("seat vanished");
  expect(exitCode).toBe(1);
});
