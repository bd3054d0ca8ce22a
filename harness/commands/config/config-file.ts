import { existsSync, readdirSync } from "node:fs";
import { dirname, join, relative, resolve } from "node:path";
import { z } from "zod";
import { convergeOptions } from "../../converge/options.ts";
import { didYouMean } from "../../core/config/nearest.ts";
import {
  configFileKey,
  flagName,
  type Option,
  type OptionOrigin,
  type OptionSource,
  type OptionTable,
} from "../../core/config/option.ts";
import { HarnessError, UsageError } from "../../core/errors.ts";
import { explainModuleLoadError, loadModule } from "../../core/load-module.ts";
import { parseWrittenJson, readTextFile, refuseLargeFile, tryReadJsonFile } from "../../core/text-file.ts";
import { tryOr } from "../../core/try-or.ts";
import { appOptions } from "../../jobs/options.ts";
import { virtualOptions } from "../../jobs/virtual/options.ts";
import { lockOptions } from "../../lock/options.ts";
import { sandboxOptions } from "../../sandbox/options.ts";
import { whyNotLoadable } from "../module-probe.ts";
import { benchOptions, compareOptions, exploreOptions, matrixOptions } from "./command-options.ts";
import { commonOptions, knownFindingsOptions } from "./common-options.ts";

/** The commands that have a section in the configuration file. */
const sections: Readonly<Record<string, OptionTable>> = {
  lock: { ...lockOptions, ...sandboxOptions },
  app: { ...appOptions, ...virtualOptions, ...sandboxOptions },
  matrix: { ...matrixOptions, ...sandboxOptions },
  explore: { ...exploreOptions, ...sandboxOptions },
  converge: { ...convergeOptions, ...sandboxOptions },
  compare: compareOptions,
  bench: benchOptions,
};

/** The options at the top level of the file. They apply to every command. */
const topOptions: OptionTable = {
  ...commonOptions,
  ...knownFindingsOptions,
  ...sandboxOptions,
  seed: lockOptions.seed,
};

export interface ConfigFile {
  /** The absolute path of the file. Paths in the file are relative to its folder. */
  path: string;
  /** Returns the option values that the configuration file sets for one command. */
  given(section: string): OptionSource;
}

const fileNames = ["ts", "mts", "js", "mjs", "cjs", "json", "cts", "jsonc", "json5", "yaml", "yml"].map(
  (ending) => `harness.config.${ending}`,
);

/** Warnings of files that look like a configuration, but have a name that is not read. */
export function warnOfMisnamedConfigFiles(folder: string): string[] {
  return tryOr(() => readdirSync(folder), [])
    .filter((name) => /^(harness|holdfast)\.config(\.\w+)?(\.txt)?$/i.test(name))
    .map(
      (name) =>
        `Warning: ${name} is ignored. A configuration file must be named harness.config.ts, .js, .json or .yaml.`,
    );
}

/** Options that are not allowed in a configuration file. */
const flagsOnly = new Set(["config", "printConfig"]);

/**
 * Reads the named configuration file, or else the nearest. The search goes up from the working directory, and ends at a
 * package.json or the root of a repository. Throws `UsageError` if the named file is missing, or if the file does not
 * load or has unknown keys.
 */
export async function readConfigFile({
  named,
  cwd,
  evaluate,
}: {
  named: string | undefined;
  cwd: string;
  evaluate: ConfigEvaluator;
}): Promise<ConfigFile | undefined> {
  const path = named === undefined ? findConfigFile(cwd) : resolve(cwd, named);
  if (path === undefined) return undefined;
  if (!existsSync(path)) {
    throw new UsageError(`--config ${named}: there is no such file. \`harness init\` writes one.`, {
      code: "NO_CONFIG",
    });
  }
  refuseLargeFile(path);
  const shown = relative(cwd, path).startsWith("..") ? path : relative(cwd, path);
  const contents = DATA_FILE.test(path) ? await loadAndValidate(path, shown, readData) : await evaluate(path, shown);
  return {
    path,
    given(section) {
      const inner = contents[section] as Contents | undefined;
      const texts: Record<string, readonly string[]> = {};
      const places: Record<string, string> = {};
      for (const [prefix, values] of [
        ["", contents],
        [`${section}.`, inner ?? {}],
      ] as const) {
        for (const [key, value] of Object.entries(values)) {
          if (prefix === "" && (key in sections || key === "$schema")) continue;
          const option = optionKey(sections[section] ?? {}, key);
          texts[option] = textsOf(value, option !== key);
          places[option] = `${shown}: ${prefix}${key}`;
        }
      }
      return { kind: "file", nameOf: (key) => places[key] ?? `${shown}: ${key}`, texts };
    },
  };
}

type Contents = Readonly<Record<string, unknown>>;
export type EvaluatedConfig = Contents;
/** Runs a configuration file that is code, and returns its valid contents. @param shown its path for messages */
export type ConfigEvaluator = (path: string, shown: string) => Promise<EvaluatedConfig>;

const DATA_FILE = /\.(json[c5]?|ya?ml)$/i;

function findConfigFile(folder: string): string | undefined {
  const found = fileNames.map((name) => join(folder, name)).find((path) => existsSync(path));
  if (found !== undefined) return found;
  const manifest = join(folder, "package.json");
  if (existsSync(manifest)) return hasSection(manifest) ? manifest : undefined;
  const above = dirname(folder);
  return above === folder || existsSync(join(folder, ".git")) ? undefined : findConfigFile(above);
}

/**
 * Whether package.json has a `harness` key. An unparsable file counts as having none, because npm reports that error.
 */
const hasSection = (manifest: string): boolean => "harness" in Object(tryReadJsonFile(manifest));

async function readData(path: string): Promise<unknown> {
  if (/\.ya?ml$/i.test(path)) return (await import("./yaml-config.ts")).parseYamlConfig(readTextFile(path));
  const text = readTextFile(path);
  return path.endsWith("package.json") ? Object(parseWrittenJson(text, "harness")).harness : parseWrittenJson(text);
}

async function runModule(path: string): Promise<unknown> {
  const reason = await whyNotLoadable(path);
  if (reason !== undefined) throw new UsageError(reason, { code: "BAD_CONFIG" });
  const module = await loadModule(path);
  return "default" in module ? module.default : module;
}

/** Evaluates a configuration file in this process. */
export const evaluateConfigModule: ConfigEvaluator = (path, shown) => loadAndValidate(path, shown, runModule);

async function loadAndValidate(
  path: string,
  shown: string,
  load: (path: string) => Promise<unknown>,
): Promise<Contents> {
  try {
    return validate(await load(path), shown);
  } catch (error) {
    if (error instanceof HarnessError) throw error;
    throw new UsageError(`${shown} does not load: ${explainModuleLoadError(error, path)}`, {
      code: "BAD_CONFIG",
      cause: error,
    });
  }
}

function validate(contents: unknown, shown: string): Contents {
  const result = configSchema().safeParse(contents);
  if (result.success) return result.data;
  const issue = result.error.issues[0];
  throw new UsageError(`${shown}: ${issue ? explain(issue) : "it is not a valid configuration."}`, {
    code: "BAD_CONFIG",
  });
}

/** The schema of a configuration file. `$schema` is for editors. */
export function configSchema(): z.ZodObject {
  return z.strictObject({
    $schema: z.string().optional(),
    ...tableSchema(topOptions).shape,
    ...Object.fromEntries(Object.entries(sections).map(([name, table]) => [name, tableSchema(table).optional()])),
  });
}

/** The configuration schema for an option table. It checks only types; each option's parser validates the value. */
function tableSchema(table: OptionTable): z.ZodObject {
  const single = z.union([z.string(), z.number(), z.boolean()]);
  const many = z.union([single, z.array(z.union([single, z.record(z.string(), z.unknown())]))]);
  const keys = Object.entries(table).filter(([key]) => !flagsOnly.has(key));
  return z.strictObject(
    Object.fromEntries(
      keys.map(([key, option]) => {
        const { summary, repeatable, boolean, inFile } = option;
        const one = repeatable ? many : boolean ? z.union([z.boolean(), z.string()]) : single;
        const type = inFile?.map ? z.union([z.record(z.string(), single), one]) : one;
        return [configFileKey(key, option), type.describe(summary).optional()];
      }),
    ),
  );
}

function explain(issue: z.core.$ZodIssue): string {
  const place = issue.path.join(".");
  if (issue.code === "unrecognized_keys") {
    const key = issue.keys[0] ?? "";
    const section = issue.path[0] === undefined ? undefined : sections[String(issue.path[0])];
    const known = section
      ? Object.entries(section).map(([name, option]) => configFileKey(name, option))
      : [...Object.keys(commonOptions).filter((name) => !flagsOnly.has(name)), ...Object.keys(sections)];
    return `there is no option "${place === "" ? key : `${place}.${key}`}".${elsewhere(key, section) ?? didYouMean(key, known)}`;
  }
  if (place === "") return "it must be an object, such as { lock: { workers: 4 } }.";
  return `${place} must be a string, a number, true or false${issue.code === "invalid_union" ? ", or a list of them" : ""}.`;
}

/**
 * Suggests the correct form of a configuration key that is at the wrong nesting level or is spelled like a CLI flag.
 */
function elsewhere(key: string, section: OptionTable | undefined): string | undefined {
  for (const [name, table] of Object.entries(sections)) {
    const meant = Object.entries(table).find(([option]) => option === key || flagName(option) === key);
    if (meant) return ` It is written ${name}: { ${configFileKey(...meant)}: ... }.`;
  }
  const common = section && Object.keys(commonOptions).find((option) => option === key || flagName(option) === key);
  return common === undefined ? undefined : ` ${common} belongs at the top level, not under a command.`;
}

/** Maps a key in the configuration file to its option's key. */
function optionKey(table: OptionTable, key: string): string {
  return Object.entries(table).find(([name, option]) => configFileKey(name, option) === key)?.[0] ?? key;
}

function textsOf(value: unknown, isMap = false): string[] {
  if (isMap && typeof value === "object" && value !== null && !Array.isArray(value)) {
    return Object.entries(value).map(([name, one]) => `${name}=${one}`);
  }
  const values = Array.isArray(value) ? value : [value];
  return values.map((one) => (typeof one === "object" ? JSON.stringify(one) : String(one)));
}

/**
 * The base of an option's relative paths: the folder of the configuration file that set it, or the working directory.
 */
export function baseFolderOfOption(origin: OptionOrigin | undefined, { file, cwd }: PathContext): string {
  return origin?.kind === "file" && file ? dirname(file.path) : cwd;
}

interface PathContext {
  file: Pick<ConfigFile, "path"> | undefined;
  cwd: string;
}

/** The absolute path of the file that an option names, if any. */
export const resolveOptionPath = <Path extends string | undefined>(
  path: Path,
  origin: OptionOrigin | undefined,
  context: PathContext,
) => (path === undefined ? undefined : resolve(baseFolderOfOption(origin, context), path)) as Path;

/**
 * The type that a configuration file accepts for an option value. Numbers may also be strings in command-line syntax,
 * such as `15s`.
 */
type Written<Value> = Value extends boolean
  ? boolean
  : Value extends string
    ? Value
    : Value extends number
      ? number | string
      : string | number;

/** A fault is a string, or an object as in a YAML or JSON plan. */
type WrittenFault = string | Readonly<Record<string, unknown>>;

/** The type of one command's section in the configuration file, derived from the command's option definitions. */
export type ConfigFileSection<Table extends OptionTable> = {
  readonly [Key in Exclude<keyof Table, "config" | "printConfig">]?: Key extends "faults"
    ? WrittenFault | readonly WrittenFault[]
    : Key extends "postgres"
      ? string | readonly string[]
      : Table[Key] extends Option<infer Value>
        ? Value extends readonly (infer One)[]
          ? Written<One> | readonly Written<One>[]
          : Written<Exclude<Value, undefined>>
        : never;
};

/** The contents of `harness.config.ts`: options of every command at the top, those of one command under its name. */
export interface Config
  extends ConfigFileSection<typeof commonOptions & typeof knownFindingsOptions & typeof sandboxOptions> {
  readonly seed?: number;
  readonly app?: ConfigFileSection<typeof appOptions & typeof virtualOptions & typeof sandboxOptions>;
  readonly lock?: ConfigFileSection<typeof lockOptions & typeof sandboxOptions>;
  readonly matrix?: ConfigFileSection<typeof matrixOptions & typeof sandboxOptions>;
  readonly explore?: ConfigFileSection<typeof exploreOptions & typeof sandboxOptions>;
  readonly converge?: ConfigFileSection<typeof convergeOptions & typeof sandboxOptions>;
  readonly bench?: ConfigFileSection<typeof benchOptions>;
  readonly compare?: Omit<ConfigFileSection<typeof compareOptions>, "threshold"> & {
    /** The slowdown, in percent, at which each metric fails a comparison: `{ p99: 15, "acquire.p50": 8 }`. */
    readonly thresholds?: Readonly<Record<string, number | string>>;
  };
}
