// @module-tag long
// @module-tag build

// The commands of `harness scan` give a verdict in a fresh checkout, which has no `.env`.
import { execa } from "execa";
import { expect, test } from "vitest";
import { bin } from "../../support/run-harness.ts";
import { project } from "../../support/simulations/project.ts";

const POOL = `import pg from "pg";
const { env } = process;
if (!env.JWT_SECRET || !env.NODE_ENV || !env.DB_HOST) throw new Error("Copy .env.example to .env.");
const pool = new pg.Pool({ host: env.DB_HOST, port: env.DB_PORT, password: env.DB_PASSWORD, max: 6 });`;

const createShop = (route) =>
  project(
    {
      "package.json": JSON.stringify({
        dependencies: { pg: "*" },
        scripts: { start: "node server.mjs", test: "node test/votes.mjs", migrate: "node migrate.mjs" },
      }),
      ".env.example": "NODE_ENV=development\nJWT_SECRET=\nDB_HOST=db.example\nDB_PORT=5432\nDB_PASSWORD=",
      "migrate.mjs": `${POOL} await pool.query("create table votes (poll int)"); await pool.end();`,
      "server.mjs": `import { createServer } from "node:http"; ${POOL}
        createServer(async ({ method }, response) => { if (method === "POST") { ${route} } response.end(); }).listen(env.PORT);`,
      "test/votes.mjs": 'if (!process.env.NODE_ENV) await fetch(process.env.BASE_URL + "/votes", { method: "POST" });',
    },
    ["pg"],
  );

/** Runs `harness` without the NODE_ENV that Vitest has set. */
const run = (cwd, line) =>
  execa("sh", ["-c", `node ${bin} ${line}`], { cwd, reject: false, all: true, env: { NODE_ENV: undefined } });

async function runScannedCommand(cwd, flags = "") {
  const [options] = /(?<=npx harness app).*/.exec((await run(cwd, "scan")).stdout);
  return await run(cwd, `app --workers 1 ${flags} ${options}`);
}

test("the migration, the service and a replay get the values of .env.example", async () => {
  const cwd = createShop(
    'if ((await pool.query("select from votes")).rowCount === 0) await pool.query("insert into votes values (1)");',
  );
  const { exitCode, all } = await runScannedCommand(cwd);
  expect([exitCode, all]).toEqual([1, expect.stringMatching(/POST \/votes +wrong data/)]);
  const [, counterexample] = /harness replay (\S+)/.exec(all);
  expect((await run(cwd, `replay ${counterexample}`)).exitCode).toBe(1);
}, 180_000);

test("--time ends a run on a service that leaks its pool", async () => {
  const cwd = createShop('await (await pool.connect()).query("insert into votes values (1)");');
  const { exitCode, all } = await runScannedCommand(cwd, "--time 45s");
  expect([exitCode, all]).toEqual([2, expect.stringMatching(/while\s+POST\s+\/votes\s+got\s+no\s+response/)]);
}, 180_000);

test("a worker that does not start is quoted", async () => {
  const cwd = project(
    {
      "package.json": JSON.stringify({ dependencies: { bullmq: "*" } }),
      "w.mjs": 'import { Worker } from "bullmq"; throw new Error("No region is set."); new Worker(name, run);',
    },
    ["bullmq"],
  );
  const { exitCode, all } = await runScannedCommand(cwd);
  expect([exitCode, all]).toEqual([64, expect.stringMatching(/to find its queues.*No region is set/s)]);
});
