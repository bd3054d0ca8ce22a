import { existsSync, readdirSync, statSync } from "node:fs";
import { basename, join } from "node:path";
import { UsageError } from "../core/errors.ts";
import { readFileStart, readTextFile } from "../core/text-file.ts";
import { MAIN_DATABASE } from "./address.ts";
import type { Backend } from "./backend.ts";
import { chooseMigrations, listCodeMigrations, removeDownMigration } from "./migration-files.ts";
import { encode, isReady, readField, readType } from "./protocol.ts";
import { COMMENT, findEndOfStatement } from "./sql-text.ts";

const MAX_STATEMENT_MS = 600_000;
const BLANK = new RegExp(String.raw`(?:\s|${COMMENT})*`, "y");
const IS_DUMP = /^-- PostgreSQL database dump\r?$/m;
/** Matches statements about ownership and privileges, which `pg_dump --no-owner --no-privileges` would omit. */
const ABOUT_A_ROLE = /^(GRANT|REVOKE|ALTER DEFAULT PRIVILEGES|SET SESSION AUTHORIZATION|ALTER .* OWNER TO) /s;
const UNDEFINED_OBJECT = "42704";
const MAX_NAMED = 3;

const refuse = (message: string) => new UsageError(`The option postgres: ${message}`, { code: "BAD_SIMULATION" });

/** Collects the files and statements that a setup skipped, grouped by reason. */
class LeftOut {
  private readonly names = new Map<string, Set<string>>();

  add(what: string, name: string): void {
    this.names.getOrInsertComputed(what, () => new Set()).add(name);
  }

  describe(): string[] {
    return [...this.names].map(([what, names]) => {
      const more = names.size > MAX_NAMED ? ` and ${names.size - MAX_NAMED} more` : "";
      return `The PostgreSQL setup skips ${what}: ${[...names].slice(0, MAX_NAMED).join(", ")}${more}.`;
    });
  }
}

/** Expands a path to SQL files: the file itself, or the migrations below a folder. */
function listFiles(path: string, leftOut: LeftOut): string[] {
  if (/\bpostgres(ql)?:\//.test(path))
    throw refuse(
      "it takes no URL. A simulation never uses your own server, because it resets the data for each schedule. Pass SQL files, a function or a command.",
    );
  if (!existsSync(path)) throw refuse(`there is no file ${path}. For a command, write { command: "..." }.`);
  if (!statSync(path).isDirectory()) return [path];
  const all = readdirSync(path, { recursive: true, encoding: "utf8" });
  const { names, undoing, unused } = chooseMigrations(all);
  for (const name of listCodeMigrations(all))
    leftOut.add("migrations that are not SQL (to run them, pass your migration command instead of the folder)", name);
  for (const name of undoing) leftOut.add("files that undo or verify a migration", name);
  for (const name of unused) leftOut.add("files that Flyway would not run on an empty database", name);
  if (names.length === 0) throw refuse(`the folder ${path} has no .sql file.`);
  return names.map((name) => join(path, name));
}

function readSqlFile(file: string, leftOut: LeftOut): { file: string; text: string; dumped: string | undefined } {
  if (isArchive(file))
    throw refuse(`${file} is a pg_dump archive. Convert it to SQL with \`pg_restore -f schema.sql ${file}\`.`);
  const whole = readTextFile(file);
  const text = IS_DUMP.test(whole) ? whole : removeDownMigration(whole);
  if (text !== whole) leftOut.add("the part that undoes a migration, in", basename(file));
  const dumped = IS_DUMP.test(text) ? /^CREATE DATABASE ("[^"]+"|\S+) /m.exec(text)?.[1] : undefined;
  return { file, text, dumped };
}

function isArchive(file: string): boolean {
  return readFileStart(file, 5).toString("latin1") === "PGDMP";
}

/**
 * Retargets a statement from `pg_dump --create` to the DATABASE_URL database. Returns "" if the statement is not
 * needed.
 */
function moveToMainDatabase(sql: string, dumped: string): string {
  if (/^(\\connect|\\encoding|(CREATE|DROP) DATABASE) /.test(sql)) return "";
  return /^(ALTER|COMMENT|GRANT|REVOKE) /.test(sql)
    ? sql.replace(` DATABASE ${dumped} `, ` DATABASE ${MAIN_DATABASE} `)
    : sql;
}

/**
 * Runs SQL files one statement at a time, as `psql` does, including `\connect` and inline COPY data. Returns a message
 * for each kind of skipped content.
 */
export async function runSqlFiles(
  paths: readonly string[],
  open: (database: string) => Promise<Backend>,
  rewrite: (sql: string) => string,
): Promise<string[]> {
  const leftOut = new LeftOut();
  const files = paths.flatMap((path) => listFiles(path, leftOut)).map((file) => readSqlFile(file, leftOut));
  // Load a `pg_dump --create` file into the DATABASE_URL database only if it is the sole file. Other files may refer
  // to the dumped database by name.
  const moved = files.length === 1 && files[0]!.text.match(/^CREATE DATABASE /gm)?.length === 1 && files[0]!.dumped;
  if (moved) leftOut.add("CREATE DATABASE, and loads the dump into the DATABASE_URL database", moved);
  for (const { file, text } of files) {
    const isDump = IS_DUMP.test(text);
    let backend = await open(MAIN_DATABASE);
    try {
      for (const { sql: written, rows, offset } of readStatements(text)) {
        const sql = moved ? moveToMainDatabase(written, moved) : written;
        const fail = (problem: string) => refuse(`${file}:${text.slice(0, offset).split("\n").length}: ${problem}`);
        const database = /^\\c(?:onnect)?\s+"?([^\s";]+)/.exec(sql)?.[1];
        if (database) {
          await backend.close();
          backend = await open(database).catch((error: Error) => Promise.reject(fail(error.message)));
        } else if (sql[0] !== "\\") {
          const copied = rows === undefined ? [] : [encode("d", Buffer.from(rows)), encode("c")];
          const bytes = Buffer.concat([encode("Q", rewrite(sql)), ...copied]);
          const error = (await backend.ask(bytes, isReady, MAX_STATEMENT_MS)).find((one) => readType(one) === "E");
          if (!error) continue;
          const message = readField(error, "M");
          const lacksRole = message.startsWith("role ") && readField(error, "C") === UNDEFINED_OBJECT;
          if (!isDump || !lacksRole || !ABOUT_A_ROLE.test(sql)) throw fail(message);
          leftOut.add("the owners and privileges of roles that do not exist", /".*"/.exec(message)![0]);
        } else if (!/^\\((un)?restrict|echo|set ON_ERROR_STOP)\b/.test(sql))
          throw fail(`${sql.split(/\s/)[0]} is a psql command. Run this file with { command: "psql -f FILE" }.`);
      }
    } finally {
      await backend.close();
    }
  }
  return leftOut.describe();
}

function* readStatements(text: string): Generator<{ sql: string; rows?: string | undefined; offset: number }> {
  const findEnd = (mark: string, from: number) => (text.indexOf(mark, from) + 1 || text.length + 1) - 1;
  for (let at = 0; ;) {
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
