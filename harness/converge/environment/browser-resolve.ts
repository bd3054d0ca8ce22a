// Finds the file that a bundler would choose for a browser. The Node build of a package such as axios or PouchDB would
// open sockets and files.
import { realpathSync } from "node:fs";
import { isBuiltin } from "node:module";
import { join } from "node:path";
import { fileURLToPath, pathToFileURL } from "node:url";
import { createJiti } from "jiti";
import { tryReadJsonFile } from "../../core/text-file.ts";
import { tryOr } from "../../core/try-or.ts";
import { resolveFile } from "../../simulation/scene/resolve.ts";
import { packageNameOf } from "../../simulation/scene/workspace-sources.ts";

const jiti = createJiti(import.meta.url, { fsCache: false });

/**
 * Resolves an import as a browser bundler would. Returns false if the package's `browser` field disables the module.
 */
export function resolveForBrowser(name: string, from: string, way: "import" | "require"): string | false {
  const isPackage = !/^[./]/.test(name);
  const importer = readManifest(from);
  const replacement = isPackage ? importer?.replacements.get(name) : undefined;
  if (replacement !== undefined) return replacement && resolveFile(replacement, importer!.path, way);
  if (isBuiltin(name)) return name;

  const options = { parentURL: pathToFileURL(from).href, conditions: ["browser", way] };
  const exported = isPackage && tryOr(() => realpathSync(fileURLToPath(jiti.esmResolve(name, options))), undefined);
  const file = exported || resolveFile(name, from, way);
  const manifest = readManifest(file);
  if (manifest === undefined) return file;
  const locate = (path: string) => tryOr(() => resolveFile(`./${path}`, manifest.path, way), undefined);
  if (manifest.main && name === packageNameOf(name) && isPackage) return locate(manifest.main) ?? file;
  const findTarget = (path: string) => [...manifest.replacements].find(([source]) => locate(source) === path)?.[1];
  // Bundlers prefer `module` to `main`, so a package may declare replacements only for the files of its `module` build.
  const isEntry = isPackage && name === packageNameOf(name) && findTarget(file) === undefined;
  const chosen = (isEntry && manifest.module && locate(manifest.module)) || file;
  const target = findTarget(chosen);
  return target === undefined ? chosen : target && (locate(target) ?? chosen);
}

/** The `browser` field of a package.json, which is either a main file or a map of replacements. */
interface BrowserManifest {
  path: string;
  main: string | undefined;
  /** The ES module build of a package with replacements. Without them, that build is equivalent to `main`. */
  module: string | undefined;
  replacements: ReadonlyMap<string, string | false>;
}

function readManifest(file: string): BrowserManifest | undefined {
  const folder = /^.*[/\\]node_modules[/\\](@[^/\\]+[/\\])?[^/\\]+/.exec(file)?.[0];
  if (folder === undefined) return undefined;
  const path = join(folder, "package.json");
  const { browser, exports, module } = Object(tryReadJsonFile(path));
  const main = typeof browser === "string" && !exports ? browser : undefined;
  const replacements = new Map<string, string | false>(browser instanceof Object ? Object.entries(browser) : []);
  const replacesFiles = [...replacements.keys()].some((source) => source.startsWith("."));
  return {
    path,
    main,
    module: replacesFiles && !exports && typeof module === "string" ? module : undefined,
    replacements,
  };
}
