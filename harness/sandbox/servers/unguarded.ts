import { existsSync } from "node:fs";
import { basename, join } from "node:path";
import { parse } from "shell-quote";
import { includeNpmScripts } from "../../core/env-files.ts";
import { isInPrivateNetwork } from "../namespaces.ts";
import type { Project } from "./own-servers.ts";

const RUNS_IN_NODE = /^(node|nodejs|npm|pnpm|yarn|tsx|ts-node)$|\.[cm]?[jt]s$/;
const NEVER_CONNECTS =
  /^(cd|echo|printf|cat|sleep|true|false|test|exit|export|mkdir|rm|cp|touch|grep|wc|sort|head|tail)$/;
/** Matches words that precede the actual program: variable assignments, flags and wrappers such as `env`. */
const PREFIX = /^(\w+=.*|-.*|exec|env|cross-env|npx)$/s;
/** Tools that are installed from npm but connect from native code, which bypasses the Node guard. */
const NATIVE = /^(prisma|dbmate|supabase|atlas|bun|deno)$/;

type Commands = Pick<Project, "commands" | "cwd">;

/**
 * Lists the programs whose connections to real servers Holdfast cannot block, because it can intercept only Node's sockets. It
 * judges by their command lines.
 */
export function listUnisolatedPrograms({ commands, cwd }: Commands): string[] {
  const names = includeNpmScripts(commands, cwd)
    .flatMap(splitCommands)
    .flatMap((words) => findUnguarded(words, cwd) ?? []);
  return [...new Set(names)];
}

/** Builds the warning about programs that can still reach the user's real Redis and PostgreSQL. Undefined if there are none. */
export function warnOfUnisolatedPrograms(project: Commands): string | undefined {
  const names = isInPrivateNetwork() ? [] : listUnisolatedPrograms(project);
  if (names.length === 0) return undefined;
  return `Not isolated: ${names.join(", ")} can connect to the real Redis and PostgreSQL that your project is configured for. \`harness app --network private\` prevents that.`;
}

function findUnguarded(words: readonly string[], cwd: string): string | undefined {
  if (words.some((word) => /^NODE_OPTIONS=(?!.*\$NODE_OPTIONS)/.test(word))) return "a command that sets NODE_OPTIONS";
  const name = basename(words.find((word) => !PREFIX.test(word)) ?? "true");
  if (NEVER_CONNECTS.test(name)) return undefined;
  const runsInNode =
    RUNS_IN_NODE.test(name) || words.includes("npx") || existsSync(join(cwd, "node_modules/.bin", name));
  return runsInNode ? words.find((word) => NATIVE.test(word)) : name;
}

/** Splits a shell line at operators such as `&&` and `|`, and returns each command's words. */
function splitCommands(line: string): string[][] {
  const commands: string[][] = [[]];
  // Replace `${` with `$`, because the shell parser throws on some braced substitutions.
  for (const entry of parse(line.replaceAll("${", "$"), (name) => `$${name}`)) {
    if (typeof entry === "string") commands.at(-1)!.push(entry);
    else if ("op" in entry && /^(&&?|\|\|?|;)$/.test(entry.op)) commands.push([]);
  }
  return commands;
}
