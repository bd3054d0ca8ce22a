import pg from "pg";
import { expect, onTestFinished, test } from "vitest";
import { startSupervisor } from "../../harness/core/supervisor/parent.ts";
import { beginJournal, MAKE_CHECKPOINT, READ_CHANGES, RESTORE_CHECKPOINT } from "../../harness/postgres/journal.ts";
import { postgresSetupSchema } from "../../harness/postgres/setup.ts";
import { startAndSetUp } from "../../harness/postgres/start-plain.ts";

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

test("the journal leads from each state to each other one, exactly", async () => {
  const supervisor = await startSupervisor({ runId: `journal-${process.pid}` });
  const server = await startAndSetUp(postgresSetupSchema.parse(true), import.meta.filename, supervisor);
  const client = new pg.Client({ host: server.folder, port: 5432, user: "postgres", database: "app" });
  onTestFinished(() =>
    client
      .end()
      .then(server.end)
      .then(() => supervisor.close()),
  );
  await client.connect();
  await client.query(`${SCHEMA}; ${beginJournal(0)}`);
  const dump = ['"Odd Name"', "line", "parts"]
    .map((name) => `select (own.*)::text from ${name} own`)
    .join(" union all ");
  const read = async (sql = `${dump} order by 1`) => JSON.stringify((await client.query(sql)).rows);
  const states = [await read()];
  for (const step of STEPS) {
    await client.query(step);
    await client.query(MAKE_CHECKPOINT, [states.push(await read()) - 1]);
  }
  let present = STEPS.length;
  for (const wanted of [0, 4, 1, 1, 5, 2, 3, 0]) {
    await client.query("insert into parts values (3, 3)");
    expect(await read(READ_CHANGES)).toBe('[{"name":"parts","row":{"day":3,"n":3},"n":1}]');
    await client.query(RESTORE_CHECKPOINT, [present, wanted]);
    expect(await read(), `from ${present} to ${wanted}`).toBe(states[wanted]);
    present = wanted;
  }

  await client.query(
    "delete from line; alter table line add more int; create table added (n int); insert into added values (1)",
  );
  await client.query(RESTORE_CHECKPOINT, [0, 0]);
  expect(await read("select (select count(*) from line) lines, count(*) added from added")).toBe(
    '[{"lines":"3","added":"0"}]',
  );
});
