import type { ProgressDisplay } from "./terminal.ts";

/** A CLI command's access to its process: output streams, environment and abort signal. */
export interface CommandIo {
  /** Writes to stdout. If the pipe is closed (`| head`), the output is discarded and the command continues. */
  stdout(text: string): void;
  /** Writes diagnostics for the user. */
  stderr(text: string): void;
  progress: ProgressDisplay;
  environment: Readonly<Record<string, string | undefined>>;
  cwd: string;
  /** The command line without node and script. */
  argv: readonly string[];
  colour: { stdout: boolean; stderr: boolean };
  /** The width of the terminal in columns, or 100 if there is no terminal. */
  width: number;
  /** True: stdout is a terminal. */
  isTerminal?: boolean;
  /**
   * Is aborted by the first SIGINT, SIGTERM or SIGHUP. The command then stops the load, undoes the faults, and stores
   * what it has.
   */
  signal: AbortSignal;
  /** Sets the folder into which the stack of an internal error is written. */
  setRunFolder(folder: string): void;
}
