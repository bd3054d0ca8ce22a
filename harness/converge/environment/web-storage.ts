// In-memory implementations of `localStorage` and `sessionStorage` for simulated browsers.

/** Chromium's limit for the keys and values of one storage together. */
const QUOTA_CHARACTERS = 5 * 2 ** 20;

const itemsByStorage = new WeakMap<object, Map<string, string>>();
const itemsOf = (storage: object): Map<string, string> => itemsByStorage.get(storage)!;

function storeItem(items: Map<string, string>, key: string, value: string): void {
  let characters = key.length + value.length;
  for (const [other, text] of items) if (other !== key) characters += other.length + text.length;
  if (characters > QUOTA_CHARACTERS)
    throw new DOMException(`Setting "${key}" exceeded the quota`, "QuotaExceededError");
  items.set(key, value);
}

class SharedStorageMethods {
  getItem(key: unknown): string | null {
    return itemsOf(this).get(String(key)) ?? null;
  }
  setItem(key: unknown, value: unknown): void {
    storeItem(itemsOf(this), String(key), String(value));
  }
  removeItem(key: unknown): void {
    itemsOf(this).delete(String(key));
  }
  clear(): void {
    itemsOf(this).clear();
  }
  key(index: number): string | null {
    return [...itemsOf(this).keys()][index] ?? null;
  }
  get length(): number {
    return itemsOf(this).size;
  }
}

/**
 * Creates a separate `Storage` class for one device, because some applications patch `Storage.prototype.setItem` to
 * observe their own writes.
 */
export const createStorageClass = (): (new () => object) => class Storage extends SharedStorageMethods {};

/** Implements Web Storage on `items`, including access by property, as in `localStorage.token`. */
export function createWebStorage(Storage: new () => object, items: Map<string, string>): object {
  const storage = new Proxy(new Storage(), {
    get: (methods, key: string, self) => (key in methods ? Reflect.get(methods, key, self) : items.get(key)),
    set(methods, key: string, value) {
      if (key in methods) return Reflect.set(methods, key, value);
      storeItem(items, String(key), String(value));
      return true;
    },
    has: (methods, key: string) => key in methods || items.has(key),
    deleteProperty: (_, key: string) => items.delete(key) || true,
    ownKeys: () => [...items.keys()],
    getOwnPropertyDescriptor: (_, key: string) =>
      items.has(key) ? { value: items.get(key), enumerable: true, configurable: true, writable: true } : undefined,
  });
  itemsByStorage.set(storage, items);
  return storage;
}
