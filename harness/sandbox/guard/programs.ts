// Decides whether the guard covers a command: it must run only Node, and tools that change nothing.

import { constants } from "node:fs";
import { basename, delimiter, resolve } from "node:path";
import { parse } from "shell-quote";
import { tryOr } from "../../core/try-or.ts";
import { SENDMAIL_SCRIPT } from "../sendmail.ts";
import { type FileRules, isWritable, resolveLinks } from "./files.ts";
import { findNodeScripts, findPnpmScripts, type PackageScripts } from "./package-scripts.ts";
import { realFs } from "./report.ts";

export interface CommandPlace {
  cwd: string;
  /** The command's PATH. */
  path: string | undefined;
  isShell?: boolean;
  /** The lines of package.json that lead to this command, which may run itself. */
  scripts?: readonly string[];
}

const NODE = /^node(js)?$/;
const NODE_SCRIPTS = [
  /^#!.*\bnode(js)?\b/,
  // The shell scripts with which pnpm before and since version 11, and Yarn, start a Node program.
  /^#!\/bin\/sh\nbasedir=\$\(dirname "\$\(echo "\$0" \| sed .*\bexec node /s,
  /^#!\/bin\/sh\n.*\bexec node .*\n# cmd-shim-target=/s,
  /^#!\/bin\/sh\nexec "[^"]*\/node" /,
];
const PNPM = /^pn(pm)?(-native)?$/;
const SHELL = /^(ba|da|z)?sh$/;
const CHANGES_NOTHING =
  /^(cd|echo|printf|cat|cut|sleep|true|false|test|\[|:|exit|export|wait|grep|wc|head|tail|ls|pwd|ps|uname|getconf|which)( |$)|^git (rev-parse|describe)\b|^esbuild --service=/;
/** The words that precede a program: variable assignments and wrappers. */
const PREFIX = /^(\w+=.*|exec|env)$/s;
const DROPS_GUARD = /^NODE_OPTIONS=(?!.*\$NODE_OPTIONS)/s;
const SCRIPT_START_BYTES = 16_384;

/**
 * The first program of a command that could reach servers or files behind the guard's back. Undefined if there is none.
 */
export function findUnguardedProgram(
  command: readonly string[],
  place: CommandPlace,
  rules: FileRules,
): string | undefined {
  const words = command.map((word, at) => (at === 0 && basename(word) === "env" ? "env" : word));
  const start = words.findIndex((word) => !PREFIX.test(word));
  const [file = "true", ...args] = start < 0 ? [] : words.slice(start);
  const assignments = start < 0 || file === "export" ? words : words.slice(0, start);
  if (assignments.some((word) => DROPS_GUARD.test(word))) return "a command that replaces NODE_OPTIONS";
  const name = basename(file);
  if (file === process.execPath || NODE.test(name)) {
    const scripts = findNodeScripts(args, place.cwd);
    return scripts && findInScripts(scripts, place, rules);
  }
  if (CHANGES_NOTHING.test([name, ...args].join(" "))) return undefined;
  if (SHELL.test(name) && args[0] === "-c")
    return findInShellLine(args.at(args[1] === "--" ? 2 : 1) ?? "", place, rules);
  const found = locate(file, place);
  // A missing program fails with its usual error. In a shell or after `env`, the word may mean something else, such as
  // `source`.
  if (found === undefined) return place.isShell || start > 0 ? name : undefined;
  const script = readStart(found);
  if (NODE_SCRIPTS.some((pattern) => pattern.test(script)) || script === SENDMAIL_SCRIPT) return undefined;
  if (!PNPM.test(name)) return name;
  const scripts = findPnpmScripts(args, place.cwd);
  return scripts ? findInScripts(scripts, place, rules) : [name, ...args].join(" ");
}

function findInScripts(
  { lines, cwd, bins }: PackageScripts,
  place: CommandPlace,
  rules: FileRules,
): string | undefined {
  const { path = "", scripts = [] } = place;
  return lines
    .filter((line) => !scripts.includes(line))
    .map((line) => findInShellLine(line, { cwd, path: bins + delimiter + path, scripts: [...scripts, line] }, rules))
    .find((found) => found !== undefined);
}

function findInShellLine(line: string, place: CommandPlace, rules: FileRules): string | undefined {
  const shown = `the shell command \`${line}\``;
  if (/[`\n]|\$\(/.test(line.replaceAll(/'[^']*'/g, ""))) return shown;
  const commands: string[][] = [[]];
  // The parser throws on some braced substitutions.
  const entries = parse(line.replaceAll("${", "$"), (name) => `$${name}`);
  for (const [at, entry] of entries.entries()) {
    if (typeof entry === "string") commands.at(-1)!.push(entry);
    else if ("comment" in entry) break;
    else if (/^(&&?|\|[|&]?|;)$/.test(entry.op)) commands.push([]);
    else if (entry.op === "glob") commands.at(-1)!.push(entry.pattern);
    else if (!/^(<|>>?|>&)$/.test(entry.op)) return shown;
    else if (entry.op !== "<" && !isHarmlessOutput(String(entries[at + 1]), line, place, rules)) return shown;
  }
  let { cwd } = place;
  for (const words of commands) {
    if (words[0] === "cd") cwd = resolve(cwd, words[1] ?? "");
    const found = findUnguardedProgram(words, { ...place, cwd, isShell: true }, rules);
    if (found !== undefined) return found;
  }
  return undefined;
}

const isHarmlessOutput = (target: string, line: string, { cwd }: CommandPlace, rules: FileRules): boolean =>
  /^(\d|\/dev\/null)$/.test(target) ||
  (!/[$~]|\bcd\b/.test(line) && isWritable(resolveLinks(resolve(cwd, target)), rules));

function locate(file: string, { cwd, path = "/usr/bin:/bin" }: CommandPlace): string | undefined {
  const folders = file.includes("/") ? [cwd] : path.split(delimiter);
  return folders
    .map((folder) => resolve(cwd, folder, file))
    .find((candidate) => tryOr(() => realFs.accessSync(candidate, constants.X_OK) === undefined, false));
}

function readStart(file: string): string {
  const bytes = Buffer.alloc(SCRIPT_START_BYTES);
  return tryOr(() => {
    const descriptor = realFs.openSync(file, "r");
    try {
      return bytes.toString("latin1", 0, realFs.readSync(descriptor, bytes));
    } finally {
      realFs.closeSync(descriptor);
    }
  }, "");
}
