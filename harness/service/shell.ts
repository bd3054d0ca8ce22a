import { createWriteStream } from "node:fs";
import { messageOf } from "../core/errors.ts";
import { redactSecrets } from "../core/secrets.ts";
import type { Supervisor } from "../core/supervisor/parent.ts";
import { looksLikeError } from "../core/words.ts";
import { type ProgramExit, startProgram } from "./program.ts";

export type Environment = Readonly<Record<string, string | undefined>>;

/** Where and how the commands of the user run: the producer, the check, and the command that lists effects. */
export interface Shell {
  supervisor: Supervisor;
  cwd: string;
  env: Environment;
}

export interface CommandEnd {
  /** Undefined if it ended with code 0. Otherwise how it failed: `ended with code 1`. */
  failure: string | undefined;
  /** True if it did not end by itself. */
  wasEnded: boolean;
  lastLines: string[];
}

interface CommandOptions {
  /** Ends the command, and everything that it started. */
  signal: AbortSignal;
  onLine?: ((line: string, isError: boolean) => void) | undefined;
}

/** Runs a command in the shell. Never rejects. */
export async function runCommand(command: string, shell: Shell, options: CommandOptions): Promise<CommandEnd> {
  const { signal, onLine } = options;
  const lines: string[] = [];
  const program = startProgram({
    ...shell,
    command: [command],
    onLine(line, isError) {
      keepLine(lines, line);
      onLine?.(line, isError);
    },
  });
  const kill = () => program.kill();
  if (signal.aborted) kill();
  signal.addEventListener("abort", kill);
  const exit = await program.exited;
  signal.removeEventListener("abort", kill);
  const wasEnded = signal.aborted && exit.code === null;
  return { failure: exit.code === 0 ? undefined : howItEnded(exit), wasEnded, lastLines: lines.map(quotable) };
}

const howItEnded = ({ code, signal, error }: ProgramExit): string =>
  error ? `cannot be started (${messageOf(error)})` : `ended with ${signal ?? `code ${code}`}`;

const KEPT_LINES = 12;
const MAX_LINE = 300;

/** Keeps the last lines. Stack frames are left out, because they would push out the error itself. */
export function keepLine(lines: string[], line: string): void {
  if (/^\s+(at|from) |^\s*$/.test(line)) return;
  lines.push(line);
  if (lines.length > KEPT_LINES) lines.shift();
}

/** A line as it may be stored. A program may print its environment, which has the password of Redis. */
export const quotable = (line: string): string => redactSecrets(line).trimEnd().slice(0, MAX_LINE);

/** The last line that names an error, or none. */
export function findLastError(lines: readonly string[]): string | undefined {
  const line = lines.findLast(looksLikeError);
  return line === undefined ? undefined : quotable(line.trim());
}

/** What a program wrote last, for messages. */
export function quotedLines(lines: readonly string[]): string {
  if (lines.length === 0) return " It wrote nothing.";
  return ` Its last lines:\n${lines.map((line) => `  ${quotable(line)}`).join("\n")}`;
}

const KEPT_CHARACTERS = 10e6;

interface OutputFile {
  write(line: string): void;
  close(): Promise<void>;
}

/** Writes lines to a file. It stops after `KEPT_CHARACTERS`, so that the disk does not fill up. */
export function outputFile(path: string): OutputFile {
  const file = createWriteStream(path, { flags: "a" });
  // A full disk is reported by the journal, which is on the same disk.
  file.on("error", () => {});
  let left = KEPT_CHARACTERS;
  return {
    write(line) {
      if (left <= 0) return;
      left -= line.length + 1;
      file.write(left > 0 ? `${redactSecrets(line)}\n` : "The output was too long, so later lines were not kept.\n");
    },
    close() {
      left = 0;
      return new Promise((resolve) => file.end(resolve));
    },
  };
}
