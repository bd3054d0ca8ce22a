import type { ColumnDef } from "libpg-query";
import { applyEdits, type Edit, parseSql, scanSql, type Token } from "../../postgres/parser.ts";
import { quoteString } from "../../postgres/sql-text.ts";
import { findTimeoutInBody, renameTimeouts } from "./timeout-statements.ts";

/** A cheap pre-filter: SQL that does not match has no time keyword or timeout to rewrite, and is not parsed. */
const MAY_BE_REAL = /current_(time|date)|localtime|_timeout|'(now|today|tomorrow|yesterday)/i;
const TIME_TYPE = /^(timestamp(tz)?|date|time(tz)?|zone)$/;
const TIME_KEYWORD = /^(current_(timestamp|date|time)|localtime(stamp)?)$/;
const DAYS: Readonly<Record<string, number>> = { yesterday: -1, today: 0, tomorrow: 1 };

export interface RewriteContext {
  /** Returns the transaction's virtual start time as a SQL timestamp. */
  now(): string;
  refuse(what: string): void;
}

/**
 * Rewrites the SQL keywords, literals and timeout settings that would use the real clock. Functions such as `now()` are
 * replaced inside the database instead.
 */
export function rewriteForVirtualTime(sql: string, context: RewriteContext, isBody = false): string {
  if (!MAY_BE_REAL.test(sql)) return sql;
  const tokens = scanSql(sql);
  const timeout = isBody && findTimeoutInBody(tokens);
  if (timeout) context.refuse(`SET ${timeout} within a function or a DO block. Call set_config there instead`);
  const edits = isBody ? [] : renameTimeouts(sql);
  for (const [index, token] of tokens.entries()) {
    const near: Near = (distance) => tokens[index + distance];
    const edit =
      token.word === ""
        ? (editBody(near, context) ?? editSpecialTime(near, context, { sql, isBody }))
        : editKeyword(near);
    if (edit) edits.push(edit);
  }
  return applyEdits(sql, edits);
}

/** Returns the SQL token at an offset from the current token. */
type Near = (distance: number) => Token | undefined;

const readWords = (near: Near, ...distances: number[]): string => distances.map((at) => near(at)?.word).join(" ");

/** `CURRENT_DATE` becomes a call of the function `"current_date"`. */
function editKeyword(near: Near): Edit | undefined {
  const first = near(0)!;
  const isName = first.isQuoted || /^(as|\.)$/.test(readWords(near, -1));
  if (isName || !TIME_KEYWORD.test(first.word)) return undefined;
  return { first, text: `"${first.word}"${readWords(near, 1) === "(" ? "" : "()"}` };
}

/** Rewrites the SQL inside a string token that is the body of a function or DO block. */
function editBody(near: Near, context: RewriteContext): Edit | undefined {
  const isBody = /^(as|do)$/.test(readWords(near, -1)) || readWords(near, -3, -2) === "do language";
  const first = near(0)!;
  const quote = /^(\$[^$]*\$|')/.exec(first.text)?.[0];
  if (!isBody || !quote) return undefined;
  const body = first.text.slice(quote.length, -quote.length);
  const rewrite = (text: string) => rewriteForVirtualTime(text, context, true);
  return {
    first,
    text: quote === "'" ? quoteString(rewrite(body.replaceAll("''", "'"))) : quote + rewrite(body) + quote,
  };
}

/** Replaces a relative date literal such as `'now'` with virtual time, or reports that it cannot be simulated. */
function editSpecialTime(
  near: Near,
  context: RewriteContext,
  { sql, isBody }: { sql: string; isBody: boolean },
): Edit | undefined {
  const first = near(0)!;
  const word = /^'(now|today|tomorrow|yesterday)(\(\))?'$/i.exec(first.text)?.[1]?.toLowerCase();
  if (word === undefined) return undefined;
  const isTimeAt = (distance: number) => TIME_TYPE.test(readWords(near, distance));
  // TypeORM writes defaults such as CURRENT_DATE as `('now'::text)::date`.
  if (word === "now" && readWords(near, -1, 1, 2, 3, 4) === "( :: text ) ::" && isTimeAt(5))
    return { first, last: near(2), text: "now()" };
  const isCast = readWords(near, 1) === "::" && isTimeAt(2);
  const isTyped = isTimeAt(-1) && readWords(near, -3, -2) !== "at time";
  // PostgreSQL evaluates a column default of 'now' only once, when it creates the column.
  const isDefault = word === "now" && findTimeDefaults(parseSql(sql)).includes(first.start);
  const isTime = isCast || isTyped || isDefault;
  if (word === "now" && isTime && !isBody) return { first, text: `'${context.now()}'` };
  if (word !== "now" && isCast) return { first, text: `("current_date"() + ${DAYS[word]})` };
  if (word === "now" || isTime) context.refuse(describeSpecialTime(first.text));
  return undefined;
}

/**
 * Returns the source offsets of the literal defaults of date and timestamp columns, as in
 * `created_at timestamp default 'now()'`.
 */
function findTimeDefaults(node: unknown): number[] {
  if (typeof node !== "object" || node === null) return [];
  const { ColumnDef: column } = node as { ColumnDef?: ColumnDef };
  if (!column) return Object.values(node).flatMap(findTimeDefaults);
  const { String: type } = (column.typeName?.names?.at(-1) ?? {}) as { String?: { sval: string } };
  if (!/^(timestamp(tz)?|date)$/.test(type?.sval ?? "")) return [];
  const constraints = (column.constraints ?? []) as { Constraint: { raw_expr?: { A_Const?: { location: number } } } }[];
  return constraints.flatMap(({ Constraint }) => Constraint.raw_expr?.A_Const?.location ?? []);
}

export const describeSpecialTime = (value: string): string =>
  `the value ${value}, which PostgreSQL reads from the real clock. Write now() or CURRENT_DATE`;
