// Makes a native SQLite database read its device's clock and random numbers. SQLite lets an application override
// built-in functions, including the ones behind `DEFAULT CURRENT_TIMESTAMP`. sql.js needs none of this, because its
// WebAssembly calls `Date.now`.
import { randomBytes } from "node:crypto";

/** The part of the database API that better-sqlite3 and `node:sqlite` have in common. */
export interface NativeDatabase {
  function(name: string, options: object, implementation: (...args: unknown[]) => unknown): unknown;
  prepare(sql: string): Statement;
}

interface Statement {
  get(...values: unknown[]): { value: unknown };
  /**
   * Makes the statement return integers as BigInt: `safeIntegers` in better-sqlite3, and `setReadBigInts` in
   * `node:sqlite`.
   */
  safeIntegers?(isOn: boolean): unknown;
  setReadBigInts?(isOn: boolean): unknown;
}

export type NativeDatabaseClass = new (source: unknown, options?: object) => NativeDatabase;

/** SQLite's date and time functions, and the positions of their arguments that are time values. */
const TIME_ARGUMENTS: Readonly<Record<string, readonly number[]>> = {
  date: [0],
  time: [0],
  datetime: [0],
  julianday: [0],
  unixepoch: [0],
  strftime: [1],
  timediff: [0, 1],
};
const FUNCTION_BY_KEYWORD = { current_date: "date", current_time: "time", current_timestamp: "datetime" };
/**
 * Options for SQLite user-defined functions. Integers are passed as BigInt, because SQLite would treat a returned
 * number as a REAL.
 */
const FUNCTION_OPTIONS = { varargs: true, safeIntegers: true, useBigIntArguments: true };

type CallBuiltIn = (name: string, args: unknown[]) => unknown;
const builtInsByLibrary = new Map<NativeDatabaseClass, CallBuiltIn>();

/** Evaluates SQLite's own functions on a separate connection, where they are not overridden. */
function openBuiltIns(Database: NativeDatabaseClass): CallBuiltIn {
  const database = new Database(":memory:");
  const statements = new Map<string, Statement>();
  return (name, args) => {
    const sql = `SELECT ${name}(${args.map(() => "?")}) AS value`;
    const statement = statements.getOrInsertComputed(sql, () => database.prepare(sql));
    (statement.safeIntegers ?? statement.setReadBigInts)?.call(statement, true);
    return statement.get(...args).value;
  };
}

/**
 * Substitutes the device's simulated time wherever a SQLite date function would use the current time: for 'now', an
 * omitted time argument, or 'subsec' in its place.
 */
function withDeviceTime(name: string, args: unknown[]): unknown[] {
  const replaced = [...args];
  for (const at of TIME_ARGUMENTS[name]!) {
    const word = at === args.length ? "now" : String(args[at]).toLowerCase();
    if (/^(now|subsec|subsecond)$/.test(word)) replaced.splice(at, word === "now" ? 1 : 0, new Date().toISOString());
  }
  return replaced;
}

export function useDeviceClock(database: NativeDatabase, Database: NativeDatabaseClass): NativeDatabase {
  const callBuiltIn = builtInsByLibrary.getOrInsertComputed(Database, () => openBuiltIns(Database));
  const names = Object.keys(TIME_ARGUMENTS).map((name) => [name, name] as const);
  // Register the overrides as deterministic, because SQLite allows only such functions in an index. It still calls them
  // on each execution of a statement.
  for (const [name, builtIn] of [...names, ...Object.entries(FUNCTION_BY_KEYWORD)])
    database.function(name, { ...FUNCTION_OPTIONS, deterministic: true }, (...args) =>
      callBuiltIn(builtIn, withDeviceTime(builtIn, args)),
    );
  database.function("random", FUNCTION_OPTIONS, () => randomBytes(8).readBigInt64BE());
  database.function("randomblob", FUNCTION_OPTIONS, (size) => randomBytes(Math.max(1, Number(size) || 1)));
  return database;
}
