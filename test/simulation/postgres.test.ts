// @module-tag long
// @module-tag build

import { describe, expect, test } from "vitest";
import { simulationWith, startSimulation } from "../support/simulations/postgres.ts";
import { project, simulationOf } from "../support/simulations/project.ts";

/** Returns a simulation's output, and asserts that a second run on the same server is identical. */
async function printedBy(options, body, files = {}) {
  const run = await startSimulation({ "a.sim.mjs": simulationWith(options, body), ...files });
  const [first, second] = [await run(), await run()];
  expect({ gap: first.gap, violation: first.violation }).toEqual({});
  expect(second.entries).toEqual(first.entries);
  expect(second.timeline.hashes).toEqual(first.timeline.hashes);
  return first.lines.map((line) => JSON.parse(line));
}

const SHOW_AND_CHANGE = `print(await query("select id, name, at::text from users order by id"));
await query("update users set name = 'changed'; insert into users (name) values ('new')");
print(await query("select max(id) from users"));`;
const USERS = "create table users (id serial primary key, name text, at timestamp(0) default current_timestamp)";
const AT = "2026-01-01 00:00:00";

describe("a simulation's postgres option", () => {
  test("accepts a setup function", async () => {
    const options = `{ postgres: () => query("${USERS}; insert into users (name) values ('ann')") }`;
    expect(await printedBy(options, SHOW_AND_CHANGE)).toEqual([[{ id: 1, name: "ann", at: AT }], [{ max: 2 }]]);
  });

  test("accepts SQL migration files and pg_dump output", async () => {
    const files = {
      "sql/2_users/up.sql": `\ufeff-- it's the table;\r\n${USERS};\r\ncreate index concurrently on users (name);\r\n-- migrate:down\r\ndrop table users;`,
      "sql/2_users/down.sql": "drop table users;",
      "sql/10_rows.sql": `create function one() returns text language plpgsql as $f$ begin return 'a;b'; end $f$;
        insert into users (name) values (one())`,
      "dump.sql": `\\restrict x\nSET statement_timeout = 0;\nSELECT pg_catalog.set_config('search_path', '', false);
COPY public.users (id, name) FROM stdin;\n7\to'neil;\n\\.\n\nSELECT pg_catalog.setval('public.users_id_seq', 7, true);\n`,
    };
    expect(await printedBy('{ postgres: ["./sql", "./dump.sql"] }', SHOW_AND_CHANGE, files)).toEqual([
      [
        { id: 1, name: "a;b", at: AT },
        { id: 7, name: "o'neil;", at: AT },
      ],
      [{ max: 8 }],
    ]);
  });

  test("accepts a dump with CREATE DATABASE, owners and a NOT VALID constraint", async () => {
    const dump = `--\n-- PostgreSQL database dump\n--\nCREATE DATABASE shop WITH TEMPLATE = template0;\nALTER DATABASE shop OWNER TO ann;\n\\connect shop
      ${USERS};\nALTER TABLE users OWNER TO ann; insert into users (name) values ('a');
      alter table users add check (length(name) > 1) not valid;`;
    expect(await printedBy('{ postgres: "./dump.sql" }', SHOW_AND_CHANGE, { "dump.sql": dump })).toEqual([
      [{ id: 1, name: "a", at: AT }],
      [{ max: 2 }],
    ]);
  });

  test("accepts a migration command", async () => {
    const files = {
      "migrate.mjs": `import pg from "pg";
        const wrong = new pg.Client({ password: "guess" }).on("error", () => {});
        const name = await wrong.connect().catch(({ code }) => code);
        const client = new pg.Client(process.env.DATABASE_URL);
        await client.connect();
        await client.query("${USERS}");
        await client.query("insert into users (name) values ($1)", [name]);
        await client.end();`,
    };
    expect(await printedBy('{ postgres: { command: "node migrate.mjs" } }', SHOW_AND_CHANGE, files)).toEqual([
      [{ id: 1, name: "28P01", at: AT }],
      [{ max: 2 }],
    ]);
  });

  test.each([
    ['"./none.sql"', /there is no file .*none\.sql/],
    ['"./bad.sql"', /bad\.sql:3: relation "nothing" does not exist/],
    ['{ command: "echo broken; exit 3" }', /ended with exit code 3:\nbroken/],
    ['{ command: "true" }', /never connected to the private server/],
    ['() => query("select nothing")', /failed: .*column "nothing" does not exist/],
    ['"postgres://me@db.example/shop"', /never uses your own server/],
    ["5", /postgres: expected true, a function/],
  ])("rejects %s with a usage error", async (option, message) => {
    const files = {
      "a.sim.mjs": simulationWith(`{ postgres: ${option} }`, ""),
      "bad.sql": "select 1;\n\ntable nothing",
    };
    const run = await startSimulation(files);
    await expect(run()).rejects.toMatchObject({ exitCode: 64, message: expect.stringMatching(message) });
  });

  test("is suggested when a simulation connects to PostgreSQL without it", async () => {
    const run = await startSimulation({
      "a.sim.mjs": simulationWith("{}", 'await connect("postgres://db.example/shop")'),
    });
    expect((await run()).gap).toMatch(/connects to PostgreSQL at db.example:5432.*\{ postgres: true \}/);
  });

  test("also redirects clients that connect to a Unix socket", async () => {
    const body = 'print(await query("select 1 n", "postgres:///shop?host=/nowhere"))';
    const [served, asked] = await Promise.all(
      ["{ postgres: true }", "{}"].map(async (options) =>
        (await startSimulation({ "a.sim.mjs": simulationWith(options, body) }))(),
      ),
    );
    expect(served.lines).toEqual(['[{"n":1}]']);
    expect(asked.gap).toContain("connects to PostgreSQL at a Unix socket");
  });

  test("works even if the simulation file queries the database while it is imported", async () => {
    const text = simulationWith("{ postgres: true }", "print(early)");
    const run = await startSimulation({
      "a.sim.mjs": text.replace(
        "export default",
        'const early = await query("select 1 n", new URL(process.env.DATABASE_URL).href);\n$&',
      ),
    });
    expect((await run()).lines).toEqual(['[{"n":1}]']);
  });
});

test("a simulation redirects any PostgreSQL URL to its private server, and honours databases and roles that its setup created", async () => {
  const files = {
    "a.sql": `create table t as select 'main' v; create database billing; create role clerk;
      alter role clerk set search_path = books;\n\\connect billing
      create schema books authorization clerk; create table books.t as select 'billing' v; grant all on books.t to clerk`,
  };
  const body = `for (const url of ["me:secret@db.example:6543/shop?sslmode=no-verify", "x@localhost/postgres", "clerk@db/billing"])
    print(await query("update t set v = v || '!' returning v, current_user", "postgres://" + url));`;
  const printed = await printedBy('{ postgres: "./a.sql" }', `process.on("warning", () => {});${body}`, files);
  expect(printed).toEqual([
    [{ v: "main!", current_user: "postgres" }],
    [{ v: "main!!", current_user: "postgres" }],
    [{ v: "billing!", current_user: "clerk" }],
  ]);
});

test("a simulation can connect as a PostgreSQL role without LOGIN, and the role is not altered", async () => {
  const body = `print(await query("select current_user, rolcanlogin from pg_roles where rolname = user", { user: "clerk" }));`;
  expect(await printedBy('{ postgres: "./a.sql" }', body, { "a.sql": "create role clerk" })).toEqual([
    [{ current_user: "clerk", rolcanlogin: false }],
  ]);
});

test("a simulation enforces PostgreSQL's CONNECT privilege and connection limits, counting only the program's open connections", async () => {
  const schema = `create role clerk login connection limit 2; create role guest login; create role porter login;
    revoke connect on database app from public; grant connect on database app to clerk, porter; alter database app connection limit 3`;
  const body = `const logIn = async (user, application_name) => {
      const client = new pg.Client({ user, application_name }).on("error", () => {});
      return await client.connect().then(() => client, ({ code }) => code);
    };
    for (const round of ["first", "second"]) {
      const clients = [];
      for (const user of ["guest", "clerk", "clerk", "clerk", "porter", "porter"]) clients.push(await logIn(user, round));
      print(clients.map((client) => (client.end ? "in" : client)));
      for (const client of clients) await client.end?.();
    }`;
  const expected = ["42501", "in", "in", "53300", "in", "53300"];
  expect(await printedBy('{ postgres: "./a.sql" }', body, { "a.sql": schema })).toEqual([expected, expected]);
});

test("pg_class lists tables in the same order after the database is reset between schedules", async () => {
  // Sorting by xmin gives the order in which the rows were written, which some query plans return if there is no ORDER
  // BY.
  const body = `print(await query("select relname from pg_class where relname in ('one', 'two') order by xmin::text::int, relname"));
    await query("insert into one values (1)");`;
  const files = { "a.sql": "create table one (n int); create table two (n int)" };
  expect(await printedBy('{ postgres: "./a.sql" }', body, files)).toEqual([[{ relname: "one" }, { relname: "two" }]]);
});

describe("the PostgreSQL reset between simulated schedules", () => {
  const SCHEMA = `create table parent (id serial primary key, n int); insert into parent (n) values (1);
    create table child (id int references parent); insert into child values (1);
    create table part (n int) partition by list (n); create table part1 partition of part for values in (1);
    create materialized view seen as select id from parent; create unique index on seen (id);
    create function wipe() returns void language sql as 'truncate child';
    create function grow() returns void language plpgsql as 'begin create table made (); end'`;
  test("undoes a TRUNCATE inside a function", async () => {
    const body = 'print(await query("table child")); await query("select wipe()");';
    expect(await printedBy('{ postgres: "./a.sql" }', body, { "a.sql": SCHEMA })).toEqual([[{ id: 1 }]]);
  });

  const LOOK = `print(await query("select (select json_agg(row(ctid, id, n)) from parent) parent, (select count(*) from child) child, (select count(*) from part) part, (select count(*) from seen) seen, " +
    "to_regclass('made')::text made, current_setting('my.tenant', true) tenant, current_setting('work_mem') memory"));`;

  test.each([
    "update parent set n = 2; insert into part values (1)",
    "begin; insert into parent (n) values (5); rollback; insert into parent (n) values (6)",
    "truncate parent cascade",
    "create type mood as enum ('ok'); create table made (m mood); insert into made values ('ok') returning m, tableoid",
    "select grow()",
    "insert into parent (n) values (5); refresh materialized view concurrently seen",
    "alter table parent rename n to m",
    "set my.tenant = 'a'",
    "create database more",
    "create role visitor; grant select on parent to visitor; alter database app set work_mem = '7MB'",
  ])("undoes %s", async (statement) => {
    const body = `${LOOK} await query(${JSON.stringify(statement)});
      await assert.rejects(query("insert into child values (99)"), { code: "23503" }); await query("select ctid, * from parent");`;
    const [[start]] = await printedBy('{ postgres: "./a.sql" }', body, { "a.sql": SCHEMA });
    const parent = [{ f1: "(0,1)", f2: 1, f3: 1 }];
    expect(start).toEqual({ parent, child: "1", part: "0", seen: "1", made: null, tenant: null, memory: "4MB" });
  });
});

test("in a simulation, PostgreSQL's time functions use virtual time and its random functions are seeded, including in extensions", async () => {
  const files = {
    "a.sql": `create schema ext; create extension "uuid-ossp" schema ext; create extension pgcrypto; create extension citext; create extension pg_trgm;
      create function day() returns date language sql as $$ select current_date $$`,
  };
  const body = `await sim.sleep("90m");
    for (const value of ["current_timestamp(0)", "localtime(0)", "day()", "('now'::text)::date", "'now'::timestamp(0)", "'tomorrow'::date",
      "age('2026-03-27'::timestamp)", "'current_date'", "$$current_date$$", "crypt('a', h) = h from crypt('a', gen_salt('bf', 4)) h", "length(gen_random_bytes(20))"])
      print(Object.values((await query("select " + value, { types: { getTypeParser: () => String } }))[0])[0]);
    await query("select ext.uuid_generate_v4(), ext.uuid_generate_v1(), public.gen_random_uuid(), gen_random_bytes(8), gen_salt('md5'), timeofday()");`;
  expect(await printedBy('{ postgres: "./a.sql", start: "2026-03-29T00:00:00Z" }', body, files)).toEqual([
    "2026-03-29 01:30:00+00",
    "01:30:00",
    "2026-03-29",
    "2026-03-29",
    "2026-03-29 01:30:00",
    "2026-03-30",
    "2 days",
    "current_date",
    "current_date",
    "t",
    "20",
  ]);
});

test("a simulated PostgreSQL session sees its own lock in pg_locks, and keeps its role and settings after DISCARD ALL", async () => {
  const body = `const client = new (await import("pg")).default.Client({ user: "ann", lock_timeout: 5000 });
    await client.connect(); await client.query("discard all"); await client.query("select pg_advisory_lock(1)");
    print((await client.query(\`select current_user, current_setting('lock_timeout'), count(*) from pg_locks
      join pg_stat_activity using (pid) where locktype = 'advisory' and pid = pg_backend_pid()\`)).rows);`;
  expect(await printedBy('{ postgres: () => query("create role ann login") }', body)).toEqual([
    [{ current_user: "ann", current_setting: "5s", count: "1" }],
  ]);
});

test("a simulation leaves 'today' and 'tomorrow' unchanged where SQL expects text", async () => {
  const body = `print(await query({ text: "select upper('today') a, $1::text b", values: ["tomorrow"] }));`;
  expect(await printedBy("{ postgres: true }", body)).toEqual([[{ a: "TODAY", b: "tomorrow" }]]);
});

test("a SQL parameter 'now' becomes the virtual time as a timestamp, and stays unchanged as text", async () => {
  const body = `print(await query({ text: "select $1::text a, $2::int b, $3 = now() c", values: ["now", null, "NOW()"] }));`;
  expect(await printedBy("{ postgres: true }", body)).toEqual([[{ a: "now", b: null, c: true }]]);
});

test("PostgreSQL lock and statement timeouts fire in virtual time, whether set by role, connection or transaction", async () => {
  const files = {
    "a.sql": "create table t (); create role slow login superuser; alter role slow set lock_timeout = '3s'",
  };
  const body = `await (await connect()).query("begin; lock t");
    for (const [config, ...before] of [[{ user: "slow" }], [{ statement_timeout: 2000 }], [{ options: "-c lock_timeout=1min" }],
      [{ user: "slow" }, "begin; set lock_timeout = 1000", "rollback"], [{ user: "slow" }, "set lock_timeout = 1000", "reset lock_timeout"]]) {
      const client = await connect(config);
      for (const text of before) await client.query(text);
      const since = sim.nowMs;
      print([await client.query("table t").catch(({ code }) => code), Math.round((sim.nowMs - since) / 1000)]);
    }
    for (const name of ["cancel", "terminate"]) {
      const client = await connect();
      const waits = client.query("table t").catch(({ code }) => code);
      await query("select pg_" + name + "_backend(" + client.processID + ")");
      print(await waits);
    }`;
  expect(await printedBy('{ postgres: "./a.sql" }', body, files)).toEqual([
    ["55P03", 3],
    ["57014", 2],
    ["55P03", 60],
    ["55P03", 3],
    ["55P03", 3],
    "57014",
    "57P01",
  ]);
});

test("SQL that cannot run in virtual time, such as pg_sleep(), is reported by name", async () => {
  const HOLD =
    'const [a, b, c] = [await connect(), await connect(), await connect()]; await a.query("begin; table t");';
  const cases = [
    ['await query("select pg_sleep(1)")', /pg_sleep\(\), which waits in real time/],
    ['await query("do $$ begin perform txid_current(); exception when others then null; end $$")', /txid_current\(\)/],
    [`await query("select now() > 'now'")`, /the value 'now'/],
    ['await query({ text: "select $1::time", values: ["NOW()"] })', /the value 'NOW\(\)'/],
    ['await query("do $$ begin set lock_timeout = 5; end $$")', /SET lock_timeout within a function/],
    [`await query("select now() > 'today'")`, /the value 'today'/],
    ['await query({ text: "select now() > $1", values: ["Yesterday"] })', /the value 'Yesterday'/],
    ['await query("alter system set work_mem = 9000")', /ALTER SYSTEM/],
    ['await connect({ database: "one" }); await connect({ database: "two" })', /databases one and two/],
    ['await query("create policy p on t using (false)"); await connect({ user: "web" })', /row-level security/],
    [
      `${HOLD} await b.query("set lock_timeout = 5; do $$ begin lock t; exception when lock_not_available then null; end $$")`,
      /a handler of PL\/pgSQL/,
    ],
    [
      `${HOLD} await c.query("select pg_advisory_lock(1)"); b.query("begin; lock t"); await sim.sleep(10);
      c.query("table t"); await sim.sleep(10); await a.query("select pg_advisory_lock(1)")`,
      /reordering its wait queue/,
    ],
  ];
  const body = `await [${cases.map(([code]) => `async () => { ${code} }`)}][new Date().getUTCDate() - 1]();`;
  const run = await startSimulation({
    "a.sim.mjs": simulationWith('{ postgres: "./a.sql" }', body),
    "a.sql": "create table t ()",
  });
  for (const [index, [, message]] of cases.entries())
    expect((await run({ seed: 1, faults: [], startMs: Date.UTC(2026, 0, index + 1) })).gap).toMatch(message);
});

test.each([false, true])(
  "each simulated process gets its own entity classes, even if an ORM loads them by file path (fresh: %s)",
  async (isFresh) => {
    const folder = project({
      "node_modules/typeorm/index.js": `exports.register = (entity) => (globalThis.typeormMetadataArgsStorage ??= []).push(entity);
      exports.load = async (path) => [require(path), await import(path), await Function("return path => import(path)")()("file://" + path)];`,
      "entity.ts":
        'import { register } from "typeorm"; export class Pet { name?: string } export const count = register(Pet);',
      "app.ts": `import { load } from "typeorm"; import { Pet, count } from "./entity";
      console.log(count, ...(await load(__dirname + "/entity.ts")).map((loaded) => loaded.Pet === Pet));`,
      "a.sim.mjs": simulationOf('sim.spawn("./app.ts", { count: 2 }); await sim.run("1s");'),
    });
    const run = await startSimulation(folder);
    expect((await run(undefined, { isFresh })).lines).toEqual(["1 true true true", "1 true true true"]);
  },
);
