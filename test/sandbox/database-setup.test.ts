// @module-tag gate
// @module-tag build

import { expect, test } from "vitest";
import { forbidNamespaces, harness } from "../support/sandbox.ts";
import { project } from "../support/simulations/project.ts";

test("without namespaces, SQL files and a command prepare the database in order, and the command gets --env", async () => {
  const query = (sql) => `import pg from "pg"; const { rows } = await new pg.Pool().query(${sql});`;
  const files = {
    "schema.sql": "CREATE TABLE steps (name text); INSERT INTO steps VALUES ('schema');",
    "migrate.mjs": `${query(`"INSERT INTO steps VALUES ($1)", [process.env.STAGE]`)} process.exit();`,
    "seeds/1.sql": "INSERT INTO steps VALUES ('seed');",
    "server.mjs": `${query('"SELECT name FROM steps"')} console.log(rows.map(({ name }) => name).join()); process.exit(3);`,
  };
  const steps = ["schema.sql", "node migrate.mjs", "seeds"].flatMap((step) => ["--postgres", step]);
  const words = [
    "app",
    "--request",
    "GET /",
    "--workers",
    "1",
    ...steps,
    "--env",
    "STAGE=test",
    "--",
    "node",
    "server.mjs",
  ];
  expect((await harness(words, project(files, ["pg"]), forbidNamespaces())).said).toContain("schema,test,seed");
});
