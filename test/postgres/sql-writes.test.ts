import { expect, test } from "vitest";
import { listWriteVerbs } from "../../harness/postgres/sql-text.ts";

test.each([
  ['/* app */ update"orders" set paid = true', ["UPDATE"]],
  ["WITH old AS (DELETE FROM jobs RETURNING *) INSERT\nINTO archive SELECT * FROM old", ["DELETE", "INSERT"]],
  ["DO $$ BEGIN EXECUTE 'TRUNCATE ' || 'jobs'; END $$", ["TRUNCATE"]],
  ["BEGIN; CALL settle()", ["CALL"]],
  ["WITH due AS (SELECT * FROM jobs FOR UPDATE SKIP LOCKED) SELECT * FROM due FOR NO KEY UPDATE NOWAIT", []],
  [`SELECT call, last_update , "update " FROM log WHERE text = 'delete from x' -- insert into`, []],
])("the SQL statement %s contains the write verbs %j", (sql, verbs) => {
  expect(listWriteVerbs(sql)).toEqual(verbs);
});
