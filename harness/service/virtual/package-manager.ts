import { existsSync, readFileSync, realpathSync, statSync } from "node:fs";
import { dirname, join, resolve } from "node:path";
import { globSync } from "tinyglobby";
import { parse as parseYaml } from "yaml";
import { messageOf, UsageError } from "../../core/errors.ts";
import { parseJson, readTextFile, tryReadJsonFile } from "../../core/text-file.ts";

// What npm, pnpm and yarn would run. They cannot run in a simulation themselves, because they start processes.

/** @param why continues the words "The command …" */
export type Refuse = (why: string) => UsageError;

export interface ManagerCall {
  /** The working folder of what is called. */
  folder: string;
  /** pnpm and yarn take a name for a script, or else for an installed program. */
  calls: "script" | "program" | "either";
  name: string;
  args: string[];
}

const NEEDLESS_FLAG = /^(-[sqy]|--(silent|quiet|yes|no|no-install|if-present|stream|(loglevel|reporter)=.*))$/;
const FLAG_WITH_VALUE = /^(-[CFw]|--(?:prefix|dir|cwd|filter|workspace|loglevel|reporter))(?:=(.*))?$/s;
const FOLDER_FLAG = /^(-C|--prefix|--dir|--cwd)$/;
const WORKSPACE_FLAG = /^(-F|-w|--filter|--workspace)$/;

export function readManagerCall(manager: string, given: readonly string[], cwd: string, refuse: Refuse): ManagerCall {
  const words = [...given];
  const names: string[] = [];
  const selectors: string[] = [];
  let verb = manager === "npx" ? "exec" : undefined;
  let folder = cwd;
  // Only npm reads its own options after the name, too.
  while (words.length > 0 && words[0] !== "--" && (manager === "npm" || names.length === 0)) {
    const word = words.shift()!;
    if (NEEDLESS_FLAG.test(word)) continue;
    const [, flag, attached] = FLAG_WITH_VALUE.exec(word) ?? [];
    const mayBeVerb = verb === undefined && names.length === 0;
    if (manager === "pnpm" && /^(-w|--workspace-root)$/.test(word)) folder = findWorkspaces(folder).root;
    else if (flag !== undefined) {
      const value = attached ?? words.shift() ?? "";
      if (FOLDER_FLAG.test(flag)) folder = resolve(cwd, value);
      else if (WORKSPACE_FLAG.test(flag)) selectors.push(value);
    } else if (word.startsWith("-") && names.length === 0) throw refuse(`has the option ${word}`);
    else if (mayBeVerb && manager === "yarn" && word === "workspace") selectors.push(words.shift() ?? "");
    else if (mayBeVerb && /^(run(-script)?|exec)$/.test(word)) verb = word;
    else names.push(word);
  }
  if (selectors.length > 1) throw refuse("starts several packages");
  const [name = "", ...args] = [...names, ...words.slice(words[0] === "--" ? 1 : 0)];
  return {
    folder: selectors[0] === undefined ? folder : selectPackage(selectors[0], folder),
    calls: verb === "exec" ? "program" : manager === "npm" ? "script" : "either",
    name,
    args,
  };
}

export function readScripts(folder: string): Record<string, unknown> {
  const path = join(folder, "package.json");
  try {
    return Object(Object(parseJson(readTextFile(path))).scripts);
  } catch (error) {
    throw new UsageError(`${path} cannot be read: ${messageOf(error)}. Use \`node FILE\` instead of the script.`);
  }
}

/** In place of a link, pnpm installs a shell script that passes its arguments to the file. */
const SHIM_TARGET = /"\$basedir(?:_\w+)?(?:\/|"\/')([^"']+)["'] +"\$@"/;

/**
 * The options and the file that Node gets for a program of `node_modules/.bin`, or for one that is named by its path.
 * Undefined if there is no such program, or it is not one of Node.
 */
export function findNodeProgram(name: string, cwd: string): string[] | undefined {
  const candidates = name.includes("/")
    ? [resolve(cwd, name)]
    : listFoldersUpward(cwd).map((folder) => join(folder, "node_modules/.bin", name));
  const path = candidates.find((candidate) => statSync(candidate, { throwIfNoEntry: false })?.isFile());
  if (path === undefined) return undefined;
  const text = readFileSync(path, "utf8");
  const options = /^#!.*?[/ ](?:node|tsx|ts-node)(?!\S)(.*)/.exec(text)?.[1];
  if (options !== undefined) return [...options.split(/\s+/).filter(Boolean), realpathSync(path)];
  const target = dirname(path).endsWith(".bin") ? SHIM_TARGET.exec(text)?.[1] : undefined;
  return target === undefined ? undefined : findNodeProgram(resolve(dirname(path), target), cwd);
}

const listFoldersUpward = (folder: string): string[] =>
  dirname(folder) === folder ? [folder] : [folder, ...listFoldersUpward(dirname(folder))];

function findWorkspaces(cwd: string): { root: string; patterns: string[] } {
  for (const root of listFoldersUpward(cwd)) {
    const declared = readPnpmWorkspace(root) ?? Object(tryReadJsonFile(join(root, "package.json"))).workspaces;
    const patterns: unknown = Object(declared).packages ?? declared;
    if (Array.isArray(patterns)) return { root, patterns: patterns.map(String) };
  }
  throw new UsageError(`Neither ${cwd} nor a folder above it declares workspaces. Start the run in your project.`);
}

function readPnpmWorkspace(folder: string): unknown {
  const path = join(folder, "pnpm-workspace.yaml");
  try {
    return existsSync(path) ? parseYaml(readTextFile(path)) : undefined;
  } catch (error) {
    throw new UsageError(`${path} cannot be read: ${messageOf(error)}`);
  }
}

/** @param selector the name of a package, with or without its scope, or its folder */
function selectPackage(selector: string, cwd: string): string {
  const { root, patterns } = findWorkspaces(cwd);
  const manifests = patterns.map((pattern) => `${pattern.replace(/\/$/, "")}/package.json`);
  const packages = globSync(manifests, { cwd: root, absolute: true, ignore: ["**/node_modules/**"] })
    .sort()
    .map((path) => ({ folder: dirname(path), name: String(Object(tryReadJsonFile(path)).name ?? dirname(path)) }));
  const exact = packages.filter(({ name, folder }) => name === selector || folder === resolve(cwd, selector));
  const matches = exact.length > 0 ? exact : packages.filter(({ name }) => name.replace(/^@.*\//, "") === selector);
  if (matches.length === 1) return matches[0]!.folder;
  const names = packages.map(({ name }) => name).join(", ");
  throw new UsageError(`"${selector}" does not match exactly one package in ${root}. Choose one of these: ${names}.`);
}
