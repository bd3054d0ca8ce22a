// The browser globals that sync code uses. There is no DOM: a definition can bring one through `globals`.
import { BrowserEventTarget, EventWithFields } from "./events.ts";
import { type HttpClient, PAGE_URL, resolveUrl, sendBeacon, USER_AGENT } from "./fetch.ts";
import { FileReader } from "./file-reader.ts";
import { INDEXED_DB_CLASS_NAMES, loadIndexedDb } from "./indexed-db.ts";
import { LockManager } from "./web-locks.ts";
import { createStorageClass, createWebStorage } from "./web-storage.ts";

const FRAME_MS = 16;
/** The longest idle period that a browser grants. */
const IDLE_PERIOD_MS = 50;

interface Page extends HttpClient {
  readonly project: { hasQueriedDom: boolean };
  readonly isOnline: boolean;
  readonly events: EventTarget;
}

function createDocument(page: Page): object {
  const { disk, scope, project } = page;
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
    get: () => disk.readCookies(resolveUrl(page, "").href, false),
    set: (cookie: string) => disk.storeCookie(cookie, resolveUrl(page, "").href, false),
  });
}

/** Each page's original `Storage` class. It is kept here because an application may overwrite the `Storage` global. */
const storageClasses = new WeakMap<Page, new () => object>();
const findStorageClass = (page: Page): (new () => object) =>
  storageClasses.getOrInsertComputed(page, createStorageClass);

/**
 * Simulates `requestIdleCallback`. Each `timeRemaining()` call uses up 1 ms, because virtual time stands still while
 * code runs, and a loop until the deadline would never end.
 */
function requestIdleCallback(work: (deadline: object) => void): NodeJS.Timeout {
  let remainingMs = IDLE_PERIOD_MS;
  return setTimeout(() => work({ didTimeout: false, timeRemaining: () => Math.max(0, remainingMs--) }));
}

export const PAGE_GLOBALS: Readonly<Record<string, (page: Page) => unknown>> = {
  ...Object.fromEntries(INDEXED_DB_CLASS_NAMES.map((name) => [name, () => loadIndexedDb()[name]])),
  indexedDB: ({ disk }) => disk.indexedDB,
  Storage: findStorageClass,
  localStorage: (page) => createWebStorage(findStorageClass(page), page.disk.localStorage),
  sessionStorage: (page) => createWebStorage(findStorageClass(page), new Map()),
  window: ({ scope }) => scope.global,
  self: ({ scope }) => scope.global,
  document: createDocument,
  location: () => new URL(PAGE_URL),
  navigator: (page) => ({
    get onLine(): boolean {
      return page.isOnline;
    },
    userAgent: USER_AGENT,
    platform: "",
    language: "en-US",
    languages: ["en-US"],
    locks: new LockManager(),
    sendBeacon: sendBeacon.bind(undefined, page),
  }),
  addEventListener: ({ events }) => events.addEventListener.bind(events),
  removeEventListener: ({ events }) => events.removeEventListener.bind(events),
  dispatchEvent: ({ events }) => events.dispatchEvent.bind(events),
  requestAnimationFrame: () => (draw: (ms: number) => void) => setTimeout(() => draw(performance.now()), FRAME_MS),
  cancelAnimationFrame: () => clearTimeout,
  requestIdleCallback: () => requestIdleCallback,
  cancelIdleCallback: () => clearTimeout,
  isSecureContext: () => true,
  FileReader: () => FileReader,
  ProgressEvent: () => EventWithFields,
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
