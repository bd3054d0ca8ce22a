// The packages and source files of the project that `harness scan` reads.

import { existsSync, statSync } from "node:fs";
import { dirname, join, relative, sep } from "node:path";
import { globSync } from "tinyglobby";
import { groupBy } from "../../core/collections.ts";
import { getOrCompute } from "../../core/remembered.ts";
import { tryOr } from "../../core/try-or.ts";
import { listSpecifiers, readSource } from "../../lock/call/imports.ts";
import { type Manifest, readManifest } from "../manifest.ts";
import { resolveImport } from "./resolve.ts";

export interface SourceFile {
  /** The absolute path. */
  path: string;
  /** The path within its package. */
  name: string;
  text: string;
  isTest: boolean;
}

/** A folder with a package.json, or the scanned folder itself, with the files that no deeper package contains. */
export interface Package {
  folder: string;
  /** The scanned folder. */
  root: string;
  manifest: Manifest;
  sources: SourceFile[];
  /** The paths of its SQL and Prisma files within the package. */
  schemas: string[];
}

/** Something that Holdfast can test, and how. */
export interface Suggestion {
  /** Such as `A lock`. */
  title: string;
  file: SourceFile;
  /** The package in whose folder the command runs. */
  owner: Package;
  command: string;
  /** What a trial run has shown. Absent if the command comes only from reading the source. */
  verified?: string;
  /** What the user must check or fill in. */
  notes: string[];
}

/** A note that shows the lines of a file for the user to save. */
export const formatTemplate = (heading: string, lines: readonly string[]): string => [heading, ...lines].join("\n  ");

/** The path of a package's file, from the scanned folder. */
export const locate = (name: string, { root, folder }: Package): string => relative(root, join(folder, name));

export const JAVASCRIPT = /\.[cm]?[jt]sx?$/;
const TEST_FILE = /(^|\/)(__)?(tests?|specs?|e2e|mocks?|fixtures)(__)?\/|[._-](test|spec)\.\w+$|Spec\.\w+$|(^|\/)test_/;
const GENERATED = ["node_modules", "dist", "build", "out", "coverage", "vendor", "venv", "harness-results"];
/** A larger file is a bundle or generated code. */
const MAX_SOURCE_BYTES = 300_000;
const MAX_FOLDER_DEPTH = 12;

/** Lists the packages below a folder, whether or not its package.json declares them as workspaces. */
export function readPackages(root: string): Package[] {
  const paths = globSync(["**/package.json", "**/*.{js,mjs,cjs,jsx,ts,mts,cts,tsx,py,rb,php,sql,prisma}"], {
    cwd: root,
    absolute: true,
    deep: MAX_FOLDER_DEPTH,
    followSymbolicLinks: false,
    ignore: [...GENERATED.map((name) => `**/${name}/**`), "**/*.d.{ts,mts,cts}", "**/*.min.js"],
  }).sort();
  const folders = new Set([root, ...paths.filter((path) => path.endsWith("/package.json")).map(dirname)]);
  const findOwner = (folder: string): string => (folders.has(folder) ? folder : findOwner(dirname(folder)));
  const pathsByOwner = groupBy(paths, (path) => findOwner(dirname(path)));
  return [...folders].map((folder) => {
    const files = (pathsByOwner.get(folder) ?? []).map((path) => ({ path, name: relative(folder, path) }));
    const isSchema = (name: string) => /\.(sql|prisma)$/.test(name);
    const sources = files
      .filter(({ name }) => name !== "package.json" && !isSchema(name))
      .filter(({ path }) => tryOr(() => statSync(path).size, Infinity) <= MAX_SOURCE_BYTES)
      .map((file) => ({ ...file, text: readSource(file.path), isTest: TEST_FILE.test(relative(root, file.path)) }));
    return {
      folder,
      root,
      manifest: readManifest(folder),
      sources,
      schemas: files.map(({ name }) => name).filter(isSchema),
    };
  });
}

/** Whether a package's dependencies are installed, in its own folder or in a workspace above it. */
export function isInstalled({ folder, manifest }: Package): boolean {
  const names = Object.keys(manifest.dependencies);
  const parts = folder.split(sep);
  const homes = parts.map((_, depth) => join(sep, ...parts.slice(0, depth + 1), "node_modules"));
  return names.length === 0 || names.some((name) => homes.some((home) => existsSync(join(home, name))));
}

/** The project files that a file imports directly. */
export const listImportedFiles = (from: string): string[] =>
  listSpecifiers(readSource(from)).flatMap((specifier) => resolveImport(specifier, from) ?? []);

/** Follows imports between a project's files. */
export class ImportGraph {
  readonly #imports = new Map<string, string[]>();

  readonly #loaded = new Map<string, ReadonlySet<string>>();

  #listImports(from: string): string[] {
    return getOrCompute(this.#imports, from, () => listImportedFiles(from));
  }

  /** The file itself, and every project file that loading it loads. */
  listLoadedFiles(entry: string): ReadonlySet<string> {
    return getOrCompute(this.#loaded, entry, () => {
      const files = new Set([entry]);
      for (const from of files) for (const file of this.#listImports(from)) files.add(file);
      return files;
    });
  }

  /** The file itself, and those of `candidates` that load it. */
  listLoaders(file: SourceFile, candidates: readonly SourceFile[]): SourceFile[] {
    const edges = candidates.flatMap((from) => this.#listImports(from.path).map((to) => ({ from, to })));
    const importers = groupBy(edges, ({ to }) => to);
    const loaders = new Set([file]);
    for (const { path } of loaders) for (const { from } of importers.get(path) ?? []) loaders.add(from);
    return [...loaders];
  }
}
