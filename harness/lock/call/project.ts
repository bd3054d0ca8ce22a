import { realpathSync } from "node:fs";
import { createRequire } from "node:module";
import { sep } from "node:path";
import { pathToFileURL } from "node:url";
import { resolveDistFile } from "../../core/folders.ts";
import { loadModule } from "../../core/load-module.ts";
import { isUtf16File } from "../../core/text-file.ts";
import type { Loader } from "../../simulation/scene/loader.ts";
import { findPackageFolder } from "../../simulation/scene/workspace-sources.ts";
import type { ModuleExports, ProjectImporter } from "./imports.ts";

export type { ModuleExports, ProjectImporter };

const BUILT = resolveDistFile("") + sep;
export const isHoldfastFile = (file: string): boolean => file.startsWith(BUILT);

/**
 * Node cannot link the module: it uses an alias, an import without an extension, TypeScript, or another module format.
 */
const NEEDS_LOADER =
  /^(ERR_)?MODULE_NOT_FOUND|^ERR_(UNKNOWN_FILE_EXTENSION|UNSUPPORTED_|REQUIRE_|IMPORT_A|INVALID_MODULE_SPECIFIER)|Named export|provide an export|in ES module scope|outside a module|Client Component/;

/** The files that Node has loaded itself, together with everything that they import. */
const loadedByNode = new Set<string>();
const loaders: { own?: Promise<Loader>; ofNode?: Promise<Loader> } = {};

async function createLoader(sharesAll: boolean): Promise<Loader> {
  // Built-in workloads need no loader, and their workers start faster without it.
  const { Loader, prepareLoader } = await import("../../simulation/scene/loader.ts");
  await prepareLoader();
  return new Loader({
    isShared: (file) => sharesAll || isHoldfastFile(file) || file.includes(`${sep}node_modules${sep}`),
    outside: (work) => work(),
    provided: {
      get holdfast(): unknown {
        return createRequire(import.meta.url)(resolveDistFile("harness/api/library.js"));
      },
    },
    global: globalThis,
  });
}

function findLoader(file: string): Promise<Loader> {
  const kind = loadedByNode.has(file) ? "ofNode" : "own";
  loaders[kind] ??= createLoader(kind === "ofNode");
  return loaders[kind];
}

/**
 * Loads `reflect-metadata` if the project has it. The lock may rely on the application's entry point to import it, but
 * that never runs here.
 */
export function loadPolyfills(file: string): void {
  if (!isHoldfastFile(file) && findPackageFolder("reflect-metadata", file)) createRequire(file)("reflect-metadata");
}

async function importFile(file: string): Promise<unknown> {
  loadPolyfills(file);
  if (/\.m?js$/.test(file) && !isUtf16File(file)) {
    try {
      const module: unknown = await import(pathToFileURL(file).href);
      loadedByNode.add(file);
      return module;
    } catch (error) {
      const { code, message } = Object(error);
      if (isHoldfastFile(file) || !NEEDS_LOADER.test(`${code} ${message}`)) throw error;
    }
  }
  const module = await (await findLoader(file)).load(realpathSync(file));
  if (Object(module).default === null) throw new Error("its default export is null");
  return module;
}

/**
 * Loads a lock, job or queue module in a real process. Falls back to the simulation's module loader if Node cannot load
 * the file.
 */
export const loadWorkload = (path: string): Promise<ModuleExports> => loadModule(path, importFile);

/**
 * Evaluates a user's module again, with the project files that it imports. Installed packages are not evaluated again.
 */
export async function loadFreshCopy(path: string): Promise<{ module: ModuleExports; project: ProjectImporter }> {
  const loader = await createLoader(false);
  const module = await loadModule(path, (file) => loader.load(realpathSync(file)));
  return { module, project: projectImporterFor(path, loader) };
}

/** Gives access to the imports and the Redis library of a lock's file, which `loadWorkload` must have loaded. */
export function projectImporterFor(file: string, loader?: Loader): ProjectImporter {
  const open = async () =>
    (await import("./imports.ts")).createProjectImporter(file, loader ?? (await findLoader(file)));
  return {
    importName: async (name) => await (await open()).importName(name),
    importClientLibrary: async () => await (await open()).importClientLibrary(),
  };
}
