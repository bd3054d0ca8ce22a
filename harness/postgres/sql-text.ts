// A minimal SQL lexer that separates code from comments and strings. PostgreSQL's parser cannot read `psql` scripts,
// which also contain backslash commands and COPY data.

/** Builds a pattern for a block comment with nested comments up to this depth. */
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

/** How many characters of a statement are scanned. Megabytes of SQL would overflow the regex engine's stack. */
export const READ_CHARACTERS = 100_000;
const WRITE_VERB =
  /\b(?:(?:insert|merge)(?=\s+into\b)|delete(?=\s+from\b)|update(?<!\b(?:for|key)\s+update)(?=\s)|truncate(?=\s)|call(?<=(?:^|;)\s*call)\b)/gi;

/**
 * Lists the verbs by which SQL may change rows, such as `UPDATE`, including those in a WITH clause or a DO block.
 * Writes inside a called function are not detected, because they do not appear in the text.
 */
export function listWriteVerbs(sql: string): string[] {
  const code = sql.slice(0, READ_CHARACTERS).replace(NOT_CODE, (whole) => (whole.startsWith("$") ? whole : " "));
  return (code.match(WRITE_VERB) ?? []).map((verb) => verb.toUpperCase());
}

export const isSqlWrite = (sql: string): boolean => listWriteVerbs(sql).length > 0;

/** The command tag with which PostgreSQL answers a write. It captures the number of rows. */
export const WRITE_TAG = String.raw`(?:INSERT 0|UPDATE|DELETE|MERGE) (\d+)`;

const STRUCTURE = String.raw`${COMMENT}|${QUOTED_NAME}|${STRING}|[();]|\b(?:begin\s+atomic|case|end)\b`;

/** Returns the end offset of the statement that starts at `from`. */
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
