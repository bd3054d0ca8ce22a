import { existsSync } from "node:fs";
import { createRequire } from "node:module";
import { dirname, join, resolve } from "node:path";
import { createPathsMatcher, findTsconfig, parseTsconfig } from "get-tsconfig";
import { z } from "zod";
import { messageOf } from "../../core/errors.ts";
import { remembered } from "../../core/remembered.ts";
import { parseJson, readTextFile } from "../../core/text-file.ts";
import { tryOr } from "../../core/try-or.ts";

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
const configSchema = z.object({
  extends: z.union([z.string(), z.array(z.string())]).default([]),
  compilerOptions: optionsSchema.default({}),
});
type CompilerOptions = z.infer<typeof optionsSchema>;

const BEFORE_ES2022 = /^es([356]|201\d|202[01])$/i;
const esmByFolder = new Map<string, boolean>();
const byFolder = new Map<string, CompilerOptions>();

/** What tsc makes of a file, by the nearest tsconfig.json. */
export interface Emit {
  /** True: the fields of a class are assigned in its constructor, and those without a value do not exist. */
  assignsFields: boolean;
  isCommonJs: boolean;
  esModuleInterop: boolean;
  experimentalDecorators: boolean;
  strictNullChecks: boolean;
}

export function findEmit(file: string): Emit {
  const options = remembered(byFolder, dirname(file), () => readOptions(dirname(file)));
  const module = options.module?.toLowerCase() ?? "";
  const followsNode = module.startsWith("node");
  const isByDefault = () => (followsNode ? !isInEsmPackage(dirname(file)) : module === "commonjs");
  return {
    assignsFields: !(options.useDefineForClassFields ?? !BEFORE_ES2022.test(options.target ?? "")),
    isCommonJs: file.endsWith(".cts") || (!file.endsWith(".mts") && isByDefault()),
    esModuleInterop: options.esModuleInterop ?? module !== "commonjs",
    experimentalDecorators: options.experimentalDecorators ?? false,
    strictNullChecks: options.strictNullChecks ?? options.strict ?? false,
  };
}

const matchers = new Map<string, ReturnType<typeof createPathsMatcher>>();

/** The paths that an import may mean, by `paths` and `baseUrl` of the configs nearest to a file. */
export function listAliasTargets(name: string, from: string): string[] {
  return ["tsconfig.json", "jsconfig.json", "tsconfig.base.json"]
    .flatMap((configName) => findTsconfig(dirname(from), configName) ?? [])
    .flatMap((path) => remembered(matchers, path, () => tryOr(() => createMatcher(path), null))?.(name) ?? []);
}

function createMatcher(path: string): ReturnType<typeof createPathsMatcher> {
  try {
    return createPathsMatcher({ path, config: parseTsconfig(path) });
  } catch {
    // As in `readOptions`, a base may be missing.
    const { baseUrl, paths, folderOfPaths } = mergeExistingConfigs(path, []);
    const compilerOptions = { baseUrl: baseUrl ?? folderOfPaths ?? ".", paths: paths ?? {} };
    return createPathsMatcher({ path, config: { compilerOptions } });
  }
}

function isInEsmPackage(folder: string): boolean {
  return remembered(esmByFolder, folder, () => {
    const path = join(folder, "package.json");
    if (existsSync(path)) return packageSchema.parse(parseJson(readTextFile(path))).type === "module";
    return dirname(folder) !== folder && isInEsmPackage(dirname(folder));
  });
}

function readOptions(folder: string): CompilerOptions {
  const path = findTsconfig(folder);
  if (path === undefined) return {};
  try {
    return optionsSchema.parse(parseTsconfig(path).compilerOptions ?? {});
  } catch {
    // get-tsconfig throws if any base is missing, as a development dependency may be.
    return mergeExistingConfigs(path, []);
  }
}

/** Merges a config's options with those of its bases, skipping missing and circular ones. `chain` lists the files that extend it. */
function mergeExistingConfigs(path: string, chain: readonly string[]): CompilerOptions & { folderOfPaths?: string } {
  if (chain.includes(path)) return {};
  let config: z.infer<typeof configSchema>;
  try {
    config = configSchema.parse(parseJson(readTextFile(path).trim() || "{}"));
  } catch (error) {
    throw new Error(`${path} cannot be read: ${messageOf(error)}`);
  }
  const bases = [config.extends].flat().flatMap((name) => findBaseConfig(name, path) ?? []);
  const inherited = bases.map((base) => mergeExistingConfigs(base, [...chain, path]));
  // Both options are relative to the file that sets them.
  const { baseUrl, paths } = config.compilerOptions;
  const folders = [baseUrl && { baseUrl: resolve(dirname(path), baseUrl) }, paths && { folderOfPaths: dirname(path) }];
  return Object.assign({}, ...inherited, config.compilerOptions, ...folders);
}

const findBaseConfig = (name: string, from: string): string | undefined =>
  [name, `${name}.json`, `${name}/tsconfig.json`]
    .map((candidate) => tryOr(() => createRequire(from).resolve(candidate), ""))
    .find((path) => path.endsWith(".json"));
