import { existsSync, readFileSync } from "node:fs";
import { basename, join, resolve } from "node:path";
import { parseEnv } from "node:util";
import { parse } from "shell-quote";
import { messageOf, UnavailableError, UsageError } from "../../core/errors.ts";
import { parseJson, readTextFile } from "../../core/text-file.ts";
import { resolveFile } from "../../simulation/scene/loader.ts";
import type { Environment } from "../program/shell.ts";
import { notVirtual } from "./refusal.ts";

/** A command as a process of a simulation. */
export interface NodeCommand {
  file: string;
  args: string[];
  /** The files of `--require` and `--import`. */
  preloads: string[];
  env: Environment;
}

const RUNS_FILE = /^(node|nodejs|tsx|ts-node)$/;
const RUNS_SCRIPT = /^(npm|pnpm|yarn)$/;
/** The loader of a simulation does what these ask for. */
const NEEDLESS_FLAG =
  /^(-T|--transpile-only|--enable-source-maps|--no-(warnings|deprecation)|--trace-warnings|--experimental-(strip|transform)-types|--max-old-space-size=\d+)$/;
const NEEDLESS_PRELOAD = /^(tsx|ts-node|tsconfig-paths|source-map-support)(\/|$)/;
const MOST_NESTED_SCRIPTS = 10;

/**
 * Reads `node FILE`, `tsx FILE`, or an npm script that is one of these.
 * @param command as for a real process: a single word is a line for the shell
 * @throws UsageError for any other command
 * @throws UnavailableError for a loader. It is a part of the program, so the run is UNKNOWN
 */
export function readNodeCommand(command: readonly string[], cwd: string, given: Environment): NodeCommand {
  const env = { ...given };
  const refuse = (why: string) => notVirtual(`The command \`${command.join(" ")}\` ${why}, which`);
  const split = (line: string): string[] =>
    parse(line, (name) => env[name] ?? process.env[name] ?? "").map((word) => {
      if (typeof word !== "string") throw refuse("needs a shell");
      return word;
    });
  let words = command.length === 1 ? split(command[0]!) : [...command];
  for (let nested = 0; nested <= MOST_NESTED_SCRIPTS; ) {
    const [first = "", ...rest] = words;
    const [, name, value] = /^([A-Za-z_]\w*)=(.*)$/s.exec(first) ?? [];
    const program = basename(first);
    if (name !== undefined) env[name] = value;
    if (name !== undefined || /^(npx|env|cross-env|exec)$/.test(program)) words = rest;
    else if (RUNS_FILE.test(program)) return readNodeArguments(rest, cwd, env, refuse);
    else if (RUNS_SCRIPT.test(program)) {
      const [script = "", ...args] = rest.filter(
        (word, at) => !(at === 0 && /^run(-script)?$/.test(word)) && word !== "--",
      );
      const scripts = readScripts(cwd);
      if (scripts[`pre${script}`]) throw refuse(`first runs the script pre${script}`);
      const line = scripts[script];
      if (typeof line !== "string")
        throw new UsageError(
          `${join(cwd, "package.json")} has no script "${script}". Name another, or give \`node FILE\`.`,
        );
      words = [...split(line), ...args];
      nested += 1;
    } else throw refuse(`starts ${first} in place of node or tsx`);
  }
  throw refuse("has scripts that call each other");
}

function readNodeArguments(
  words: string[],
  cwd: string,
  env: Environment,
  refuse: (why: string) => UsageError,
): NodeCommand {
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
      // All processes of a simulation have one working folder, which need not be that of the command.
      if (value === "dotenv/config" && cwd !== process.cwd()) fromFiles.DOTENV_CONFIG_PATH = join(cwd, ".env");
    } else if (existsSync(resolve(cwd, value)))
      Object.assign(fromFiles, parseEnv(readFileSync(resolve(cwd, value), "utf8")));
    else if (flag === "--env-file")
      throw new UsageError(`There is no file ${value} in ${cwd}, which --env-file names.`);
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
  `The program has the loader ${file}, whose hooks cannot be simulated. Test it with \`harness app\`, without --virtual.`;

function readScripts(cwd: string): Record<string, unknown> {
  const path = join(cwd, "package.json");
  try {
    return Object(Object(parseJson(readTextFile(path))).scripts);
  } catch (error) {
    throw new UsageError(`${path} cannot be read: ${messageOf(error)}. Give \`node FILE\` in place of the script.`);
  }
}
