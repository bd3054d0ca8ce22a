// Resolves the imports of a whole project. Node's algorithm takes milliseconds for each import that it cannot find, so
// it is the last resort.

import { statSync } from "node:fs";
import { isBuiltin } from "node:module";
import { dirname, join } from "node:path";
import { tryOr } from "../../core/try-or.ts";
import { resolveProjectFile } from "../../lock/call/imports.ts";
import { listAliasTargets, listMappedTargets } from "../../simulation/scene/tsconfig.ts";
import { findPackageFolder, IN_PACKAGE, packageNameOf } from "../../simulation/scene/workspace-sources.ts";
import { dependsOn, readManifest } from "../manifest.ts";

const EXTENSIONS = [".ts", ".tsx", ".js", ".jsx", ".mts", ".mjs", ".cts", ".cjs"];

const filesByPath = new Map<string, string | undefined>();
const filesBySpecifier = new Map<string, string | undefined>();
const packageFolders = new Map<string, string>();
/** For each package folder, the dependencies that lead to no file of the project. */
const outsideNames = new Set<string>();

const isFile = (path: string): boolean =>
  tryOr(() => statSync(path, { throwIfNoEntry: false })?.isFile() === true, false);

/** Finds the file for a path that may lack its extension, name a folder, or end in `.js` for a TypeScript file. */
function findFile(path: string): string | undefined {
  const stems = [path.replace(/\.[cm]?jsx?$/, ""), join(path, "index")];
  const listCandidates = () => [path, ...stems.flatMap((stem) => EXTENSIONS.map((extension) => stem + extension))];
  return filesByPath.getOrInsertComputed(path, () => listCandidates().find(isFile));
}

const findOwnFolder = (folder: string): string =>
  packageFolders.getOrInsertComputed(folder, () =>
    folder === dirname(folder) || isFile(join(folder, "package.json")) ? folder : findOwnFolder(dirname(folder)),
  );

/** False for a package that is not installed. Yarn's Plug'n'Play installs packages without their folders. */
const mayResolve = (specifier: string, from: string, folder: string): boolean =>
  /^[#/]/.test(specifier) ||
  "pnp" in process.versions ||
  findPackageFolder(specifier, from) !== undefined ||
  packageNameOf(specifier) === readManifest(folder).name ||
  listAliasTargets(specifier, from).some(findFile);

/** Resolves an import to a file of the project. Undefined for Node's built-in modules and installed packages. */
export function resolveImport(specifier: string, from: string): string | undefined {
  if (specifier.startsWith(".")) return findFile(join(dirname(from), specifier));
  if (isBuiltin(specifier)) return undefined;
  const folder = findOwnFolder(dirname(from));
  return filesBySpecifier.getOrInsertComputed(`${folder} ${specifier}`, () => {
    const mapped = listMappedTargets(specifier, from).map(findFile);
    const own = mapped.find((file) => file !== undefined && !IN_PACKAGE.test(file));
    const name = `${folder} ${packageNameOf(specifier)}`;
    if (own !== undefined || outsideNames.has(name)) return own;
    const file = mayResolve(specifier, from, folder) ? resolveProjectFile({ specifier, from }) : undefined;
    if (file === undefined && dependsOn(readManifest(folder), packageNameOf(specifier))) outsideNames.add(name);
    return file;
  });
}
