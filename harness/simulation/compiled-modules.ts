import { readFileSync } from "node:fs";
import { isBuiltin, Module } from "node:module";
import { dirname } from "node:path";
import { fileURLToPath } from "node:url";
import { runInThisContext } from "node:vm";
import type { Jiti } from "jiti";
import { createLoader } from "../core/load-module.ts";
import { remembered } from "./library-copies.ts";
import { isPackage, type ModuleScope } from "./module-scopes.ts";

// A search starts thousands of processes, and each one runs the user's modules anew. If Node or jiti loaded them, this would take half of the
// time of the search, and Node would never free them. So each TypeScript file and ES module is translated into a function once, and each
// process only calls this function. The process that confirms a defect does not use this file: it loads modules as a real worker does.

/** One file of the user, as jiti translates it. */
interface Compiled {
  run(...parameters: unknown[]): Promise<void>;
  /** Resolves and loads what the file imports. */
  loader: Jiti;
  isTypeScript: boolean;
  /** The files that its imports name. A module of Node keeps its name. */
  targets: Map<string, string>;
  /** The packages that it has imported, by the number of their copy and their file. */
  packages: Map<string, Promise<unknown>>;
}

const PARAMETERS = "exports, require, module, __filename, __dirname, jitiImport, jitiESMResolve";
const TYPESCRIPT = /\.[cm]?ts$/;
const MODULE_SYNTAX = /^(import[\s{"'*]|export[\s{*])/m;

const compiledFiles = new Map<string, Promise<Compiled | undefined>>();
/** Settles when the code of a module has run. */
const evaluations = new WeakMap<NodeJS.Module, Promise<void>>();

/**
 * The exports of a user's file for one process. Undefined: the file is neither TypeScript nor an ES module.
 * @param importers the files that wait for this one. If it is among them, the imports form a cycle
 */
export async function importCompiled(
  file: string,
  scope: ModuleScope,
  importers: readonly string[] = [],
): Promise<{ exports: unknown } | undefined> {
  const compiled = await remembered(compiledFiles, file, compile);
  if (!compiled) return undefined;
  let module = scope.own.get(file);
  if (!module) {
    module = new Module(file);
    scope.own.set(file, module);
    evaluations.set(module, evaluate(module, compiled, scope, [...importers, file]));
  }
  if (!importers.includes(file)) await evaluations.get(module);
  return module;
}

async function compile(file: string): Promise<Compiled | undefined> {
  const isTypeScript = TYPESCRIPT.test(file);
  if (!isTypeScript && !/\.m?js$/.test(file)) return undefined;
  const source = readFileSync(file, "utf8");
  if (file.endsWith(".js") && !MODULE_SYNTAX.test(source)) return undefined;
  // jiti merges the default export of a package into its other exports. Node does not.
  const loader = await createLoader(file, { interopDefault: isTypeScript });
  const code = loader.transform({ source, filename: file, ts: isTypeScript, async: true });
  const run = runInThisContext(`(async function (${PARAMETERS}) { ${code}\n})`, { filename: file });
  return { run, loader, isTypeScript, targets: new Map(), packages: new Map() };
}

async function evaluate(module: NodeJS.Module, compiled: Compiled, scope: ModuleScope, importers: readonly string[]) {
  const { run, loader, targets, packages } = compiled;
  async function importFromFile(name: string): Promise<unknown> {
    const target = remembered(targets, name, () => (isBuiltin(name) ? name : fileURLToPath(loader.esmResolve(name))));
    if (isBuiltin(target) || isPackage(target))
      return await remembered(packages, `${scope.copy} ${target}`, () => importAsUsual(target, compiled));
    const own = await importCompiled(target, scope, importers);
    return own ? own.exports : await importAsUsual(target, compiled);
  }
  await run(module.exports, loader, module, module.id, dirname(module.id), importFromFile, loader.esmResolve);
  module.loaded = true;
}

async function importAsUsual(target: string, { loader, isTypeScript }: Compiled): Promise<unknown> {
  const exports = await loader.import<object>(target);
  if (isTypeScript || target.endsWith(".json")) return exports;
  // Without this mark, translated code would take all exports together for the default export.
  return new Proxy(exports, { get: (all, name) => name === "__esModule" || Reflect.get(all, name) });
}
