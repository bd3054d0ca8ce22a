import { existsSync } from "node:fs";
import { basename, join } from "node:path";
import { parse } from "shell-quote";
import { withScripts } from "../env-files.ts";
import type { Project } from "./own-servers.ts";
import { isInPrivateNetwork } from "./private-network.ts";

const RUNS_IN_NODE = /^(node|nodejs|npm|pnpm|yarn|tsx|ts-node)$|\.[cm]?[jt]s$/;
const NEVER_CONNECTS =
  /^(cd|echo|printf|cat|sleep|true|false|test|exit|export|mkdir|rm|cp|touch|grep|wc|sort|head|tail)$/;
/** These run the command that follows them. */
const PREFIX = /^(\w+=.*|-.*|exec|env|cross-env|npx)$/s;
/** These come from npm, but connect from native code. */
const NATIVE = /^(prisma|dbmate|supabase|atlas|bun|deno)$/;

type Commands = Pick<Project, "commands" | "cwd">;

/** The programs that the guard of Node processes does not reach, as far as the words of the commands tell. */
export function listUnguarded({ commands, cwd }: Commands): string[] {
  const names = withScripts(commands, cwd)
    .flatMap(splitCommands)
    .flatMap((words) => findUnguarded(words, cwd) ?? []);
  return [...new Set(names)];
}

/** One line about those programs. Undefined if none is known. */
export function describeUnguarded(project: Commands): string | undefined {
  const names = isInPrivateNetwork() ? [] : listUnguarded(project);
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

/** The words of each simple command in a line. */
function splitCommands(line: string): string[][] {
  const commands: string[][] = [[]];
  // Without its braces, no substitution is one that the parser refuses.
  for (const entry of parse(line.replaceAll("${", "$"), (name) => `$${name}`)) {
    if (typeof entry === "string") commands.at(-1)!.push(entry);
    else if ("op" in entry && /^(&&?|\|\|?|;)$/.test(entry.op)) commands.push([]);
  }
  return commands;
}
