// IndexedDB for devices, from the fake-indexeddb package.
import { createRequire } from "node:module";
import { outsideReplicas } from "../replicas/time.ts";

type FakeIndexedDb = typeof import("fake-indexeddb");

interface WriteRequest extends EventTarget {
  readonly error: Error;
}

/**
 * Wraps an IndexedDB write so that its error has the caller's stack. The write fails in a later task, whose stack shows
 * only fake-indexeddb.
 */
function keepCallerStack(write: (...args: unknown[]) => WriteRequest): typeof write {
  return function (this: unknown, ...args): WriteRequest {
    const caller = new Error();
    const request = write.apply(this, args);
    request.addEventListener("error", () => {
      request.error.stack = caller.stack!.replace(/.*/, () => String(request.error));
    });
    return request;
  };
}

let library: FakeIndexedDb | undefined;

/**
 * Loads the fake-indexeddb package on first use, because it is slow to load and many applications never use IndexedDB.
 */
export function loadIndexedDb(): FakeIndexedDb {
  if (library) return library;
  library = outsideReplicas((): FakeIndexedDb => createRequire(import.meta.url)("fake-indexeddb"));
  const store = library.IDBObjectStore.prototype;
  Object.assign(store, { add: keepCallerStack(store.add), put: keepCallerStack(store.put) });
  return library;
}

export const INDEXED_DB_CLASS_NAMES = [
  "IDBCursor",
  "IDBCursorWithValue",
  "IDBDatabase",
  "IDBFactory",
  "IDBIndex",
  "IDBKeyRange",
  "IDBObjectStore",
  "IDBOpenDBRequest",
  "IDBRecord",
  "IDBRequest",
  "IDBTransaction",
  "IDBVersionChangeEvent",
] as const;
