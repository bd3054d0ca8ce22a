// @module-tag gate
// @module-tag build

import pg from "pg";
import { afterAll, expect, onTestFinished, test } from "vitest";
import { startSupervisor } from "../../harness/core/supervisor/parent.ts";
import { postgresSetupSchema } from "../../harness/postgres/setup.ts";
import { startAndSetUp } from "../../harness/postgres/start-plain.ts";
import { Databases } from "../../harness/service/data/data.ts";
import { JOB_TABLE_NAMES } from "../../harness/service/queues/postgres-jobs.ts";

const SCHEMA = `
create table "Odd Name" (id int generated always as identity primary key, r text unique, n float8, c json, x bytea, t timestamptz, j int[],
  twice float8 generated always as (2 * n) stored);
create table line (parent int references "Odd Name" on delete cascade, o text);
create table parts (day int, n int, primary key (day, n)) partition by range (day);
create table early partition of parts for values from (0) to (10);
create table late partition of parts default;
insert into "Odd Name" (r, n, c, x, t, j) values ('a', 0.1, 'null', '\\x00ff', '2026-02-03 04:05:06.789+07', '[2:3]={1,2}'), ('b', 'NaN', '{ "a" :1}', null, null, null);
insert into line values (1, 'same'), (1, 'same'), (2, null);
insert into parts values (1, 1)`;

const STEPS = [
  `set local datestyle = 'SQL, DMY'; update "Odd Name" set r = r || r, n = n / 3; update "Odd Name" set r = case id when 1 then 'b' else 'a' end`,
  "insert into line values (1, 'same'); update parts set day = 11",
  `delete from "Odd Name" where id = 1`,
  "set local session_replication_role = replica; insert into parts select 2, generate_series(1, 10000)",
  "truncate line, parts",
];

const supervisor = await startSupervisor({ runId: `journal-${process.pid}` });
const server = await startAndSetUp(postgresSetupSchema.parse(true), import.meta.filename, supervisor);
const address = { host: server.folder, port: 5432, user: "postgres" };
afterAll(() => {
  server.end();
  return supervisor.close();
});

async function query(sql, database = "app") {
  const client = new pg.Client({ ...address, database });
  await client.connect();
  return await client.query(sql).finally(() => client.end());
}

async function openData(schema) {
  for (const name of ["app", "other"]) await query(`drop database if exists ${name} with (force)`, "postgres");
  await query("create database app", "postgres");
  await query(schema);
  const data = new Databases({ callBuffer: async () => [] }, { address });
  onTestFinished(() => data.close());
  return data;
}

const RESTORED = { tables: [], databases: [] };
const read = async (sql, database) => JSON.stringify((await query(sql, database)).rows);

test("the PostgreSQL row journal restores the database exactly to any checkpoint, starting from any other", async () => {
  const data = await openData(SCHEMA);
  const dump = `${['"Odd Name"', "line", "parts"].map((name) => `select (own.*)::text from ${name} own`).join(" union all ")} order by 1`;
  const states = [];
  for (const step of ["select", ...STEPS]) {
    await query(step);
    states.push({ checkpoint: await data.makeCheckpoint(), rows: await read(dump) });
  }
  for (const wanted of [0, 4, 1, 1, 5, 2, 3, 0]) {
    await query("insert into parts values (3, 3)");
    expect(await data.readChanges()).toMatchObject({ parts: { rows: [{ day: 3, n: 3 }], before: [] } });
    expect(await data.restore(states[wanted].checkpoint)).toEqual(RESTORED);
    expect(await read(dump), `to ${wanted}`).toBe(states[wanted].rows);
  }

  await query("delete from line; alter table line add more int; create table added as select 1 n");
  expect(await data.restore(states[0].checkpoint)).toEqual(RESTORED);
  expect(await read("select (select count(*) from line) lines, count(*) added from added")).toBe(
    '[{"lines":"3","added":"0"}]',
  );
});

const SHELF = "create table shelf (id serial primary key, jars int not null)";
const fill = (jars, rows = 2) => `insert into shelf (jars) select ${jars} from generate_series(1, ${rows})`;
const EMPTY_ALL_SCHEMAS = `do $$ begin execute (select 'truncate ' || string_agg(format('%I.%I', schemaname, tablename), ',')
  from pg_tables where schemaname not in ('pg_catalog', 'information_schema')); end $$`;

test.each([
  [
    "disable triggers",
    "alter table shelf disable trigger all; delete from shelf; FILL; alter table shelf enable trigger all",
    2,
  ],
  ["drop the table", `drop table shelf; ${SHELF}; FILL`, 2],
  ["drop a large table", `drop table shelf; ${SHELF}; FILL`, 10_000],
  [
    "drop the schema as a replica",
    `set session_replication_role = replica; drop schema public cascade; create schema public; ${SHELF}; FILL`,
    2,
  ],
  [
    "drop all triggers",
    "drop trigger holdfast_rows on shelf; drop trigger holdfast_truncate on shelf; delete from shelf; FILL",
    2,
  ],
  ["empty all schemas", `${EMPTY_ALL_SCHEMAS}; FILL`, 2],
])(
  "restoring a PostgreSQL checkpoint gives the right rows even if the user's test fixtures %s",
  async (_, fixture, rows) => {
    const data = await openData(`${SHELF}; ${fill(0, rows)}`);
    const checkpoints = [await data.makeCheckpoint()];
    for (const jars of [1, 2]) {
      await query(fixture.replace("FILL", fill(jars, rows)));
      checkpoints.push(await data.makeCheckpoint());
    }
    for (const jars of [1, 0, 2]) {
      expect(await data.restore(checkpoints[jars])).toEqual(RESTORED);
      expect(await read("select jars, count(*)::int from shelf group by 1")).toBe(
        JSON.stringify([{ jars, count: rows }]),
      );
      await query(fill(9, 1));
    }
  },
);

const UNSEEN =
  "update pg_trigger set tgenabled = 'D' where tgname = 'holdfast_rows'; update pg_class set relname = relname where relname = 'shelf'";

test.each([
  ["a change that no trigger saw", 2, [UNSEEN, "update shelf set jars = 7"]],
  ["a row that no trigger saw, in a large table", 10_000, [UNSEEN, fill(7, 1)]],
  ["a table that stays dropped", 2, ["drop table shelf"]],
  ["rows that no longer fit", 2, ["delete from shelf; alter table shelf add label text not null"]],
])("restoring a database checkpoint reports the table that it could not restore after %s", async (_, rows, steps) => {
  const data = await openData(`${SHELF}; ${fill(0, rows)}; create table untouched as select 1 n`);
  const checkpoint = await data.makeCheckpoint();
  for (const step of steps) await query(step);
  expect(await data.restore(checkpoint)).toEqual({ tables: ["shelf"], databases: [] });
});

test("checkpoints restore a second database exactly, and report one that was dropped and recreated", async () => {
  const data = await openData("select");
  const makeOther = () => query("create database other", "postgres");
  await makeOther();
  await query("create table sums as select 9007199254740992::numeric as total", "other");
  const checkpoint = await data.makeCheckpoint();
  await query("update sums set total = total + 1", "other");
  expect(await data.readChanges()).toMatchObject({ "other.sums": { rows: [{ total: "9007199254740993" }] } });
  expect(await data.restore(checkpoint)).toEqual(RESTORED);
  expect(await read("table sums", "other")).toBe('[{"total":"9007199254740992"}]');
  await query("drop database other", "postgres").then(makeOther);
  expect(await data.restore(checkpoint)).toEqual({ tables: [], databases: ["other"] });
});

test("a poll for jobs reads the queues' tables and their partitions, but not what a job has written", async () => {
  const data = await openData(`create schema boss; create table boss.job (id int) partition by list (id);
    create table boss.j1 partition of boss.job default;
    create schema "Worker"; create table "Worker"._private_jobs (id int); create table item (id int)`);
  await data.makeCheckpoint();
  await query(
    `insert into boss.job values (1); insert into "Worker"._private_jobs values (2); insert into item values (3)`,
  );
  const { item, ...ofQueues } = await data.readChanges();
  expect([item?.rows, Object.keys(ofQueues).length]).toEqual([[{ id: 3 }], 2]);
  expect(await data.readChanges(JOB_TABLE_NAMES)).toEqual(ofQueues);
});
