import type { ConfigFile } from "../commands/config/config-file.ts";
import type { CommandIo } from "../commands/io.ts";
import type { OptionTable, ResolvedOptions } from "../core/config/option.ts";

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
  /** The kinds of run that the command has, each with a name and what it does. */
  modes?: readonly (readonly [name: string, text: string])[];
  positionals?: readonly Positional[];
  /** A command with the option `config` reads the configuration file. */
  options: Table;
  /** The options that `--help` shows, of a command that has many. `--help-all` shows the rest. */
  firstOptions?: readonly (keyof Table & string)[];
  examples: readonly CommandExample[];
  /** How many examples `--help` shows. Default: all. */
  firstExampleCount?: number;
  /** True: a signal is the normal way to end the command. */
  untilSignal?: boolean;
  /** The values that a run would use, for `--print-config`, if some defaults depend on other options. */
  complete?(
    options: ResolvedOptions<Table>,
    context: { cwd: string; file: CommandInput<Table>["file"] },
  ): ResolvedOptions<Table> | Promise<ResolvedOptions<Table>>;
  /** Runs the command, and returns the exit code. */
  run(input: CommandInput<Table>, io: CommandIo): Promise<number> | number;
}

export interface CommandInput<Table extends OptionTable> {
  options: ResolvedOptions<Table>;
  positionals: readonly string[];
  file: Pick<ConfigFile, "path"> | undefined;
}

/** Gives a command the types of its options. */
export const defineCommand = <Table extends OptionTable>(command: Command<Table>): Command<Table> => command;

/** A command's name with its arguments, such as `compare [BASE] [HEAD]`. */
export function formatUsage({ name, positionals = [] }: Command): string {
  const words = positionals.map(({ name: word, required, many }) => {
    const text = many ? `${word}...` : word;
    return required ? text : `[${text}]`;
  });
  return [name, ...words].join(" ");
}

export const runFolderArgument: Positional = {
  name: "DIR",
  summary: "The folder of a run. Default: the latest run",
};
