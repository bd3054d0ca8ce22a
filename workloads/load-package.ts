import { existsSync, readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { dirname, join } from "node:path";
import { pathToFileURL } from "node:url";
import type { PackageSource } from "../harness/contracts/crdt-adapter.ts";
import type { NeededPackage } from "../harness/contracts/module-ref.ts";

/** An npm package to load, or one file inside it. */
export interface WantedPackage extends NeededPackage {
  /** A file inside the package, such as `/dist/als.js`, to load something that the main module does not export. */
  file?: string;
}

/** Thrown if a package is not installed, or has the wrong major version. The message says which version to install. */
export class MissingPackageError extends Error {
  readonly code = "MISSING_PACKAGE";
  override readonly name = "MissingPackageError";
}

/** Caches resolved package paths, because a simulation creates thousands of locks, and each resolution reads files. */
const located = new Map<string, string>();

let requireFile = (path: string): unknown => createRequire(path)(path);

/** Overrides how packages are loaded. Simulations use this to give each simulated process its own copy of a module. */
export function replaceRequire(other: typeof requireFile): void {
  requireFile = other;
}

/**
 * Loads an optional package, resolved from Holdfast's installation or else from the working directory.
 * @returns the package's exports
 * @throws MissingPackageError
 */
export function loadPackage<Exports>(wanted: WantedPackage, from?: readonly string[]): Exports {
  if (from) return requireFile(locatePackage(wanted, from)) as Exports;
  const key = JSON.stringify([wanted, process.cwd()]);
  if (!located.has(key)) located.set(key, locatePackage(wanted));
  return requireFile(located.get(key)!) as Exports;
}

/**
 * Imports the ES module of a package (`module` in its package.json), which may be faster than its CommonJS build. If
 * there is none, imports the main file.
 * @throws MissingPackageError
 */
export async function importPackage<Exports>(wanted: NeededPackage, source?: PackageSource): Promise<Exports> {
  const path = locatePackage({ ...wanted, ...source }, source && [source.from]);
  const { folder, manifest } = manifestAbove(wanted.name, path) ?? {};
  const file = folder !== undefined && manifest?.module !== undefined ? join(folder, manifest.module) : path;
  return (await import(pathToFileURL(file).href)) as Exports;
}

/**
 * Finds a package without loading it.
 * @returns the file that would be loaded
 * @throws MissingPackageError
 */
export function locatePackage(wanted: WantedPackage, from: readonly string[] = searchedFrom()): string {
  let other: string | undefined;
  for (const base of from) {
    const require = createRequire(base);
    for (const specifier of [wanted.alias, wanted.name]) {
      const path = specifier && resolve(require, `${specifier}${wanted.file ?? ""}`);
      if (!path) continue;
      const version = versionOf(wanted.name, path);
      if (version && isAccepted(version, wanted)) return path;
      other ??= version;
    }
  }
  throw new MissingPackageError(message(wanted, other));
}

const searchedFrom = () => [import.meta.url, pathToFileURL(join(process.cwd(), "package.json")).href];

function resolve(require: NodeJS.Require, specifier: string): string | undefined {
  return tryResolve(require, specifier) ?? mainFile(require, specifier);
}

function tryResolve(require: NodeJS.Require, specifier: string): string | undefined {
  try {
    return require.resolve(specifier);
  } catch {
    return undefined;
  }
}

/**
 * Returns the `main` file in a package's package.json. This fallback is for packages whose `development` export
 * condition points to source files that they do not ship.
 */
function mainFile(require: NodeJS.Require, specifier: string): string | undefined {
  const manifest = tryResolve(require, `${specifier}/package.json`);
  if (!manifest) return undefined;
  const { main } = JSON.parse(readFileSync(manifest, "utf8")) as { main?: string };
  const file = main && join(dirname(manifest), main);
  return file && existsSync(file) ? file : undefined;
}

interface Manifest {
  name?: string;
  version?: string;
  module?: string;
}

const versionOf = (name: string, file: string) => manifestAbove(name, file)?.manifest.version?.replace(/^v/, "");

/** The nearest package.json above the file that has this package name. */
function manifestAbove(name: string, file: string): { folder: string; manifest: Manifest } | undefined {
  for (let folder = dirname(file); folder !== dirname(folder); folder = dirname(folder)) {
    const path = join(folder, "package.json");
    if (!existsSync(path)) continue;
    const manifest = JSON.parse(readFileSync(path, "utf8")) as Manifest;
    if (manifest.name === name) return { folder, manifest };
  }
  return undefined;
}

const majorOf = (version: string): number => Number.parseInt(version, 10);

function isAccepted(installed: string, { version, oldestMajor = majorOf(version) }: NeededPackage): boolean {
  return majorOf(installed) >= oldestMajor && majorOf(installed) <= majorOf(version);
}

function message({ name, version, alias }: WantedPackage, other: string | undefined): string {
  if (other === undefined) return `${name} is not installed. Install it with: npm install ${name}@${version}`;
  const install = alias ? `${alias}@npm:${name}@${version}` : `${name}@${version}`;
  return `${name} ${other} is installed, but version ${majorOf(version)} is needed. Install it with: npm install ${install}`;
}
