// The storage of one device. It is in memory, and survives the device's restarts.
import { CookieJar } from "tough-cookie";
import type { FileSpace } from "../../simulation/virtual/files.ts";
import { loadIndexedDb } from "./indexed-db.ts";

/** The internals of fake-indexeddb, which has no public way to end a page's connections. */
interface RawDatabase {
  connections: unknown[];
  transactions: { _state: string; _rollbackLog: (() => void)[] }[];
}

const createFactory = (): object => new (loadIndexedDb().IDBFactory)();

export class Disk {
  readonly localStorage = new Map<string, string>();
  readonly files: FileSpace = { overlay: undefined, changed: new Set() };
  readonly sqliteDatabases = new Map<string, object>();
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

  readCookies(url: string): string {
    return this.jar?.getCookieStringSync(url) ?? "";
  }

  storeCookie(cookie: string, url: string): void {
    this.jar ??= new CookieJar();
    this.jar.setCookieSync(cookie, url, { ignoreError: true });
  }

  /** Rolls back unfinished IndexedDB transactions and closes all connections, as a browser does when a page goes away. */
  recoverAfterRestart(): void {
    for (const database of this.rawDatabases.values()) {
      for (const { _state, _rollbackLog } of database.transactions.toReversed())
        if (_state !== "finished") for (const undo of _rollbackLog.toReversed()) undo();
      database.transactions = [];
      database.connections = [];
    }
    // A factory queues its `open` requests, and an unfinished one would block all later ones.
    if (this.factory) this.factory = Object.assign(createFactory(), { _databases: this.rawDatabases });
  }

  private get rawDatabases(): Map<string, RawDatabase> {
    return Object(this.factory)._databases ?? new Map();
  }
}

/** Implements Web Storage on `items`, including access by property, as in `localStorage.token`. */
export function createWebStorage(items: Map<string, string>): object {
  const setItem = (key: unknown, value: unknown): void => {
    items.set(String(key), String(value));
  };
  const storage = {
    getItem: (key: unknown) => items.get(String(key)) ?? null,
    setItem,
    removeItem: (key: unknown) => void items.delete(String(key)),
    clear: () => items.clear(),
    key: (index: number) => [...items.keys()][index] ?? null,
    get length(): number {
      return items.size;
    },
  };
  return new Proxy(storage, {
    get: (_, key: string) => (key in storage ? Reflect.get(storage, key) : items.get(key)),
    // Some applications wrap `setItem` to notice their own writes.
    set(_, key: string, value) {
      if (key in storage) return Reflect.set(storage, key, value);
      setItem(key, value);
      return true;
    },
    has: (_, key: string) => key in storage || items.has(key),
    deleteProperty: (_, key: string) => items.delete(key) || true,
    ownKeys: () => [...items.keys()],
    getOwnPropertyDescriptor: (_, key: string) =>
      items.has(key) ? { value: items.get(key), enumerable: true, configurable: true, writable: true } : undefined,
  });
}
