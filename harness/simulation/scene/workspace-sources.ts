import { existsSync, realpathSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import { tryReadJsonFile } from "../../core/text-file.ts";

export const IN_PACKAGE = /[/\\]node_modules[/\\]/;

/** Returns the package name in an import specifier: `@scope/name` for `@scope/name/part`. */
export const packageNameOf = (name: string): string => /^(@[^/]+\/)?[^/]+/.exec(name)?.[0] ?? "";

/** The folder of the installed package that an import names. */
export function findPackageFolder(name: string, from: string): string | undefined {
  const packageName = packageNameOf(name);
  const folders = (createRequire(from).resolve.paths(packageName) ?? []).map((folder) => join(folder, packageName));
  return folders.find((folder) => existsSync(join(folder, "package.json")));
}

/** Returns the version of a package as resolved from a file, or undefined if it is not installed. */
export function findPackageVersion(name: string, from: string): string | undefined {
  const folder = findPackageFolder(name, from);
  return folder && Object(tryReadJsonFile(join(folder, "package.json"))).version;
}

const OUTPUT_FOLDER = /^(\.\/)?(dist|build|out|lib)\/((cjs|esm)\/)?/;

const listStrings = (value: unknown): string[] =>
  typeof value === "string" ? [value] : Object.values(value ?? {}).flatMap(listStrings);

/** Guesses the source paths, without extensions, for an import of a workspace package that has not been built. */
export function listWorkspaceSources(name: string, from: string): string[] {
  const link = findPackageFolder(name, from);
  const folder = link && realpathSync(link);
  if (!folder || IN_PACKAGE.test(folder)) return [];
  const part = name.slice(packageNameOf(name).length + 1);
  const { exports, main } = Object(tryReadJsonFile(join(folder, "package.json")));
  const outputs = listStrings(part ? [exports?.[`./${part}`], part] : [exports?.["."] ?? exports, main, "index"]);
  return outputs
    .map((output) => output.replace(OUTPUT_FOLDER, "").replace(/(\.d)?\.[cm]?[jt]s$/, ""))
    .flatMap((stem) => ["src", "lib", "."].map((sources) => join(folder, sources, stem)));
}
