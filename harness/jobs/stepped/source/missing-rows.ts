// Explains a first job that found no row to work on, which is the usual reason why it fails or does nothing, and drafts
// the missing seed.
import pg from "pg";
import { redactAndTruncate, redactSecrets } from "../../../core/secrets.ts";
import type { JournaledDatabase } from "../../../service/data/journaled-database.ts";
import type { Deployment } from "../../../service/host/deployment.ts";
import type { ProxiedCommand } from "../../../service/host/traffic.ts";
import { makeJobUuid } from "../../../service/load.ts";
import { CRASH_IDS, REDELIVERED_ID } from "../../../service/plan.ts";
import { hasRole } from "../../../service/queues/queues.ts";

interface Column {
  name: string;
  type: string;
  /** PostgreSQL's letter for a group of types, such as N for numbers. */
  category: string;
  isRequired: boolean;
  /** The first value that the column's enum or CHECK constraint lists. */
  firstLabel: string | null;
  parentTable: string | null;
  parentColumn: string | null;
}

const LIST_COLUMNS = `select attname as name, format_type(atttypid, null) as type, typcategory as category,
    attnotnull and not atthasdef and attidentity = '' as "isRequired",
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

const TABLE = /^\s*(?:select\b.*?\bfrom|update)\s+((?:"[^"]+"|\w+)(?:\.(?:"[^"]+"|\w+))?)/is;
/** Matches `id = $1`, `"t"."id" IN ($1)` and `state = 'new'`. */
const CONDITION = /"?(\w+)"?\s*(?:=|\bin\s*\()\s*(?:\$(\d+)|'([^']*)'|(\d+))/gi;
const LAST_JOB_ID = Math.max(...CRASH_IDS.batch);
/** `makeJobUuid` in SQL, for the job's number `n`. */
const JOB_UUID = "to_char(n, 'FM00000000') || '-0000-4000-8000-' || to_char(n, 'FM000000000000')";
const MAX_QUERY_LENGTH = 200;
const MAX_PARENT_DEPTH = 3;
/** Matches PostgreSQL's error for a job's number in place of a UUID. */
const NOT_UUID = new RegExp(`invalid input syntax for type uuid: "${REDELIVERED_ID}"`);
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

/**
 * Drafts the INSERTs of a table's rows, after those of the rows that they refer to.
 * @param given the expressions of some columns
 */
async function draftInserts(
  database: JournaledDatabase,
  table: string,
  given: (column: Column) => string | undefined,
  depth = 0,
): Promise<string[]> {
  const columns = await database.select<Column>(LIST_COLUMNS, [table]);
  const values = columns.flatMap((column) => {
    const value = given(column) ?? (column.isRequired ? makeSample(column) : undefined);
    return value === undefined ? [] : { column, value };
  });
  if (values.length === 0) return [];
  const inserts: string[] = [];
  for (const { column, value } of depth < MAX_PARENT_DEPTH ? values : []) {
    const giveKey = ({ name }: Column) => (name === column.parentColumn ? value : undefined);
    if (column.parentTable) inserts.push(...(await draftInserts(database, column.parentTable, giveKey, depth + 1)));
  }
  for (const { column } of values.filter(({ column }) => ENCRYPTED.test(column.name)))
    inserts.push(`-- Replace the value of ${column.name} with one that your program can decrypt.`);
  const names = values.map(({ column }) => quoteName(column.name)).join(", ");
  const rows = `SELECT ${values.map(({ value }) => value).join(", ")} FROM generate_series(1, ${LAST_JOB_ID}) n`;
  return [...inserts, `INSERT INTO ${table} (${names}) OVERRIDING SYSTEM VALUE ${rows} ON CONFLICT DO NOTHING;`];
}

/** The values that a statement's WHERE clause asks for, by column. */
function readConditions({ sql = "", listValues }: ProxiedCommand): Map<string, string | undefined> {
  const parameters = listValues();
  return new Map(
    [...sql.slice(sql.search(/\bwhere\b/i)).matchAll(CONDITION)].map(([, column, number, text, digits]) => [
      column!,
      parameters[Number(number) - 1] ?? text ?? digits,
    ]),
  );
}

const asksForJobId = (query: ProxiedCommand): boolean =>
  [...readConditions(query)].some(
    ([column, value]) =>
      value === makeJobUuid(REDELIVERED_ID) || (value === String(REDELIVERED_ID) && /id$/i.test(column)),
  );

/**
 * The job's last own statement that found no row, or that needed a UUID to look for one. Earlier ones may only have
 * checked that the job is not done yet.
 */
function findEmptyQuery({ traffic }: Deployment): ProxiedCommand | undefined {
  const { commands, entries } = traffic.log;
  return commands.findLast((query) => {
    const { sql = "", kind } = query;
    const [sent] = query.entries;
    const table = TABLE.exec(sql)?.[1]?.replaceAll('"', "");
    if (!sent || !table || hasRole("owns", table)) return false;
    // A query that the job's retries repeat on several workers looks like a poll.
    if (traffic.isBackgroundKind(kind) && !asksForJobId(query)) return false;
    const reply = entries.slice(entries.indexOf(sent)).find((one) => one.kind === "reply" && one.text === sent.text);
    if (NOT_UUID.test(reply?.reply ?? "")) return true;
    return /^select/i.test(sql.trim())
      ? reply?.reply === "no rows"
      : reply?.reply === "UPDATE 0" && /returning/i.test(sql);
  });
}

function adviseOnUuid({ options: { plan }, traffic }: Deployment, error: string): string | undefined {
  if (![error, ...traffic.log.entries.map(({ reply = "" }) => reply)].some((text) => NOT_UUID.test(text)))
    return undefined;
  return `The job needs a UUID as its id. In ${"command" in plan.work ? "--start" : "--data"}, write {uuid} instead of {id}.`;
}

/**
 * Undefined unless a query of the job's last run found nothing, or needed a UUID. A user who lacks both the UUID and
 * the row is told of both, which saves a run.
 * @param error the error with which the job has failed
 */
export async function explainMissingRows(deployment: Deployment, error = ""): Promise<string | undefined> {
  const [query, useUuid] = [findEmptyQuery(deployment), adviseOnUuid(deployment, error)];
  if (!query) return useUuid;
  const [sql, conditions] = [query.sql!, readConditions(query)];
  const give = (column: Column) => {
    const seen = conditions.get(column.name);
    return seen === undefined ? undefined : generalize(seen, column);
  };
  const drafts = await deployment.data.inEachDatabase((database) => draftInserts(database, TABLE.exec(sql)![1]!, give));
  const found = `This query of the job found no row:\n  ${redactAndTruncate(query.entries[0]!.text, MAX_QUERY_LENGTH)}`;
  const inserts = [...new Set(drafts.flat())].map((line) => `\n  ${redactSecrets(line)}`).join("");
  const seed = `If the job needs that row, save ${inserts ? "this draft" : "its INSERT"} as seed.sql, and add a second option --postgres seed.sql.${inserts}`;
  return [useUuid, found, seed].filter(Boolean).join("\n");
}
