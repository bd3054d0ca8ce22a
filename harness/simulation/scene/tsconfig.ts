import { existsSync } from "node:fs";
import { dirname, join, resolve } from "node:path";
import { createFilesMatcher, createPathsMatcher, findTsconfig, parseTsconfig } from "get-tsconfig";
import { z } from "zod";
import { messageOf, UsageError } from "../../core/errors.ts";
import { parseJson, readTextFile } from "../../core/text-file.ts";
import { tryOr } from "../../core/try-or.ts";
import { findPackageVersion } from "./workspace-sources.ts";

const optionsSchema = z.object({
  target: z.string().nullish(),
  module: z.string().nullish(),
  useDefineForClassFields: z.boolean().nullish(),
  esModuleInterop: z.boolean().nullish(),
  experimentalDecorators: z.boolean().nullish(),
  baseUrl: z.string().nullish(),
  paths: z.record(z.string(), z.array(z.string())).nullish(),
  strict: z.boolean().nullish(),
  strictNullChecks: z.boolean().nullish(),
});
const packageSchema = z.object({ type: z.string().optional() });
const referencesSchema = z.array(z.object({ path: z.string() })).catch([]);
type CompilerOptions = z.infer<typeof optionsSchema>;

const BEFORE_ES2022 = /^es([356]|201\d|202[01])$/i;
const esmByFolder = new Map<string, boolean>();
const optionsByConfig = new Map<string, CompilerOptions>();
const projectsByFolder = new Map<string, Project[]>();
const projectsByConfig = new Map<string, Project[]>();
const versionsByFolder = new Map<string, number>();

/** A tsconfig file, and the source files that it compiles. */
interface Project {
  path: string;
  includes(file: string): unknown;
}

/** The nearest tsconfig.json, or the one among its `references` that includes the file. */
export function findConfig(file: string): string | undefined {
  const projects = projectsByFolder.getOrInsertComputed(dirname(file), () => {
    const nearest = findTsconfig(dirname(file));
    return nearest === undefined ? [] : projectsByConfig.getOrInsertComputed(nearest, () => listProjects(nearest));
  });
  return (projects.find(({ includes }) => includes(file)) ?? projects[0])?.path;
}

/** Lists a tsconfig project, followed by all projects that it references, directly or indirectly. */
function listProjects(root: string): Project[] {
  const paths = new Set([root]);
  const projects: Project[] = [];
  for (const path of paths) {
    // `findOptions` reports a config that cannot be read, once a file of its project is compiled.
    const config = tryOr(() => parseTsconfig(path), undefined) ?? {};
    projects.push({
      path,
      includes: tryOr(
        () => createFilesMatcher({ path, config }),
        () => false,
      ),
    });
    for (const reference of referencesSchema.parse(config.references)) {
      const target = resolve(dirname(path), reference.path, reference.path.endsWith(".json") ? "" : "tsconfig.json");
      if (existsSync(target)) paths.add(target);
    }
  }
  return projects;
}

/** The major version of the project's TypeScript, or NaN if it is not installed. */
const findTypeScriptVersion = (file: string): number =>
  versionsByFolder.getOrInsertComputed(dirname(file), () =>
    Number.parseInt(findPackageVersion("typescript", file) ?? "", 10),
  );

/** The tsconfig.json settings that affect the JavaScript that tsc emits for a file. */
export interface Emit {
  /** Whether class fields are assigned in the constructor, so that fields without an initializer are never defined. */
  assignsFields: boolean;
  isCommonJs: boolean;
  esModuleInterop: boolean;
  experimentalDecorators: boolean;
  strictNullChecks: boolean;
}

export function findEmit(file: string): Emit {
  const options = findOptions(findConfig(file));
  // TypeScript 6 turned `esModuleInterop` and `strict` on by default.
  const hasNewDefaults = findTypeScriptVersion(file) >= 6;
  const module = options.module?.toLowerCase() ?? "";
  const followsNode = module.startsWith("node");
  const isByDefault = () => (followsNode ? !isInEsmPackage(dirname(file)) : module === "commonjs");
  return {
    assignsFields: !(options.useDefineForClassFields ?? !BEFORE_ES2022.test(options.target ?? "")),
    isCommonJs: file.endsWith(".cts") || (!file.endsWith(".mts") && isByDefault()),
    esModuleInterop: options.esModuleInterop ?? (hasNewDefaults || module !== "commonjs"),
    experimentalDecorators: options.experimentalDecorators ?? false,
    strictNullChecks: options.strictNullChecks ?? options.strict ?? hasNewDefaults,
  };
}

const matchers = new Map<string, ReturnType<typeof createPathsMatcher>>();

/** Lists an import's candidate paths according to `paths` and `baseUrl` in the nearest tsconfig and jsconfig files. */
export function listAliasTargets(name: string, from: string): string[] {
  const others = ["tsconfig.json", "jsconfig.json", "tsconfig.base.json"].map((config) =>
    findTsconfig(dirname(from), config),
  );
  return [...new Set([findConfig(from), ...others])].flatMap((path) => matchAlias(name, path));
}

/** Lists an import's candidate paths if it matches a `paths` entry in the importing file's own tsconfig. */
export function listMappedTargets(name: string, from: string): string[] {
  const path = findConfig(from);
  const isMapped = Object.keys(tryOr(() => findOptions(path).paths, undefined) ?? {}).some((pattern) => {
    const [prefix = "", suffix] = pattern.split("*");
    return suffix === undefined ? name === prefix : name.startsWith(prefix) && name.endsWith(suffix);
  });
  return isMapped ? matchAlias(name, path) : [];
}

function matchAlias(name: string, path: string | undefined): string[] {
  if (path === undefined) return [];
  return (
    matchers.getOrInsertComputed(path, () =>
      tryOr(() => createPathsMatcher({ path, config: parseTsconfig(path) }), null),
    )?.(name) ?? []
  );
}

function isInEsmPackage(folder: string): boolean {
  return esmByFolder.getOrInsertComputed(folder, () => {
    const path = join(folder, "package.json");
    if (existsSync(path)) return packageSchema.parse(parseJson(readTextFile(path))).type === "module";
    return dirname(folder) !== folder && isInEsmPackage(dirname(folder));
  });
}

const findOptions = (path: string | undefined): CompilerOptions =>
  path === undefined ? {} : optionsByConfig.getOrInsertComputed(path, () => readOptions(path));

function readOptions(path: string): CompilerOptions {
  try {
    return optionsSchema.parse(parseTsconfig(path).compilerOptions ?? {});
  } catch (error) {
    const problem = messageOf(error).replace(/\.$/, "");
    throw new UsageError(`${path} cannot be read: ${problem}. Correct it, or install the package that it extends.`);
  }
}
