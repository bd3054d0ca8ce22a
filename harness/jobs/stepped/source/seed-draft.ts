// Drafts the SQL that gives each job the row that a query asks for.
import pg from "pg";
import type { JournaledDatabase } from "../../../service/data/journaled-database.ts";
import { makeJobUuid } from "../../../service/load.ts";
import { CRASH_IDS, REDELIVERED_ID } from "../../../service/plan.ts";
import { type Condition, type JobQuery, listQueriedTables, listUnsetColumns, readConditions } from "./job-query.ts";

type Database = Pick<JournaledDatabase, "select">;

interface Column {
  /** The table's name as PostgreSQL writes it. */
  table: string;
  name: string;
  type: string;
  /** PostgreSQL's letter for a group of types, such as N for numbers. */
  category: string;
  isRequired: boolean;
  /** Whether the column is the primary key, or a part of it. */
  isKey: boolean;
  defaultSql: string | null;
  /** The first value that the column's enum or CHECK constraint lists. */
  firstLabel: string | null;
  parentTable: string | null;
  parentColumn: string | null;
}

/** A column, and the SQL expression of its value for the job's number `n`. */
interface Cell {
  column: Column;
  value: string;
}

export interface SeedDraft {
  /** True if the row exists, but does not meet all of the query's conditions. */
  hasRow: boolean;
  lines: string[];
}

const LIST_COLUMNS = `select attrelid::regclass::text as "table", attname as name,
    format_type(atttypid, null) as type, typcategory as category,
    attnotnull and not atthasdef and attidentity = '' as "isRequired",
    exists (select from pg_index where indrelid = attrelid and indisprimary and attnum = any(indkey)) as "isKey",
    (select pg_get_expr(adbin, adrelid) from pg_attrdef where adrelid = attrelid and adnum = attnum) as "defaultSql",
    coalesce(
      (select enumlabel::text from pg_enum where enumtypid = atttypid order by enumsortorder limit 1),
      (select min(substring(pg_get_constraintdef(own.oid) from $$ = (?:ANY [(]+ARRAY[[][(]*)?'([^']*)'$$))
        from pg_constraint own where own.conrelid = attrelid and own.contype = 'c' and own.conkey = array[attnum])
    ) as "firstLabel",
    confrelid::regclass::text as "parentTable",
    (select attname from pg_attribute where attrelid = confrelid and attnum = confkey[1]) as "parentColumn"
  from pg_attribute join pg_type on pg_type.oid = atttypid
    left join pg_constraint on conrelid = attrelid and contype = 'f' and conkey = array[attnum]
  where attrelid = to_regclass($1) and attnum > 0 and not attisdropped order by attnum`;

export const PLACEHOLDERS_COMMENT = "-- Replace these placeholders if the job needs real values:";
const EACH_JOB = `generate_series(1, ${Math.max(...CRASH_IDS.batch)}) n`;
/** `makeJobUuid` in SQL, for the job's number `n`. */
const JOB_UUID = "to_char(n, 'FM00000000') || '-0000-4000-8000-' || to_char(n, 'FM000000000000')";
const MAX_PARENT_DEPTH = 3;
/** In a large schema, the optional links of more distant rows would reach most tables. */
const MAX_OPTIONAL_LINK_DEPTH = 1;
/** Matches the columns whose values only the program can make. */
const ENCRYPTED = /encrypted|cipher/i;

/** A value for each job `n`, which equals `seen` for the first job. */
function generalize(seen: string, { type, category }: Column): string {
  if (seen === makeJobUuid(REDELIVERED_ID) || (seen === String(REDELIVERED_ID) && type === "uuid"))
    return `(${JOB_UUID})::${type}`;
  if (seen === String(REDELIVERED_ID) && category === "N") return "n";
  const [before, after, more] = seen.split(String(REDELIVERED_ID));
  if (after === undefined || more !== undefined || category !== "S") return `${pg.escapeLiteral(seen)}::${type}`;
  return [before && pg.escapeLiteral(before), "n::text", after && pg.escapeLiteral(after)].filter(Boolean).join(" || ");
}

function makeSample({ name, type, category, firstLabel, parentTable }: Column): string {
  if (type === "uuid") return `(${JOB_UUID})::uuid`;
  if (firstLabel !== null) return `${pg.escapeLiteral(firstLabel)}::${type}`;
  const isOwnText = category === "S" && parentTable === null;
  if (isOwnText && /mail|recipient/i.test(name)) return "'user' || n || '@example.com'";
  if (isOwnText && /url|endpoint/i.test(name)) return "'https://example.com/' || n";
  return { S: "n::text", N: "n", B: "true", D: "now()" }[category] ?? `'{}'::${type}`;
}

const quoteName = (name: string): string => (/^[a-z]+(_[a-z]+)+$|^id$/.test(name) ? name : pg.escapeIdentifier(name));
const formatCell = ({ column, value }: Cell): string => `${quoteName(column.name)} = ${value}`;
const identifiesRow = ({ isKey, parentTable }: Column): boolean => isKey || parentTable !== null;

/** Of several values that a query accepts, a new row has the column's default. The others tend to be for retries. */
function chooseCell(column: Column, conditions: readonly Condition[]): Cell | [] {
  const values = conditions.flatMap((one) => (one.column === column.name && one.value !== null ? one.value : []));
  const usual = column.defaultSql?.replace(/^'(.*)'::.*$/, "$1");
  const seen = values.find((value) => value === usual) ?? values[0];
  return seen === undefined ? [] : { column, value: generalize(seen, column) };
}

/** Whether each of the jobs has a row with these values. */
async function hasRows(database: Database, cells: readonly Cell[], jobs: string): Promise<boolean> {
  const names = cells.map(({ column }) => quoteName(column.name));
  const wanted = `select ${cells.map(({ value }) => value)} from ${jobs}`;
  const query = `${wanted} except select ${names} from ${cells[0]!.column.table}`;
  // A type such as json cannot be compared.
  return await database.select(query, []).then(
    (missing) => missing.length === 0,
    () => false,
  );
}

const hasFirstRow = (database: Database, cells: readonly Cell[]): Promise<boolean> =>
  hasRows(database, cells, `(values (${REDELIVERED_ID})) job (n)`);

function formatInsert(cells: readonly Cell[], given: readonly Cell[]): string {
  const samples = cells.flatMap((cell) => (given.includes(cell) || identifiesRow(cell.column) ? [] : cell.column.name));
  const names = cells.map(({ column }) => quoteName(column.name)).join(", ");
  const rows = `SELECT ${cells.map(({ value }) => value).join(", ")} FROM ${EACH_JOB}`;
  return [
    ...(samples.length > 0 ? [`${PLACEHOLDERS_COMMENT} ${samples.join(", ")}.`] : []),
    ...samples
      .filter((name) => ENCRYPTED.test(name))
      .map((name) => `-- Replace the value of ${name} with one that your program can decrypt.`),
    `INSERT INTO ${cells[0]!.column.table} (${names}) OVERRIDING SYSTEM VALUE ${rows} ON CONFLICT DO NOTHING;`,
  ].join("\n");
}

/**
 * Drafts the INSERT of a table's rows, after those of the rows that they refer to. Undefined if the rows need one of
 * the children that wait for them.
 */
async function draftInserts(
  database: Database,
  columns: readonly Column[],
  given: readonly Cell[],
  children: readonly string[] = [],
): Promise<string[] | undefined> {
  const [cells, inserts]: [Cell[], string[]] = [[], []];
  const mayLink = ({ parentTable, table, defaultSql }: Column) =>
    parentTable !== null && parentTable !== table && defaultSql === null && children.length <= MAX_OPTIONAL_LINK_DEPTH;
  for (const column of columns) {
    const chosen = given.find((cell) => cell.column === column);
    const isNeeded = chosen !== undefined || column.isRequired;
    if (!isNeeded && !mayLink(column)) continue;
    const cell = chosen ?? { column, value: makeSample(column) };
    const ofParent = await draftParent(database, cell, children);
    if (!ofParent && isNeeded) return undefined;
    if (!ofParent) continue;
    cells.push(cell);
    inserts.push(...ofParent);
  }
  return cells.length > 0 ? [...inserts, formatInsert(cells, given)] : [];
}

/** Drafts the rows that a cell refers to, unless they exist. */
async function draftParent(
  database: Database,
  { column: { table, parentTable, parentColumn }, value }: Cell,
  children: readonly string[],
): Promise<string[] | undefined> {
  if (parentTable === null || parentTable === table || children.length >= MAX_PARENT_DEPTH) return [];
  const columns = await database.select<Column>(LIST_COLUMNS, [parentTable]);
  const key = [{ column: columns.find(({ name }) => name === parentColumn)!, value }];
  if (await hasRows(database, key, EACH_JOB)) return [];
  return children.includes(parentTable) ? undefined : await draftInserts(database, columns, key, [...children, table]);
}

/** An INSERT would conflict with an existing row, and change nothing. */
async function draftUpdate(database: Database, identity: readonly Cell[], given: readonly Cell[]): Promise<string[]> {
  const unmet: Cell[] = [];
  for (const cell of given) if (!(await hasFirstRow(database, [...identity, cell]))) unmet.push(cell);
  if (unmet.length === 0) return [];
  const [changes, where] = [unmet.map(formatCell).join(", "), identity.map(formatCell).join(" AND ")];
  return [`UPDATE ${unmet[0]!.column.table} SET ${changes} FROM ${EACH_JOB} WHERE ${where};`];
}

/**
 * Drafts what the database lacks for a query, in the first of its tables that has a column of the conditions. Undefined
 * if the database does not have that table.
 */
export async function draftSeed(database: Database, query: JobQuery): Promise<SeedDraft | undefined> {
  const [tables, conditions, unset] = [listQueriedTables(query), readConditions(query), listUnsetColumns(query)];
  const candidates = await Array.fromAsync(tables, (table) => database.select<Column>(LIST_COLUMNS, [table]));
  const choose = (columns: readonly Column[]) => columns.flatMap((column) => chooseCell(column, conditions));
  const columns = candidates.find((one) => choose(one).length > 0) ?? candidates[0] ?? [];
  if (columns.length === 0) return undefined;
  const given = choose(columns);
  const keys = given.filter(({ column }) => column.isKey);
  const links = given.filter(({ column }) => column.parentTable !== null);
  const identity = [keys, links, given].find((cells) => cells.length > 0);
  if (identity && (await hasFirstRow(database, identity)))
    return { hasRow: true, lines: await draftUpdate(database, identity, given) };
  const fillable = columns.filter(({ name, isRequired }) => isRequired || !unset.includes(name));
  const inserts = new Set(await draftInserts(database, fillable, given));
  return { hasRow: false, lines: [...inserts].flatMap((insert) => insert.split("\n")) };
}
