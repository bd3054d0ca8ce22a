// Checkpoints for a database that the user's tests also modify. Their fixtures may disable triggers, drop tables or
// empty whole schemas, and the row journal tracks all of that. An independent digest of each table detects any change
// that the journal missed.
import { beginJournal, FIXED_FORMATS, LARGE_TABLE_ROWS, TABLE_NAME, USER_TABLES } from "./journal.ts";

/**
 * The row journal lives in `information_schema`, because test fixtures that empty or drop all tables have to skip that
 * schema.
 */
export const JOURNAL_PREFIX = "information_schema.holdfast_";

/** The digest of a table with more than `LARGE_TABLE_ROWS` rows is only a row count, capped at this value. */
const MAX_COUNTED_ROWS = 100_000;

/**
 * A subquery for the row journal's entries: those since the current checkpoint, and those stored with it or an earlier
 * one. Once a table's initial rows have been copied to checkpoint 0, its entries add up to its current rows.
 */
const ENTRIES = `(select * from ${JOURNAL_PREFIX}journal union all
  select t, sign, row_text, row_json from ${JOURNAL_PREFIX}checkpoints where number <= (select number from ${JOURNAL_PREFIX}present))`;

/**
 * SQL that records a dropped table's rows as deleted in the row journal. DROP fires no row trigger, and an event
 * trigger learns the table's name only after the rows are gone. The first DROP therefore copies every table's initial
 * rows into the journal.
 */
const FOLLOW_DROPS = `
create table ${JOURNAL_PREFIX}copied (t text primary key);
create index on ${JOURNAL_PREFIX}checkpoints (t);
create function ${JOURNAL_PREFIX}before_drop() returns event_trigger security definer language plpgsql ${FIXED_FORMATS} as $$ declare name text; begin
  for name in insert into ${JOURNAL_PREFIX}copied select ${TABLE_NAME} from ${USER_TABLES} on conflict do nothing returning t loop
    execute format('insert into ${JOURNAL_PREFIX}checkpoints select $1, 1, (r.*)::text, row_to_json(r.*)::text, 0 from only %s r
      union all select t, -sign, row_text, row_json, 0 from ${ENTRIES} e where t = $1', name) using name;
  end loop;
end $$;
create function ${JOURNAL_PREFIX}after_drop() returns event_trigger security definer language plpgsql as $$ begin
  insert into ${JOURNAL_PREFIX}journal select t, -sum(sign), row_text, row_json from ${ENTRIES} e
    where t = any(array(select object_identity collate "default" from pg_event_trigger_dropped_objects() where object_type = 'table'))
    group by t, row_text, row_json having sum(sign) <> 0;
end $$;
create event trigger holdfast_before_drop on ddl_command_start when tag in ('DROP TABLE', 'DROP SCHEMA', 'DROP OWNED')
  execute function ${JOURNAL_PREFIX}before_drop();
create event trigger holdfast_after_drop on sql_drop when tag in ('DROP TABLE', 'DROP SCHEMA', 'DROP OWNED')
  execute function ${JOURNAL_PREFIX}after_drop();`;

/**
 * Adds the journal's two triggers to each new table, and restores them after `DISABLE TRIGGER ALL` or `DROP TRIGGER`.
 */
const KEEP_TRIGGERS = `
create function ${JOURNAL_PREFIX}keep_triggers() returns event_trigger security definer language plpgsql as $$ declare r record; begin
  if tg_tag <> 'ALTER TABLE' then perform ${JOURNAL_PREFIX}watch_tables(0, tg_tag <> 'DROP TRIGGER'); end if;
  for r in select tgrelid::regclass t, tgname from pg_trigger where tgname in ('holdfast_rows', 'holdfast_truncate') and tgenabled <> 'A' loop
    execute format('alter table %s enable always trigger %I', r.t, r.tgname);
  end loop;
end $$;
create event trigger holdfast_triggers on ddl_command_end
  when tag in ('CREATE TABLE', 'CREATE TABLE AS', 'SELECT INTO', 'CREATE SCHEMA', 'ALTER TABLE', 'DROP TRIGGER')
  execute function ${JOURNAL_PREFIX}keep_triggers();`;

/**
 * Defines the function that digests each table. It is STABLE, so it sees its caller's snapshot. Trailing nulls are
 * ignored, so adding a column does not change a digest. It does not wait for a locked table, because a test may hold
 * that lock while awaiting a response.
 */
const DIGEST = `
create function ${JOURNAL_PREFIX}digest(skips_changed boolean) returns json stable language plpgsql ${FIXED_FORMATS} set lock_timeout = '50ms' as $$
declare t regclass; name text; size bigint; hash numeric; names text[]; digests text[];
  changed text[] := array(select distinct j.t from ${JOURNAL_PREFIX}journal j where skips_changed);
begin
  for t, name in select c.oid, ${TABLE_NAME} from ${USER_TABLES} loop
    size := 0; hash := null;
    if pg_relation_size(t) > 0 then
      execute format('select count(*), sum(hashtextextended(rtrim(x, '',)''), 0)) from (select (r.*)::text x from only %s r limit %s) r',
        t, ${LARGE_TABLE_ROWS + 1}) into size, hash;
    end if;
    if size > ${LARGE_TABLE_ROWS} then
      execute format('select count(*), null from (select from only %s limit ${MAX_COUNTED_ROWS}) r', t) into size, hash;
    end if;
    names := names || t::text;
    digests := digests || case when name <> all(changed) then concat_ws(' ', size, hash) end;
  end loop;
  return coalesce(json_object(names, digests), '{}');
exception when lock_not_available or undefined_table then return null;
end $$;`;

export const HAS_CHECKPOINTS = `select from pg_class where oid = to_regclass('${JOURNAL_PREFIX}present')`;

export const BEGIN_CHECKPOINTS = `${beginJournal(0, JOURNAL_PREFIX)}
create table ${JOURNAL_PREFIX}present as select 0 as number;
${DIGEST} ${FOLLOW_DROPS} ${KEEP_TRIGGERS}
alter event trigger holdfast_before_drop enable always;
alter event trigger holdfast_after_drop enable always;
alter event trigger holdfast_triggers enable always;`;

/**
 * A digest of each table's rows, by table name. A digest is null if its table was written after the last checkpoint was
 * restored, for example by a background timer.
 */
export type Digest = Readonly<Record<string, string | null>>;

/**
 * SQL that creates checkpoint $1, whose number must exceed all earlier ones. It returns a `digest` of each table's
 * rows, or null if a table was locked or has just been dropped.
 */
export const MAKE_CHECKPOINT = `with entries as (delete from ${JOURNAL_PREFIX}journal returning *),
  moved as (insert into ${JOURNAL_PREFIX}checkpoints select *, $1 from entries), noted as (update ${JOURNAL_PREFIX}present set number = $1)
  select ${JOURNAL_PREFIX}digest(false) as digest`;

/** SQL that restores checkpoint $1. It returns as `unfit` the tables whose old rows no longer match their schema. */
export const RESTORE_CHECKPOINT = `with noted as (update ${JOURNAL_PREFIX}present set number = $1 where number <> $1)
  select ${JOURNAL_PREFIX}restore(number, $1, true) as unfit from ${JOURNAL_PREFIX}present`;

export const READ_DIGEST = `select ${JOURNAL_PREFIX}digest(true) as digest`;

/**
 * SQL that advances each sequence past its column's highest id. Tests may have reset a sequence below the ids of the
 * restored rows.
 */
export const RAISE_SEQUENCES = `do $$ declare r record; begin
  for r in select objid::regclass s, refobjid::regclass t, attname from pg_depend join pg_sequence on seqrelid = objid
    join pg_attribute on (attrelid, attnum) = (refobjid, refobjsubid)
    where classid = 'pg_class'::regclass and seqincrement > 0 and atttypid in (20, 21, 23)
      and refobjid in (select to_regclass(t) from (select distinct t from ${JOURNAL_PREFIX}checkpoints) names)
  loop
    execute format('select setval($1, max(%I)) from %s having max(%1$I) > coalesce(pg_sequence_last_value($1), 0)', r.attname, r.t) using r.s;
  end loop;
end $$`;

const EMPTY = "0";

/**
 * Lists the tables that are missing or differ from a checkpoint. A table created after the checkpoint must be empty.
 */
export const findUnequalTables = (wanted: Digest, present: Digest): string[] =>
  Object.keys({ ...wanted, ...present }).filter(
    (name) => present[name] !== null && present[name] !== (wanted[name] ?? EMPTY),
  );
