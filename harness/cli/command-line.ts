import type { ConfigFile } from "../commands/config/config-file.ts";
import type { CommandIo } from "../commands/io.ts";
import { packCall } from "../commands/sandboxed/call.ts";
import { canRedrawProgressLine, createProgressDisplay, usesColour } from "../commands/terminal.ts";
import { nearestName } from "../core/config/nearest.ts";
import {
  listOptionEnvVariableNames,
  type OptionOrigin,
  type OptionSource,
  type OptionTable,
  optionSourceFromEnv,
  optionSourceFromFlags,
  type ResolvedOptions,
  resolveOptions,
} from "../core/config/option.ts";
import { redactSecretsIn, registerArgumentSecrets } from "../core/secrets.ts";
import type { Command, CommandInput } from "./command.ts";
import { commandIndex } from "./commands/index.ts";
import { parseArgv } from "./parse-argv.ts";
import { selectCommand } from "./select-command.ts";
import { type SignalWatch, signalExitCodes, watchSignals } from "./signals.ts";

/** Runs the command that the arguments of this process name, and gives the exit code. Never rejects. */
export async function runCommandLine(streams: Pick<CommandIo, "stdout" | "stderr">): Promise<number> {
  const startedAt = new Date();
  const argv = process.argv.slice(2);
  const environment = process.env;
  const cwd = process.cwd();
  const width = Math.min(process.stdout.columns ?? 100, 120);
  let runFolder: string | undefined;
  let watch: SignalWatch | undefined;
  let outFolder: unknown;
  const report = async (error: unknown): Promise<number> => {
    const { reportError } = await import("./report-error.ts");
    const { text, exitCode } = reportError(error, runFolder, watch?.interruptedBy());
    streams.stderr(`${text}\n`);
    await noteFailedStart(exitCode, argv, outFolder, startedAt);
    return exitCode;
  };
  // Errors that nobody caught are reported in the same way. The supervisor cleans up after the run.
  let isEnding = false;
  process.on("uncaughtException", (error) => {
    // Errors that follow the first one add nothing.
    if (isEnding) return;
    isEnding = true;
    void report(error).then((code) => process.exit(code));
  });
  try {
    registerArgumentSecrets(argv);
    const command = (await informationFor(argv)) ?? (await selectCommand(argv, width));
    if (typeof command === "string") {
      streams.stdout(command);
      return 0;
    }
    const input = await resolveCommand(command, argv.slice(1), { environment, cwd });
    outFolder = input.options.values.out;
    for (const warning of input.warnings) streams.stderr(`${warning}\n`);
    if (input.printed !== undefined) {
      streams.stdout(input.printed);
      return 0;
    }
    const wanted = input.wantsColour;
    const colour = {
      stdout: usesColour({ environment, wanted, isTty: process.stdout.isTTY === true }),
      stderr: usesColour({ environment, wanted, isTty: process.stderr.isTTY === true }),
    };
    const progress = createProgressDisplay({
      write: streams.stderr,
      inPlace: canRedrawProgressLine({ environment, isTty: process.stderr.isTTY === true }),
      quiet: input.quiet,
      width: process.stderr.columns ?? 100,
      now: () => performance.now(),
    });
    watch = watchSignals(process, {
      tell: (text) => (command.untilSignal ? undefined : progress.note(text)),
      exit: (code) => process.exit(code),
    });
    try {
      const code = await runCommand(command, input, {
        stdout: streams.stdout,
        stderr: (text) => {
          progress.end();
          streams.stderr(text);
        },
        progress,
        environment,
        cwd,
        argv,
        colour,
        width,
        isTerminal: process.stdout.isTTY === true,
        signal: watch.signal,
        setRunFolder(folder) {
          runFolder = folder;
        },
      });
      // A command in a sandbox reports its own errors.
      await noteFailedStart(code, argv, outFolder, startedAt);
      const interruptedBy = watch.interruptedBy();
      return interruptedBy === undefined || command.untilSignal ? code : signalExitCodes[interruptedBy];
    } catch (error) {
      const interruptedBy = watch.interruptedBy();
      // An error that the interruption caused is not reported.
      if (interruptedBy !== undefined && error === watch.signal.reason) return signalExitCodes[interruptedBy];
      throw error;
    } finally {
      progress.end();
      watch.stop();
    }
  } catch (error) {
    return await report(error);
  }
}

/** The commands whose runs can be compared, and the exit codes with which they leave no complete run. */
const TEST_COMMANDS = ["app", "bench", "converge", "explore", "lock", "matrix"];
const ERROR_EXIT_CODES = [64, 69, 70];

/** @param out the value of `--out`. Undefined if the options could not be parsed */
async function noteFailedStart(
  exitCode: number,
  argv: readonly string[],
  out: unknown,
  startedAt: Date,
): Promise<void> {
  const [command = ""] = argv;
  if (!ERROR_EXIT_CODES.includes(exitCode) || !TEST_COMMANDS.includes(command) || argv.includes("--dry-run")) return;
  const { markFailedStart } = await import("../results/failed-start.ts");
  const typed = argv.find((_, index) => argv[index - 1] === "--out");
  markFailedStart(String(out ?? typed ?? process.env.HARNESS_OUT ?? "harness-results"), command, startedAt);
}

/** Runs a command, in a sandbox if it loads the user's code. */
async function runCommand(command: Command, input: CommandInput<OptionTable>, io: CommandIo): Promise<number> {
  if (!("sandbox" in command.options)) return await command.run(input, io);
  const { options, positionals, file } = input;
  const call = { name: command.name, options, positionals, context: { cwd: io.cwd, file } };
  const work = await (await import("../commands/sandboxed/plan.ts")).planCommandSandbox(call);
  if (!work) return await command.run(input, io);
  const { runInSandbox } = await import("../commands/sandboxed/run.ts");
  return await runInSandbox("harness/cli/sandboxed/entry.js", packCall(call), work, io);
}

/** The version, or the completion of a word. Undefined: the command line asks for neither. */
async function informationFor([name, ...rest]: readonly string[]): Promise<string | undefined> {
  if (name === "--version" || name === "-V") {
    const { version } = await import("../commands/version.ts");
    return `${version()}\n`;
  }
  if (name === "--get-yargs-completions") {
    const { complete } = await import("./complete.ts");
    // Only fish leaves out the program's name.
    const words = rest.slice(rest[0]?.endsWith("harness") ? 1 : 0);
    return (await complete(words)).map((word) => `${word}\n`).join("");
  }
  return undefined;
}

interface ResolvedCommand extends CommandInput<OptionTable> {
  quiet: boolean;
  wantsColour: boolean;
  /** Lines for stderr, before the command runs. */
  warnings: readonly string[];
  /** The text of --print-config. If it is set, the command does not run. */
  printed?: string;
}

/**
 * Reads the options of a command from its flags, the variables, the configuration file, the preset and the defaults.
 */
export async function resolveCommand(
  command: Command,
  argv: readonly string[],
  { environment, cwd }: { environment: Readonly<Record<string, string | undefined>>; cwd: string },
): Promise<ResolvedCommand> {
  const { flags, positionals } = parseArgv(command, argv);
  const outside = [optionSourceFromFlags(flags), optionSourceFromEnv(command.options, environment)];
  const { config } = command.options;
  const named = resolveOptions<OptionTable>(config ? { config } : {}, outside);
  const file = config && (await configFile(named.values.config as string | undefined, outside, cwd));
  const options = resolveOptions(command.options, file ? [...outside, file.given(command.name)] : outside, named);
  const values = options.values as { quiet?: boolean; json?: boolean; color?: boolean; printConfig?: boolean };
  const warnings = await unknownVariables(command, environment);
  if (config && !file)
    warnings.push(...(await import("../commands/config/config-file.ts")).warnOfMisnamedConfigFiles(cwd));
  const input = {
    warnings,
    options,
    positionals,
    file,
    quiet: values.quiet === true,
    wantsColour: values.color !== false,
  };
  if (values.printConfig !== true) return input;
  return {
    ...input,
    printed: formatConfig(command.options, (await command.complete?.(options, { cwd, file })) ?? options, {
      json: values.json === true,
      path: file?.path,
    }),
  };
}

/** How many unknown variables get a warning. Another program can set many variables with the same prefix. */
const MAX_VARIABLES = 3;

/** Warns about `HARNESS_*` variables that no command reads, because they are probably misspelled. */
async function unknownVariables(
  command: Command,
  environment: Readonly<Record<string, string | undefined>>,
): Promise<string[]> {
  const listRead = ({ options }: Command) =>
    Object.entries(options).flatMap((entry) => listOptionEnvVariableNames(...entry));
  const own = new Set([...listRead(command), "HARNESS_POSTGRES_BIN"]);
  const strange = Object.keys(environment).filter(
    (name) => name.startsWith("HARNESS_") && !own.has(name) && environment[name]?.trim() !== "",
  );
  // The other commands are loaded only if there is an unknown variable.
  if (strange.length === 0) return [];
  const commands = await Promise.all(commandIndex.map((entry) => entry.load()));
  const known = new Set([...own, ...commands.flatMap(listRead)]);
  const unknown = strange.filter((name) => !known.has(name)).sort();
  const warnings = unknown.slice(0, MAX_VARIABLES).map((name) => {
    const nearest = nearestName(
      name.slice(PREFIX),
      [...known].map((one) => one.slice(PREFIX)),
    );
    const hint = nearest === undefined ? "" : ` Did you mean HARNESS_${nearest}?`;
    return `Warning: the environment variable ${name} is not recognized.${hint}`;
  });
  const left = unknown.length - warnings.length;
  return left > 0 ? [...warnings, `Warning: ${left} more variables are not recognized.`] : warnings;
}

const PREFIX = "HARNESS_".length;

async function configFile(
  named: string | undefined,
  sources: readonly OptionSource[],
  cwd: string,
): Promise<ConfigFile | undefined> {
  // Only commands with a configuration file load this, because it takes long to load.
  const { readConfigFile } = await import("../commands/config/config-file.ts");
  const { evaluateInSandbox } = await import("../commands/config/load-in-sandbox.ts");
  return await readConfigFile({ named, cwd, evaluate: evaluateInSandbox(sources, makeEarlyIo(cwd)) });
}

/** The I/O before the options are known. A signal still ends this process, and the supervisor then cleans up. */
function makeEarlyIo(cwd: string): CommandIo {
  const write = (text: string) => void process.stderr.write(text);
  const width = process.stderr.columns ?? 100;
  return {
    stdout: write,
    stderr: write,
    progress: createProgressDisplay({ write, inPlace: false, quiet: false, width, now: () => performance.now() }),
    environment: process.env,
    cwd,
    argv: [],
    colour: { stdout: false, stderr: false },
    width,
    signal: new AbortController().signal,
    setRunFolder() {},
  };
}

/** The text of --print-config: each value and where it comes from, as a table or as JSON. */
function formatConfig<Table extends OptionTable>(
  table: Table,
  { texts, origins }: ResolvedOptions<Table>,
  { json, path }: { json: boolean; path: string | undefined },
): string {
  const rows = Object.keys(table)
    .filter((key) => key !== "printConfig")
    .map((key) => ({ key, value: shown(key, texts[key], table[key]?.repeatable ?? false), origin: origins[key] }));
  if (json) {
    const values = Object.fromEntries(rows.map(({ key, value, origin }) => [key, { value: value ?? null, origin }]));
    return `${JSON.stringify({ configFile: path ?? null, values }, null, 2)}\n`;
  }
  const wide = Math.max(...rows.map(({ key }) => key.length));
  const written = rows.map(({ value }) => (value === undefined ? "-" : [value].flat().join(", ")));
  const widest = Math.min(40, Math.max(...written.map((text) => text.length)));
  const lines = rows.map(({ key, origin }, index) =>
    `${key.padEnd(wide)}  ${(written[index] ?? "").padEnd(widest)}  ${originText(origin)}`.trimEnd(),
  );
  return `${[path === undefined ? "No configuration file." : `Configuration file: ${path}`, "", ...lines].join("\n")}\n`;
}

function originText(origin: OptionOrigin | undefined): string {
  if (!origin || origin.kind === "default") return origin?.detail ? `default: ${origin.detail}` : "default";
  return `${origin.kind}: ${origin.detail}`;
}

function shown(key: string, given: readonly string[] | undefined, repeatable: boolean): string | string[] | undefined {
  if (given === undefined) return undefined;
  const redacted = redactSecretsIn({ [key]: [...given] })[key]!;
  return repeatable ? redacted : redacted[0];
}
