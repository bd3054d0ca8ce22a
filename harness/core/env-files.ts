import { existsSync, readdirSync, statSync } from "node:fs";
import { basename, dirname, join, resolve } from "node:path";
import { parse } from "dotenv";
import { registerEnvSecrets } from "./secrets.ts";
import { readModuleSource, refuseLargeFile, tryReadJsonFile } from "./text-file.ts";
import { tryOr } from "./try-or.ts";

/** A file from which the user's programs may load variables. */
export interface EnvFile {
  path: string;
  variables: Record<string, string>;
  /**
   * True if a command names this `.env` file or common loaders read it. False for another package's or stage's file,
   * such as `.env.production`.
   */
  isLoaded: boolean;
}

type Variables = Readonly<Record<string, string | undefined>>;

const ENV_FILE = /^\.env([.-].+)?$|\.env$/;
const TEMPLATE = /[.-](example|sample|template|dist|vault)\b/;
/** How many folder levels to search for `.env` files: enough for `apps/api/.env`. */
const FOLDER_DEPTH = 2;

/**
 * The `.env` files of the project around this folder, and those that its commands name.
 * @param commands lines for the shell, with the scripts that they run: see `includeNpmScripts`
 */
export function findEnvFiles(cwd: string, commands: readonly string[] = [], env: Variables = process.env): EnvFile[] {
  const words = [...commands, env.DOTENV_CONFIG_PATH ?? ""].flatMap(splitWords);
  const named = [
    ...words.filter((word) => ENV_FILE.test(basename(word))),
    ...words.filter((_, index) => /^(--env-file(-if-exists)?|dotenv_config_path)$/i.test(words[index - 1] ?? "")),
    ...(env.DOTENV_CONFIG_PATH ? [env.DOTENV_CONFIG_PATH] : []),
  ].map((path) => resolve(cwd, path));
  const stages = ["development", "test", env.NODE_ENV].flatMap((stage) => [`.env.${stage}`, `.env.${stage}.local`]);
  const near = [cwd, join(cwd, "prisma"), ...listFoldersAbove(cwd)];
  const below = existsSync(join(cwd, "package.json")) ? listFoldersBelow(cwd, FOLDER_DEPTH) : [];
  const found = [...near, ...below].flatMap((folder) =>
    listFolder(folder)
      .filter(({ name }) => ENV_FILE.test(name) && !TEMPLATE.test(name))
      .map(({ name }) => join(folder, name)),
  );
  const isUsual = (path: string) =>
    near.includes(dirname(path)) && [".env", ".env.local", ...stages].includes(basename(path));
  return [...new Set([...named, ...found])].map((path) => ({
    path,
    variables: readVariables(path),
    isLoaded: named.includes(path) || isUsual(path),
  }));
}

/** The variables of the `.env` files that common loaders read. The first file that has a variable wins. */
export const readLoadedVariables = (cwd: string, skippedPath?: string): Record<string, string> =>
  Object.assign(
    {},
    ...findEnvFiles(cwd)
      .flatMap(({ path, isLoaded, variables }) => (isLoaded && path !== skippedPath ? [variables] : []))
      .reverse(),
  );

/** Registers the secrets in the project's `.env` files for redaction. */
export function registerEnvFileSecrets(cwd: string, commands: readonly string[] = []): void {
  const files = findEnvFiles(cwd, includeNpmScripts(commands, cwd));
  const ofLoadedFiles = Object.assign(
    {},
    ...files.filter(({ isLoaded }) => isLoaded).map(({ variables }) => variables),
  );
  for (const { variables } of files) {
    // Register both raw and expanded values, because only some loaders expand `$NAME`. A reference may resolve in the
    // same file or another.
    registerEnvSecrets(variables);
    for (const scope of [
      { ...ofLoadedFiles, ...variables, ...process.env },
      { ...variables, ...ofLoadedFiles },
    ])
      registerEnvSecrets(
        Object.fromEntries(
          Object.entries(variables).map(([name, text]) => [name, expandReferences(text, scope, [name])]),
        ),
      );
  }
  // These come last, so that a replay finds dotenv's value under the variable's own name.
  for (const reading of files.flatMap(({ path }) => listOtherReadings(path))) registerEnvSecrets(reading);
}

/**
 * Matches a variable reference in a `.env` value. The capture groups are the name in `${NAME}` or `${NAME:-default}`,
 * the default, and the name in `$NAME`.
 */
const REFERENCE = /\\\$|\$\{(\w+)(?::?-([^{}]*))?\}|\$([a-z_]\w*)/gi;

/**
 * Expands `$NAME` references, as dotenv-expand and shells do.
 * @param open the variables currently being expanded, to prevent infinite recursion
 */
export function expandReferences(text: string, scope: Variables, open: readonly string[] = []): string {
  return text.replace(REFERENCE, (_, braced: string | undefined, fallback = "", bare: string | undefined) => {
    const name = braced ?? bare;
    if (name === undefined) return "$";
    const value = Object.hasOwn(scope, name) && !open.includes(name) ? scope[name] : undefined;
    return expandReferences(value || fallback, scope, [...open, name]);
  });
}

/** The commands, and the scripts of package.json that they may run. */
export function includeNpmScripts(commands: readonly string[], cwd: string): string[] {
  const scripts: Record<string, unknown> = Object(Object(tryReadJsonFile(join(cwd, "package.json"))).scripts);
  const lines = new Set(commands);
  // Iterating a Set also visits entries added during the loop, so nested npm scripts are found too.
  for (const line of lines) {
    if (!/\b(npm|pnpm|yarn|bun|run-[sp]|npm-run-all)\b|--run\b/.test(line)) continue;
    for (const name of splitWords(line).flatMap((word) => [`pre${word}`, word, `post${word}`]))
      if (typeof scripts[name] === "string") lines.add(scripts[name]);
  }
  return [...lines];
}

export const splitWords = (line: string): string[] => line.split(/[\s=;&|<>()'"`]+/).filter(Boolean);

/**
 * The project's ancestor folders: up to the repository root or, outside a repository, those that contain a
 * package.json.
 */
export function listFoldersAbove(cwd: string): string[] {
  const folders = [cwd];
  while (!existsSync(join(folders.at(-1)!, ".git"))) {
    const above = dirname(folders.at(-1)!);
    if (above === folders.at(-1)) return folders.slice(1).filter((folder) => existsSync(join(folder, "package.json")));
    folders.push(above);
  }
  return folders.slice(1);
}

function listFoldersBelow(folder: string, depth: number): string[] {
  if (depth === 0) return [];
  return listFolder(folder)
    .filter((entry) => entry.isDirectory() && entry.name !== "node_modules" && !entry.name.startsWith("."))
    .map(({ name }) => join(folder, name))
    .flatMap((inner) => [inner, ...listFoldersBelow(inner, depth - 1)]);
}

export function listFolder(folder: string) {
  return tryOr(() => readdirSync(folder, { withFileTypes: true }), []);
}

/** No environment holds this much, and every value is searched for in everything that a run stores. */
export const MAX_ENV_FILE_BYTES = 10_000_000;

/** Matches a line that sets a variable to an unquoted value with a `#`, a quote or a backslash. */
const AMBIGUOUS_LINE = /^[ \t]*(?:export[ \t]+)?([\w.-]+)[ \t]*=[ \t]*([^\s"'`].*[#"'\\].*?|#\S.*?)[ \t\r]*$/gm;

/**
 * The values that other readers would give a file's variables. dotenv ends `KEY=a#b` at the `#`. A shell keeps the
 * whole word, without its quotes, and Docker keeps the whole line.
 */
function listOtherReadings(path: string): Record<string, string>[] {
  return [...readEnvText(path).matchAll(AMBIGUOUS_LINE)].flatMap(([, name = "", line = ""]) => {
    const uncommented = line.replace(/\s+#.*/, "");
    const values = new Set([line, uncommented, uncommented.replace(/\\(.)|["']/g, "$1")]);
    return [...values].map((value) => ({ [name]: value }));
  });
}

/** @throws UsageError if the file is too large, because its secrets could not be redacted */
export const readVariables = (path: string): Record<string, string> => parse(readEnvText(path));

function readEnvText(path: string): string {
  // Read only regular files: `.env` may be a Python virtual environment's folder, or a password manager's pipe.
  if (!tryOr(() => statSync(path).isFile(), false)) return "";
  refuseLargeFile(path, MAX_ENV_FILE_BYTES);
  // Ignore an unreadable `.env` file, which the user's programs cannot load either.
  return tryOr(() => readModuleSource(path), "");
}
