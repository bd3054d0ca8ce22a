// As much of the lexical structure of SQL as is needed to tell code from comments and strings. The parser cannot read
// a file for `psql`, which also has commands and rows.

/** A block comment, which may hold others down to this depth. */
const matchBlock = (depth: number): string =>
  String.raw`/\*(?:[^*/]|\*(?!/)|/(?!\*)${depth > 0 ? `|${matchBlock(depth - 1)}` : ""})*\*/`;

export const COMMENT = String.raw`--[^\n]*|${matchBlock(8)}`;
export const QUOTED_NAME = `"[^"]*"`;
export const STRING = String.raw`\b[eE]'(?:[^'\\]|\\[\s\S]|'')*'|'[^']*(?:''[^']*)*'|(?<![\w$])(?<tag>\$(?:[A-Za-z_]\w*)?\$)[\s\S]*?\k<tag>`;

export const quoteString = (text: string): string => `'${text.replaceAll("'", "''")}'`;
export const quoteName = (name: string): string => `"${name.replaceAll('"', '""')}"`;

const NOT_CODE = new RegExp(`(${COMMENT})|${QUOTED_NAME}|${STRING}`, "g");

export const withoutComments = (sql: string): string =>
  sql.replace(NOT_CODE, (whole, comment?: string) => (comment ? " " : whole));

const STRUCTURE = String.raw`${COMMENT}|${QUOTED_NAME}|${STRING}|[();]|\b(?:begin\s+atomic|case|end)\b`;

/** The offset after the statement that begins at this one. */
export function findEndOfStatement(sql: string, from: number): number {
  const tokens = new RegExp(STRUCTURE, "gi");
  tokens.lastIndex = from;
  let depth = 0;
  for (let match = tokens.exec(sql); match; match = tokens.exec(sql)) {
    const [token] = match;
    if (token === ";" && depth <= 0) return tokens.lastIndex;
    if (/^(\(|begin|case)/i.test(token)) depth += 1;
    if (/^(\)|end)/i.test(token)) depth -= 1;
  }
  return sql.length;
}
