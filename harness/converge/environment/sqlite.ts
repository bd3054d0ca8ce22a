// SQLite for devices. They share one copy of each library, but never a database.

import { outsideReplicas, runningReplica } from "../replicas/time.ts";
import type { Disk } from "./disk.ts";
import { type NativeDatabaseClass, useDeviceClock } from "./sqlite-clock.ts";

type DatabaseClass = new (source: unknown, options?: object) => { close(): void };
type InitSqlJs = () => Promise<{ Database: DatabaseClass }>;

/**
 * Wraps a native SQLite class, so that a database file is kept in memory. Native code would otherwise write to the real
 * disk.
 */
export function wrapNativeSqlite(Database: NativeDatabaseClass, { sqliteDatabases }: Disk): NativeDatabaseClass {
  const create = (source: unknown, options: object): object => useDeviceClock(new Database(source, options), Database);
  const open = ([path, options = {}]: unknown[]): object => {
    if (typeof path !== "string" || path === ":memory:") return create(path, Object(options));
    return sqliteDatabases.getOrInsertComputed(path, () => Object.assign(create(":memory:", {}), { close() {} }));
  };
  return new Proxy(Database, {
    construct: (_, args, { prototype }) => Object.setPrototypeOf(open(args), prototype),
    apply: (_, __, args) => open(args),
  });
}

/**
 * Wraps sql.js's `initSqlJs`. The caller's options are ignored, because they usually point to a CDN for the WebAssembly
 * file.
 */
export const wrapSqlJs =
  (init: InitSqlJs): InitSqlJs =>
  async () => {
    const library = await init();
    function construct(Database: DatabaseClass, [bytes]: unknown[], subclass: DatabaseClass): object {
      // Create the database with the real `Math.random()`. sql.js derives its file name from it, so seeded numbers
      // could open another device's database.
      const database = outsideReplicas(() => Reflect.construct(Database, [bytes], subclass));
      runningReplica()?.onEnd.add(() => database.close());
      return database;
    }
    return { ...library, Database: new Proxy(library.Database, { construct }) };
  };
