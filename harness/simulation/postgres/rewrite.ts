import { COMMENT, QUOTED_NAME, STRING } from "./sql-text.ts";
import { ANY_TIMEOUT } from "./timeouts.ts";

const TIME_TYPE = String.raw`(?:timestamp(?:tz)?|date|time(?:tz)?)\b`;
const MAY_BE_REAL = /current_|localtime|_timeout|'(now|today|tomorrow|yesterday)/i;
const REAL = new RegExp(
  [
    // TypeORM writes defaults such as CURRENT_DATE in this form.
    String.raw`(?<lateNow>\('now'::text\)(?=::${TIME_TYPE}))`,
    String.raw`(?<=\b${TIME_TYPE}\s+|time zone\s+)'(?<typed>now|today|tomorrow|yesterday)'`,
    String.raw`'(?<cast>now|today|tomorrow|yesterday)(?:\(\))?'(?=\s*::\s*${TIME_TYPE})`,
    `(?<string>${STRING})`,
    String.raw`(?<=\b(?:set|reset|show|local|session)\s+)"?(?<timeout>${ANY_TIMEOUT})\b"?`,
    `${COMMENT}|${QUOTED_NAME}`,
    String.raw`(?<!\.|\bas\s+)\b(?<keyword>current_(?:timestamp|date|time)|localtime(?:stamp)?)\b(?<open>\s*\()?`,
  ].join("|"),
  "gi",
);
const BEFORE_A_BODY = /\b(as|do|do\s+language\s+\w+)\s*$/i;
const DAYS: Readonly<Record<string, number>> = { yesterday: -1, today: 0, tomorrow: 1 };

export interface RewriteContext {
  /** The start of the transaction, as SQL takes it. */
  now(): string;
  refuse(what: string): void;
}

/** Replaces what would tell the real time and is no function, so that the database cannot replace it itself. */
export function rewriteForVirtualTime(sql: string, context: RewriteContext, isBody = false): string {
  if (!MAY_BE_REAL.test(sql)) return sql;
  return sql.replace(REAL, (whole: string, ...rest: unknown[]) => {
    const { lateNow, typed, cast, string, tag, timeout, keyword, open } = rest.at(-1) as Partial<
      Record<string, string>
    >;
    const offset = rest.at(-3) as number;
    if (lateNow) return "now()";
    if (keyword) return `"${keyword.toLowerCase()}"${open ?? "()"}`;
    if (timeout && isBody) context.refuse(`SET ${timeout} within a function or a DO. Call set_config there`);
    if (timeout) return `holdfast.${timeout}`;
    const word = (typed ?? cast)?.toLowerCase();
    if (word === "now" && !isBody) return `'${context.now()}'`;
    if (word !== undefined && word in DAYS && cast) return `("current_date"() + ${DAYS[word]})`;
    if (word || isNow(string?.slice(1, -1))) context.refuse(describeSpecialTime(whole));
    if (!string || !BEFORE_A_BODY.test(sql.slice(Math.max(0, offset - 40), offset))) return whole;
    const quote = tag ?? "'";
    const body = string.slice(quote.length, -quote.length);
    if (tag) return tag + rewriteForVirtualTime(body, context, true) + tag;
    if (string[0] !== "'") return whole;
    return `'${rewriteForVirtualTime(body.replaceAll("''", "'"), context, true).replaceAll("'", "''")}'`;
  });
}

/** Where a time is expected, the server reads this text as the real time. */
export const isNow = (value: string | null | undefined): boolean => /^now(\(\))?$/i.test(value ?? "");

export const describeSpecialTime = (value: string): string =>
  `the value ${value}, which PostgreSQL reads from the real clock. Write now() or CURRENT_DATE`;
