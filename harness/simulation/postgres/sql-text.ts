// As much of the lexical structure of SQL as is needed to tell code from comments and strings.

export const COMMENT = String.raw`--[^\n]*|/\*[\s\S]*?\*/`;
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

/** The statements of a text, without comments. */
export function splitStatements(text: string): string[] {
  const sql = withoutComments(text);
  const statements: string[] = [];
  for (let from = 0, to = 0; from < sql.length; from = to) {
    to = findEndOfStatement(sql, from);
    statements.push(sql.slice(from, to).replace(/;$/, "").trim());
  }
  return statements.filter((statement) => statement !== "");
}
