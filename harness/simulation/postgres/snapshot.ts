// SQL that snapshots a database after the simulation's setup, and restores it after each schedule.
import { SCHEMA_CHANGED_SENTINEL } from "./shadows.ts";

const CATALOGS =
  `attribute attrdef proc constraint trigger type enum rewrite policy extension description sequence statistic inherits
  default_acl largeobject_metadata`.split(/\s+/);

/**
 * A SQL expression that fingerprints the schema. TRUNCATE also updates pg_class, so only some of that catalog's columns
 * are included.
 */
const SCHEMA = `concat_ws(' ',
  ${CATALOGS.map((name) => `(select row(count(*), sum(xmin::text::bigint)) from pg_${name})`).join(", ")},
  (select string_agg(concat(nspname, nspacl), ',' order by oid) from pg_namespace where nspname !~ '^pg_'),
  (select md5(string_agg(row(relname, relnamespace, relowner, relacl, reloptions, relrowsecurity, relforcerowsecurity,
    case relkind when 'm' then relfilenode end)::text, ',' order by oid)) from pg_class where oid >= 16384))`;

/**
 * Defines `holdfast.reset`, which truncates and refills only the tables that a schedule wrote. Writes to an initially
 * empty table are detected by its size. Other tables rely on the statistics counters, which can be flushed on request
 * only since PostgreSQL 15, and which miss a TRUNCATE.
 *
 * TRUNCATE leaves the same pages and statistics each time, so query plans and row order repeat. It checks foreign keys
 * only on tables flagged as having triggers. Clearing that flag briefly avoids truncating the referencing tables too.
 *
 * Existing rows may violate a NOT VALID check constraint, so such a table's checks are disabled while it is refilled.
 */
const RESET = `
create function holdfast.reset(everything boolean = false) returns boolean language plpgsql as $$
declare written regclass[]; flagged oid[]; r record; counts boolean := current_setting('server_version_num')::int >= 150000;
begin
  if pg_sequence_last_value('holdfast.ddl') is not null and not everything then
    if pg_sequence_last_value('holdfast.ddl') >= ${SCHEMA_CHANGED_SENTINEL} then return false; end if;
    if holdfast.describe_schema() <> (select schema from holdfast.kept) then return false; end if;
  end if;
  if pg_relation_size(to_regclass('holdfast.journal')) > 0 then perform holdfast.restore(0, 0); truncate holdfast.journal; end if;
  written := array(select t from holdfast.tables where everything or case when refill is null then pg_relation_size(t) > 0
    else not counts or pg_relation_size(t) = 0
      or pg_stat_get_tuples_inserted(t) + pg_stat_get_tuples_updated(t) + pg_stat_get_tuples_deleted(t) > 0 end);
  if written <> '{}' then
    flagged := array(select t from holdfast.tables where is_referred_to and t = any(written));
    if flagged <> '{}' then update pg_class set relhastriggers = false where oid = any(flagged); end if;
    execute 'truncate only ' || array_to_string(written, ', only ');
    if flagged <> '{}' then update pg_class set relhastriggers = true where oid = any(flagged); end if;
    for r in select t, refill, checks from holdfast.tables where refill is not null and t = any(written) loop
      if r.checks > 0 then update pg_class set relchecks = 0 where oid = r.t; end if;
      execute r.refill;
      if r.checks > 0 then update pg_class set relchecks = r.checks where oid = r.t; end if;
      if counts then perform pg_stat_reset_single_table_counters(r.t); end if;
    end loop;
  end if;
  perform setval(s, coalesce(was, first), was is not null) from holdfast.sequences where pg_sequence_last_value(s) is distinct from was;
  return true;
end $$;`;

export const SNAPSHOT_SQL = `
create table holdfast.tables as
  select oid::regclass t, null::text refill, relhastriggers and oid in (select confrelid from pg_constraint) is_referred_to,
    case when oid in (select conrelid from pg_constraint where contype = 'c' and not convalidated) then relchecks end checks from pg_class
  where relkind = 'r' and relpersistence <> 't' and oid >= 16384 and relnamespace <> 'holdfast'::regnamespace
    and oid not in (select tgrelid from pg_trigger where tgname = 'holdfast_rows') order by oid;
do $$ declare r record; columns text; begin
  for r in select t from holdfast.tables where pg_relation_size(t) > 0 loop
    select string_agg(quote_ident(attname), ',' order by attnum) into columns
      from pg_attribute where attrelid = r.t and attnum > 0 and not attisdropped and attgenerated = '';
    execute format('create table holdfast.t%s as select %s from only %s', r.t::oid, columns, r.t);
    update holdfast.tables set refill =
      format('insert into %s %s overriding system value select * from holdfast.t%s', r.t, '(' || columns || ')', r.t::oid) where t = r.t;
  end loop;
end $$;
select setval('holdfast.ddl', 1, false);
create table holdfast.sequences (s regclass, was bigint, first bigint);
do $$ declare s regclass; begin
  for s in select seqrelid from pg_sequence loop
    execute format('insert into holdfast.sequences select $1, case when is_called then last_value end, last_value from %s', s) using s;
  end loop;
end $$;
create table holdfast.kept (schema text);
create function holdfast.describe_schema() returns text language sql as $$ select ${SCHEMA} $$;
${RESET}
select holdfast.reset(true);
insert into holdfast.kept select holdfast.describe_schema();`;

/**
 * Settings for the connection that resets a database. They disable triggers and foreign keys, and keep its writes out
 * of the statistics.
 */
export const RESET_SESSION_SQL =
  "set session_replication_role = replica; set track_counts = off; set client_min_messages = error; set search_path = public";
