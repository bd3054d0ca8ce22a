// Reads from a job's SQL statement which rows it asks for.
import { redactAndTruncate } from "../../../core/secrets.ts";
import { withoutComments } from "../../../postgres/sql-text.ts";
import type { ProxiedCommand } from "../../../service/host/traffic.ts";
import { makeJobUuid } from "../../../service/load.ts";
import { REDELIVERED_ID } from "../../../service/plan.ts";

export type JobQuery = Pick<ProxiedCommand, "sql" | "listValues">;

/** A comparison in a WHERE clause. */
export interface Condition {
  column: string;
  value: string | null;
}

const NAME = String.raw`((?:"[^"]+"|\w+)(?:\.(?:"[^"]+"|\w+))?)`;
const TABLE = new RegExp(String.raw`^\s*(?:select\b.*?\bfrom|update)\s+${NAME}`, "is");
const JOINED_TABLE = new RegExp(String.raw`\bjoin\s+${NAME}`, "gi");
/** Matches `id = $1`, `"t"."id" IN ($1)`, `state = 'new'` and `is_active = true`. */
const CONDITION = /(?<![$\w])"?(\w+)"?\s*(?:=|\bin\s*\()\s*(?:\$(\d+)|'([^']*)'|(\d+|true\b|false\b))/gi;
const MAX_HEAD_LENGTH = 100;
const MAX_CONDITIONS_LENGTH = 400;
const MAX_VALUE_LENGTH = 40;

function splitAtWhere(sql: string): { head: string; where: string } {
  const code = withoutComments(sql);
  const at = code.search(/\bwhere\b/i);
  return at < 0 ? { head: code, where: "" } : { head: code.slice(0, at), where: code.slice(at) };
}

/** The table of a SELECT or UPDATE, followed by those that it joins, as they are written. */
export function listQueriedTables({ sql = "" }: JobQuery): string[] {
  const first = TABLE.exec(sql)?.[1];
  return first === undefined ? [] : [first, ...[...sql.matchAll(JOINED_TABLE)].map(([, name]) => name!)];
}

export function readConditions({ sql = "", listValues }: JobQuery): Condition[] {
  const parameters = listValues();
  return [...splitAtWhere(sql).where.matchAll(CONDITION)].flatMap(([, column, number, text, word]) => {
    const value = number === undefined ? (text ?? word) : parameters[Number(number) - 1];
    return value === undefined ? [] : { column: column!, value };
  });
}

/** The columns that the statement compares with NULL, so that no row can match. With an OR, another branch might. */
export const listNullColumns = (query: JobQuery): string[] =>
  /\bor\b/i.test(splitAtWhere(query.sql ?? "").where)
    ? []
    : readConditions(query).flatMap(({ column, value }) => (value === null ? column : []));

/** The columns that the statement tests with IS NULL. */
export const listUnsetColumns = ({ sql = "" }: JobQuery): string[] =>
  [...splitAtWhere(sql).where.matchAll(/(\w+)"?\s+is\s+null\b/gi)].map(([, column]) => column!);

export const isOnJobId = ({ column, value }: Condition): boolean =>
  value === makeJobUuid(REDELIVERED_ID) || (value === String(REDELIVERED_ID) && /id$/i.test(column));

/** The statement on one line, with its values. A timeline would cut off the conditions, which matter most here. */
export function formatQuery({ sql = "", listValues }: JobQuery): string {
  const parameters = listValues();
  const { head, where } = splitAtWhere(sql);
  const formatValue = (number: string) => redactAndTruncate(parameters[Number(number) - 1] ?? "null", MAX_VALUE_LENGTH);
  const format = (text: string, maxLength: number) => {
    const filled = text.replace(/\$(\d+)/g, (_, number: string) => formatValue(number));
    return redactAndTruncate(filled.replace(/\s+/g, " ").trim(), maxLength);
  };
  const withoutColumns = head.replace(/^\s*(select) (?!\s*\*).*?\s(from)\b/is, "$1 … $2");
  return `${format(withoutColumns, MAX_HEAD_LENGTH)} ${format(where, MAX_CONDITIONS_LENGTH)}`.trim();
}
