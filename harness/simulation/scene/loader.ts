// The module loader of simulated processes. Node evaluates a module once per thread, but each simulated process needs a
// fresh copy at every start, up to a thousand times a second. So each file is transpiled to CommonJS and compiled to a
// function once, and each process's `Loader` calls that function again. Packages that are slow to evaluate can be left
// to Node, and shared.

import Module, { createRequire, isBuiltin } from "node:module";
import { dirname, resolve as resolvePath } from "node:path";
// Import the real `process`, because the global one may belong to a simulated device, and is slow to create.
import threadProcess from "node:process";
import { fileURLToPath, pathToFileURL } from "node:url";
import { compileFunction } from "node:vm";
import type { Jiti, TransformOptions } from "jiti";
import { withRealFileSystem } from "../../core/disk.ts";
import { messageOf, UsageError } from "../../core/errors.ts";
import { refuseStandardDecorators, typeScriptLoader } from "../../core/load-module.ts";
import { readModuleSource } from "../../core/text-file.ts";
import { disableMaintenanceNotices } from "../node/redis-clients.ts";
import { classFieldsPlugin } from "./class-fields.ts";
import { commonJsImportsPlugin } from "./commonjs-imports.ts";
import { decoratorMetadataPlugin } from "./decorator-metadata.ts";
import { lateImportsPlugin } from "./late-imports.ts";
import { redirectOrmImports } from "./loaded-by-packages.ts";
import { resolveFile, resolveInProcess, TYPESCRIPT } from "./resolve.ts";
import { findEmit } from "./tsconfig.ts";
import { IN_PACKAGE } from "./workspace-sources.ts";

// The policy and hooks that an environment, virtual or real, supplies to the module loader.

export interface LoaderHost {
  /** Whether to leave this file to Node's own loader, so that all simulated processes share one instance of it. */
  isShared(file: string): boolean;
  /** A hook that is awaited before Node's own loader imports a shared file. */
  prepareShared?(file: string): Promise<unknown>;
  /** Runs work outside all simulated processes, such as transpiling a file or loading a shared package. */
  outside<Value>(work: () => Value): Value;
  /** Substitute modules by import name: `holdfast`, and the replaced Node built-ins. */
  provided: Readonly<Record<string, unknown>>;
  /**
   * The `globalThis` of the modules that each process evaluates afresh: the user's own files, and any package for which
   * `isLasting` returns false. Reusable modules see the real `globalThis`.
   */
  global: object;
  /** Whether later processes may reuse this module, and the packages that it imports, without evaluating them again. */
  isLasting?(file: string): boolean;
  /** Called with each file that the code tries to load, even if it is not found. It may throw to refuse the file. */
  willLoad?(file: string): void;
  /** Returns an object that identifies the current simulated process, if several share this thread. */
  findProcess?(): object | undefined;
  /** Redirects an import to another file, or supplies its exports. Returns undefined to resolve the import as usual. */
  redirect?(name: string, from: string, way: "import" | "require"): Found | undefined;
  findRewrite?(file: string): Rewrite | undefined;
  /** Called before a module's top-level code runs. The returned function is called once that code has finished. */
  beginEvaluation?(file: string): (() => void) | undefined;
}

type Found = { file: string } | { exports: unknown };

/** Rewrites a file's transpiled code. The result is compiled once per rewrite function and file. */
export type Rewrite = (code: string, isAsync: boolean) => string;

interface LoadedModule {
  id: string;
  filename: string;
  path: string;
  exports: unknown;
  loaded: boolean;
  parent: LoadedModule | undefined;
  children: never[];
  paths: string[];
  require: NodeJS.Require;
  /** Whether the source file is an ES module. */
  isEsm: boolean;
  /** Whether a later simulated process may reuse this module without evaluating it again. */
  isLasting: boolean;
  /** Settles when the module's evaluation, including top-level `await`, has finished. */
  evaluated?: unknown;
}

type Evaluate = (this: unknown, ...args: unknown[]) => unknown;

const PARAMETERS = "exports require module __filename __dirname jitiImport jitiESMResolve jitiMeta globalThis global";
const nodeRequire = createRequire(import.meta.url);
type Compiled = { evaluate: Evaluate; isEsm: boolean };
const compiled = { forImport: new Map<string, Compiled>(), forRequire: new Map<string, Compiled>() };
const rewritten = new WeakMap<Rewrite, Map<string, Compiled>>();
const searchPaths = new Map<string, string[] | null>();
const namespaces = new WeakMap<object, object>();
let jiti: Jiti;

/** Initializes the TypeScript transpiler and the package hooks. Call it before any `Loader` loads a module. */
export async function prepareLoader(): Promise<void> {
  jiti = await typeScriptLoader();
  if (!areOrmImportsRedirected) redirectOrmImports(() => mainLoaders.get(findProcess()!));
  areOrmImportsRedirected = true;
}

/**
 * @param innerParameters names that keep their values if the code declares them again with `var`, as they do in
 * CommonJS
 */
function compileModule(file: string, code: string, isAsync: boolean, innerParameters = ""): Evaluate {
  // Wrap the code in an inner function, so that it can declare its own `require` or `__dirname` without clashing with
  // the parameters.
  const head = `const $mport = jitiImport; return (${isAsync ? "async " : ""}function (${innerParameters}) {\n`;
  // The head has its own line to preserve column numbers, which source maps and `assert.ok` need. For the same reason,
  // the alias `$mport` has the length of `import`.
  const position = { filename: file, lineOffset: -1 };
  return compileFunction(
    `${head}${code}\n}).call(this, ${innerParameters})`,
    PARAMETERS.split(" "),
    position,
  ) as Evaluate;
}

/** Turns a file into CommonJS, and compiles it. @param mayAwait true: the module may use `await` at its top level */
export function translate(file: string, mayAwait: boolean): Compiled & { code: string; isAsync: boolean } {
  const source = readModuleSource(file).replace(/^#!.*/, "");
  const wrap = (code: string, isAsync = false, isEsm = false, innerParameters = "") => ({
    code,
    isAsync,
    isEsm,
    evaluate: compileModule(file, code, isAsync, innerParameters),
  });
  if (file.endsWith(".json")) return wrap(`module.exports = JSON.parse(${JSON.stringify(source)})`);
  const ts = TYPESCRIPT.test(file);
  if (!ts && !file.endsWith(".mjs")) {
    try {
      return wrap(source.replace(DYNAMIC_IMPORT, "$$mport("), false, false, "exports, module");
    } catch {
      // Not valid CommonJS. Fall through to the transpiler, which handles ES modules and reports syntax errors.
    }
  }
  try {
    const code = jiti.transform({
      filename: file,
      async: mayAwait,
      retainLines: true,
      ...(/\.[jt]sx$/.test(file) && { jsx: { runtime: "automatic" } }),
      ...(ts ? asTypeScript(source, file) : withPlugins(source, [lateImportsPlugin])),
    });
    const problem = /^exports\.__JITI_ERROR__ = (.*)/s.exec(code)?.[1];
    if (problem) throw new Error(syntaxErrorOf(problem));
    const isEsm = code.includes('"__esModule"') || !/\b(module\.)?exports\b/.test(source);
    return wrap(code.replace(/\bimport\.meta\b/g, "jitiMeta"), mayAwait, isEsm);
  } catch (error) {
    throw new UsageError(`${file} could not be loaded: ${messageOf(error)}`, { code: "BAD_SIMULATION" });
  }
}

function compile(file: string, mayAwait: boolean, rewrite?: Rewrite): Compiled {
  const { code, isAsync, isEsm, evaluate } = translate(file, mayAwait);
  return { isEsm, evaluate: rewrite ? compileModule(file, rewrite(code, isAsync), isAsync) : evaluate };
}

function asTypeScript(source: string, file: string): TransformOptions {
  const emit = findEmit(file);
  if (!emit.experimentalDecorators) refuseStandardDecorators(file);
  const plugins = [decoratorMetadataPlugin(emit.strictNullChecks), classFieldsPlugin(emit.assignsFields)];
  plugins.push(emit.isCommonJs ? commonJsImportsPlugin(emit.esModuleInterop) : lateImportsPlugin);
  return { ...withPlugins(source, plugins, emit), ts: true };
}

/**
 * Builds jiti's transform options. jiti caches by source text alone, so the plugin settings are appended to the source
 * as a comment.
 */
function withPlugins(source: string, plugins: unknown[], settings: object = {}): TransformOptions {
  return { source: `${source}\n// plugins 3: ${JSON.stringify(settings)}`, babel: { plugins } };
}

const requiring = new Map<string, boolean>();

/** Whether tsc compiles this file's imports to `require` calls, which resolve to a package's CommonJS build. */
const importsByRequire = (file: string): boolean =>
  requiring.getOrInsertComputed(
    file,
    () => TYPESCRIPT.test(file) && withRealFileSystem(() => findEmit(file).isCommonJs),
  );

/** Matches a dynamic `import(…)` call, but not a method named `import`. */
const DYNAMIC_IMPORT = /(?<![\w$.#])import\((?![^()]*\)\s*\{)/g;

function syntaxErrorOf(json: string): string {
  const { message, line } = JSON.parse(json) as { message: string; line: number };
  return `${message.trim().split("\n")[0]} (line ${line})`;
}

/**
 * Wraps a namespace that Node has loaded. Without the `__esModule` mark, translated code would copy all its exports at
 * each `import * as`.
 */
function markAsEsModule(namespace: Record<PropertyKey, unknown>): object {
  const marked = Object.create(null, {
    __esModule: { value: true },
    default: { value: namespace },
    [Symbol.toStringTag]: { value: "Module" },
  });
  for (const name of Object.keys(namespace))
    Object.defineProperty(marked, name, { enumerable: true, get: () => namespace[name] });
  return Object.freeze(marked);
}

/**
 * Converts a CommonJS module's exports to the namespace that `import` returns. Only a TypeScript importer gets
 * `exports.default` as the default export, as with `tsc`.
 */
function namespaceOf(exports: unknown, importer: string): unknown {
  if (Object(exports) !== exports) return { __esModule: true, default: exports };
  const object = exports as Record<PropertyKey, unknown>;
  if (object[Symbol.toStringTag] === "Module" && !("default" in object))
    return object.__esModule ? object : namespaces.getOrInsertComputed(object, () => markAsEsModule(object));
  if (
    object.__esModule &&
    "default" in object &&
    (TYPESCRIPT.test(importer) || object[Symbol.toStringTag] === "Module")
  )
    return object;
  return namespaces.getOrInsertComputed(object, () => {
    const own: Record<PropertyKey, unknown> = { __esModule: true, default: exports };
    return new Proxy(
      {},
      {
        get: (_, name) => (Object.hasOwn(own, name) ? own[name] : object[name]),
        has: (_, name) => name in object,
        ownKeys: () => Object.keys(object),
        getOwnPropertyDescriptor: (_, name) => ({
          value: object[name as string],
          enumerable: true,
          configurable: true,
        }),
      },
    );
  });
}

/**
 * The packages that all simulated processes share during a search, along with their imports. They are slow to evaluate,
 * and keep their state in the objects that they create. Every other package is evaluated again for each process.
 */
export const SLOW_TO_LOAD = new RegExp(
  String.raw`[/\\]node_modules[/\\](${[
    "@?ioredis iovalkey @?redis bull(mq)? pg mongodb bson",
    "@nestjs reflect-metadata rxjs express fastify graphql",
    "drizzle-orm typeorm knex kysely sequelize @prisma",
    "zod ajv joi validator lodash luxon date-fns semver core-js-pure",
    // These packages consist mostly of static lookup tables.
    "psl tr46 mime-db iconv-lite libphonenumber-js",
  ]
    .join(" ")
    .replaceAll(" ", "|")})[/\\](?!.*node_modules)`,
);

const loadedFiles = new Set<string>();

/** The user's files and the slow packages that this thread has evaluated. */
export const filesLoaded = (): string[] => [...loadedFiles];

/** Transpiles the user's files and loads the shared packages in advance, without running any of the user's code. */
export function preload(files: readonly string[]): void {
  for (const file of files) {
    try {
      if (SLOW_TO_LOAD.test(file)) nodeRequire(file);
      else compiled.forImport.getOrInsertComputed(file, () => compile(file, true));
    } catch {
      // Ignore preload errors. The program gets the same error later if it imports the file.
    }
  }
}

/** The loader of the main file of each process. */
const mainLoaders = new WeakMap<object, Loader>();
let areOrmImportsRedirected = false;
let findProcess = (): object | undefined => process;

function registerMain(loader: Loader, host: LoaderHost): void {
  findProcess = host.findProcess ?? findProcess;
  const owner = findProcess();
  if (owner) mainLoaders.getOrInsertComputed(owner, () => loader);
}

const viewAsObject = (map: Map<string, unknown>): object =>
  new Proxy(
    {},
    {
      get: (_, key: string) => map.get(key),
      set: (_, key: string, value) => !!map.set(key, value),
      has: (_, key: string) => map.has(key),
      deleteProperty: (_, key: string) => map.delete(key) || true,
      ownKeys: () => [...map.keys()],
      getOwnPropertyDescriptor: (_, key: string) =>
        map.has(key) ? { value: map.get(key), enumerable: true, configurable: true, writable: true } : undefined,
    },
  );

/** The module cache and the `require` and `import` implementations of one simulated process. */
export class Loader {
  private readonly modules: Map<string, LoadedModule>;
  /** An object view of `modules`, which programs see as `require.cache`. */
  private readonly cache: object;
  private readonly host: LoaderHost;
  private mainFile: string | undefined;
  private main: LoadedModule | undefined;

  /** @param inherited modules of an earlier process, which are not evaluated again */
  constructor(host: LoaderHost, inherited?: ReadonlyMap<string, LoadedModule>) {
    this.host = host;
    this.modules = new Map(inherited);
    this.cache = viewAsObject(this.modules);
  }

  /**
   * Evaluates the main file of the process, and gives its exports.
   * @param preloads files to run first, as `node --import` does
   */
  start(file: string, preloads: readonly string[] = []): Promise<unknown> {
    this.mainFile = file;
    registerMain(this, this.host);
    this.host.willLoad?.(file);
    const run = ([next, ...rest]: readonly string[]): Promise<unknown> =>
      next === undefined ? this.load(file) : this.importFile(next).then(() => run(rest));
    return run(preloads);
  }

  /**
   * Loads a file and returns its exports. Code under `require.main === module` runs only if this is the process's main
   * file.
   */
  async load(file: string): Promise<unknown> {
    const module = this.modules.get(file) ?? this.evaluate(file, true, []);
    await module.evaluated;
    return module.exports;
  }

  importFile(file: string): Promise<unknown> {
    return this.import(file, [this.mainFile!]);
  }

  importFrom(name: string, from: string): Promise<unknown> {
    return this.import(name, [from]);
  }

  /** The modules that a later process may inherit. */
  lastingModules(): ReadonlyMap<string, LoadedModule> {
    return new Map([...this.modules].filter(([, { isLasting }]) => isLasting));
  }

  require(name: string, from: string): unknown {
    const found = this.find(name, from, "require");
    if ("exports" in found) return found.exports;
    const { file } = found;
    if (isBuiltin(file)) return this.withoutFile(file);
    if (this.isNodes(file)) return this.fromNode(file);
    const { exports, isEsm } = this.modules.get(file) ?? this.evaluate(file, false, [], this.modules.get(from));
    // As in Node, an ES module can choose what `require` returns, with an export named "module.exports".
    return isEsm && "module.exports" in Object(exports) ? Object(exports)["module.exports"] : exports;
  }

  /**
   * Implements `import`.
   * @param chain the importing files that are waiting for this import, with the direct importer last
   */
  private async import(name: string, chain: readonly string[]): Promise<unknown> {
    const from = chain.at(-1)!;
    const found = this.find(name, from, importsByRequire(from) ? "require" : "import");
    if ("exports" in found) return namespaceOf(found.exports, from);
    const { file } = found;
    if (isBuiltin(file)) return namespaceOf(this.withoutFile(file), from);
    if (this.isNodes(file)) {
      if (this.host.prepareShared) await this.host.prepareShared(file);
      try {
        return namespaceOf(this.fromNode(file), from);
      } catch (error) {
        if ((error as NodeJS.ErrnoException).code !== "ERR_REQUIRE_ASYNC_MODULE") throw error;
      }
    }
    const module = this.modules.get(file) ?? this.evaluate(file, true, chain);
    if (!chain.includes(file)) await module.evaluated;
    return module.isEsm ? module.exports : namespaceOf(module.exports, from);
  }

  private find(name: string, from: string, way: "import" | "require"): Found {
    const redirected = this.host.redirect?.(name, from, way);
    if (redirected) return redirected;
    const exports = this.withoutFile(name);
    if (exports !== undefined) return { exports };
    let file: string | undefined;
    try {
      file = resolveInProcess(name, from, way);
      return { file };
    } finally {
      this.host.willLoad?.(file ?? resolvePath(dirname(from), name));
    }
  }

  private isNodes(file: string): boolean {
    return file.endsWith(".node") || (!TYPESCRIPT.test(file) && this.host.isShared(file));
  }

  private fromNode(file: string): unknown {
    if (file.endsWith(".node")) return nodeRequire(file);
    const module = nodeRequire.cache[file];
    return module?.loaded ? module.exports : this.host.outside(() => withRealFileSystem(() => nodeRequire(file)));
  }

  private withoutFile(name: string): unknown {
    if (name[0] === ".") return undefined;
    const bare = name.replace(/^node:/, "");
    if (Object.hasOwn(this.host.provided, bare)) return this.host.provided[bare];
    // Stub `server-only` as Next.js does on the server, because the installed package just throws.
    if (name === "server-only") return {};
    if (bare !== "module") return isBuiltin(name) ? threadProcess.getBuiltinModule(name) : undefined;
    const ownRequire = (path: string | URL) => {
      // Call Node's `createRequire` only to validate the path, so that an invalid one throws Node's own error.
      createRequire(path);
      return this.requireOf(/^file:/.test(`${path}`) ? fileURLToPath(path) : `${path}`);
    };
    return new Proxy(Module, {
      get: (target, key) => (key === "createRequire" ? ownRequire : Reflect.get(target, key)),
    });
  }

  private requireOf(file: string): NodeJS.Require {
    const resolve = (name: string, options?: { paths?: string[] }) => {
      if (options?.paths) return withRealFileSystem(() => createRequire(file).resolve(name, options));
      return isBuiltin(name) ? name : resolveFile(name, file, "require");
    };
    resolve.paths = (name: string) => createRequire(file).resolve.paths(name);
    const more = { resolve, main: this.main, cache: this.cache, extensions: nodeRequire.extensions };
    return Object.assign((name: string) => this.require(name, file), more) as unknown as NodeJS.Require;
  }

  private evaluate(file: string, isAsync: boolean, chain: readonly string[], parent?: LoadedModule): LoadedModule {
    const rewrite = this.host.findRewrite?.(file);
    const unchanged = isAsync ? compiled.forImport : compiled.forRequire;
    const cache = rewrite ? rewritten.getOrInsertComputed(rewrite, () => new Map<string, Compiled>()) : unchanged;
    const { evaluate, isEsm } = cache.getOrInsertComputed(file, () => {
      if (SLOW_TO_LOAD.test(file) || TYPESCRIPT.test(file) || !IN_PACKAGE.test(file)) loadedFiles.add(file);
      return this.host.outside(() => withRealFileSystem(() => compile(file, isAsync, rewrite)));
    });
    const path = dirname(file);
    const importing = parent ?? this.modules.get(chain.at(-1)!);
    const isInPackage = IN_PACKAGE.test(file);
    const isLasting = (isInPackage && importing?.isLasting) || (this.host.isLasting?.(file) ?? isInPackage);
    // Mimic Node's `module` object, including `constructor`, through which some programs reach the `Module` class.
    const module = {
      constructor: Module,
      id: file,
      filename: file,
      path,
      exports: {},
      loaded: false,
      parent,
      children: [],
      paths: searchPaths.getOrInsertComputed(path, () => createRequire(file).resolve.paths("package")),
      isEsm,
      isLasting,
    } as unknown as LoadedModule;
    if (file === this.mainFile) this.main = module;
    module.require = this.requireOf(file);
    this.modules.set(file, module);
    const inner = [...chain, file];
    const global = isLasting ? globalThis : this.host.global;
    const { exports, require } = module;
    const importer = (name: string) => this.import(String(name), inner);
    const resolve = (name: string) => pathToFileURL(resolveFile(name, file)).href;
    const meta = { main: module === this.main };
    const end = this.host.beginEvaluation?.(file);
    try {
      module.evaluated = evaluate.call(
        exports,
        exports,
        require,
        module,
        file,
        path,
        importer,
        resolve,
        meta,
        global,
        global,
      );
    } catch (error) {
      this.modules.delete(file);
      throw error;
    } finally {
      if (end && module.evaluated instanceof Promise) module.evaluated.then(end, end);
      else end?.();
    }
    module.loaded = true;
    disableMaintenanceNotices(file, module.exports);
    return module;
  }
}
