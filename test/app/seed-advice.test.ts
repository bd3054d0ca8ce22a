import { expect, test } from "vitest";
import {
  formatQuery,
  listNullColumns,
  listUnsetColumns,
  readConditions,
} from "../../harness/jobs/stepped/source/job-query.ts";
import { adviseOnSaving, findSeedFile } from "../../harness/jobs/stepped/source/seed-file.ts";
import { project } from "../support/simulations/project.ts";

const query = (sql: string, ...values: (string | null)[]) => ({ sql, listValues: () => values });

const CLAIM = query(
  `UPDATE notifications SET status = 'busy', updated_at = now(), attempts = attempts + 1
   WHERE id = $1 AND (status = 'new' OR ($2 = true AND status = 'busy')) RETURNING id`,
  "1",
  "false",
);

test("the conditions are those of the WHERE clause that name a column", () => {
  expect(readConditions(CLAIM)).toEqual([
    { column: "id", value: "1" },
    { column: "status", value: "new" },
    { column: "status", value: "busy" },
  ]);
});

test("a long query is shown with all of its conditions", () => {
  expect(formatQuery(CLAIM)).toContain("WHERE id = 1 AND (status = 'new' OR (false = true AND status = 'busy'))");
});

test("a null parameter rules out every row, unless another branch may match", () => {
  expect(listNullColumns(query("SELECT * FROM t WHERE id = $1", null))).toEqual(["id"]);
  expect(listNullColumns(query("SELECT * FROM t WHERE $1::int IS NULL OR id = $1", null))).toEqual([]);
});

test("a column that must be null is recognized, so that a draft gives it no link", () => {
  expect(listUnsetColumns(query('SELECT * FROM t WHERE "closedBy" IS NULL AND owner IS NOT NULL'))).toEqual([
    "closedBy",
  ]);
});

test.each([
  ["schema.sql", {}, "save it as seed.sql, and add another option --postgres seed.sql"],
  ["schema.sql", { "seed.sql": "" }, "save it as seed-2.sql, and add another option --postgres seed-2.sql"],
  ["npm run migrate && rows.sql", { "rows.sql": "INSERT INTO t VALUES (1);" }, "append it to rows.sql"],
])("with --postgres '%s' and the files %j, the advice overwrites nothing", (setup, files, advice) => {
  const cwd = project({ "schema.sql": "CREATE TABLE t (id int); INSERT INTO t VALUES (0);", ...files });
  expect(adviseOnSaving(findSeedFile(setup, cwd), "it")).toBe(advice);
});
