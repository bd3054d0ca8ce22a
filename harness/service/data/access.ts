// Determines which tables, Redis keys and external hosts a command reads and writes. Two requests that share none
// cannot race.
import { exists } from "@ioredis/commands";
import { replaceIdsWithWildcards } from "../../core/words.ts";
import { parseSql } from "../../postgres/parser.ts";
import { findKeys, isWrite as isRedisWrite } from "../../redis/commands.ts";
import type { SeenCommand } from "../../search/strategy.ts";
import type { Catalog } from "./outcome.ts";

/**
 * The resources that a command uses, such as `table:orders`, `key:lock:*` or `host:pay.example`. A bare prefix such as
 * `table:` matches all of its type.
 */
export interface DataAccess {
  reads: string[];
  writes: string[];
  /** Whether the command writes, or makes earlier writes take effect, as COMMIT does. */
  isWrite: boolean;
}

const ANY_TABLE = "table:";
export const ANY_KEY = "key:";
const WRITE_STATEMENTS = new Set(["InsertStmt", "UpdateStmt", "DeleteStmt", "MergeStmt"]);
const ANALYSABLE_STATEMENTS = new Set([
  ...WRITE_STATEMENTS,
  "SelectStmt",
  "TransactionStmt",
  "VariableSetStmt",
  "VariableShowStmt",
]);
const SIDE_EFFECT_FUNCTION = /^(setval|pg_notify)$/;
/** The one name under which all advisory locks are tracked, because their keys are known only at run time. */
const ADVISORY_LOCK_RESOURCE_ID = "lock:advisory";

export function analyzeDataAccess({ at, sql, words }: SeenCommand, catalog: Catalog): DataAccess {
  if (sql !== undefined) return analyzeSqlAccess(sql, catalog);
  if (words) return analyzeRedisAccess(words);
  const [method = "", host] = at.command.split(/[ /]/);
  return makeAccess([`host:${host}`], !/^(GET|HEAD|OPTIONS)$/.test(method));
}

const makeAccess = (subjects: string[], isWrite: boolean): DataAccess => ({
  reads: subjects,
  writes: isWrite ? subjects : [],
  isWrite,
});

function analyzeRedisAccess([word = "", ...args]: readonly string[]): DataAccess {
  const name = word.toLowerCase();
  if (name === "exec") return makeAccess([], true);
  // Assume that scripts, PUBLISH and unknown commands can affect any key.
  if (!exists(name) || /^(eval|fcall|s?publish|flush)/.test(name)) return makeAccess([ANY_KEY], true);
  if (name === "scan" || name === "keys") return makeAccess([ANY_KEY], false);
  const keys = findKeys(name.toUpperCase(), args).map(toKeyId);
  return makeAccess(keys, isRedisWrite(name, args[0]));
}

export const toKeyId = (key: string): string => ANY_KEY + replaceIdsWithWildcards(key);

/** The Redis keys that one command reads and a later command writes. Another request can change them in between. */
export function listReadThenWrittenKeys(commands: readonly SeenCommand[]): string[] {
  const [read, rewritten] = [new Set<string>(), new Set<string>()];
  for (const { reads, isWrite } of commands.flatMap(({ words }) => (words ? analyzeRedisAccess(words) : [])))
    for (const key of reads.filter((subject) => subject !== ANY_KEY)) {
      if (!isWrite) read.add(key);
      else if (read.has(key)) rewritten.add(key);
    }
  return [...rewritten];
}

/**
 * Returns the id under which accesses to a table are tracked, such as `table:orders`. The schema is dropped, because
 * statements may omit it.
 */
export const toTableId = (name: string): string => ANY_TABLE + name.split(".").at(-1);

function analyzeSqlAccess(sql: string, { tables, opaque }: Catalog): DataAccess {
  const statements = parseSql(sql).map(({ node }) => node);
  const access: DataAccess = { reads: [], writes: [], isWrite: false };
  let isOpaque = !statements.every((node) => ANALYSABLE_STATEMENTS.has(Object.keys(node)[0]!));
  const withNames: string[] = [];
  const visit = (node: unknown): void => {
    if (typeof node !== "object" || node === null) return;
    for (const [name, inner] of Object.entries(node)) {
      if (name === "relname") access.reads.push(opaque.includes(inner) ? ANY_TABLE : toTableId(inner));
      if (name === "ctename") withNames.push(toTableId(inner));
      if (name === "TransactionStmt") access.isWrite ||= inner.kind === "TRANS_STMT_COMMIT";
      if (name === "funcname") {
        const called = inner.at(-1).String.sval;
        isOpaque ||= opaque.includes(called) || SIDE_EFFECT_FUNCTION.test(called);
        if (called.includes("advisory")) access.writes.push(ADVISORY_LOCK_RESOURCE_ID);
      }
      if (WRITE_STATEMENTS.has(name)) {
        const { relname } = inner.relation;
        isOpaque ||= opaque.includes(relname);
        access.writes.push(toTableId(relname));
        // Count the tables that this table's foreign keys reference as read, because PostgreSQL checks them on every
        // write.
        access.reads.push(...Object.values(tables[relname]?.links ?? {}).map(({ table }) => toTableId(table)));
      }
      visit(inner);
    }
  };
  visit(statements);
  if (isOpaque) access.writes.push(ANY_TABLE);
  // A WITH query is referred to as a table is.
  const isWithQuery = (id: string) => withNames.includes(id) && !Object.keys(tables).map(toTableId).includes(id);
  return {
    ...access,
    reads: access.reads.filter((id) => !isWithQuery(id)),
    isWrite: access.isWrite || access.writes.length > 0,
  };
}

const matchesResourceId = (subject: string, by: string): boolean =>
  subject === by || ((by === ANY_TABLE || by === ANY_KEY) && subject.startsWith(by));

export const shareAnyResource = (subjects: readonly string[], others: readonly string[]): boolean =>
  subjects.some((subject) =>
    others.some((other) => matchesResourceId(subject, other) || matchesResourceId(other, subject)),
  );

/** Whether either command writes data that the other reads or writes. */
export const hasReadWriteConflict = (first: DataAccess, second: DataAccess): boolean =>
  shareAnyResource(first.writes, [...second.reads, ...second.writes]) || shareAnyResource(second.writes, first.reads);

export const joinAccesses = (accesses: readonly DataAccess[]): DataAccess => ({
  reads: [...new Set(accesses.flatMap(({ reads }) => reads))],
  writes: [...new Set(accesses.flatMap(({ writes }) => writes))],
  isWrite: accesses.some(({ isWrite }) => isWrite),
});

export const LOCKING_READ = /\bFOR\s+(NO\s+KEY\s+UPDATE|UPDATE|(KEY\s+)?SHARE)\b/i;

/**
 * Guesses from a command's text which tables and keys it locks. The result only selects interleavings to try, so a
 * wrong guess just costs an extra run.
 */
export const listLockedData = ({ reads, writes, sql = "" }: DataAccess & Pick<SeenCommand, "sql">): string[] =>
  LOCKING_READ.test(sql) ? [...reads, ...writes] : writes;

export const writesRows = ({ writes }: DataAccess): boolean => shareAnyResource(writes, [ANY_TABLE]);

/** Whether the access writes anything other than the ignored tables. */
export const writesUnignoredData = ({ writes }: DataAccess, ignoredTables: readonly string[]): boolean =>
  writes.some((subject) => !ignoredTables.some((table) => toTableId(table) === subject));

/**
 * Finds the command that completes a request's work: its last write outside the ignored tables, or the COMMIT of that
 * write.
 */
export function findLastWriteOrCommit<Write extends DataAccess & Pick<SeenCommand, "isInTransaction">>(
  commands: readonly Write[],
  ignoredTables: readonly string[],
): Write | undefined {
  const isEffect = (command: Write) => writesUnignoredData(command, ignoredTables);
  // Search for the COMMIT from the transaction's last write. It need not be the next command, because a Redis write
  // such as an unlock may come between.
  const lastInTransaction = commands.findLastIndex((command) => command.isInTransaction && isEffect(command));
  const commit =
    lastInTransaction < 0 ? undefined : commands.slice(lastInTransaction).find(({ writes }) => writes.length === 0);
  return commands.findLast((command) => command === commit || isEffect(command));
}
