// Starts the user's programs inside the sandbox. No other code may start one: see the import rule
// `only-launchers-start-processes`.
import { type ChildProcess, type SpawnOptions, spawn } from "node:child_process";
import { delimiter, join } from "node:path";
import type { Options } from "execa";
import { includeNpmScripts } from "../core/env-files.ts";
import { UnavailableError } from "../core/errors.ts";
import { type Supervisor, spawnSupervised } from "../core/supervisor/parent.ts";
import { withProcessMarker } from "../core/supervisor/process-identity.ts";
import { currentSandbox } from "./current.ts";
import { findUnguardedProgram } from "./guard/programs.ts";

export const CANNOT_ISOLATE = "CANNOT_ISOLATE";

/** The two remedies for code that the guard cannot cover. */
export const adviseOnNamespaces = (whyGuarded: string): string =>
  `This run has no Linux namespaces, so Holdfast can isolate only Node. ${whyGuarded} Allow namespaces, or add --no-sandbox to let your code reach your real servers and files.`;

const INSTEAD_OF_PSQL = "--postgres runs SQL files itself: repeat it for each file or command. ";

interface ProgramPlace {
  cwd?: string | URL | undefined;
  env?: Readonly<Record<string, string | undefined>> | undefined;
  shell?: unknown;
}

/** @throws UnavailableError if the sandbox has no namespaces, and the guard does not cover this program */
export function requireIsolation(
  command: readonly string[],
  { cwd = ".", env = process.env, shell }: ProgramPlace = {},
): void {
  const sandbox = currentSandbox();
  if (sandbox?.whyGuarded === undefined) return;
  const words = shell ? ["sh", "-c", command.join(" ")] : command;
  const program = findUnguardedProgram(words, { cwd: String(cwd), path: env.PATH }, sandbox);
  if (program !== undefined)
    throw new UnavailableError(
      `Holdfast did not start ${program}. ${program === "psql" ? INSTEAD_OF_PSQL : ""}${adviseOnNamespaces(sandbox.whyGuarded)}`,
      {
        code: CANNOT_ISOLATE,
      },
    );
}

/**
 * Whether a command, with the npm scripts that it may run, starts nothing but Node. A single word is a line for the
 * shell.
 */
export function runsOnlyNode(command: readonly string[], cwd: string): boolean {
  const path = [join(cwd, "node_modules/.bin"), process.env.PATH].join(delimiter);
  const [line = "", ...scripts] = includeNpmScripts([command.join(" ")], cwd);
  return [command.length > 1 ? command : ["sh", "-c", line], ...scripts.map((script) => ["sh", "-c", script])].every(
    (words) => findUnguardedProgram(words, { cwd, path }, { writable: ["/"], protected: [], frozen: [] }) === undefined,
  );
}

/** Spawns a user's program so that it and all its descendants, even daemons, are killed when the run ends. */
export function spawnUserProgram(
  supervisor: Supervisor,
  file: string,
  args: readonly string[],
  options: Options,
): ChildProcess {
  requireIsolation([file, ...args], options);
  const start = () => spawnSupervised(supervisor, file, args, options);
  return withProcessMarker(supervisor.runId, start, supervisor.group).nodeChildProcess;
}

/** Spawns a user's program in this process's group, so that a pause or a kill of this process hits it too. */
export const spawnUserHelper = ((file: string, args: readonly string[], options: SpawnOptions) => {
  requireIsolation([file, ...args], options);
  return spawn(file, args, options);
}) as typeof spawn;
