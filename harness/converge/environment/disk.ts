// The storage of one device. It is in memory, and survives the device's restarts.

import { Cookie, CookieJar } from "tough-cookie";
import { tryParseJson } from "../../core/try-or.ts";
import type { FileSpace } from "../../simulation/virtual/files.ts";
import { HttpCache } from "./http-cache.ts";
import { loadIndexedDb } from "./indexed-db.ts";

/** The internals of fake-indexeddb, which has no public way to end a page's connections. */
interface RawDatabase {
  connections: unknown[];
  rawObjectStores: Map<string, { records: { values(): Iterable<{ key: unknown; value: unknown }> } }>;
  transactions: { _state: string; _rollbackLog: (() => void)[] }[];
}

/** What `node:sqlite` and better-sqlite3 have in common. */
interface SqliteDatabase {
  prepare(sql: string): { all(): Record<string, unknown>[] };
}

function readRows(database: SqliteDatabase): unknown[] {
  const tables = database.prepare("SELECT name FROM sqlite_master WHERE type = 'table'").all();
  const read = (name: string) => database.prepare(`SELECT * FROM "${name.replaceAll('"', '""')}"`).all();
  return tables.flatMap(({ name }) => read(String(name)).map(Object.values));
}

const createFactory = (): object => new (loadIndexedDb().IDBFactory)();

export class Disk {
  readonly localStorage = new Map<string, string>();
  readonly files: FileSpace = { overlay: undefined, changed: new Set() };
  readonly sqliteDatabases = new Map<string, object>();
  readonly httpCache = new HttpCache();
  private factory: object | undefined;
  private jar: CookieJar | undefined;

  get indexedDB(): object {
    this.factory ??= createFactory();
    return this.factory;
  }

  get isEmpty(): boolean {
    return [this.localStorage, this.files.changed, this.sqliteDatabases, this.rawDatabases].every(
      ({ size }) => size === 0,
    );
  }

  /** Lists the entries of `localStorage`, the records of IndexedDB and the rows of SQLite's files. */
  readData(): unknown[] {
    const stores = [...this.rawDatabases.values()].flatMap(({ rawObjectStores }) => [...rawObjectStores.values()]);
    return [
      // Most values are JSON, whose quotes would otherwise be escaped and count twice.
      ...Array.from(this.localStorage, ([key, text]) => [key, tryParseJson(text) ?? text]),
      ...stores.flatMap(({ records }) => Array.from(records.values(), ({ key, value }) => [key, value])),
      ...[...this.sqliteDatabases.values()].flatMap((database) => readRows(database as SqliteDatabase)),
    ];
  }

  /**
   * Returns the cookies that apply to `url`, in the format of a `Cookie` header.
   * @param http false for `document.cookie`, which cannot access `HttpOnly` cookies
   */
  readCookies(url: string, http = true): string {
    return this.jar?.getCookieStringSync(url, { http }) ?? "";
  }

  storeCookie(text: string, url: string, http = true): void {
    const cookie = Cookie.parse(text);
    if (!cookie) return;
    // Convert `Max-Age` to a fixed expiry date. A browser counts it from when the cookie is set, but the tough-cookie
    // library counts it from the last access.
    if (cookie.maxAge !== null) Object.assign(cookie, { expires: cookie.expiryDate(new Date()), maxAge: null });
    this.jar ??= new CookieJar();
    this.jar.setCookieSync(cookie, url, { ignoreError: true, http });
  }

  /**
   * Rolls back unfinished IndexedDB transactions and closes all connections, as a browser does when a page goes away.
   */
  recoverAfterRestart(): void {
    for (const database of this.rawDatabases.values()) {
      for (const { _state, _rollbackLog } of database.transactions.toReversed())
        if (_state !== "finished") for (const undo of _rollbackLog.toReversed()) undo();
      database.transactions = [];
      database.connections = [];
    }
    // Replace the IDBFactory but keep its databases, because an `open` request left unfinished by the restart would
    // block all later ones.
    if (this.factory) this.factory = Object.assign(createFactory(), { _databases: this.rawDatabases });
  }

  private get rawDatabases(): Map<string, RawDatabase> {
    return Object(this.factory)._databases ?? new Map();
  }
}
