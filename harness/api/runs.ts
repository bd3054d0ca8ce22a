import { mkdtempDisposableSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { fileURLToPath } from "node:url";
import { describeFailingStep } from "../../reports/summary/converge.ts";
import type { SERVICE_OPTIONS } from "../commands/app/virtual/read-options.ts";
import { compareOptionTable, makeCompareRequest, makeInterleavedCompareRequest } from "../commands/compare/request.ts";
import { runInterleavedComparison } from "../commands/compare/run.ts";
import { compareStoredResults } from "../commands/compare/stored.ts";
import type { compareOptions, exploreOptions, matrixOptions } from "../commands/config/command-options.ts";
import { commonOptions, type knownFindingsOptions } from "../commands/config/common-options.ts";
import { userModulePath } from "../commands/converge/emit-test.ts";
import type { CommandIo } from "../commands/io.ts";
import { mergeResults, readMergeInputs } from "../commands/merge/merge.ts";
import { resolveOutputOptions } from "../commands/request.ts";
import type { RecordedRun, RunRequest } from "../commands/run.ts";
import { packCall } from "../commands/sandboxed/call.ts";
import { type CommandCall, planCommandSandbox, planSandbox } from "../commands/sandboxed/plan.ts";
import { runInSandbox } from "../commands/sandboxed/run.ts";
import { type KnownCounterexample, storedSimulationSchema } from "../commands/simulation/counterexample.ts";
import { crdtOfCounterexample } from "../commands/workloads.ts";
import type { convergeOptions } from "../converge/options.ts";
import { type AnyContent, type Format1File, parseReplayFile, type ReplayFile } from "../converge/replay-file.ts";
import type { RunReplayOptions } from "../converge/run-converge.ts";
import type { Counterexample } from "../converge/search/counterexample.ts";
import { listRegionIds } from "../converge/world/region.ts";
import { messageOf, UsageError } from "../core/errors.ts";
import { readTextFile } from "../core/text-file.ts";
import type { appOptions } from "../jobs/options.ts";
import type { virtualOptions } from "../jobs/virtual/options.ts";
import type { KnownDefect, SerializedSchedule } from "../lock/explore/schedule.ts";
import type { lockOptions } from "../lock/options.ts";
import type { AppResult } from "../results/app-schema.ts";
import type { CompareResult } from "../results/compare-schema.ts";
import type { ConvergeResult } from "../results/converge-schema.ts";
import type { ExploreResult } from "../results/explore-schema.ts";
import type { LockResult } from "../results/lock-schema.ts";
import type { MatrixResult } from "../results/matrix-schema.ts";
import type { Result } from "../results/result-schema.ts";
import type { SimulationResult } from "../results/simulation-schema.ts";
import { serializeResult } from "../results/store.ts";
import { sandboxOptions } from "../sandbox/options.ts";
import { type CodeSection, givenOptions, type RunOptions, resolveCall, whatThisIs } from "./code-options.ts";
import { runFolder, storedIn } from "./run-folder.ts";
import type { ApiTask } from "./sandboxed/entry.ts";
import { API_WORK, type ApiWork, recordAndReport, replayReplicas, type StoredResult } from "./work.ts";

type SandboxOptions = CodeSection<typeof sandboxOptions>;

/** The options of a command whose findings can be accepted. */
interface GatedRunOptions extends RunOptions, SandboxOptions, CodeSection<typeof knownFindingsOptions> {}

/** The options of `harness lock`. */
export interface LockRunOptions extends GatedRunOptions, CodeSection<typeof lockOptions> {}

/**
 * Runs `harness lock`: the same jobs with and without the lock, on a real Redis, under the same faults.
 * Resolves with the result. Its `status` says whether the lock held.
 * Rejects with a `UsageError` if an option is wrong, and with an `UnavailableError` if something is missing, such as
 * Redis.
 */
export async function runLock(given: LockRunOptions = {}): Promise<LockResult> {
  return await callWork("lock", "runLock", [], given, undefined);
}

/** The options of `harness converge`. */
export interface ConvergeRunOptions extends GatedRunOptions, CodeSection<typeof convergeOptions> {}

/**
 * Runs `harness converge`: runs random schedules, or all short schedules, and checks the replicas after each step.
 * Resolves with the result. Its `status` says whether they converged. Rejects with a `UsageError` if an option is
 * wrong, and with an `UnavailableError` if something is missing.
 */
export async function converge(given: ConvergeRunOptions = {}): Promise<ConvergeResult> {
  return await callWork("converge", "converge", [], given, undefined);
}

/** The options of `harness explore`. */
export interface ExploreRunOptions extends GatedRunOptions, CodeSection<typeof exploreOptions> {
  /** The schedule of a known defect, from the test that `harness explore` wrote. It needs `defect`. */
  readonly schedule?: SerializedSchedule | undefined;
  /** The defect that `schedule` once showed. If the lock passes the schedule, a short search looks for this defect. */
  readonly defect?: KnownDefect | undefined;
}

/** The options of `harness explore FILE`. */
export interface SimulationRunOptions
  extends GatedRunOptions,
    Omit<CodeSection<typeof exploreOptions>, "lock" | "call" | "renews" | "skipFaults"> {
  /** The file of a simulation, or the name of a shipped one. A folder or a pattern stands for its `*.sim.*` files. */
  readonly simulation: string | URL | { readonly app: Readonly<Record<string, unknown>> };
  /** From the test that `harness explore` wrote. It is run first. If it passes, the search follows. */
  readonly counterexample?: KnownCounterexample | undefined;
}

/** The options of `harness explore FILE FILE...`. */
export interface SimulationsRunOptions extends Omit<SimulationRunOptions, "simulation" | "counterexample"> {
  /** Files, folders, patterns, or names of shipped simulations. */
  readonly simulation: readonly (string | URL)[];
}

/**
 * Runs `harness explore`: searches in virtual time for what breaks a simulation or a lock. Needs no Redis.
 * Resolves with the result, even if it failed. Rejects with a `UsageError` if an option is wrong.
 */
export function explore(given: SimulationRunOptions | SimulationsRunOptions): Promise<SimulationResult>;
export function explore(given?: ExploreRunOptions): Promise<ExploreResult>;
export async function explore(
  given: ExploreRunOptions | SimulationRunOptions | SimulationsRunOptions = {},
): Promise<Result> {
  givenOptions(given, "explore");
  if ("simulation" in given) return await exploreSimulation(given);
  const { schedule, defect, ...rest } = given;
  return await callWork("lockSearch", "explore", [], rest, { schedule, defect });
}

async function exploreSimulation(given: SimulationRunOptions | SimulationsRunOptions) {
  const { simulation, counterexample, ...rest } = { counterexample: undefined, ...given };
  const listed = [simulation].flat().map((one) => (one instanceof URL ? fileURLToPath(one) + one.hash : one));
  const named = storedSimulationSchema.array().min(1).safeParse(listed).data;
  if (named === undefined)
    throw new UsageError(`explore: simulation must be a file path, but got ${whatThisIs(simulation)}.`, {
      code: "BAD_VALUE",
    });
  const paths = named.filter((one) => typeof one === "string");
  const storedApp = named.find((one) => typeof one !== "string")?.app;
  return await callWork("simulations", "explore", paths, rest, { named, counterexample }, storedApp);
}

/** Does the work of a function, in a sandbox if it loads the user's code. */
async function callWork<Made extends Result, Name extends keyof typeof API_WORK>(
  name: Name,
  caller: string,
  positionals: readonly string[],
  given: RunOptions,
  extra: Parameters<(typeof API_WORK)[Name]["run"]>[3],
  storedApp?: CommandCall["storedApp"],
): Promise<Made> {
  const { command, table, run }: ApiWork = API_WORK[name];
  const words = name === "app" ? ["--", ...positionals] : positionals;
  const { options, context, io } = await resolveCall(caller, [command, ...words], table, given);
  const call = { name: command, options, positionals, context, storedApp };
  const work = await planCommandSandbox(call);
  const task: ApiTask = { work: name, call: packCall(call), extra };
  const { result, folder } = work
    ? await runInSandbox<StoredResult>(SANDBOX_ENTRY, task, work, io)
    : await run(options, context, io, extra);
  return storedIn(result as Made, folder);
}

const SANDBOX_ENTRY = "harness/api/sandboxed/entry.js";

async function runFromCode<Request extends RunRequest, Made extends Result>(
  record: (request: Request, io: CommandIo) => Promise<RecordedRun<Made>>,
  request: Request,
  io: CommandIo,
): Promise<Made> {
  const { result, folder } = await recordAndReport(record, request, io);
  return storedIn(result, folder);
}

/** The options of `harness matrix`. */
export interface MatrixRunOptions extends RunOptions, SandboxOptions, CodeSection<typeof matrixOptions> {
  /** The redis-server or valkey-server to start. Default: on PATH, or a private copy. */
  readonly redisBin?: string | undefined;
}

/**
 * Runs `harness matrix`: tests each lock in each scenario.
 * Resolves with the table, even if locks broke. Rejects with a `UsageError` or an `UnavailableError` if it cannot
 * start.
 */
export async function runMatrix(given: MatrixRunOptions = {}): Promise<MatrixResult> {
  return await callWork("matrix", "runMatrix", [], given, undefined);
}

/** The options of `harness app`. */
export interface AppRunOptions extends GatedRunOptions, CodeSection<typeof appOptions> {
  /** The program and its arguments: `["node", "worker.js"]`. With `role`, it may be empty. */
  readonly command: readonly string[];
}

/** The options of `harness app --virtual`. */
export interface VirtualAppRunOptions extends AppRunOptions, CodeSection<typeof virtualOptions> {
  readonly virtual: true;
}

/** The options of `harness app --scenario` or `--tests` on real processes. */
export type WarmAppRunOptions = AppRunOptions &
  CodeSection<typeof virtualOptions> &
  ({ readonly scenario: string } | { readonly tests: string });

/** The options of `harness app` that describe the service. */
export interface SimulateAppOptions
  extends Pick<CodeSection<typeof appOptions>, Exclude<(typeof SERVICE_OPTIONS)[number], "allowPort" | "envDefaults">> {
  /** `"node worker.js"`, or its words. With `role`, it may be left out. */
  readonly command?: string | readonly string[] | undefined;
  /** The folder of the program. Default: that of the simulation. */
  readonly cwd?: string | undefined;
}

/**
 * Runs `harness app`: your program as it is, on a real Redis, under faults.
 * Resolves with the result, even if the program failed. Rejects with a `UsageError` if an option is wrong or the
 * program cannot be tested.
 */
export function runApp(given: VirtualAppRunOptions | WarmAppRunOptions): Promise<SimulationResult>;
export function runApp(given: AppRunOptions): Promise<AppResult>;
export async function runApp(given: AppRunOptions): Promise<AppResult | SimulationResult> {
  givenOptions(given, "runApp");
  const { command, ...rest } = given;
  if (
    !Array.isArray(command) ||
    (command.length === 0 && !rest.role) ||
    command.some((word) => typeof word !== "string")
  ) {
    throw new UsageError(
      `runApp needs the program as an array of strings, such as { command: ["node", "worker.js"] }, but got ${JSON.stringify(command)}.`,
      { code: "BAD_VALUE" },
    );
  }
  return await callWork("app", "runApp", command, rest, command);
}

/**
 * Merges the shards of a convergence run, a matrix or simulations into one result, as `harness merge` does.
 * @param shards results that this process made, or the folders of their runs
 */
export function merge(
  shards: readonly (ConvergeResult | MatrixResult | string)[],
  given?: RunOptions,
): Promise<ConvergeResult | MatrixResult>;
export function merge(shards: readonly (SimulationResult | string)[], given?: RunOptions): Promise<SimulationResult>;
// An argument of type `any` picks the first signature, and `ReturnType` the last. Both must stay as they were released.
export function merge(
  shards: readonly (ConvergeResult | MatrixResult | string)[],
  given?: RunOptions,
): Promise<ConvergeResult | MatrixResult>;
export async function merge(shards: readonly (Result | string)[], given: RunOptions = {}): Promise<Result> {
  const { cwd } = givenOptions(given, "merge");
  const folders = Array.isArray(shards) ? shards.map((one) => (typeof one === "string" ? one : runFolder(one))) : [];
  if (folders.length === 0 || !folders.every((folder) => folder !== undefined)) {
    throw new UsageError(
      "merge takes a list of shards: results that this process made, or the folders of their runs.",
      {
        code: "BAD_SHARDS",
      },
    );
  }
  const inputs = readMergeInputs(folders, cwd);
  const { options, context, io } = await resolveCall("merge", ["merge", ...folders], commonOptions, given);
  const request = await resolveOutputOptions(options, context);
  return await runFromCode(() => mergeResults(inputs, request, io), request, io);
}

/** The options of `harness compare`. */
export interface CompareRunOptions extends RunOptions, Omit<CodeSection<typeof compareOptions>, "threshold"> {
  /** Metric -> per cent: `{ p99: 15, "acquire.p50": 8 }`. */
  readonly thresholds?: Readonly<Record<string, number | string>> | undefined;
}

/**
 * A result, or an argument of `harness compare`: a run's folder, a result.json, or `latest`. With `run`: what to run.
 */
export type ComparedSide = Result | string;

/**
 * Compares two results as `harness compare` does, or runs two configurations in turns (`run: true`).
 * With a list as `base`, the newest of all runs is judged against the others.
 * Resolves with the comparison whatever its verdict is. Rejects with `UsageError` where two results are not comparable.
 */
export async function compare(
  base: ComparedSide | readonly ComparedSide[],
  head: ComparedSide,
  given: CompareRunOptions = {},
): Promise<CompareResult> {
  givenOptions(given, "compare");
  const sides = [base, head].flat().map((side) => (typeof side === "string" ? side : comparedResult(side)));
  using folder = mkdtempDisposableSync(join(tmpdir(), "holdfast-compare-"));
  const positionals = sides.map((side, index) => sideText(side, join(folder.path, `${index}.json`)));
  const { options, context, io } = await resolveCall("compare", ["compare", ...positionals], compareOptionTable, given);
  return options.values.run || options.values.calibrate
    ? await runFromCode(
        runInterleavedComparison,
        await makeInterleavedCompareRequest(options, positionals, context),
        io,
      )
    : await runFromCode(compareStoredResults, await makeCompareRequest(options, positionals, context), io);
}

/** Checks only that the side is a result. The command checks whether its kind can be compared. */
function comparedResult(side: unknown): Result {
  const { kind } = (side ?? {}) as { kind?: unknown };
  if (typeof kind === "string") return side as Result;
  throw new UsageError(`compare takes two results, or the folders of two runs, but got ${whatThisIs(side)}.`, {
    code: "BAD_RESULT",
  });
}

/** The command's argument for a side. A result of this process has a folder. Any other result is written to `file`. */
function sideText(side: ComparedSide, file: string): string {
  if (typeof side === "string") return side;
  const folder = runFolder(side);
  if (folder !== undefined) return folder;
  writeFileSync(file, serializeResult(side));
  return file;
}

/** The result of replaying a counterexample. */
export interface Replayed {
  /** Undefined: the schedule does not fail any more. */
  failure: Counterexample | undefined;
  /** The failure in a few sentences: its step, and what was expected and shown. */
  message?: string;
}

export interface ReplayOptions extends RunReplayOptions, SandboxOptions {
  /** The folder for relative paths. Default: the working directory. */
  cwd?: string;
}

/**
 * Runs a counterexample of `converge` against the current code of the type. The tests of `--emit-test` call this.
 * @param counterexample its content, or the path of its file
 * @throws UsageError if the file is incomplete or of a newer version, if the type is missing, or if the steps no longer
 * apply to the type
 */
export async function replay(
  counterexample: ReplayFile | Format1File | string | URL,
  given: ReplayOptions = {},
): Promise<Replayed> {
  const { cwd } = givenOptions(given, "replay");
  const { threads, stepDeadlineMs, ...rest } = given;
  const { stored, path } = read(counterexample, cwd);
  const task = { crdt: crdtOfCounterexample(stored.crdt, path, cwd), stored, options: { threads, stepDeadlineMs } };
  const { options, context, io } = await resolveCall("replay", ["replay"], sandboxOptions, rest);
  const work = userModulePath(task.crdt) && planSandbox({ name: "replay", options, positionals: [], context });
  const outcome = work ? await runInSandbox<Counterexample>(SANDBOX_ENTRY, task, work, io) : await replayReplicas(task);
  return outcome.oracle === ""
    ? { failure: undefined }
    : { failure: outcome, message: describeFailingStep(outcome, listRegionIds(stored.crdt)) };
}

function read(counterexample: AnyContent | string | URL, cwd: string): { stored: AnyContent; path?: string } {
  if (isContent(counterexample)) {
    return { stored: parseReplayFile(JSON.stringify(counterexample), "The counterexample") };
  }
  if (typeof counterexample !== "string" && !(counterexample instanceof URL)) {
    throw new UsageError(
      `replay takes a counterexample, or the path of its file, but got ${whatThisIs(counterexample)}.`,
      {
        code: "BAD_VALUE",
      },
    );
  }
  const path = counterexample instanceof URL ? fileURLToPath(counterexample) : resolve(cwd, counterexample);
  let text: string;
  try {
    text = readTextFile(path);
  } catch (error) {
    throw new UsageError(`The counterexample ${path} cannot be read: ${messageOf(error)}`, { code: "NO_FILE" });
  }
  return { stored: parseReplayFile(text, path), path };
}

const isContent = (value: unknown): value is AnyContent =>
  typeof value === "object" && value !== null && !(value instanceof URL) && !("then" in value);
