// PostgreSQL's own scanner and parser, as WebAssembly.
import type * as PgQuery from "libpg-query";

export interface Token {
  text: string;
  /**
   * The normalized token: a lower-case keyword or name, an unquoted identifier, or an operator. Empty for a string
   * literal.
   */
  word: string;
  isQuoted: boolean;
  /** The token's byte offsets in the SQL text. */
  start: number;
  end: number;
}

export interface Statement {
  node: PgQuery.Node;
  /** The statement's byte offset in the SQL text. */
  start: number;
}

const MAX_CACHED_TEXTS = 5_000;
const MAX_CACHED_LENGTH = 10_000;
let library: typeof PgQuery;

/** Loads the WebAssembly parser, which `scanSql` and `parseSql` need. */
export async function loadSqlParser(): Promise<void> {
  library ??= await import("libpg-query");
  await library.loadModule();
}

/**
 * Caches a parser's results, because programs send the same SQL in every schedule. Invalid SQL gives an empty list, and
 * is left for the server to reject.
 */
function readOnce<Part>(read: (sql: string) => Part[]): (sql: string) => readonly Part[] {
  const known = new Map<string, Part[]>();
  const tryToRead = (sql: string) => {
    try {
      return read(sql);
    } catch (error) {
      if (!library) throw error;
      return [];
    }
  };
  return (sql) => {
    if (known.size >= MAX_CACHED_TEXTS) known.clear();
    return sql.length > MAX_CACHED_LENGTH ? tryToRead(sql) : known.getOrInsertComputed(sql, () => tryToRead(sql));
  };
}

/** The tokens of a text, without its comments. */
export const scanSql = readOnce<Token>((sql) =>
  library
    .scanSync(sql)
    .tokens.filter(({ tokenName }) => !tokenName.endsWith("_COMMENT"))
    .map(({ text, tokenName, start, end }) => {
      const isQuoted = text[0] === '"';
      const word = tokenName === "SCONST" ? "" : isQuoted ? text.slice(1, -1) : text.toLowerCase();
      return { text, word, isQuoted, start, end };
    }),
);

export const parseSql = readOnce<Statement>((sql) =>
  (library.parseSync(sql).stmts ?? []).map(({ stmt, stmt_location: start = 0 }) => ({ node: stmt!, start })),
);

/** Replaces the tokens from `first` to `last` with `text`. */
export interface Edit {
  first: Token;
  last?: Token | undefined;
  text: string;
}

export function applyEdits(sql: string, edits: readonly Edit[]): string {
  if (edits.length === 0) return sql;
  const bytes = Buffer.from(sql);
  let [result, at] = ["", 0];
  for (const { first, last = first, text } of edits.toSorted((a, b) => a.first.start - b.first.start)) {
    result += bytes.toString("utf8", at, first.start) + text;
    at = last.end;
  }
  return result + bytes.toString("utf8", at);
}
