// Finds the file that an import means, for simulated and real processes alike.
import { existsSync, realpathSync } from "node:fs";
import { createRequire, isBuiltin } from "node:module";
import { delimiter, dirname, join, resolve as resolvePath } from "node:path";
import { fileURLToPath, pathToFileURL } from "node:url";
import { createJiti } from "jiti";
import { withRealFileSystem } from "../../core/disk.ts";
import { UsageError } from "../../core/errors.ts";
import { resolveDistFile } from "../../core/folders.ts";
import { readTextFile } from "../../core/text-file.ts";
import { tryOr } from "../../core/try-or.ts";
import { findConfig, listAliasTargets, listMappedTargets } from "./tsconfig.ts";
import { findPackageFolder, IN_PACKAGE, listWorkspaceSources, packageNameOf } from "./workspace-sources.ts";

export const TYPESCRIPT = /\.[cm]?tsx?$/;
const jiti = createJiti(import.meta.url, {
  alias: { holdfast: resolveDistFile("harness/api/library.js") },
  fsCache: false,
});
/** A resolution cache for one directory: maps each import specifier to its file, or to the resolution error. */
type Resolved = Map<string, string | Error>;
const resolvedInFolder = new Map<string, Resolved>();
const resolvedInFile = { import: new Map<string, Resolved>(), require: new Map<string, Resolved>() };

/**
 * Returns the resolution cache for an importing file. A large service resolves ten thousand imports per start, so a
 * per-file lookup avoids rebuilding the directory's cache key.
 */
const findResolved = (from: string, way: "import" | "require"): Resolved =>
  resolvedInFile[way].getOrInsertComputed(from, () => {
    const config = TYPESCRIPT.test(from) && withRealFileSystem(() => findConfig(from));
    return resolvedInFolder.getOrInsertComputed(`${way} ${dirname(from)} ${config}`, () => new Map());
  });

/**
 * Resolves an import specifier to a file. Packages are also looked up from the working directory, because Holdfast's
 * bundled simulations live outside the user's project.
 */
export function resolveFile(name: string, from: string, way: "import" | "require" = "import"): string {
  const file = findResolved(from, way).getOrInsertComputed(name, () => {
    for (const parent of /^[./]/.test(name) ? [from] : [from, join(process.cwd(), "package.json")]) {
      const found = withRealFileSystem(() => findFile(name, parent, way, from));
      if (found) return found;
    }
    const builtin = name.startsWith("#") && withRealFileSystem(() => findImportedBuiltin(name, from, way));
    if (builtin) return builtin;
    const advice = withRealFileSystem(() => adviseOnMissing(name, from));
    const error = new UsageError(`Cannot find module '${name}', which ${from} imports.${advice}`);
    return Object.assign(error, { code: way === "import" ? "ERR_MODULE_NOT_FOUND" : "MODULE_NOT_FOUND" });
  });
  if (file instanceof Error) throw file;
  return file;
}

/** @param importer the file with the import, which decides whether aliases apply */
function findFile(name: string, parent: string, way: "import" | "require", importer: string): string | undefined {
  const byRequire = (target: string) => createRequire(parent).resolve(target);
  const byImport = (target: string) => {
    const url = jiti.esmResolve(target, { parentURL: pathToFileURL(parent).href, conditions: ["node", way] });
    return realpathSync(fileURLToPath(url));
  };
  function findFirst(targets: readonly string[]): string | undefined {
    for (const target of targets) {
      for (const find of way === "import" ? [byImport, byRequire] : [byRequire, byImport]) {
        const file = tryOr(() => find(target), undefined);
        if (file && !/\.d\.[cm]?ts$/.test(file)) return file;
      }
    }
    return undefined;
  }
  const isTypeScript = TYPESCRIPT.test(importer);
  if (/^[./]/.test(name) || (IN_PACKAGE.test(importer) && !isTypeScript)) return findFirst([name]);
  // TypeScript prefers `paths` to packages. JavaScript gets the installed package, whatever tsconfig.json says.
  const mapped = isTypeScript ? listMappedTargets(name, importer).filter((target) => !IN_PACKAGE.test(target)) : [];
  return (
    findFirst([...mapped, name]) ??
    findFirst(listAliasTargets(name, parent)) ??
    findFirst(listWorkspaceSources(name, parent))
  );
}

/**
 * Resolves a `#name` import that package.json maps to a Node built-in. The usual resolvers fail on these, because they
 * expect a file.
 */
function findImportedBuiltin(name: string, from: string, way: "import" | "require"): string | undefined {
  const folder = dirname(from);
  const manifest = join(folder, "package.json");
  if (!existsSync(manifest)) return folder === from ? undefined : findImportedBuiltin(name, folder, way);
  let target: unknown = JSON.parse(readTextFile(manifest)).imports?.[name];
  while (target instanceof Object)
    target = Object.entries(target).find(([condition]) => ["node", way, "default"].includes(condition))?.[1];
  return isBuiltin(String(target)) ? String(target) : undefined;
}

function adviseOnMissing(name: string, from: string): string {
  const packageName = packageNameOf(name);
  const isPackage = !/^[./]/.test(name);
  if (isPackage && !findPackageFolder(name, from))
    return TYPESCRIPT.test(from)
      ? " Install it. If tsconfig.json maps this import to a file, check that the file exists."
      : " Install it.";
  if (isPackage) return ` ${packageName} is installed, but lacks that file. Check its version, or install it again.`;
  return IN_PACKAGE.test(from) ? " Run the step that builds or generates this part of the package." : "";
}

/** Like `resolveFile`, but falls back to the current simulated process's NODE_PATH, as Node does. */
export function resolveInProcess(name: string, from: string, way: "import" | "require"): string {
  try {
    return resolveFile(name, from, way);
  } catch (error) {
    const folders = /^[./]/.test(name) ? [] : (process.env.NODE_PATH?.split(delimiter).filter(Boolean) ?? []);
    for (const folder of folders) {
      try {
        return resolveFile(resolvePath(folder, name), from, "require");
      } catch {
        // Not found here, so try the next NODE_PATH directory.
      }
    }
    throw error;
  }
}
