import { expect, test } from "vitest";
import {
  chooseMigrations,
  listCodeMigrations,
  removeDownMigration,
} from "../../../harness/postgres/migration-files.ts";
import { loadSqlParser } from "../../../harness/postgres/parser.ts";
import { findEndOfStatement } from "../../../harness/postgres/sql-text.ts";
import { rewriteForVirtualTime } from "../../../harness/simulation/postgres/rewrite.ts";
import { Timeouts } from "../../../harness/simulation/postgres/timeouts.ts";

await loadSqlParser();
const refuse = (what) => expect.fail(what);
const rewrite = (sql) => rewriteForVirtualTime(sql, { now: () => "T", refuse });

test.each([
  "update jobs set lock_timeout = 30",
  "insert into jobs values (1) on conflict (id) do update set statement_timeout = 1",
  "do $$ begin update jobs set lock_timeout = 1; end $$",
  "select 'set lock_timeout', 1 as current_date /* /* */ current_date */",
  "set statement_timeout = '5 seconds'",
  "no sql_timeout '",
])("rewriting SQL for virtual time leaves %s unchanged", (sql) => {
  expect(rewrite(sql)).toBe(sql);
});

test.each([
  ["select 'é'; SET LOCAL lock_timeout TO 5000", "select 'é'; SET LOCAL holdfast.lock_timeout = '5s'"],
  ["alter role a set lock_timeout = '1.5s'", "alter role a set holdfast.lock_timeout = '1500ms'"],
  ["show lock_timeout", "select current_setting('lock_timeout') as lock_timeout"],
  ["create table é (at timestamp not null default 'now()')", "create table é (at timestamp not null default 'T')"],
  ["alter table t add day date default 'now'", "alter table t add day date default 'T'"],
  ["select CURRENT_DATE, timestamp 'now'", `select "current_date"(), timestamp 'T'`],
])("rewriting SQL for virtual time turns %s into %s", (sql, rewritten) => {
  expect(rewrite(sql)).toBe(rewritten);
});

test("ROLLBACK TO restores the tracked lock_timeout, even in an aborted transaction", () => {
  const timeouts = new Timeouts(() => {});
  timeouts.read("begin; set local lock_timeout = 1; savepoint s; set local lock_timeout = 2", false);
  const inner = timeouts.get("lock_timeout");
  timeouts.read("rollback to s", true);
  expect([inner, timeouts.get("lock_timeout")]).toEqual([2, 1]);
});

test.each([
  [
    ["001.do.sql", "002.do.name.sql"],
    ["001.undo.sql", "002.undo.name.sql"],
  ],
  [["1_users.sql", "2_add_cool_down.sql", "10_more.sql"], []],
  [["1-users-up.sql"], ["1-users-down.sql"]],
  [["V1__a.sql", "V1_1__b.sql", "V2__c.sql", "R__view.sql"], ["U2__c.sql"]],
  [["deploy/a.sql"], ["revert/a.sql", "verify/a.sql"]],
])("the migrations %j run in that order, and the down migrations %j are skipped", (names, undoing) => {
  expect(chooseMigrations([...names, ...undoing].reverse())).toEqual({ names, undoing, unused: [] });
});

test("listCodeMigrations lists JavaScript and TypeScript migrations, and ignores other files", () => {
  const others = ["1_orders.sql", "index.js", "meta/0001_snapshot.json", "2_unique.d.ts", "README.md"];
  expect(listCodeMigrations(["10_more.ts", "2_unique.js", ...others])).toEqual(["2_unique.js", "10_more.ts"]);
});

test("Flyway migrations start at the latest baseline, and include only the callbacks of a successful migrate", () => {
  const names = ["beforeMigrate.sql", "B2__all.sql", "V10__c.sql", "afterMigrate__grants.sql"];
  const unused = ["B1__all.sql", "V1__a.sql", "V2__b.sql", "afterMigrateError.sql", "beforeClean.sql"];
  const chosen = chooseMigrations([...unused, ...names]);
  expect([chosen.names, chosen.unused.sort()]).toEqual([names, unused]);
});

test("node-pg-migrate's Up and Down markers may have trailing text and come in either order", () => {
  const [up, down] = ["-- Up Migration: a\ncreate table a ();\n", "-- Down Migration: a\ndrop table a;\n"];
  expect([removeDownMigration(up + down), removeDownMigration(down + up)]).toEqual([up, `\n\n${up}`]);
});

test("a comment that only resembles a Down Migration marker does not end the up migration", () => {
  const up = "-- Down migration: drop it\r\ncreate table a ();\r\n";
  expect(removeDownMigration(`${up}-- Down Migration\r\ndrop table a;`)).toBe(up);
});

test("a semicolon inside a nested SQL comment does not end the statement", () => {
  const sql = "select /* a /* b */ ; */ 1;";
  expect(findEndOfStatement(`${sql} select 2`, 0)).toBe(sql.length);
});
