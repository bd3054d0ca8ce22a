import Module, { register } from "node:module";
import { sep } from "node:path";
import { pathToFileURL } from "node:url";
import { builtFile } from "../core/folders.ts";
import { remembered } from "./remembered.ts";

// Real processes share no variables, so simulated processes must not share any. But they all run in one thread, where Node loads each
// module only once. This file makes Node load a copy for the process that runs now, in two ways:
//
// - Node knows an ES module by its URL. So each copy gets another query: `lock.js?copy=3&start=12`.
// - Node knows a CommonJS module by its entry in `require.cache`. So each process sees other entries there.

/** Clients of Redis take long to load, and have no state beside their connections. */
export const CLIENTS = /[/\\]node_modules[/\\](@?redis3?|@?ioredis)[/\\]/;

/** CommonJS modules by their file. */
export type ModuleCache = Map<string, NodeJS.Module>;

/** The modules that one simulated process sees. */
export interface ModuleScope {
  /** Processes with the same number share the packages that are ES modules. */
  copy: number;
  /** No other process has this number. */
  start: number;
  own: ModuleCache;
  /** The packages that all processes of the worker share. */
  packages: ModuleCache;
}

/** The scope of all code that is no worker. Its URLs have no query. */
const HARNESS: ModuleScope = { copy: 0, start: 0, own: new Map(), packages: new Map() };
let current = HARNESS;
/** `copy` and `start` of the current scope, for the thread of the resolve hook. */
const sharedNumbers = new Int32Array(new SharedArrayBuffer(8));

/** From now on `require` and `import` give the modules of this scope. */
export function enterScope(scope: ModuleScope = HARNESS): void {
  if (scope === current) return;
  current = scope;
  sharedNumbers[0] = scope.copy;
  sharedNumbers[1] = scope.start;
}

/** Makes Node use the scopes. Call it once, before a module of the user loads. */
export function installScopes(): void {
  replaceRequireCache();
  loadReExports();
  register(`data:text/javascript,${encodeURIComponent(RESOLVE_HOOK)}`, {
    data: { sharedNumbers, built: pathToFileURL(builtFile("") + sep).href },
  });
}

/** Node does not document these members, but many tools replace them. */
const loader = Module as unknown as {
  _cache: Record<string, NodeJS.Module>;
  _load(request: string, parent?: NodeJS.Module | null, ...rest: unknown[]): unknown;
  _resolveFilename(request: string, parent: NodeJS.Module): string;
};

const cached = (file: string) => current.own.get(file) ?? current.packages.get(file);

function replaceRequireCache(): void {
  HARNESS.own = new Map(Object.entries(loader._cache));
  loader._cache = new Proxy(Object.create(null), {
    get: (_, file: string) => cached(file),
    set(_, file: string, module: NodeJS.Module) {
      (CLIENTS.test(file) ? current.packages : current.own).set(file, module);
      return true;
    },
    deleteProperty(_, file: string) {
      if (!current.own.delete(file)) current.packages.delete(file);
      return true;
    },
    has: (_, file: string) => cached(file) !== undefined,
    ownKeys: () => [...new Set([...current.packages.keys(), ...current.own.keys()])],
    getOwnPropertyDescriptor: (_, file: string) =>
      cached(file) && { value: cached(file), configurable: true, enumerable: true, writable: true },
  });
}

/**
 * `import` puts CommonJS modules into the cache before they run, with all that they re-export. If an earlier copy has required such a module,
 * Node takes a shortcut: it assumes a cycle, and returns an empty object. A request without a parent does not take this shortcut.
 */
function loadReExports(): void {
  const load = loader._load.bind(loader);
  const files = new Map<string, string>();
  loader._load = (request, parent, ...rest) => {
    const file =
      parent && remembered(files, `${parent.path}\0${request}`, () => loader._resolveFilename(request, parent));
    return file && cached(file)?.loaded === false ? load(file) : load(request, parent, ...rest);
  };
}

/**
 * Node calls this module for each import, in another thread. It gives the imported module the query of the importing one.
 * For `lock.js?copy=3&start=12`, these are `helper.js?copy=3&start=12` and `node_modules/a/index.js?copy=3`.
 * CommonJS and TypeScript have no query, so they get that of the current scope. Virtual time stands still until the import is done.
 */
const RESOLVE_HOOK = `
const LIBRARY = "harness/api/library.js";
// A project can have another installation than the one that runs.
const installations = new Set();
const isHoldfast = (url) => [...installations].some((folder) => url.startsWith(folder));
const isJiti = (url) => url.includes("/node_modules/jiti/");
const needsQuery = (url) => url.startsWith("file:") && !url.includes("copy=") && !isHoldfast(url) && !isJiti(url);

let ofCurrentScope;

export function initialize({ sharedNumbers, built }) {
  ofCurrentScope = sharedNumbers;
  installations.add(built);
}

export async function resolve(specifier, context, next) {
  const { parentURL = "" } = context;
  const [copy, start = ofCurrentScope[1]] = /[?&]copy=(\\d+)(?:&start=(\\d+))?/.exec(parentURL)?.slice(1) ?? ofCurrentScope;
  const resolved = await next(specifier, context);
  const { url } = resolved;
  if (url.endsWith("/" + LIBRARY)) installations.add(url.slice(0, -LIBRARY.length));
  if (copy === 0 || isHoldfast(parentURL) || !needsQuery(url)) return resolved;
  return { ...resolved, url: url + "?copy=" + copy + (url.includes("/node_modules/") ? "" : "&start=" + start) };
}`;
