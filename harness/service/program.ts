import type { Readable } from "node:stream";
import { StringDecoder } from "node:string_decoder";
import { setTimeout as sleep } from "node:timers/promises";
import { stripVTControlCharacters } from "node:util";
import { requirePosixSignals } from "../core/platform.ts";
import { waitForProcessState } from "../core/process-state.ts";
import type { Supervisor } from "../core/supervisor/parent.ts";
import {
  descendantsOf,
  identifyProcess,
  isAlive,
  isProcessRunning,
  type ProcessIdentity,
  signalProcess,
} from "../core/supervisor/process-identity.ts";
import { awaitInput } from "../core/waiting.ts";
import { spawnUserProgram } from "../sandbox/programs.ts";

export interface ProgramOptions {
  supervisor: Supervisor;
  /** The program and its arguments. If there is only one word, the shell runs it. */
  command: readonly string[];
  cwd: string;
  env: Readonly<Record<string, string | undefined>>;
  /** A line of its standard output or standard error, without colour codes. */
  onLine(line: string, isError: boolean): void;
}

export interface ProgramExit {
  code: number | null;
  signal: NodeJS.Signals | null;
  /** Set if the program could not be started. */
  error?: Error;
}

/** The program of a user, with all processes that it starts. */
export interface Program {
  readonly pid: number | undefined;
  /** Resolves after its last line was read. */
  readonly exited: Promise<ProgramExit>;
  /** Sends SIGSTOP to all its processes. Resolves when the first process has stopped. */
  stop(): Promise<void>;
  resume(): void;
  /** Sends SIGKILL to all its processes. */
  kill(): void;
  /**
   * Sends SIGTERM, and after the grace period SIGKILL to the processes that are left. Returns false if there were any.
   */
  end(graceMs: number): Promise<boolean>;
}

/**
 * How long the run waits for the last lines of an ended program, in ms. Another process can keep its output open
 * forever.
 */
const LAST_LINES_MS = 500;
const POLL_INTERVAL_MS = 20;

/** Starts a program in a new process group. */
export function startProgram({ supervisor, command, cwd, env, onLine }: ProgramOptions): Program {
  requirePosixSignals();
  const [file = "", ...args] = command;
  const child = spawnUserProgram(supervisor, file, args, {
    cwd,
    env: { ...env },
    stdio: ["ignore", "pipe", "pipe"],
    shell: command.length === 1,
  });
  const { pid } = child;
  const outputs = [child.stdout, child.stderr].flatMap((stream) => (stream ? [stream] : []));
  const ends = outputs.map((output) => readLines(output, (line) => onLine(plainLine(line), output === child.stderr)));
  const exited = new Promise<ProgramExit>((resolve) => {
    child.once("error", (error) => resolve({ code: null, signal: null, error }));
    child.once("exit", (code, signal) => {
      void awaitInput(LAST_LINES_MS, Promise.all(ends)).then(() => resolve({ code, signal }));
    });
  });

  const first = pid === undefined ? undefined : identifyProcess(pid);
  let family: readonly ProcessIdentity[] = first ? [first] : [];
  /** The first process and all processes that it started, if they still run. */
  const living = () => {
    const started = descendantsOf(family);
    const all = new Map([...family, ...started].map((one) => [one.pid, one]));
    family = [...all.values()].filter((one) => isAlive(one));
    return family;
  };
  const signalAll = (signal: NodeJS.Signals) => {
    for (const one of living()) signalProcess(one, signal);
  };
  return {
    pid,
    exited,
    async stop() {
      signalAll("SIGSTOP");
      // Stops processes that were started in the meantime.
      signalAll("SIGSTOP");
      if (pid !== undefined) await waitForProcessState(pid, "stopped");
    },
    resume: () => signalAll("SIGCONT"),
    kill: () => signalAll("SIGKILL"),
    async end(graceMs) {
      const deadline = performance.now() + graceMs;
      // A stopped process does not react to SIGTERM until it goes on.
      signalAll("SIGCONT");
      // A signal to a child that could not be started would go to the group of this process.
      if (isProcessRunning(child)) child.kill("SIGTERM");
      while (isProcessRunning(child) && performance.now() < deadline) await sleep(POLL_INTERVAL_MS);
      // A shell does not pass the signal on, so each process gets it. A main process that has outlasted its grace must
      // not end by a second SIGTERM, which would look like an end in time.
      if (!isProcessRunning(child)) signalAll("SIGTERM");
      while (living().length > 0 && performance.now() < deadline) await sleep(POLL_INTERVAL_MS);
      const isGone = living().length === 0;
      signalAll("SIGKILL");
      await exited;
      return isGone;
    },
  };
}

/** A line without colour codes. */
export const plainLine = (line: string): string => (line.includes("\u001b") ? stripVTControlCharacters(line) : line);

/** A carriage return ends a line too, because progress bars write no line feed. */
export const LINE_END = /\r*\n|\r(?=[^\r\n])/;

/** A program may never end its line. So a line is split after this many characters. */
const MAX_LINE = 1 << 20;

/** Resolves at the end of the output. */
export function readLines(output: Readable, onLine: (line: string) => void): Promise<void> {
  const decoder = new StringDecoder("utf8");
  let rest = "";
  output.on("data", (chunk: Buffer) => {
    const lines = (rest + decoder.write(chunk)).split(LINE_END);
    rest = lines.pop() ?? "";
    for (const line of lines) onLine(line);
    if (rest.length < MAX_LINE) return;
    onLine(rest);
    rest = "";
  });
  return new Promise((resolve) =>
    output.once("close", () => {
      if (rest !== "") onLine(rest);
      resolve();
    }),
  );
}
