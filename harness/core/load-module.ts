import { spawnSync } from "node:child_process";
import { realpathSync } from "node:fs";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import type { Jiti } from "jiti";
import { messageOf } from "./errors.ts";
import { persistentCacheFolder, resolveDistFile } from "./folders.ts";
import { type ParsedFrame, parseStackTrace } from "./stack-trace.ts";
import { isUtf16File, readModuleSource } from "./text-file.ts";
import { tryOr } from "./try-or.ts";

const NOT_LOADED = " could not be loaded: ";

/** The reason in an error of `loadModule`, without the path. For messages that already name the file. */
export function explainModuleLoadError(error: unknown, path: string): string {
  // Strip the real path from the message too, because the simulation's module loader resolves symbolic links.
  const realPath = tryOr(() => realpathSync(path), path);
  return messageOf(error).replace(`${realPath}${NOT_LOADED}`, "").replace(`${path}${NOT_LOADED}`, "");
}

/**
 * Loads a workload by its path. jiti loads TypeScript and CommonJS of users. Returns the exports of the module together
 * with the members of its default export. A built-in module can have several workloads:
 * `/dist/workloads/locks/set-nx.js#set-nx-fenced` is one of them.
 * @param load gives the exports of a file
 * @throws Error that names the file and what went wrong in it
 */
export async function loadModule(
  path: string,
  load: (file: string) => Promise<unknown> = importFile,
): Promise<Record<string, unknown>> {
  const [, file = path, member] = /^(.+\.js)#([^/\\]+)$/.exec(path) ?? [];
  let loaded: Record<string, unknown>;
  try {
    loaded = exportsOf(await load(file));
  } catch (error) {
    const place = messageOf(error).includes(`${path}:`) ? undefined : findErrorLocation(error, path);
    const where = place === undefined ? "" : ` (${place})`;
    throw new Error(`${path}${NOT_LOADED}${explainModuleLoadError(error, path)}${where}`, { cause: error });
  }
  if (member !== undefined) return exportsOf((loaded.default as Record<string, unknown>)[member]);
  const inner = loaded.default;
  return typeof inner === "object" && inner !== null ? { ...inner, ...loaded } : { ...loaded };
}

const JAVASCRIPT = /\.m?js$/;

const importFile = (file: string): Promise<unknown> =>
  JAVASCRIPT.test(file) && !isUtf16File(file) ? import(pathToFileURL(file).href) : importTypeScript(file);

/** jiti instances by cache folder. They are reused, because creating one takes longer than loading a small module. */
const loaders = new Map<string | false, Promise<Jiti>>();

export function typeScriptLoader(): Promise<Jiti> {
  const fsCache = compileCacheFolder();
  const jiti = loaders.get(fsCache) ?? createLoader(fsCache);
  loaders.set(fsCache, jiti);
  return jiti;
}

async function createLoader(fsCache: string | false): Promise<Jiti> {
  const { createJiti } = await import("jiti");
  return createJiti(import.meta.url, { alias: { holdfast: resolveDistFile("harness/api/library.js") }, fsCache });
}

/** Recognises standard (TC39) decorators. Legacy decorators have no such context. */
const STANDARD_DECORATOR = /\bClass(Method|Getter|Setter|Field|Accessor)?DecoratorContext\b/;

/** @throws Error if the file uses standard (TC39) decorators, which jiti would compile as legacy decorators */
export function refuseStandardDecorators(path: string): void {
  if (JAVASCRIPT.test(path) || !STANDARD_DECORATOR.test(readModuleSource(path))) return;
  throw new Error(
    "it uses a standard (TC39) decorator, but Holdfast compiles TypeScript with legacy decorators (experimentalDecorators), which " +
      "behave differently. Compile the file yourself, and pass the resulting .js file",
  );
}

/**
 * Loads a file with jiti. jiti is loaded only if a file needs it, because this takes longer than everything else that a
 * worker loads. The file can import holdfast, even if this package is installed globally or run by npx.
 */
export async function importTypeScript(path: string): Promise<unknown> {
  refuseStandardDecorators(path);
  try {
    const jiti = await typeScriptLoader();
    if (!isUtf16File(path)) return await jiti.import(path);
    return await jiti.evalModule(readModuleSource(path), { filename: path, async: true, forceTranspile: true });
  } catch (error) {
    // Replace the cryptic error that the jiti loader throws if a module's default export is null or undefined.
    if (!/^Cannot read properties of (null|undefined) \(reading 'then'\)$/.test(messageOf(error))) throw error;
    throw new Error(`its default export is ${/null/.test(messageOf(error)) ? "null" : "undefined"}`, { cause: error });
  }
}

/**
 * The cache folder for compiled TypeScript, which saves each process 140 ms. jiti's default is under the temporary
 * folder, where it is never removed and could have been created by another user.
 */
export function compileCacheFolder(): string | false {
  const cache = persistentCacheFolder();
  return cache === undefined ? false : join(cache, "modules");
}

/** The named exports. A CommonJS module can also export null or a number, and then has none. */
function exportsOf(loaded: unknown): Record<string, unknown> {
  if (typeof loaded === "function") return { ...loaded, default: loaded };
  if (typeof loaded !== "object" || loaded === null) return { default: loaded };
  // Expose an exported instance (`module.exports = new Locker()`) as `default`, because spreading it would drop its
  // methods.
  const isInstance = ![null, Object.prototype].includes(Object.getPrototypeOf(loaded)) && !("default" in loaded);
  return isInstance ? { ...loaded, default: loaded } : (loaded as Record<string, unknown>);
}

/**
 * The function exported under `name`.
 * @throws Error that says what the file exports instead
 */
export function requireExportedFunction<Fn>(
  module: Record<string, unknown>,
  name: string,
  path: string,
  advice?: string,
): Fn {
  const value = module[name];
  if (typeof value === "function") return value as Fn;
  const names = Object.keys(module).filter((key) => key !== "default");
  const exported = module.default === null ? "null" : names.length === 0 ? "nothing" : names.join(", ");
  const wanted = `${path} must export a function \`${name}\`, as a named export or as a property of its default export.`;
  if (typeof module.default === "function") {
    throw new Error(`${wanted} Its default export is a function or a class. Write \`export default { ${name} }\``);
  }
  throw new Error(`${wanted} It exports ${exported}${advice ? `. ${advice}` : ""}`);
}

/**
 * Locates an error: `line 2` in the module itself, or `FILE:2` in another of the user's files. Omits the column, which
 * compilation changes. For a syntax error in an ES module, runs `node --check` to get the line.
 */
export function findErrorLocation(error: unknown, path: string): string | undefined {
  if (!(error instanceof Error)) return undefined;
  const stack = error.stack ?? "";
  const inModule = placeIn(stack, path);
  if (inModule === undefined) return error.name === "SyntaxError" ? placeIn(runSyntaxCheck(path), path) : undefined;
  const { file = path, line } = listUserStackFrames(stack).find((frame) => !frame.file.includes("node_modules")) ?? {};
  return file === path ? inModule : `${file}:${line}`;
}

/** The frames of a stack outside Node, Holdfast and the sandbox's guard, the innermost first. */
export function listUserStackFrames(stack: string): ParsedFrame[] {
  return parseStackTrace(stack).filter(
    ({ file }) => !file.startsWith(resolveDistFile("")) && !file.endsWith("/.guard.cjs"),
  );
}

function runSyntaxCheck(path: string): string {
  return spawnSync(process.execPath, ["--check", path], { encoding: "utf8", timeout: 5_000 }).stderr ?? "";
}

function placeIn(text: string, path: string): string | undefined {
  const line = text.split(path).flatMap((rest) => /^:(\d+)/.exec(rest)?.[1] ?? [])[0];
  return line === undefined ? undefined : `line ${line}`;
}
