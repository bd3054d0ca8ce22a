import type { ConfigFile } from "../api/config/config-file.ts";
import type { Progress } from "../api/terminal.ts";
import type { OptionTable, Resolved } from "../core/config/option.ts";

export interface Positional {
  name: string;
  summary: string;
  required?: boolean;
  /** True: all further arguments belong to it. */
  many?: boolean;
  choices?: readonly string[];
}

interface CommandExample {
  /** The command line without `harness`. It must work as it is. */
  command: string;
  does: string;
}

/** A command. The help, the completion and the documentation are made from this. `commandIndex` says what it does. */
export interface Command<Table extends OptionTable = OptionTable> {
  name: string;
  /** What a user must know before starting it: one sentence. */
  note?: string;
  positionals?: readonly Positional[];
  /** A command with the option `config` reads the configuration file. */
  options: Table;
  examples: readonly CommandExample[];
  /** True: a signal is the normal way to end the command. */
  untilSignal?: boolean;
  /** Runs the command, and returns the exit code. */
  run(input: CommandInput<Table>, io: CommandIo): Promise<number> | number;
}

export interface CommandInput<Table extends OptionTable> {
  options: Resolved<Table>;
  positionals: readonly string[];
  file: ConfigFile | undefined;
}

/** Gives a command the types of its options. */
export const defineCommand = <Table extends OptionTable>(command: Command<Table>): Command<Table> => command;

/** The connection of a command to its process. */
export interface CommandIo {
  /** Writes data. If the reader of stdout ends (`| head`), the command goes on, and its data are lost. */
  stdout(text: string): void;
  /** Writes messages. */
  stderr(text: string): void;
  progress: Progress;
  environment: Readonly<Record<string, string | undefined>>;
  cwd: string;
  /** The command line without node and script. */
  argv: readonly string[];
  colour: { stdout: boolean; stderr: boolean };
  /** The width of the terminal in columns, or 100 if there is no terminal. */
  width: number;
  /** Is aborted by the first SIGINT, SIGTERM or SIGHUP. The command then stops the load, undoes the faults, and stores what it has. */
  signal: AbortSignal;
  /** Sets the folder into which the stack of an internal error is written. */
  setRunFolder(folder: string): void;
}
