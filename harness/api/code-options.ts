import type { commonOptions } from "../commands/config/common-options.ts";
import { type ConfigFileSection, readConfigFile } from "../commands/config/config-file.ts";
import { optionSourceFromApiCall } from "../commands/config/from-code.ts";
import { evaluateInSandbox } from "../commands/config/load-in-sandbox.ts";
import type { CommandIo } from "../commands/io.ts";
import type { CommandRequestContext } from "../commands/request.ts";
import { createProgressDisplay, usesColour } from "../commands/terminal.ts";
import { type OptionSource, type OptionTable, type ResolvedOptions, resolveOptions } from "../core/config/option.ts";
import { UsageError } from "../core/errors.ts";
import { redactSecrets } from "../core/secrets.ts";

/** The place of your own module: a path, relative to `cwd`, or `new URL("./my-lock.ts", import.meta.url)`. */
type OrUrl<Value> = Value extends string ? (string extends Value ? string | URL : Value) : Value;

/**
 * The options of a command, with keys in camel case and values as in the configuration file. A duration can also be a
 * number of ms.
 */
export type CodeSection<Table extends OptionTable> = {
  readonly [Key in keyof ConfigFileSection<Table>]: ConfigFileSection<Table>[Key] extends infer Value | undefined
    ? OrUrl<Value> | (Value extends readonly (infer One)[] ? readonly OrUrl<One>[] : never) | undefined
    : never;
};

/** The options that every function has besides the options of its command. */
export interface RunOptions extends Omit<CodeSection<typeof commonOptions>, "json" | "dryRun" | "quiet" | "color"> {
  /**
   * A configuration file for options that the code does not set. Without this, no file and no `HARNESS_*` variable is
   * read, so that a test does the same everywhere.
   */
  readonly config?: string | undefined;
  /** The folder for relative paths. Default: the working folder. */
  readonly cwd?: string | undefined;
  /** Ends the run early. What it recorded until then is stored, and returned as *interrupted*. */
  readonly signal?: AbortSignal | undefined;
  /** Gets lines that say how far the run is. */
  readonly onProgress?: ((line: string) => void) | undefined;
}

/**
 * Checks the options of a call, and returns the folder for their relative paths.
 * @throws UsageError if the options are not an object, such as `null`, a name, or a promise
 */
export function givenOptions(given: { readonly cwd?: string | undefined }, caller: string): { cwd: string } {
  const value: unknown = given;
  const plain = typeof value === "object" && value !== null && !Array.isArray(value) && !("then" in value);
  if (plain && !(value instanceof URL)) return { cwd: given.cwd ?? process.cwd() };
  throw new UsageError(`${caller} takes its options as an object, such as { seed: 7 }, but got ${whatThisIs(value)}.`, {
    code: "BAD_VALUE",
  });
}

/**
 * Resolves the options of a call, in this order: code, the named configuration file, the preset, the defaults. The
 * default report is HTML only. Throws `UsageError`.
 * @param caller name of the function, for messages
 * @param argv the command that the function stands for, with its arguments
 */
export async function resolveCall<Table extends OptionTable>(
  caller: string,
  argv: readonly [command: string, ...string[]],
  table: Table,
  given: RunOptions,
): Promise<{ options: ResolvedOptions<Table>; context: CommandRequestContext; io: CommandIo }> {
  const { cwd } = givenOptions(given, caller);
  const code = optionSourceFromApiCall(table, given, caller);
  const io = codeIo(given, { cwd, argv });
  const file =
    given.config === undefined
      ? undefined
      : await readConfigFile({ named: given.config, cwd, evaluate: evaluateInSandbox([code], io) });
  const sources = file ? [code, file.given(argv[0])] : [code];
  const reports: OptionSource = { kind: "derived", nameOf: () => "used from code", texts: { reporter: ["html"] } };
  const context = { cwd, argv, file };
  return { options: resolveOptions(table, [...sources, reports]), context, io };
}

const width = 100;

/**
 * The I/O of a command that is called from code. Progress goes only to `onProgress`. Only the caller's signal
 * interrupts the command, and signals of the process do not.
 */
function codeIo({ signal, onProgress }: RunOptions, { cwd, argv }: Pick<CommandIo, "cwd" | "argv">): CommandIo {
  const environment = process.env;
  const progress = createProgressDisplay({
    write: (text) => onProgress?.(redactSecrets(text.trimEnd())),
    inPlace: false,
    quiet: onProgress === undefined,
    width,
    now: () => performance.now(),
  });
  return {
    stdout: (text) => void process.stdout.write(text),
    stderr: (text) => void process.stderr.write(redactSecrets(text)),
    progress,
    environment,
    cwd,
    argv,
    width,
    colour: {
      stdout: usesColour({ environment, wanted: true, isTty: process.stdout.isTTY === true }),
      stderr: usesColour({ environment, wanted: true, isTty: process.stderr.isTTY === true }),
    },
    signal: signal ?? new AbortController().signal,
    setRunFolder: () => {},
  };
}

/** Describes a wrong argument for a message: `null`, `a string`, `a promise: await it`. */
export function whatThisIs(value: unknown): string {
  if (value === null || value === undefined) return String(value);
  if (typeof value !== "object" && typeof value !== "function") return `a ${typeof value}`;
  if ("then" in value && typeof value.then === "function") return "a promise: await it";
  if (Array.isArray(value)) return "an array";
  return typeof value === "function" ? "a function" : "an object of another kind";
}
