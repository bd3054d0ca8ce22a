// Refuses changes to the user's files through `node:sqlite`, which does not use `node:fs`.
import type { DatabaseSync } from "node:sqlite";
import { loadBuiltinQuietly } from "../../core/quiet-builtin.ts";

type Authorizer = (action: number, file: string | null, ...rest: (string | null)[]) => number;
/** @returns the error for a file that must not be changed */
type FindRefusal = (path: unknown) => Error | undefined;

const SQLITE_OK = 0;
const SQLITE_DENY = 1;
/** SQLite asks for this permission before `ATTACH` and `VACUUM INTO` open a file. */
const SQLITE_ATTACH = 24;
const OPENS_FILE = /\b(?:attach(?:\s+database)?|vacuum(?:\s+\w+)?\s+into)\s+(?:'([^']*)'|[?:@$("])/gi;
/** Stands for a file name that SQL computes, or takes from a parameter. It cannot be checked in advance. */
const COMPUTED_NAME = "/a database file that its SQL names";

export function guardSqlite(findFileRefusal: FindRefusal): void {
  const sqlite = loadBuiltinQuietly("sqlite") as typeof import("node:sqlite") | undefined;
  if (!sqlite) return;
  const findRefusal: FindRefusal = (path) => (path === "" || path === ":memory:" ? undefined : findFileRefusal(path));
  const { prototype } = sqlite.DatabaseSync;
  const authorize =
    "setAuthorizer" in prototype ? guardAuthorizer(prototype, findRefusal) : guardSql(prototype, findRefusal);
  const guarded = new Proxy(sqlite.DatabaseSync, {
    construct(Database, args: [unknown, { readOnly?: boolean }?], subclass) {
      const refusal = args[1]?.readOnly ? undefined : findRefusal(args[0]);
      if (refusal) throw refusal;
      const database: DatabaseSync = Reflect.construct(Database, args, subclass);
      if (database.isOpen) authorize?.(database);
      return database;
    },
  });
  for (const name of ["Database", "DatabaseSync"]) if (name in sqlite) Reflect.set(sqlite, name, guarded);
  const { backup } = sqlite;
  if (!backup) return;
  Reflect.set(sqlite, "backup", (...args: Parameters<typeof backup>) => {
    const refusal = findRefusal(args[1]);
    return refusal ? Promise.reject(refusal) : backup(...args);
  });
}

/**
 * Returns the function that protects a database which has just opened. The program's own authorizer runs after the
 * guard's.
 */
function guardAuthorizer(prototype: object, findRefusal: FindRefusal): (database: DatabaseSync) => void {
  const [set, open] = [Reflect.get(prototype, "setAuthorizer"), Reflect.get(prototype, "open")];
  function authorize(database: DatabaseSync, own?: Authorizer | null): void {
    const authorizer: Authorizer = (action, file, ...rest) =>
      action === SQLITE_ATTACH && findRefusal(file ?? COMPUTED_NAME)
        ? SQLITE_DENY
        : (own?.(action, file, ...rest) ?? SQLITE_OK);
    set.call(database, authorizer);
  }
  Object.assign(prototype, {
    setAuthorizer(this: DatabaseSync, own: Authorizer | null) {
      authorize(this, own);
    },
    open(this: DatabaseSync) {
      open.call(this);
      authorize(this);
    },
  });
  return authorize;
}

/** Before version 24.10, Node has no authorizer, so the text of the SQL is checked. */
function guardSql(prototype: object, findRefusal: FindRefusal): undefined {
  for (const name of ["exec", "prepare"]) {
    const real = Reflect.get(prototype, name);
    Reflect.set(prototype, name, function (this: DatabaseSync, sql: string, ...rest: unknown[]) {
      for (const [, file = COMPUTED_NAME] of String(sql).matchAll(OPENS_FILE)) {
        const refusal = findRefusal(file);
        if (refusal) throw refusal;
      }
      return real.call(this, sql, ...rest);
    });
  }
}
