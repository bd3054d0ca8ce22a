import { existsSync } from "node:fs";
import { dirname, join } from "node:path";
import { findTsconfig, parseTsconfig } from "get-tsconfig";
import { z } from "zod";
import { remembered } from "../../core/remembered.ts";
import { parseJson, readTextFile } from "../../core/text-file.ts";

const optionsSchema = z.object({
  target: z.string().nullish(),
  module: z.string().nullish(),
  useDefineForClassFields: z.boolean().nullish(),
  esModuleInterop: z.boolean().nullish(),
  experimentalDecorators: z.boolean().nullish(),
  strict: z.boolean().nullish(),
  strictNullChecks: z.boolean().nullish(),
});
const packageSchema = z.object({ type: z.string().optional() });
const configSchema = z.object({ compilerOptions: optionsSchema.default({}) });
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
    // A base configuration may be missing, because it is a development dependency. The file's own options still apply.
    return configSchema.parse(parseJson(readTextFile(path))).compilerOptions;
  }
}
