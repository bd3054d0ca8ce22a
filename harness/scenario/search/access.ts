// Says which tables, keys and hosts a command reads and writes. Two actions with nothing in common cannot race.
import { exists, hasFlag } from "@ioredis/commands";
import { withoutIds } from "../../core/words.ts";
import { parseSql } from "../../postgres/parser.ts";
import { findKeys } from "../../redis/commands.ts";
import type { SeenCommand } from "../../search/strategy.ts";
import type { Catalog } from "../outcome.ts";

/** The resources that a command uses, such as `table:orders`, `key:lock:*` or `host:pay.example`. A bare prefix such as `table:` matches all of its type. */
export interface Access {
  reads: string[];
  writes: string[];
  /** True also for a command that makes writes take effect, such as COMMIT. */
  isWrite: boolean;
}

const ANY_TABLE = "table:";
export const ANY_KEY = "key:";
const WRITES_ROWS = new Set(["InsertStmt", "UpdateStmt", "DeleteStmt", "MergeStmt"]);
const ANALYSABLE_STATEMENTS = new Set([
  ...WRITES_ROWS,
  "SelectStmt",
  "TransactionStmt",
  "VariableSetStmt",
  "VariableShowStmt",
]);
const CHANGES_SHARED_STATE = /^(setval|pg_notify)$/;
/** All advisory locks count as one resource, because their keys are run-time values. */
const ADVISORY_LOCKS = "lock:advisory";

export function readAccess({ at, sql, words }: SeenCommand, catalog: Catalog): Access {
  if (sql !== undefined) return readStatement(sql, catalog);
  if (words) return readRedisCommand(words);
  const [method = "", host] = at.command.split(/[ /]/);
  return makeAccess([`host:${host}`], !/^(GET|HEAD|OPTIONS)$/.test(method));
}

const makeAccess = (subjects: string[], isWrite: boolean): Access => ({
  reads: subjects,
  writes: isWrite ? subjects : [],
  isWrite,
});

function readRedisCommand([word = "", ...args]: readonly string[]): Access {
  const name = word.toLowerCase();
  if (name === "exec") return makeAccess([], true);
  // Assume that scripts, PUBLISH and unknown commands can affect any key.
  if (!exists(name) || /^(eval|fcall|s?publish|flush)/.test(name)) return makeAccess([ANY_KEY], true);
  if (name === "scan" || name === "keys") return makeAccess([ANY_KEY], false);
  const keys = findKeys(name.toUpperCase(), args).map(toKeyResource);
  return makeAccess(keys, hasFlag(name, "write"));
}

export const toKeyResource = (key: string): string => ANY_KEY + withoutIds(key);

/** The keys that one plain command reads and a later one writes. Another request can come between the two. */
export function listRewrittenKeys(commands: readonly SeenCommand[]): string[] {
  const [read, rewritten] = [new Set<string>(), new Set<string>()];
  for (const { reads, isWrite } of commands.flatMap(({ words }) => (words ? readRedisCommand(words) : [])))
    for (const key of reads.filter((subject) => subject !== ANY_KEY)) {
      if (!isWrite) read.add(key);
      else if (read.has(key)) rewritten.add(key);
    }
  return [...rewritten];
}

/** A statement may leave the schema out, so only the table's own name counts. */
export const toTableResource = (name: string): string => ANY_TABLE + name.split(".").at(-1);

function readStatement(sql: string, { tables, opaque }: Catalog): Access {
  const statements = parseSql(sql).map(({ node }) => node);
  const access: Access = { reads: [], writes: [], isWrite: false };
  let isOpaque = !statements.every((node) => ANALYSABLE_STATEMENTS.has(Object.keys(node)[0]!));
  const visit = (node: unknown): void => {
    if (typeof node !== "object" || node === null) return;
    for (const [name, inner] of Object.entries(node)) {
      if (name === "relname") access.reads.push(opaque.includes(inner) ? ANY_TABLE : toTableResource(inner));
      if (name === "TransactionStmt") access.isWrite ||= inner.kind === "TRANS_STMT_COMMIT";
      if (name === "funcname") {
        const called = inner.at(-1).String.sval;
        isOpaque ||= opaque.includes(called) || CHANGES_SHARED_STATE.test(called);
        if (called.includes("advisory")) access.writes.push(ADVISORY_LOCKS);
      }
      if (WRITES_ROWS.has(name)) {
        const { relname } = inner.relation;
        isOpaque ||= opaque.includes(relname);
        access.writes.push(toTableResource(relname));
        // PostgreSQL reads the rows that foreign keys point to.
        access.reads.push(...Object.values(tables[relname]?.links ?? {}).map(({ table }) => toTableResource(table)));
      }
      visit(inner);
    }
  };
  visit(statements);
  if (isOpaque) access.writes.push(ANY_TABLE);
  return { ...access, isWrite: access.isWrite || access.writes.length > 0 };
}

const isCovered = (subject: string, by: string): boolean =>
  subject === by || ((by === ANY_TABLE || by === ANY_KEY) && subject.startsWith(by));

export const overlap = (subjects: readonly string[], others: readonly string[]): boolean =>
  subjects.some((subject) => others.some((other) => isCovered(subject, other) || isCovered(other, subject)));

/** True if one writes what the other reads or writes. */
export const conflict = (first: Access, second: Access): boolean =>
  overlap(first.writes, [...second.reads, ...second.writes]) || overlap(second.writes, first.reads);

export const joinAccesses = (accesses: readonly Access[]): Access => ({
  reads: [...new Set(accesses.flatMap(({ reads }) => reads))],
  writes: [...new Set(accesses.flatMap(({ writes }) => writes))],
  isWrite: accesses.some(({ isWrite }) => isWrite),
});

export const LOCKING_READ = /\bFOR\s+(NO\s+KEY\s+UPDATE|UPDATE|(KEY\s+)?SHARE)\b/i;

/** The resources that a command locks, guessed from its text. A wrong guess only adds a schedule. */
export const listLocked = ({ reads, writes, sql = "" }: Access & Pick<SeenCommand, "sql">): string[] =>
  LOCKING_READ.test(sql) ? [...reads, ...writes] : writes;

export const writesRows = ({ writes }: Access): boolean => overlap(writes, [ANY_TABLE]);

/** Whether the access writes anything other than the ignored tables. */
export const writesUnignoredData = ({ writes }: Access, ignoredTables: readonly string[]): boolean =>
  writes.some((subject) => !ignoredTables.some((table) => toTableResource(table) === subject));

/** Finds the last write to data that is compared, or the COMMIT of that write. */
export function findLastEffect<Write extends Access & Pick<SeenCommand, "isInTransaction">>(
  commands: readonly Write[],
  ignoredTables: readonly string[],
): Write | undefined {
  const isEffect = (command: Write) => writesUnignoredData(command, ignoredTables);
  // A write to another server, such as the release of a lock, may come between a transaction's last write and its commit.
  const lastInTransaction = commands.findLastIndex((command) => command.isInTransaction && isEffect(command));
  const commit =
    lastInTransaction < 0 ? undefined : commands.slice(lastInTransaction).find(({ writes }) => writes.length === 0);
  return commands.findLast((command) => command === commit || isEffect(command));
}
