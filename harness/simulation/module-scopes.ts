import Module, { type ResolveFnOutput, type ResolveHookContext, register } from "node:module";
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
  installResolveHook({ sharedNumbers, built: pathToFileURL(builtFile("") + sep).href });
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

interface HookData {
  sharedNumbers: Int32Array;
  /** The URL of the folder of this build. */
  built: string;
}

/**
 * Gives an imported module the query of the importing one.
 * For `lock.js?copy=3&start=12`, these are `helper.js?copy=3&start=12` and `node_modules/a/index.js?copy=3`.
 * CommonJS and TypeScript have no query, so they get that of the current scope. Virtual time stands still until the import is done.
 * Before Node 26, this function runs in another thread, from its text. So it may use nothing around it.
 */
function scopedUrls({ sharedNumbers, built }: HookData): (url: string, parentUrl?: string) => string {
  const library = "harness/api/library.js";
  // A project can have another installation than the one that runs.
  const installations = new Set([built]);
  const isHoldfast = (url: string) => [...installations].some((folder) => url.startsWith(folder));
  const needsQuery = (url: string) =>
    url.startsWith("file:") && !url.includes("copy=") && !isHoldfast(url) && !url.includes("/node_modules/jiti/");
  return (url, parentUrl = "") => {
    const [copy, start = sharedNumbers[1]] =
      /[?&]copy=(\d+)(?:&start=(\d+))?/.exec(parentUrl)?.slice(1) ?? sharedNumbers;
    if (url.endsWith(`/${library}`)) installations.add(url.slice(0, -library.length));
    if (copy === 0 || isHoldfast(parentUrl) || !needsQuery(url)) return url;
    return `${url}?copy=${copy}${url.includes("/node_modules/") ? "" : `&start=${start}`}`;
  };
}

const HOOK_IN_THREAD = `
let scoped;
export const initialize = (data) => void (scoped = (${scopedUrls})(data));
export async function resolve(specifier, context, next) {
  const resolved = await next(specifier, context);
  return { ...resolved, url: scoped(resolved.url, context.parentURL) };
}`;

type Resolve = (specifier: string, context: ResolveHookContext) => ResolveFnOutput;

/** Node 26 deprecates hooks in another thread, and Node 20 has no others. */
function installResolveHook(data: HookData): void {
  if (Number.parseInt(process.versions.node, 10) < 26) {
    register(`data:text/javascript,${encodeURIComponent(HOOK_IN_THREAD)}`, { data });
    return;
  }
  const scoped = scopedUrls(data);
  (Module as unknown as { registerHooks(hooks: object): void }).registerHooks({
    resolve(specifier: string, context: ResolveHookContext, next: Resolve): ResolveFnOutput {
      const resolved = next(specifier, context);
      // These hooks also see `require`, whose modules have their scope from its cache.
      if ([...context.conditions].includes("require")) return resolved;
      return { ...resolved, url: scoped(resolved.url, context.parentURL) };
    },
  });
}
