// Finds what `node --run` and pnpm would start. Both start a shell from native code, where the guard cannot see it.
import { delimiter, dirname, join } from "node:path";
import { quote } from "shell-quote";
import { tryOr } from "../../core/try-or.ts";
import { realFs } from "./report.ts";

export interface PackageScripts {
  /** The lines for the shell. */
  lines: string[];
  cwd: string;
  /** The folders that precede the PATH. */
  bins: string;
}

/** The commands of pnpm that a script of the same name does not replace, and that a project may also use as a name. */
const PNPM_COMMANDS =
  /^(access|add|audit|bin|cache|catalog|change|ci|config|create|dedupe|deploy|dlx|docs|doctor|edit|env|fetch|get|i|import|init|install|lane|link|list|login|pack|patch|pipeline|pkg|prune|publish|rebuild|recursive|remove|restart|rm|runtime|self-update|set|setup|stage|store|tasks|token|unlink|up|update|version|with)$/;
/** The settings with which pnpm would drop the guard, or start another shell. */
const PNPM_SETTINGS = /^\s*(node-?options|script-?shell)\b/im;

const read = (path: string): string | undefined => tryOr(() => realFs.readFileSync(path, "utf8"), undefined);
const listUpwards = (folder: string): string[] =>
  dirname(folder) === folder ? [folder] : [folder, ...listUpwards(dirname(folder))];

function readPackage(cwd: string) {
  const folders = listUpwards(cwd);
  const root = folders.find((folder) => realFs.existsSync(join(folder, "package.json"))) ?? cwd;
  const manifest: unknown = tryOr(() => JSON.parse(read(join(root, "package.json")) ?? ""), {});
  const scripts: Record<string, unknown> = Object(Object(manifest).scripts);
  const findLine = (name: string, args: readonly string[] = []): string[] =>
    typeof scripts[name] === "string" ? [`${scripts[name]} ${quote(args)}`.trim()] : [];
  return { root, findLine, bins: folders.map((folder) => join(folder, "node_modules/.bin")).join(delimiter) };
}

/** Undefined if these arguments of Node have no `--run`. */
export function findNodeScripts(args: readonly string[], cwd: string): PackageScripts | undefined {
  const at = args.findIndex((arg) => /^--run(=|$)/.test(arg));
  if (at < 0) return undefined;
  const { root, findLine, bins } = readPackage(cwd);
  const name = args[at]!.slice("--run=".length) || (args[at + 1] ?? "");
  const passed = args.includes("--") ? args.slice(args.indexOf("--") + 1) : [];
  return { lines: findLine(name, passed), cwd: root, bins };
}

/** Undefined if pnpm would do more than run a script or a program of the package. */
export function findPnpmScripts(args: readonly string[], cwd: string): PackageScripts | undefined {
  const settings = listUpwards(cwd).flatMap((folder) =>
    [".npmrc", "pnpm-workspace.yaml"].map((name) => read(join(folder, name)) ?? ""),
  );
  if (settings.some((text) => PNPM_SETTINGS.test(text))) return undefined;
  const { root, findLine, bins } = readPackage(cwd);
  const words = args.filter((arg) => arg !== "--silent");
  const verb = /^(run|run-script|exec)$/.test(words[0] ?? "") ? words.shift() : undefined;
  const [name = "", ...rest] = words;
  if (name.startsWith("-") || (!verb && PNPM_COMMANDS.test(name))) return undefined;
  const own = verb === "exec" ? [] : findLine(name, rest);
  if (own.length > 0)
    return { lines: [...findLine(`pre${name}`), ...own, ...findLine(`post${name}`)], cwd: root, bins };
  const isProgram =
    verb === "exec" || (!verb && realFs.existsSync(join(root, "node_modules/.bin", name)) && name !== "");
  return isProgram ? { lines: [quote(words)], cwd, bins } : undefined;
}
