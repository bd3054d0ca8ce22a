import { existsSync, readdirSync, statSync } from "node:fs";
import { join } from "node:path";
import { UsageError } from "../../core/errors.ts";
import { readTextFile } from "../../core/text-file.ts";
import { MAIN_DATABASE } from "./address.ts";
import { type Backend, findError } from "./backend.ts";
import { encode, isReady } from "./protocol.ts";
import { COMMENT, findEndOfStatement } from "./sql-text.ts";

const LONGEST_STATEMENT_MS = 600_000;
const BLANK = new RegExp(String.raw`(?:\s|${COMMENT})*`, "y");
/** Files that undo a migration. */
const DOWN = /(^|[/._-])(down|undo)\.sql$/i;
/** The part of a file that undoes its migration, as dbmate, goose and node-pg-migrate mark it. */
const DOWN_PART = /^--\s*(migrate:down|\+goose down|\+migrate down|down migration)\b[\s\S]*/im;

const refuse = (message: string) => new UsageError(`The option postgres: ${message}`, { code: "BAD_SIMULATION" });

/** A folder stands for all SQL files in and below it, in the order of their names. */
function listFiles(path: string): string[] {
  if (/\bpostgres(ql)?:\//.test(path))
    throw refuse(
      "it takes no URL. A simulation never uses a server of yours, because each schedule resets the data. Name SQL files, a function or a command.",
    );
  if (!existsSync(path)) throw refuse(`there is no file ${path}. For a command, write { command: "..." }.`);
  if (!statSync(path).isDirectory()) return [path];
  const names = readdirSync(path, { recursive: true, encoding: "utf8" })
    .filter((name) => /\.sql$/i.test(name) && !DOWN.test(name))
    .sort((a, b) => a.localeCompare(b, "en", { numeric: true }));
  if (names.length === 0) throw refuse(`the folder ${path} has no .sql file.`);
  return names.map((name) => join(path, name));
}

/** Runs files as `psql` does, each statement by itself. They may have `\connect`, and the rows of a COPY as `pg_dump` writes them. */
export async function runSqlFiles(
  paths: readonly string[],
  open: (database: string) => Promise<Backend>,
  rewrite: (sql: string) => string,
): Promise<void> {
  for (const file of paths.flatMap(listFiles)) {
    const text = readTextFile(file).replace(DOWN_PART, "");
    let backend = await open(MAIN_DATABASE);
    try {
      for (const { sql, rows, offset } of readStatements(text)) {
        const fail = (problem: string) => refuse(`${file}:${text.slice(0, offset).split("\n").length}: ${problem}`);
        const database = /^\\c(?:onnect)?\s+"?([^\s";]+)/.exec(sql)?.[1];
        if (database) {
          await backend.close();
          backend = await open(database).catch((error: Error) => Promise.reject(fail(error.message)));
        } else if (sql[0] !== "\\") {
          const copied = rows === undefined ? [] : [encode("d", Buffer.from(rows)), encode("c")];
          const bytes = Buffer.concat([encode("Q", rewrite(sql)), ...copied]);
          const error = findError(await backend.ask(bytes, isReady, LONGEST_STATEMENT_MS));
          if (error) throw fail(error);
        } else if (!/^\\((un)?restrict|echo|set ON_ERROR_STOP)\b/.test(sql))
          throw fail(`${sql.split(/\s/)[0]} is a command of psql. Run this file with { command: "psql -f FILE" }.`);
      }
    } finally {
      await backend.close();
    }
  }
}

function* readStatements(text: string): Generator<{ sql: string; rows?: string | undefined; offset: number }> {
  const findEnd = (mark: string, from: number) => (text.indexOf(mark, from) + 1 || text.length + 1) - 1;
  for (let at = 0; ; ) {
    BLANK.lastIndex = at;
    const offset = at + (BLANK.exec(text)?.[0].length ?? 0);
    if (offset >= text.length) return;
    at = text[offset] === "\\" ? findEnd("\n", offset) : findEndOfStatement(text, offset);
    const sql = text.slice(offset, at);
    let rows: string | undefined;
    if (/^copy\b[^;]*\bfrom\s+stdin\b/i.test(sql)) {
      const end = findEnd("\n\\.", at);
      rows = text.slice(findEnd("\n", at) + 1, end + 1);
      at = end + "\n\\.".length;
    }
    yield { sql, rows, offset };
  }
}
