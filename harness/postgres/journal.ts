// A journal of changed rows, maintained by triggers. Reading and undoing changes then costs time in proportion to the
// change, not to the tables' size. Each entry adds or removes one row, so the order of concurrent transactions does not
// matter.
//
// A checkpoint moves the committed entries to a second table, under its number. Entries refer to tables by name, so
// they still apply after a table is dropped and recreated.
//
// The parameter `own` is the name prefix of the journal's tables and functions.

/** An SQL condition that matches the user's schemas, but not those of PostgreSQL or Holdfast. */
export const IN_USER_SCHEMA = "nspname !~ '^(pg_|information_schema$|holdfast)'";

/** Fixes the output formats, so that a row has the same text whatever its session's settings. */
export const FIXED_FORMATS = `set timezone = 'GMT' set datestyle = 'ISO, MDY' set intervalstyle = 'postgres' set extra_float_digits = 3
  set bytea_output = 'hex' set search_path = public`;

/** An SQL expression for a table's qualified name, given `pg_class c` and `pg_namespace n`. */
export const TABLE_NAME = "format('%I.%I', n.nspname, c.relname)";

export const USER_TABLES = `pg_class c join pg_namespace n on n.oid = relnamespace where relkind = 'r' and ${IN_USER_SCHEMA}`;

const noteChange = (own: string): string => `
create function ${own}note_change() returns trigger security definer language plpgsql ${FIXED_FORMATS} as $$
declare t text := format('%I.%I', tg_table_schema, tg_table_name);
begin
  if current_setting('holdfast.restoring', true) = 'on' then return null; end if;
  if tg_op = 'TRUNCATE' then
    execute format('insert into ${own}journal select $1, -1, (r.*)::text, row_to_json(r.*)::text from only %s r', t) using t;
  end if;
  if tg_op in ('UPDATE', 'DELETE') then insert into ${own}journal values (t, -1, old::text, row_to_json(old)::text); end if;
  if tg_op in ('UPDATE', 'INSERT') then insert into ${own}journal values (t, 1, new::text, row_to_json(new)::text); end if;
  return null;
end $$;`;

/**
 * Defines the function that adds the journal's triggers to tables. They fire even under
 * `session_replication_role = replica`. With `are_new`, existing rows are journalled as inserted.
 */
const watchTables = (own: string): string => `
create function ${own}watch_tables(least_rows int, are_new boolean) returns void security definer language plpgsql ${FIXED_FORMATS} as $$
declare t text; size int;
begin
  for t in select ${TABLE_NAME} from ${USER_TABLES}
    and (least_rows = 0 or not relispartition) and not exists (select from pg_trigger where tgrelid = c.oid and tgname = 'holdfast_rows')
  loop
    execute format('select count(*) from (select from only %s limit %s) r', t, least_rows) into size;
    continue when size < least_rows;
    if are_new then
      execute format('insert into ${own}journal select $1, 1, (r.*)::text, row_to_json(r.*)::text from only %s r', t) using t;
    end if;
    execute format('create trigger holdfast_rows after insert or update or delete on %s for each row execute function ${own}note_change()', t);
    execute format('create or replace trigger holdfast_truncate before truncate on %s execute function ${own}note_change()', t);
    execute format('alter table %s enable always trigger holdfast_rows, enable always trigger holdfast_truncate', t);
  end loop;
end $$;`;

/**
 * Defines the function that applies journal entries to a table. It parses each row's exact text form, or its JSON if
 * the table's columns have changed.
 */
const applyChanges = (own: string): string => `
create function ${own}apply_changes(t regclass, texts text[], jsons text[], counts bigint[]) returns void language plpgsql as $$
declare columns text; same_row text; changes text;
  listing constant text := 'select %s, sum(n) n from unnest($1, $2, $3) c (x, j, n) group by 1';
begin
  -- Without a primary key, rows are matched by their written columns, because a trigger sees a virtual generated column as null.
  select string_agg(quote_ident(attname), ',' order by attnum),
      format('row(%s)::text = row(%s)::text', string_agg(format('o.%I', attname), ','), string_agg(format('(c.r).%I', attname), ','))
    into columns, same_row
    from pg_attribute where attrelid = t and attnum > 0 and not attisdropped and attgenerated = '';
  select coalesce(string_agg(format('o.%I = (c.r).%1$I', attname), ' and '), same_row) into same_row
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

/**
 * Defines the function that restores a checkpoint, without firing triggers or checking foreign keys. Sequences are not
 * reset, because a reused id could hit a stale entry in the service's cache. If its argument `goes_on` is true, the
 * function skips the tables whose old rows no longer match their schema, and returns their names.
 */
const restore = (own: string): string => `
create function ${own}restore(present int, wanted int, goes_on boolean = false) returns text[] language plpgsql ${FIXED_FORMATS}
  set session_replication_role = replica set holdfast.restoring = 'on' as $$ declare r record; unfit text[] := '{}'; begin
  for r in
    with undone as (delete from ${own}journal returning *),
    entries as (select t, -sign n, row_text, row_json from undone
      union all select t, case when wanted > present then sign else -sign end, row_text, row_json from ${own}checkpoints
      where number > least(present, wanted) and number <= greatest(present, wanted)),
    sums as (select t, row_text, row_json, sum(n) n from entries group by 1, 2, 3 having sum(n) <> 0)
    select t, array_agg(row_text) texts, array_agg(row_json) jsons, array_agg(n) counts from sums group by t
  loop
    continue when to_regclass(r.t) is null;
    begin
      perform ${own}apply_changes(to_regclass(r.t), r.texts, r.jsons, r.counts);
    exception when integrity_constraint_violation or data_exception then
      if not goes_on then raise; end if;
      unfit := unfit || to_regclass(r.t)::text;
    end;
  end loop;
  return unfit;
end $$;`;

const IN_OWN_SCHEMA = "holdfast.";

/** SQL that starts journalling every table with at least `leastRows` rows. */
export const beginJournal = (leastRows: number, own = IN_OWN_SCHEMA): string => `
create schema if not exists ${own.split(".", 1)[0]};
create table ${own}journal (t text, sign int, row_text text, row_json text);
create table ${own}checkpoints (like ${own}journal, number int);
create index on ${own}checkpoints (number);
${noteChange(own)} ${watchTables(own)} ${applyChanges(own)} ${restore(own)}
select ${own}watch_tables(${leastRows}, false);`;

const REPORTED_NAME = "coalesce(coalesce(pg_partition_root(to_regclass(t)), to_regclass(t))::text, t)";

/** `offset 0` keeps the planner from resolving the name once for each row, instead of once for each table. */
const listMatchingTables = (own: string): string =>
  `select t from (select distinct t from ${own}journal offset 0) changed where ${REPORTED_NAME} ~ $1`;

/**
 * SQL that lists the rows added (`n` > 0) or removed (`n` < 0) since the checkpoint, as JSON. A partition's rows are
 * listed under its parent table.
 * @param isFiltered whether only the tables are listed whose names match the regular expression in $1
 */
export const readChanges = (own = IN_OWN_SCHEMA, isFiltered = false): string => `
select ${REPORTED_NAME} as name, row_json as row, sum(sign)::int as n from ${own}journal
  ${isFiltered ? `where t = any(array(${listMatchingTables(own)}))` : ""}
  group by t, row_json having sum(sign) <> 0 order by 1, row_json`;

/**
 * The size from which a simulation journals a table. Smaller tables are copied and refilled, which also reproduces
 * their row order.
 */
export const LARGE_TABLE_ROWS = 1_000;
