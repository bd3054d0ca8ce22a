// @module-tag long
// @module-tag build

import { expect, test } from "vitest";
import { FIXED, makeService, NO_FAULTS, VIRTUAL } from "../fixtures/scenario/project.ts";

const STATEMENTS = {
  insert: "INSERT INTO flags SELECT unnest($1::int[]) ON CONFLICT DO NOTHING",
  upsert: "INSERT INTO bins SELECT unnest($1::int[]), 0 ON CONFLICT (id) DO UPDATE SET n = bins.n + 1",
  function: "SELECT fill($1)",
};

const SCHEMA = `CREATE TABLE flags (id int PRIMARY KEY);
CREATE TABLE bins (id int PRIMARY KEY, n int);
INSERT INTO bins SELECT generate_series(1, 4), 0;
CREATE FUNCTION fill(ids int[]) RETURNS void LANGUAGE plpgsql AS $$ DECLARE i int; BEGIN
  FOREACH i IN ARRAY ids LOOP UPDATE bins SET n = n + 1 WHERE id = i; END LOOP;
END $$;`;

/** The two routes share only their second and third rows, so only a pause after the second row causes a deadlock. */
const makeBins = (statement) =>
  makeService({
    "schema.sql": SCHEMA,
    "server.mjs": `import { createServer } from "node:http";
import pg from "pg";
const pool = new pg.Pool();
createServer(async ({ url, method }, response) => {
  const ids = url.endsWith("up") ? [1, 2, 3] : [4, 3, 2];
  if (process.env.FIXED) ids.sort();
  if (method === "POST") await pool.query("${STATEMENTS[statement]}", [ids]).catch(() => (response.statusCode = 500));
  response.end();
}).listen(process.env.PORT);`,
    "scenarios.mjs": `const post = (path) => ({ client }) => client()(path, { method: "POST" });
export const bins = { actions: { up: post("/up"), down: post("/down") } };`,
    "tests.mjs":
      'for (const path of process.argv.slice(2)) await fetch(process.env.BASE_URL + path, { method: "POST" });',
  });

const BOTH_STATEMENTS = /Deadlock: (?=.*\{"?1)(?=.*\{"?4).* waited for each other/;

test.each([
  ["insert", VIRTUAL],
  ["function", VIRTUAL],
  ["upsert", []],
])(
  "a deadlock is found when one %s locks rows in opposite orders, and sorting them fixes it (options %j)",
  async (statement, mode) => {
    const { play, harness } = makeBins(statement);
    const { counterexample, said } = await play("bins", ...mode, ...NO_FAULTS, "--bail");
    expect(counterexample?.message, said).toMatch(BOTH_STATEMENTS);
    expect(await harness("replay")).toMatchObject({ exitCode: 1, stdout: expect.stringMatching(/after\s+row\s+2/) });
    expect(await play("bins", ...mode, ...NO_FAULTS, ...FIXED)).toMatchObject({ exitCode: 0, warnings: [] });
  },
);

test.each([
  ["two routes", "upsert", "/up /down"],
  ["two requests of one route", "upsert", "/bins?up /bins?up /bins?down"],
  ["two inserts of one route", "insert", "/bins?up /bins?down"],
])("harness app --tests reports a database deadlock between %s", async (_, statement, paths) => {
  const { warnings, said } = await makeBins(statement).run("--tests", `node tests.mjs ${paths}`, ...NO_FAULTS);
  expect(warnings, said).toContainEqual(expect.stringMatching(BOTH_STATEMENTS));
});
