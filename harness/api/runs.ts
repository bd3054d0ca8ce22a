import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { fileURLToPath } from "node:url";
import { exampleSentence } from "../../reports/summary/converge.ts";
import type { Command } from "../cli/command.ts";
import { command } from "../cli/commands/compare.ts";
import { command as matrixCommand } from "../cli/commands/matrix.ts";
import type { convergeOptions } from "../converge/options.ts";
import { parseReplayFile, type ReplayFile } from "../converge/replay-file.ts";
import { type RunReplayOptions, runReplay } from "../converge/run-converge.ts";
import type { Counterexample } from "../converge/search/counterexample.ts";
import { didYouMean } from "../core/config/nearest.ts";
import { fileKey, type Given, type OptionTable, type Resolved, resolveOptions } from "../core/config/option.ts";
import { formatDurationMs } from "../core/config/units.ts";
import { messageOf, UsageError } from "../core/errors.ts";
import type { KnownDefect, Schedule } from "../lock/explore/schedule.ts";
import type { lockOptions } from "../lock/options.ts";
import type { CompareResult } from "../results/compare-schema.ts";
import type { ConvergeResult } from "../results/converge-schema.ts";
import type { ExploreResult } from "../results/explore-schema.ts";
import type { LockResult } from "../results/lock-schema.ts";
import type { MatrixResult } from "../results/matrix-schema.ts";
import { parseResult, type Result } from "../results/result-schema.ts";
import { resultText } from "../results/store.ts";
import type { compareOptions, exploreOptions, matrixOptions } from "./config/command-options.ts";
import type { commonOptions } from "./config/common-options.ts";
import { type ConfigFile, readConfigFile, type Section } from "./config/config-file.ts";
import { convergeTable, makeConvergeRequest } from "./converge/request.ts";
import { recordConvergeRun } from "./converge/run.ts";
import { exploreTable, makeExploreRequest, recordExploreRun } from "./explore/explore.ts";
import type { CommandIo } from "./io.ts";
import { lockTable, makeLockRequest } from "./lock/request.ts";
import { recordLockRun } from "./lock/run.ts";
import { type RecordedRun, type RunRequest, reportRun } from "./run.ts";
import { createProgress, usesColour } from "./terminal.ts";
import { crdtOfCounterexample } from "./workloads.ts";

/** The options of `harness lock`. */
export interface LockRunOptions extends RunOptions, CodeSection<typeof lockOptions> {}

/**
 * Runs `harness lock`: the same jobs with and without the lock, on a real Redis, under the same faults.
 * Resolves with the result. Its `status` says whether the lock held.
 * Rejects with a `UsageError` if an option is wrong, and with an `UnavailableError` if something is missing, such as Redis.
 */
export async function runLock(given: LockRunOptions = {}): Promise<LockResult> {
  const { cwd } = givenOptions(given, "runLock");
  const { options, file } = await resolveCode(lockTable, given, { caller: "runLock", section: "lock", cwd });
  const request = await makeLockRequest(options, { cwd, argv: ["lock"], file });
  return await runFromCode(recordLockRun, request, codeIo(given, { cwd, argv: request.argv }));
}

/** The options of `harness converge`. */
export interface ConvergeRunOptions extends RunOptions, CodeSection<typeof convergeOptions> {}

/**
 * Runs `harness converge`: plays random schedules, or all short schedules, and checks the replicas after each step.
 * Resolves with the result. Its `status` says whether they converged. Rejects with a `UsageError` if an option is wrong, and with an
 * `UnavailableError` if something is missing.
 */
export async function converge(given: ConvergeRunOptions = {}): Promise<ConvergeResult> {
  const { cwd } = givenOptions(given, "converge");
  const { options, file } = await resolveCode(convergeTable, given, { caller: "converge", section: "converge", cwd });
  const request = await makeConvergeRequest(options, { cwd, argv: ["converge"], file });
  return await runFromCode(recordConvergeRun, request, codeIo(given, { cwd, argv: request.argv }));
}

/** The options of `harness explore`. */
export interface ExploreRunOptions extends RunOptions, CodeSection<typeof exploreOptions> {
  /** The schedule of a known defect, from the test that `harness explore` wrote. It needs `defect`. */
  readonly schedule?: Schedule | undefined;
  /** The defect that `schedule` once showed. If the lock passes the schedule, a short search looks for this defect. */
  readonly defect?: KnownDefect | undefined;
}

/**
 * Runs `harness explore`: searches in virtual time for what breaks a lock. Needs no Redis.
 * Resolves with the result, even if the lock failed. Rejects with a `UsageError` if an option is wrong.
 */
export async function explore(given: ExploreRunOptions = {}): Promise<ExploreResult> {
  const { cwd } = givenOptions(given, "explore");
  const { schedule, defect, ...rest } = given;
  const { options, file } = await resolveCode(exploreTable, rest, { caller: "explore", section: "explore", cwd });
  const request = await makeExploreRequest(options, { cwd, argv: ["explore"], file }, { schedule, defect });
  return await runFromCode(recordExploreRun, request, codeIo(rest, { cwd, argv: request.argv }));
}

/** Records a run, makes its reports, and returns its result. */
async function runFromCode<Request extends RunRequest, Made extends Result>(
  record: (request: Request, io: CommandIo) => Promise<RecordedRun<Made>>,
  request: Request,
  io: CommandIo,
): Promise<Made> {
  const recorded = await record(request, io);
  await reportRun(recorded, { ...request, json: false }, io);
  return storedIn(recorded.result, recorded.folder.path);
}

/** The options of `harness matrix`. */
export interface MatrixRunOptions extends RunOptions, CodeSection<typeof matrixOptions> {
  /** The redis-server or valkey-server to start. Default: on PATH, or a private copy. */
  readonly redisBin?: string | undefined;
}

/**
 * Runs `harness matrix`: tests each lock in each scenario.
 * Resolves with the table, even if locks broke. Rejects with a `UsageError` or an `UnavailableError` if it cannot
 * start.
 */
export function runMatrix(given: MatrixRunOptions = {}): Promise<MatrixResult> {
  return resultOfCommand(matrixCommand as unknown as Command, "matrix", { given, caller: "runMatrix" });
}

/** The options of `harness compare`. */
export interface CompareRunOptions extends RunOptions, Omit<CodeSection<typeof compareOptions>, "threshold"> {
  /** Metric -> per cent: `{ p99: 15, "acquire.p50": 8 }`. */
  readonly thresholds?: Readonly<Record<string, number | string>> | undefined;
}

/** A result, or an argument of `harness compare`: a run's folder, a result.json, or `latest`. With `run`: what to run. */
export type ComparedSide = Result | string;

/**
 * Compares two results as `harness compare` does, or runs two configurations in turns (`run: true`).
 * Resolves with the comparison whatever its verdict is. Rejects with `UsageError` where two results are not comparable.
 */
export async function compare(
  base: ComparedSide,
  head: ComparedSide,
  given: CompareRunOptions = {},
): Promise<CompareResult> {
  givenOptions(given, "compare");
  const sides = [base, head].map((side) => (typeof side === "string" ? side : comparedResult(side)));
  const folder = mkdtempSync(join(tmpdir(), "holdfast-compare-"));
  try {
    const positionals = sides.map((side, index) => sideText(side, join(folder, `${index}.json`)));
    return await resultOfCommand(command as unknown as Command, "compare", { given, positionals, caller: "compare" });
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
}

/** Checks only that the side is a result. The command checks whether its kind can be compared. */
function comparedResult(side: unknown): Result {
  const { kind } = (side ?? {}) as { kind?: unknown };
  if (typeof kind === "string") return side as Result;
  throw new UsageError(`compare takes two results, or the folders of two runs; this is ${whatThisIs(side)}.`, {
    code: "BAD_RESULT",
  });
}

/** The command's argument for a side. A result of this process has a folder. Any other result is written to `file`. */
function sideText(side: ComparedSide, file: string): string {
  if (typeof side === "string") return side;
  const folder = runFolder(side);
  if (folder !== undefined) return folder;
  writeFileSync(file, resultText(side));
  return file;
}

/**
 * Runs a command as the command line would with `--json`, and gives the document as an object.
 * @param caller name of the function, for messages
 */
async function resultOfCommand<Kind extends Result["kind"]>(
  command: Command,
  kind: Kind,
  { given, positionals = [], caller }: { given: RunOptions; positionals?: readonly string[]; caller: string },
): Promise<Extract<Result, { kind: Kind }>> {
  const { cwd } = givenOptions(given, caller);
  const { options, file } = await resolveCode(command.options, given, { caller, section: command.name, cwd });
  let document = "";
  let folder = "";
  const io = {
    ...codeIo(given, { cwd, argv: [command.name, ...positionals] }),
    stdout(text: string) {
      document += text;
    },
    setRunFolder(path: string) {
      folder = path;
    },
  };
  await command.run({ options: { ...options, values: { ...options.values, json: true } }, positionals, file }, io);
  const result = parseResult(document, caller);
  if (result.kind !== kind) throw new Error(`${caller} made a result of the kind ${result.kind}, not ${kind}`);
  return storedIn(result as Extract<Result, { kind: Kind }>, folder);
}

const folders = new WeakMap<object, string>();

/** Remembers where a result was stored, and returns the result. */
function storedIn<Stored extends Result>(result: Stored, folder: string): Stored {
  folders.set(result, folder);
  return result;
}

/**
 * The folder of a run, absolute: plan.json, history.ndjson, result.json, report.html.
 * Undefined for a result that was not made by this process.
 */
export function runFolder(result: Result): string | undefined {
  return folders.get(result);
}

/** The place of your own module: a path, relative to `cwd`, or `new URL("./my-lock.ts", import.meta.url)`. */
type OrUrl<Value> = Value extends string ? (string extends Value ? string | URL : Value) : Value;

/**
 * The options of a command, with keys in camel case and values as in the configuration file. A duration can also be a number of ms.
 */
type CodeSection<Table extends OptionTable> = {
  readonly [Key in keyof Section<Table>]: Section<Table>[Key] extends infer Value | undefined
    ? OrUrl<Value> | (Value extends readonly (infer One)[] ? readonly OrUrl<One>[] : never) | undefined
    : never;
};

/** The options that every function has besides the options of its command. */
export interface RunOptions extends Omit<CodeSection<typeof commonOptions>, "json" | "dryRun" | "quiet" | "color"> {
  /**
   * A configuration file for options that the code does not set. Without this, no file and no `HARNESS_*` variable is read, so that a test does the
   * same everywhere.
   */
  readonly config?: string | undefined;
  /** The folder for relative paths. Default: the working folder. */
  readonly cwd?: string | undefined;
  /** Ends the run early. What it recorded until then is stored, and returned as *interrupted*. */
  readonly signal?: AbortSignal | undefined;
  /** Gets lines that say how far the run is. */
  readonly onProgress?: ((line: string) => void) | undefined;
}

/** Keys of `RunOptions` that no option table has. */
const aboutTheCall: ReadonlySet<string> = new Set(["config", "cwd", "signal", "onProgress"]);
/** Options of the command line that make no sense in code. */
const commandLineOnly: ReadonlySet<string> = new Set(["json", "dryRun", "quiet", "color", "printConfig"]);

/**
 * Checks the options of a call, and returns the folder for their relative paths.
 * @throws UsageError if the options are not an object, such as `null`, a name, or a promise
 */
function givenOptions(given: { readonly cwd?: string | undefined }, caller: string): { cwd: string } {
  const value: unknown = given;
  const plain = typeof value === "object" && value !== null && !Array.isArray(value) && !("then" in value);
  if (plain && !(value instanceof URL)) return { cwd: given.cwd ?? process.cwd() };
  throw new UsageError(`${caller} takes its options as an object, such as { seed: 7 }; this is ${whatThisIs(value)}.`, {
    code: "BAD_VALUE",
  });
}

interface ResolvedCode<Table extends OptionTable> {
  options: Resolved<Table>;
  file: ConfigFile | undefined;
}

/**
 * Resolves the options of a call, in this order: code, the named configuration file, the preset, the defaults. The
 * default report is HTML only. Throws `UsageError`.
 * @param caller name of the function, for messages
 */
export async function resolveCode<Table extends OptionTable>(
  table: Table,
  given: object,
  { caller, section, cwd }: { caller: string; section: string; cwd: string },
): Promise<ResolvedCode<Table>> {
  const { config } = given as RunOptions;
  const code = fromCode(table, given as Readonly<Record<string, unknown>>, caller);
  const file = config === undefined ? undefined : await readConfigFile({ named: config, cwd });
  const sources = file ? [code, file.given(section)] : [code];
  const reports: Given = { kind: "derived", nameOf: () => "used from code", texts: { reporter: ["html"] } };
  return { options: resolveOptions(table, [...sources, reports]), file };
}

/** Converts options from code to their command-line texts. */
function fromCode(table: OptionTable, given: Readonly<Record<string, unknown>>, caller: string): Given {
  const texts: Record<string, readonly string[]> = {};
  const options = Object.entries(table).filter(([key]) => !commandLineOnly.has(key));
  const byName = new Map(options.map(([key, option]) => [fileKey(key, option), { key, option }]));
  for (const [name, value] of Object.entries(given)) {
    if (value === undefined || aboutTheCall.has(name)) continue;
    const found = byName.get(name);
    if (found === undefined) {
      const hint = didYouMean(name, new Set([...byName.keys(), ...aboutTheCall]));
      throw new UsageError(`${caller} has no option "${name}".${hint}`, { code: "UNKNOWN_OPTION" });
    }
    const { key, option } = found;
    const values = option.inFile?.map ? pairsOf(value) : Array.isArray(value) ? value : [value];
    texts[key] = values.map((one) => textOf(one, option.argument === "DURATION", `${caller}: ${name}`));
  }
  return { kind: "code", nameOf: (key) => `${caller}: ${key}`, texts };
}

/** `{ p99: 15 }` -> `p99=15` */
const pairsOf = (value: unknown): unknown[] =>
  typeof value === "object" && value !== null ? Object.entries(value).map(([key, one]) => `${key}=${one}`) : [value];

function textOf(value: unknown, isDuration: boolean, name: string): string {
  if (value instanceof URL) {
    if (value.protocol === "file:") return fileURLToPath(value);
    return value.href;
  }
  if (typeof value === "number" && isDuration) return Number.isFinite(value) ? formatDurationMs(value) : String(value);
  if (typeof value === "object" && value !== null) return JSON.stringify(value);
  if (["string", "number", "boolean"].includes(typeof value)) return String(value);
  throw new UsageError(`${name} is ${value === null ? "null" : `a ${typeof value}`}: leave it out, or give a value.`, {
    code: "BAD_VALUE",
  });
}

const width = 100;

/**
 * The I/O of a command that is called from code. Progress goes only to `onProgress`. Only the caller's signal
 * interrupts the command, and signals of the process do not.
 */
function codeIo({ signal, onProgress }: RunOptions, { cwd, argv }: Pick<CommandIo, "cwd" | "argv">): CommandIo {
  const environment = process.env;
  const progress = createProgress({
    write: (text) => onProgress?.(text.trimEnd()),
    inPlace: false,
    quiet: onProgress === undefined,
    width,
    now: () => performance.now(),
  });
  return {
    stdout: (text) => void process.stdout.write(text),
    stderr: (text) => void process.stderr.write(text),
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

/** The result of replaying a counterexample. */
export interface Replayed {
  /** Undefined: the schedule does not fail any more. */
  failure: Counterexample | undefined;
  /** The failure in a few sentences: its step, and what was expected and shown. */
  message?: string;
}

export interface ReplayOptions extends RunReplayOptions {
  /** The folder for relative paths. Default: the working directory. */
  cwd?: string;
}

/**
 * Runs a counterexample of `converge` against the current code of the type. The tests of `--emit-test` call this.
 * @param counterexample its content, or the path of its file
 * @throws UsageError if the file is incomplete or of another version, if the type is missing, or if the steps no longer
 * apply to the type
 */
export async function replay(counterexample: ReplayFile | string | URL, given: ReplayOptions = {}): Promise<Replayed> {
  const { cwd } = givenOptions(given, "replay");
  const { cwd: _, ...options } = given;
  const { stored, path } = read(counterexample, cwd);
  const outcome = await runReplay(crdtOfCounterexample(stored.crdt, path, cwd), stored, options);
  return outcome.oracle === "" ? { failure: undefined } : { failure: outcome, message: exampleSentence(outcome) };
}

function read(counterexample: ReplayFile | string | URL, cwd: string): { stored: ReplayFile; path?: string } {
  if (isContent(counterexample)) {
    return { stored: parseReplayFile(JSON.stringify(counterexample), "The counterexample") };
  }
  if (typeof counterexample !== "string" && !(counterexample instanceof URL)) {
    throw new UsageError(
      `replay takes a counterexample, or where its file lies; this is ${whatThisIs(counterexample)}.`,
      {
        code: "BAD_VALUE",
      },
    );
  }
  const path = counterexample instanceof URL ? fileURLToPath(counterexample) : resolve(cwd, counterexample);
  let text: string;
  try {
    text = readFileSync(path, "utf8");
  } catch (error) {
    throw new UsageError(`The counterexample ${path} cannot be read: ${messageOf(error)}`, { code: "NO_FILE" });
  }
  return { stored: parseReplayFile(text, path), path };
}

const isContent = (value: unknown): value is ReplayFile =>
  typeof value === "object" && value !== null && !(value instanceof URL) && !("then" in value);

/** Describes a wrong argument for a message: `null`, `a string`, `a promise: await it`. */
export function whatThisIs(value: unknown): string {
  if (value === null || value === undefined) return String(value);
  if (typeof value !== "object" && typeof value !== "function") return `a ${typeof value}`;
  if ("then" in value && typeof value.then === "function") return "a promise: await it";
  if (Array.isArray(value)) return "an array";
  return typeof value === "function" ? "a function" : "an object of another kind";
}
