// Converts PostgreSQL statements to the same form as Redis requests, so that faults can target both in the same way.
import { listWriteVerbs, quoteString, STRING, WRITE_TAG, withoutComments } from "../../postgres/sql-text.ts";
import { classifyStatement, showStatement } from "../../postgres/statement-log.ts";
import type { AnsweredBatch } from "../../postgres/statement-watch.ts";
import { type Command, kindOf, onlyReads, type Request } from "./redis-commands.ts";

/** An SQL statement as a request: `keys` are tables, and `value` is the row count, or `null` for no rows. */
export interface Statement extends Omit<Request, "atNs" | "worker" | "incarnation"> {
  /** The SQL text, with parameter values filled in. */
  sql: string;
  rows: readonly (readonly string[])[];
  /** False if the statement is in an open transaction, and would be rolled back if its worker died now. */
  isCommitted: boolean;
  /** For a COMMIT: the statements of its transaction that matched rows. */
  parts: readonly Statement[];
}

export type SentStatement = Statement & Request;

export const isStatement = (request: Request): request is SentStatement => "sql" in request;

export const hasMatchedRows = ({ value }: Statement): boolean => typeof value === "number";

export const tablesOf = ({ commands }: Statement): string[] => [...new Set(commands.flatMap(({ keys }) => keys))];

const MAX_SQL_LENGTH = 20_000;
const MAX_TRANSACTION_STATEMENTS = 100;
const SQL_LITERAL = new RegExp(String.raw`${STRING}|(?<![\w$.])\d+\b`, "g");
const CONTROL_STATEMENT =
  /^\s*(BEGIN|START|COMMIT|END|ROLLBACK|SAVEPOINT|RELEASE|SET|SHOW|(UN)?LISTEN|DEALLOCATE)\b[^;]*;?\s*$/i;
const TABLE_NAME_PATTERN = /\b(?:from|into|join|(?<!(?:for|key|do) )update) (?:only )?(?:public\.)?([a-z_][\w.]*)/gi;
/** Matches the name of a common table expression (`WITH name AS`). */
const CTE_NAME = /(\w+) as (?:(?:not )?materialized )?\(/gi;
const NON_TABLE_FROM_PATTERN = /\b(?:extract ?\( ?\S+|distinct) from /gi;
const ROW_COUNT_TAG = new RegExp(`^${WRITE_TAG}`);
/** Matches calls of user-defined SQL functions, which may write even when a SELECT calls them. */
const FUNCTION_CALL = /(?:^ ?call|^ ?select(?!.* from )| from) (?!pg_|now\b|unnest\b|set_config\b)([\w.]+)\(/i;

/**
 * Returns a function that parses one connection's statements. It returns undefined for those that touch no data, such
 * as BEGIN.
 */
export function createStatementReader(): (batch: AnsweredBatch) => Statement | undefined {
  let open: Statement[] = [];
  return (batch) => {
    const statement = readStatement(batch);
    if (statement && hasMatchedRows(statement) && open.length < MAX_TRANSACTION_STATEMENTS) open.push(statement);
    if (batch.isInTransaction) return statement;
    const parts = open;
    open = [];
    const commitsEarlier = batch.tags.includes("COMMIT") && parts.some((part) => part !== statement);
    return (commitsEarlier ? summarizeCommit(parts) : undefined) ?? statement;
  };
}

function readStatement({
  statements,
  tags,
  hasFailed,
  isInTransaction,
  ...batch
}: AnsweredBatch): Statement | undefined {
  const read = statements
    .map(({ sql, values }) => ({ sql: withoutComments(sql.slice(0, MAX_SQL_LENGTH)), values }))
    .filter(({ sql }) => /\w/.test(sql) && !CONTROL_STATEMENT.test(sql));
  if (read.length === 0) return undefined;
  // Drop all-null rows, which an SQL function returns when it finds no job.
  const rows = batch.rows
    .filter((row) => row.some((cell) => cell !== null))
    .map((row) => row.map((cell) => cell ?? ""));
  const changed = tags.map((tag) => Number(ROW_COUNT_TAG.exec(tag)?.[1] ?? tag === "CALL"));
  return {
    commands: read.map(readCommand),
    sql: read.map(inlineParameters).join("; "),
    rows,
    texts: rows.flat(),
    value: hasFailed ? "error" : Math.max(rows.length, ...changed) || "null",
    isCommitted: !isInTransaction,
    parts: [],
  };
}

type ExecutedSql = AnsweredBatch["statements"][number];

const inlineParameters = ({ sql, values }: ExecutedSql): string =>
  sql.replace(/\$(\d+)/g, (_, nth: string) => quoteString(values[Number(nth) - 1]?.slice(0, 100) ?? ""));

function readCommand({ sql, values }: ExecutedSql): Command {
  const code = sql
    .replace(SQL_LITERAL, "?")
    .replaceAll('"', "")
    .replace(/\s+/g, " ")
    .replace(NON_TABLE_FROM_PATTERN, "");
  const literals = (sql.match(SQL_LITERAL) ?? []).map((literal) => literal.replace(/^[eE]?'|'$/g, ""));
  const bound = values.map((value) => value?.slice(0, MAX_SQL_LENGTH) ?? null);
  const [name = "", ...args] = showStatement(sql, bound).split(" ");
  const called = FUNCTION_CALL.exec(code)?.slice(1) ?? [];
  const verbs = listWriteVerbs(code);
  const withoutMove = verbs.length > 0 ? "removes" : "reads";
  return {
    name,
    args,
    kind: classifyStatement(sql),
    keys: [...new Set([...findTables(code), ...called])],
    values: [...bound.filter((value) => value !== null), ...literals],
    does: verbs.some((verb) => verb !== "DELETE" && verb !== "TRUNCATE") || called.length > 0 ? "moves" : withoutMove,
  };
}

function findTables(code: string): string[] {
  const findNames = (pattern: RegExp) => [...code.matchAll(pattern)].map(([, name = ""]) => name);
  const queries = findNames(CTE_NAME);
  return findNames(TABLE_NAME_PATTERN).filter((name) => !queries.includes(name));
}

/** Describes a COMMIT by the writes that it commits. Undefined if there were none. */
function summarizeCommit(parts: readonly Statement[]): Statement | undefined {
  const writes = parts.filter((part) => !onlyReads(part));
  const first = writes[0]?.commands[0];
  if (!first) return undefined;
  const command: Command = {
    name: "COMMIT",
    args: ["of", first.name, ...first.args],
    kind: `COMMIT of ${[...new Set(writes.map(kindOf))].join(", ")}`,
    keys: [...new Set(writes.flatMap(tablesOf))],
    values: [],
    does: first.does === "removes" ? "removes" : "moves",
  };
  const texts = parts.flatMap((part) => part.texts);
  return { commands: [command], sql: "COMMIT", rows: [], texts, value: writes.length, isCommitted: true, parts };
}
