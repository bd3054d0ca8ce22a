// A journal of changed rows, kept by triggers. With it, reading the changes and putting them back cost as much as the change, whatever the
// size of the tables. Each entry adds a row or takes one away, so the order of concurrent transactions does not matter.
//
// A checkpoint moves the committed entries to a second table, under its number.

/** The tables, views and functions of the user, as a condition on their schema. */
export const IN_USER_SCHEMA = "nspname !~ '^(pg_|information_schema$|holdfast)'";

/** The text of a row must mean the same in each session. */
const FIXED_FORMATS = `set timezone = 'GMT' set datestyle = 'ISO, MDY' set intervalstyle = 'postgres' set extra_float_digits = 3
  set bytea_output = 'hex' set search_path = public`;

const NOTE_CHANGE = `
create function holdfast.note_change() returns trigger security definer language plpgsql ${FIXED_FORMATS} as $$ begin
  if current_setting('holdfast.restoring', true) = 'on' then return null; end if;
  if tg_op = 'TRUNCATE' then
    execute format('insert into holdfast.journal select $1, -1, (r.*)::text, row_to_json(r.*)::text from only %s r', tg_relid::regclass) using tg_relid;
  end if;
  if tg_op in ('UPDATE', 'DELETE') then insert into holdfast.journal values (tg_relid, -1, old::text, row_to_json(old)::text); end if;
  if tg_op in ('UPDATE', 'INSERT') then insert into holdfast.journal values (tg_relid, 1, new::text, row_to_json(new)::text); end if;
  return null;
end $$;`;

/** The triggers also fire for a session that has switched triggers off, as some loaders of fixtures do. */
const WATCH_TABLES = `
create function holdfast.watch_tables(least_rows int) returns void security definer language plpgsql as $$ declare t regclass; size int; begin
  for t in select c.oid from pg_class c join pg_namespace n on n.oid = relnamespace where relkind = 'r' and ${IN_USER_SCHEMA}
    and (least_rows = 0 or not relispartition) and not exists (select from pg_trigger where tgrelid = c.oid and tgname = 'holdfast_rows')
  loop
    execute format('select count(*) from (select from only %s limit %s) r', t, least_rows) into size;
    continue when size < least_rows;
    execute format('create trigger holdfast_rows after insert or update or delete on %s for each row execute function holdfast.note_change()', t);
    execute format('create trigger holdfast_truncate before truncate on %s execute function holdfast.note_change()', t);
    execute format('alter table %s enable always trigger holdfast_rows, enable always trigger holdfast_truncate', t);
  end loop;
end $$;`;

/** A row is read from its text, which is exact. If the table has got other columns since, it is read from its JSON. */
const APPLY_CHANGES = `
create function holdfast.apply_changes(t regclass, texts text[], jsons text[], counts bigint[]) returns void language plpgsql as $$
declare columns text; same_row text; changes text;
  listing constant text := 'select %s, sum(n) n from unnest($1, $2, $3) c (x, j, n) group by 1';
begin
  select string_agg(quote_ident(attname), ',' order by attnum) into columns
    from pg_attribute where attrelid = t and attnum > 0 and not attisdropped and attgenerated = '';
  select coalesce(string_agg(format('o.%I = (c.r).%1$I', attname), ' and '), '(o.*)::text = c.r::text') into same_row
    from pg_constraint join pg_attribute on attrelid = conrelid and attnum = any(conkey) where conrelid = t and contype = 'p';
  begin
    execute format('select count(x::%s) from unnest($1) x', (select reltype::regtype from pg_class where oid = t)) using texts;
    changes := format(listing, 'x');
  exception when data_exception then
    changes := format(listing, format('json_populate_record(null::%s, j::json)::text x', (select reltype::regtype from pg_class where oid = t)));
  end;
  changes := format('with c as materialized (select x::%s r, n from (%s) c)', (select reltype::regtype from pg_class where oid = t), changes);
  execute format('%s delete from only %s where ctid = any(array(select found.ctid from c,
    lateral (select o.ctid from only %2$s o where %s limit greatest(0, -c.n)) found))', changes, t, same_row) using texts, jsons, counts;
  execute format('%s insert into %s (%s) overriding system value select %3$s from (select (c.r).* from c, generate_series(1, c.n)) added',
    changes, t, columns) using texts, jsons, counts;
end $$;`;

/** Triggers and foreign keys do not fire. Sequences go on, so that no id returns with another meaning in a cache of the service. */
const RESTORE = `
create function holdfast.restore(present int, wanted int) returns void language plpgsql ${FIXED_FORMATS}
  set session_replication_role = replica set holdfast.restoring = 'on' as $$ declare r record; begin
  for r in
    with undone as (delete from holdfast.journal returning *),
    entries as (select t, -sign n, row_text, row_json from undone
      union all select t, case when wanted > present then sign else -sign end, row_text, row_json from holdfast.checkpoints
      where number > least(present, wanted) and number <= greatest(present, wanted))
    select t, array_agg(row_text) texts, array_agg(row_json) jsons, array_agg(n::bigint) counts from entries join pg_class on oid = t group by t
  loop
    perform holdfast.apply_changes(r.t, r.texts, r.jsons, r.counts);
  end loop;
end $$;`;

/** SQL that begins a journal for each table with at least so many rows. With 0, it also covers the tables that are made later. */
export const beginJournal = (leastRows: number): string => `
create schema if not exists holdfast;
create table holdfast.journal (t oid, sign int, row_text text, row_json text);
create table holdfast.checkpoints (like holdfast.journal, number int);
create index on holdfast.checkpoints (number);
${NOTE_CHANGE} ${WATCH_TABLES} ${APPLY_CHANGES} ${RESTORE}
select holdfast.watch_tables(${leastRows});
${leastRows === 0 ? WATCH_NEW_TABLES : ""}`;

const WATCH_NEW_TABLES = `
create function holdfast.watch_new_tables() returns event_trigger security definer language plpgsql as $$ begin
  perform holdfast.watch_tables(0);
end $$;
create event trigger holdfast_journal on ddl_command_end when tag in ('CREATE TABLE', 'CREATE TABLE AS', 'SELECT INTO')
  execute function holdfast.watch_new_tables();`;

/** Its parameter is the number of the checkpoint. Each must be higher than the last. */
export const MAKE_CHECKPOINT = `with entries as (delete from holdfast.journal returning *)
  insert into holdfast.checkpoints select *, $1 from entries`;

/** Its parameters are the checkpoint on which the present data builds, and the wanted one. */
export const RESTORE_CHECKPOINT = "select holdfast.restore($1, $2)";

/** The rows that came (`n` > 0) or went (`n` < 0) since the checkpoint. The rows of a partition count for its table. */
export const READ_CHANGES = `select coalesce(pg_partition_root(t), t)::regclass::text as name, row_json::json as row, sum(sign)::int as n
  from holdfast.journal group by t, row_json having sum(sign) <> 0 order by 1, row_json`;

/** In virtual time, a smaller table is read whole and filled anew, because that also repeats the order of its rows. */
export const LARGE_TABLE_ROWS = 1_000;
