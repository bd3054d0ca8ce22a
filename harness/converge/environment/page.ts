// The browser globals that sync code uses. There is no DOM: a definition can bring one through `globals`.
import { setMaxListeners } from "node:events";
import { createWebStorage, type Disk } from "./disk.ts";
import type { GlobalScope } from "./global-scope.ts";
import { INDEXED_DB_CLASS_NAMES, loadIndexedDb } from "./indexed-db.ts";

export const PAGE_URL = "http://localhost/";
const FRAME_MS = 16;

interface Page {
  readonly project: { hasQueriedDom: boolean };
  readonly scope: GlobalScope;
  readonly disk: Disk;
  readonly isOnline: boolean;
  readonly events: EventTarget;
}

/** Like Node's `EventTarget`, but also calls handlers such as `ononline`, and has no limit on listeners. */
export class BrowserEventTarget extends EventTarget {
  readonly #handlers: object;

  /** @param handlers the object that has the `on...` properties. Default: the target itself */
  constructor(handlers?: object) {
    super();
    this.#handlers = handlers ?? this;
    setMaxListeners(0, this);
  }

  override dispatchEvent(event: Event): boolean {
    const handler = Reflect.get(this.#handlers, `on${event.type}`);
    if (typeof handler === "function")
      this.addEventListener(event.type, () => void handler.call(this, event), { once: true });
    return super.dispatchEvent(event);
  }
}

/** An event with further fields, such as a `StorageEvent`. */
export class EventWithFields extends Event {
  constructor(type: string, fields: object = {}) {
    super(type, fields);
    for (const [name, value] of Object.entries(fields)) if (!(name in this)) Reflect.set(this, name, value);
  }
}

/** Returns a `BroadcastChannel` class for one device. Node's own would connect all devices. */
export function createBroadcastChannel(): unknown {
  const channels = new Set<BroadcastChannel>();
  class BroadcastChannel extends BrowserEventTarget {
    readonly name: string;
    constructor(name: string) {
      super();
      this.name = name;
      channels.add(this);
    }
    postMessage(message: unknown): void {
      for (const other of channels) {
        if (other === this || other.name !== this.name) continue;
        const data = structuredClone(message);
        setImmediate(() => other.dispatchEvent(new EventWithFields("message", { data })));
      }
    }
    close(): void {
      channels.delete(this);
    }
  }
  return BroadcastChannel;
}

/** `navigator.locks` for a device with one tab. */
function createLockManager(): object {
  const requests = new Set<{ name: string; mode: string; released: Promise<unknown> }>();
  return {
    async request(name: string, ...args: unknown[]): Promise<unknown> {
      const work = args.pop() as (lock: object | null) => unknown;
      const { mode = "exclusive", ifAvailable, signal } = Object(args[0]);
      const earlier = [...requests].filter((other) => other.name === name && [mode, other.mode].includes("exclusive"));
      if (ifAvailable && earlier.length > 0) return await work(null);
      const released = Promise.allSettled(earlier.map((other) => other.released)).then(() => {
        signal?.throwIfAborted();
        return work({ name, mode });
      });
      const request = { name, mode, released };
      requests.add(request);
      return await released.finally(() => requests.delete(request));
    },
  };
}

function createDocument({ disk, scope, project }: Page): object {
  const findNoElement = (): null => {
    project.hasQueriedDom = true;
    return null;
  };
  const emptyDocument = Object.assign(new BrowserEventTarget(), {
    readyState: "complete",
    visibilityState: "visible",
    hidden: false,
    location: scope.global.location,
    hasFocus: () => true,
    getElementById: findNoElement,
    querySelector: findNoElement,
    querySelectorAll: () => [],
  });
  return Object.defineProperty(emptyDocument, "cookie", {
    get: () => disk.readCookies(PAGE_URL),
    set: (cookie: string) => disk.storeCookie(cookie, PAGE_URL),
  });
}

export const PAGE_GLOBALS: Readonly<Record<string, (page: Page) => unknown>> = {
  ...Object.fromEntries(INDEXED_DB_CLASS_NAMES.map((name) => [name, () => loadIndexedDb()[name]])),
  indexedDB: ({ disk }) => disk.indexedDB,
  localStorage: ({ disk }) => createWebStorage(disk.localStorage),
  sessionStorage: () => createWebStorage(new Map()),
  window: ({ scope }) => scope.global,
  self: ({ scope }) => scope.global,
  document: createDocument,
  location: () => new URL(PAGE_URL),
  navigator: (page) => ({
    get onLine(): boolean {
      return page.isOnline;
    },
    userAgent: "Holdfast",
    platform: "",
    language: "en-US",
    languages: ["en-US"],
    locks: createLockManager(),
  }),
  addEventListener: ({ events }) => events.addEventListener.bind(events),
  removeEventListener: ({ events }) => events.removeEventListener.bind(events),
  dispatchEvent: ({ events }) => events.dispatchEvent.bind(events),
  requestAnimationFrame: () => (draw: (ms: number) => void) => setTimeout(() => draw(performance.now()), FRAME_MS),
  cancelAnimationFrame: () => clearTimeout,
  StorageEvent: () => EventWithFields,
  CloseEvent: () => EventWithFields,
};

export function unloadPage({ scope, events }: Page): void {
  const { document } = scope.global;
  events.dispatchEvent(Object.defineProperty(new Event("beforeunload"), "returnValue", { value: "", writable: true }));
  if (document instanceof BrowserEventTarget)
    Object.assign(document, { visibilityState: "hidden", hidden: true }).dispatchEvent(new Event("visibilitychange"));
  events.dispatchEvent(new Event("pagehide"));
}
