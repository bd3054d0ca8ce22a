import type { Supervisor } from "./supervisor/parent.ts";

/** How a program ended. As in a shell, the exit code is 127 if it cannot be started, and 128 if a signal ends it. */
export interface ProcessResult {
  exitCode: number;
  stdout: string;
  stderr: string;
}

export interface CommandOptions {
  /** The whole environment of the program. Default: that of this process. */
  env?: NodeJS.ProcessEnv;
  cwd?: string;
  /** The text to write to the program's standard input. */
  input?: string;
  /** The user to run the program as. Default: the current user. */
  user?: { uid: number; gid: number } | undefined;
  /** After this time the program is killed, and its exit code is 124. Default: no limit. */
  timeoutMs?: number;
  /** The cleanup process that kills the program if Holdfast itself is killed. */
  supervisor?: Supervisor | undefined;
}

/**
 * Runs an external program and captures its output, without throwing if the program fails.
 *
 * The first call imports execa, which is about as slow as starting Node. Workers, simulations, the supervisor and
 * startup code therefore use `node:child_process` instead.
 */
export async function runCommand(
  file: string,
  args: readonly string[],
  options: CommandOptions = {},
): Promise<ProcessResult> {
  const { env = process.env, cwd = ".", input = "", user, timeoutMs = 0, supervisor } = options;
  const { execa } = await import("execa");
  const child = execa(file, args, {
    ...user,
    env: { ...env, ...supervisor?.childEnv },
    extendEnv: false,
    cwd,
    input,
    timeout: timeoutMs,
    killSignal: "SIGKILL",
    stripFinalNewline: false,
    reject: false,
    // The supervisor handles cleanup, even after SIGKILL. execa's cleanup would install competing signal handlers.
    cleanup: false,
  });
  const { pid } = child;
  if (pid !== undefined) supervisor?.own(pid);
  const { exitCode = 128, timedOut, stdout, stderr, originalMessage = "" } = await child;
  if (pid === undefined) return { exitCode: 127, stdout: "", stderr: originalMessage };
  supervisor?.disown(pid);
  return { exitCode: timedOut ? 124 : exitCode, stdout, stderr };
}

/** Like `runCommand`, but returns the standard output, and throws if the program fails. */
export async function runOrThrow(file: string, args: readonly string[], options?: CommandOptions): Promise<string> {
  const { exitCode, stdout, stderr } = await runCommand(file, args, options);
  if (exitCode !== 0) throw new Error(`${[file, ...args].join(" ")} exited with ${exitCode}: ${stderr.trim()}`);
  return stdout;
}
