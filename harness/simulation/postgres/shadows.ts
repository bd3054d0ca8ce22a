// SQL that replaces PostgreSQL's time and random functions with versions that use virtual time and the seed.
import { ANY_TIMEOUT } from "./timeouts.ts";

/** The file in the data folder from which the running backend reads the virtual time and the simulated process ids. */
export const CLOCK_FILE = "holdfast-clock";

/**
 * The SQLSTATE codes of the notices that Holdfast's SQL functions raise to notify the simulation. They are never
 * forwarded to clients.
 */
export const NOTICES = { refusal: "HF000", timeout: "HF001", cancel: "HF002", terminate: "HF003" } as const;

/**
 * Builds SQL that renames a built-in function to `real_NAME` and defines a substitute, because built-ins cannot be
 * replaced in place. Does nothing if this PostgreSQL version lacks the function.
 */
function shadow(signature: string, returns: string, body: string, traits = "volatile"): string {
  const plain = signature.replace(/ = [^,)]+/g, "");
  const name = /\w+/.exec(signature)![0];
  return `do $do$ begin if to_regprocedure('pg_catalog.${plain}') is not null then
    alter function pg_catalog.${plain} rename to real_${name};
    ${define(signature, returns, body, traits)}
  end if; end $do$;`;
}

const define = (signature: string, returns: string, body: string, traits = "volatile"): string =>
  `create function pg_catalog.${signature} returns ${returns} ${traits} language plpgsql as $$ begin ${body}; end $$;`;

const readClock = (field: number): string => `split_part(pg_read_file('${CLOCK_FILE}'), ' ', ${field})`;
const [TRANSACTION, STATEMENT] = [1, 2].map((field) => `return ${readClock(field)}::timestamptz`) as [string, string];
const READS_CLOCK = "stable security definer";
const ROUNDED = "return to_timestamp(round(extract(epoch from now())::numeric, $1))";
const tell = (code: string, text: string): string => `raise info using errcode = '${code}', message = ${text}`;
const refuse = (what: string): string =>
  `${tell(NOTICES.refusal, `'${what}'`)}; raise feature_not_supported using message = 'A simulation cannot run ${what}'`;

/** SQL for 32 random hex digits. They are deterministic, because `random()` is seeded for each connection. */
const RANDOM_HEX = "md5(random()::text)";
const toUuid = (hex: string, version: number): string =>
  `overlay(overlay(${hex} placing '${version}' from 13) placing '8' from 17)::uuid`;
const UUID_4 = toUuid(RANDOM_HEX, 4);
/**
 * The PL/pgSQL body of a deterministic UUIDv7. As in PostgreSQL, 12 bits hold the fraction of the millisecond. A
 * counter follows, so that ids with the same timestamp ascend.
 */
const uuid7 = (time: string): string => `declare us bigint := extract(epoch from ${time}) * 1e6; begin
  return ${toUuid(
    `lpad(to_hex(us / 1000), 12, '0') || lpad(to_hex(us % 1000 * 4096 / 1000), 4, '0')
    || lpad(to_hex(nextval('holdfast.uuids')), 7, '0') || left(${RANDOM_HEX}, 9)`,
    7,
  )}; end`;

const SLEEPS = ["pg_sleep(float8)", "pg_sleep_for(interval)", "pg_sleep_until(timestamptz)"];
const TRANSACTION_IDS = { txid_current: "bigint", pg_current_xact_id: "xid8" };

/**
 * A clock that advances by 1 µs on each read within a transaction. Statements take no virtual time, but programs often
 * sort rows by `clock_timestamp()`.
 */
const TICKING_CLOCK = `declare next timestamptz := nullif(real_current_setting('holdfast.tick', true), '')::timestamptz + '1 us';
  begin return real_set_config('holdfast.tick', greatest(${readClock(3)}::timestamptz, next)::text, true); end`;

const IS_TIMEOUT = `$1 ~* '^(${ANY_TIMEOUT})$'`;
const SETTING = `case when ${IS_TIMEOUT} then 'holdfast.' || $1 else $1 end`;
/**
 * The PL/pgSQL body that sets a simulated timeout. It briefly assigns the value to the real `lock_timeout`, so that the
 * server validates and normalizes it.
 */
const SET_TIMEOUT = `declare shown text; begin
  if $2 is not null then shown := real_set_config('lock_timeout', $2, true); perform real_set_config('lock_timeout', '0', true); end if;
  ${tell(NOTICES.timeout, "concat_ws(' ', lower($1), coalesce($3, false)::text, coalesce(shown, 'default'))")};
  return real_set_config('holdfast.' || $1, shown, $3); end`;

const readTime = (field: number): string =>
  `timestamptz 'epoch' + split_part(s, ',', ${field})::bigint * interval '1 us'`;
const SESSIONS = define(
  "simulated_sessions()",
  "table (real_pid int, pid int, login timestamptz, began timestamptz, stated timestamptz)",
  `return query select split_part(s, ',', 1)::int, split_part(s, ',', 2)::int, ${[3, 4, 5].map(readTime).join(", ")}
    from unnest(string_to_array(rtrim(${readClock(5)}, ';'), ';')) s`,
  READS_CLOCK,
);
const signal = (code: string): string =>
  `if not exists (select from simulated_sessions() where pid = $1) then return false; end if; ${tell(code, "$1")}; return true`;

/**
 * Builds SQL that replaces a system view with one that shows simulated process ids.
 * @param columns other columns to override, with their SQL expressions
 */
function shadowView(name: string, join: string, columns: Readonly<Record<string, string>> = {}): string {
  const cases = Object.entries({ pid: "coalesce(s.pid, r.pid)", ...columns }).map(
    ([column, value]) => `when '${column}' then '${value}'`,
  );
  return `alter view pg_catalog.${name} rename to real_${name};
  do $do$ begin execute format('create view pg_catalog.${name} as select %s from real_${name} r ${join} simulated_sessions() s on real_pid = r.pid order by s.pid',
    (select string_agg(format('%s as %I', case attname ${cases.join(" ")} else format('r.%I', attname) end, attname), ', ' order by attnum)
      from pg_attribute where attrelid = 'real_${name}'::regclass));
  end $do$;
  grant select on pg_catalog.${name} to public;`;
}

const VIEWS = [
  "set allow_system_table_mods = on;",
  // A left join keeps the locks of prepared transactions, which have no backend process.
  shadowView("pg_locks", "left join"),
  shadowView("pg_stat_activity", "join", {
    backend_start: "login",
    xact_start: "case when xact_start is not null then began end",
    query_start: "stated",
    state_change: "stated",
  }),
];

const BUILT_IN = [
  SESSIONS,
  shadow("now()", "timestamptz", TRANSACTION, READS_CLOCK),
  shadow("transaction_timestamp()", "timestamptz", TRANSACTION, READS_CLOCK),
  shadow("statement_timestamp()", "timestamptz", STATEMENT, READS_CLOCK),
  shadow("clock_timestamp()", "timestamptz", TICKING_CLOCK, "volatile security definer"),
  shadow("pg_backend_pid()", "int", `return ${readClock(4)}`, READS_CLOCK),
  shadow("timeofday()", "text", "return to_char(clock_timestamp(), 'Dy Mon DD HH24:MI:SS.US YYYY TZ')"),
  ...["timestamptz", "timestamp"].map((type) =>
    shadow(`age(${type})`, "interval", `return age(now()::date::${type}, $1)`, "stable"),
  ),
  // Function equivalents of SQL's time keywords. `rewrite.ts` turns each keyword into a call.
  ...Object.entries({
    current_timestamp: "timestamptz",
    localtimestamp: "timestamp",
    current_time: "timetz",
    localtime: "time",
    current_date: "date",
  }).flatMap(([name, type]) => [
    define(`"${name}"()`, type, `return now()::${type}`, "stable"),
    define(`"${name}"(int)`, type, `${ROUNDED}::${type}`, "stable"),
  ]),
  shadow("gen_random_uuid()", "uuid", `return ${UUID_4}`),
  shadow("uuidv4()", "uuid", `return ${UUID_4}`),
  shadow("uuidv7()", "uuid", uuid7("clock_timestamp()"), "volatile security definer"),
  shadow("uuidv7(interval)", "uuid", uuid7("clock_timestamp() + $1"), "volatile security definer"),
  shadow(
    "set_config(text, text, boolean)",
    "text",
    `if not ${IS_TIMEOUT} then return real_set_config($1, $2, $3); end if; ${SET_TIMEOUT}`,
  ),
  shadow("current_setting(text)", "text", `return real_current_setting(${SETTING})`, "stable strict"),
  shadow("current_setting(text, boolean)", "text", `return real_current_setting(${SETTING}, $2)`, "stable strict"),
  shadow("pg_cancel_backend(int)", "boolean", signal(NOTICES.cancel), "strict"),
  shadow("pg_terminate_backend(int, bigint = 0)", "boolean", signal(NOTICES.terminate), "strict"),
  shadow(
    "pg_blocking_pids(int)",
    "int[]",
    `return array(select holder.pid from simulated_sessions() waiter, simulated_sessions() holder
      where waiter.pid = $1 and holder.real_pid = any(real_pg_blocking_pids(waiter.real_pid)) order by 1)`,
    "strict",
  ),
  ...SLEEPS.map((signature) =>
    shadow(
      signature,
      "void",
      refuse(`${/\w+/.exec(signature)![0]}(), which waits in real time. Sleep in your application code instead`),
    ),
  ),
  ...Object.entries(TRANSACTION_IDS).map(([name, type]) =>
    shadow(`${name}()`, type, refuse(`${name}(), whose value differs from one run to the next`)),
  ),
];

/** Deterministic bodies for the uuid-ossp and pgcrypto functions that use the real clock or unseeded randomness. */
const OF_EXTENSIONS: Readonly<Record<string, string>> = {
  uuid_generate_v4: `return ${UUID_4}`,
  uuid_generate_v1: `return ${toUuid(RANDOM_HEX, 1)}`,
  uuid_generate_v1mc: `return ${toUuid(RANDOM_HEX, 1)}`,
  gen_random_uuid: `return ${UUID_4}`,
  gen_random_bytes: `return substr(decode(string_agg(${RANDOM_HEX}, ''), 'hex'), 1, $1) from generate_series(0, $1 / 16)`,
  gen_salt: `declare rounds int := 6; begin ROUNDS
    if $1 = 'md5' then return '$1$' || left(${RANDOM_HEX}, 8); end if;
    if $1 = 'bf' then return '$2a$' || lpad(rounds::text, 2, '0') || '$' || left(${RANDOM_HEX}, 21) || 'e'; end if;
    ${refuse("gen_salt() for other types than bf and md5")}; end`,
  ...Object.fromEntries(
    ["pgp_sym_encrypt", "pgp_sym_encrypt_bytea", "pgp_pub_encrypt", "pgp_pub_encrypt_bytea"].map((name) => [
      name,
      refuse(`${name}(), whose result differs from one run to the next`),
    ]),
  ),
};

const bodies = Object.entries(OF_EXTENSIONS).map(([name, body]) => `('${name}', $body$${body}$body$)`);

/**
 * REFRESH MATERIALIZED VIEW sets the count of DDL statements to this value, because its CONCURRENTLY form leaves no
 * trace in the system catalogs. When the database is reset between schedules, this value means that the schema has
 * changed.
 */
export const SCHEMA_CHANGED_SENTINEL = 1_000_000_000;

/**
 * Defines an event trigger that counts DDL statements, even those within functions, to detect schema changes. After
 * CREATE EXTENSION, it also replaces the extension's nondeterministic functions.
 */
const AFTER_DDL = `
create function holdfast.after_ddl() returns event_trigger security definer language plpgsql as $do$ declare f record; begin
  perform nextval('holdfast.ddl');
  if tg_tag = 'REFRESH MATERIALIZED VIEW' then perform setval('holdfast.ddl', ${SCHEMA_CHANGED_SENTINEL}); end if;
  if tg_tag <> 'CREATE EXTENSION' then return; end if;
  for f in select p.oid, pronamespace, proname, pronargs, body from pg_proc p join (values ${bodies.join(", ")}) v (name, body) on proname = name
    where probin ~ '(uuid-ossp|pgcrypto)$'
  loop
    execute format('create or replace function %s.%I(%s) returns %s strict language plpgsql as %L',
      f.pronamespace::regnamespace, f.proname, pg_get_function_arguments(f.oid), pg_get_function_result(f.oid),
      'begin ' || replace(f.body, 'ROUNDS', case f.pronargs when 2 then 'rounds := $2;' else '' end) || '; end');
  end loop;
end $do$;
create event trigger holdfast on ddl_command_end execute function holdfast.after_ddl();`;

/**
 * The complete SQL that installs the virtual-time functions. It runs once in each template database, so that every
 * database inherits them.
 */
export const VIRTUAL_TIME_SQL = [
  "create schema holdfast; create sequence holdfast.ddl; create sequence holdfast.uuids;",
  ...BUILT_IN,
  ...VIEWS,
  AFTER_DDL,
].join("\n");
