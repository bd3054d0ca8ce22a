import { existsSync } from "node:fs";
import { basename, join, resolve } from "node:path";
import { parseEnv } from "node:util";
import { parse } from "shell-quote";
import { UnavailableError, UsageError } from "../../core/errors.ts";
import { readModuleSource } from "../../core/text-file.ts";
import { resolveFile } from "../../simulation/scene/resolve.ts";
import type { Environment } from "../shell.ts";
import { findNodeProgram, type ManagerCall, type Refuse, readManagerCall, readScripts } from "./package-manager.ts";
import { notVirtual } from "./refusal.ts";

/** A command as a process of a simulation. */
export interface NodeCommand {
  file: string;
  args: string[];
  /** The files of `--require` and `--import`. */
  preloads: string[];
  env: Environment;
  /** Its working folder, if the command chooses one, as `pnpm --filter` does. */
  cwd?: string;
}

const RUNS_FILE = /^(node|nodejs|tsx|ts-node)$/;
const PACKAGE_MANAGER = /^(npm|npx|pnpm|yarn)$/;
/** A simulation would refuse these anyway, but only after they have built the project. */
const STARTS_PROCESSES = /^(nest|nodemon|pm2(-runtime)?|turbo|nx|concurrently|npm-run-all|run-[sp]|dotenvx?)$/;
export const NODE_REMEDY = "pass the command that starts the service directly, such as `node dist/main.js`";
const ADVICE = `Leave out --virtual, or ${NODE_REMEDY}.`;
/** The loader of a simulation does what these ask for. */
const NEEDLESS_FLAG =
  /^(-T|--transpile-only|--enable-source-maps|--no-(warnings|deprecation)|--trace-warnings|--experimental-(strip|transform)-types|--max-old-space-size=\d+)$/;
const NEEDLESS_PRELOAD = /^(tsx|ts-node|tsconfig-paths|source-map-support)(\/|$)/;
const MAX_NESTED_SCRIPTS = 10;

/**
 * Reads `node FILE`, `tsx FILE`, a Node script such as `next start`, or a script of package.json that is one of these.
 * @param command as for a real process: a single word is a line for the shell
 * @throws UsageError for any other command
 * @throws UnavailableError for a loader. It is a part of the program, so the run is UNKNOWN
 */
export function readNodeCommand(command: readonly string[], cwd: string, given: Environment): NodeCommand {
  const env = { ...given };
  const refuse = (why: string) => notVirtual(`The command \`${command.join(" ")}\` ${why}, which`, ADVICE);
  const split = (line: string): string[] =>
    parse(line, (name) => env[name] ?? process.env[name] ?? "").map((word) => {
      if (typeof word !== "string") throw refuse("needs a shell");
      return word;
    });
  let words = command.length === 1 ? split(command[0]!) : [...command];
  let folder = cwd;
  for (let nested = 0; nested <= MAX_NESTED_SCRIPTS;) {
    const [first = "", ...rest] = words;
    const [, name, value] = /^([A-Za-z_]\w*)=(.*)$/s.exec(first) ?? [];
    const program = basename(first);
    if (name !== undefined) env[name] = value;
    if (name !== undefined || /^(env|cross-env|exec|corepack)$/.test(program)) {
      words = rest;
      continue;
    }
    const isManager = PACKAGE_MANAGER.test(program);
    const call = isManager ? readManagerCall(program, rest, folder, refuse) : readNodeRun(words, folder);
    if (!call) {
      if (STARTS_PROCESSES.test(program)) throw refuse(`lets ${program} start another process`);
      const script = RUNS_FILE.test(program) ? [] : findNodeProgram(first, folder);
      if (!script) throw refuse(`starts ${first} instead of node, tsx or a Node script in node_modules/.bin`);
      return {
        ...readNodeArguments([...script, ...rest], folder, env, refuse),
        ...(folder !== cwd && { cwd: folder }),
      };
    }
    folder = call.folder;
    const scripts = call.calls === "program" ? {} : readScripts(folder);
    // `node --run` leaves out such a script.
    if (isManager && scripts[`pre${call.name}`]) throw refuse(`first runs the script pre${call.name}`);
    const line = scripts[call.name];
    if (typeof line !== "string" && !callsProgram(call))
      throw new UsageError(
        `${join(folder, "package.json")} has no script "${call.name}". Choose another script, or use \`node FILE\`.`,
      );
    words = [...(typeof line === "string" ? split(line) : [call.name]), ...call.args];
    nested += 1;
  }
  throw refuse("has scripts that call each other");
}

/**
 * Why a simulation cannot start this command. Undefined if it can, or the command has another flaw, which the run
 * reports.
 */
export function explainNonNode(command: readonly string[], cwd: string, given: Environment): string | undefined {
  try {
    readNodeCommand(command, cwd, given);
  } catch (error) {
    if (error instanceof UsageError && error.code === "NOT_VIRTUAL") return error.message.replace(` ${ADVICE}`, "");
  }
  return undefined;
}

const callsProgram = ({ calls, name, folder }: ManagerCall): boolean =>
  calls === "program" || (calls === "either" && (RUNS_FILE.test(name) || findNodeProgram(name, folder) !== undefined));

/** Reads `node --run SCRIPT`. Undefined if the words are another command. */
function readNodeRun([program = "", flag = "", ...rest]: readonly string[], folder: string): ManagerCall | undefined {
  const match = /^--run(?:=(.*))?$/s.exec(flag);
  if (!match || !RUNS_FILE.test(basename(program))) return undefined;
  const name = match[1] ?? rest.shift() ?? "";
  return { folder, calls: "script", name, args: rest.slice(rest[0] === "--" ? 1 : 0) };
}

function readNodeArguments(words: string[], cwd: string, env: Environment, refuse: Refuse): NodeCommand {
  const fromFiles: Record<string, string | undefined> = {};
  const preloads: string[] = [];
  while (words[0]?.startsWith("-")) {
    const word = words.shift()!;
    if (NEEDLESS_FLAG.test(word)) continue;
    const [, flag, attached] =
      /^(-r|--require|--import|--loader|--env-file(?:-if-exists)?)(?:=(.*))?$/s.exec(word) ?? [];
    if (flag === undefined) throw refuse(`has the option ${word}`);
    const value = attached ?? words.shift() ?? "";
    if (!flag.startsWith("--env-file")) {
      if (NEEDLESS_PRELOAD.test(value)) continue;
      if (flag === "--loader") throw new UnavailableError(describeLoader(value));
      preloads.push(resolveFile(value, join(cwd, "package.json"), flag === "--import" ? "import" : "require"));
      // The working folder of a simulation need not be that of the command.
      if (value === "dotenv/config" && cwd !== process.cwd()) fromFiles.DOTENV_CONFIG_PATH = join(cwd, ".env");
    } else if (existsSync(resolve(cwd, value)))
      Object.assign(fromFiles, parseEnv(readModuleSource(resolve(cwd, value))));
    else if (flag === "--env-file")
      throw new UsageError(`There is no file ${value} in ${cwd}. Check the path after --env-file.`);
  }
  const [path, ...args] = words;
  if (path === undefined) throw refuse("names no file");
  // As in Node, a variable that is set wins over the file.
  const unset = Object.entries(fromFiles).filter(([name]) => process.env[name] === undefined);
  try {
    const file = resolveFile(resolve(cwd, path), join(cwd, "package.json"), "require");
    return { file, args, preloads, env: { ...Object.fromEntries(unset), ...env } };
  } catch {
    throw new UsageError(
      `There is no file ${path} in ${cwd}. Build the program first, or start the run in its folder.`,
      {
        code: "NO_FILE",
      },
    );
  }
}

const describeLoader = (file: string): string =>
  `The program uses the module loader ${file}, whose hooks cannot be simulated. Test it with \`harness app\`, without --virtual.`;
