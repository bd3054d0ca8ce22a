import type { Config } from "../commands/config/config-file.ts";
import type { CrdtAdapter } from "../contracts/crdt-adapter.ts";
import type { Reporter } from "../contracts/reporter.ts";
import type { Sim } from "../contracts/simulation.ts";
import type { ProcessAdapterOptions } from "../converge/adapter/process-adapter.ts";
import { UsageError } from "../core/errors.ts";
import type { Result } from "../results/result-schema.ts";
import type { SimulateAppOptions } from "./runs.ts";

/**
 * The exports of `holdfast`: the commands that judge, as functions, and the types for your own locks, queues, jobs,
 * CRDTs and reporters.
 */

export type {
  AppScenario,
  ProviderOptions,
  ReceivedCall,
  ScenarioClient,
  ScenarioRequestInit,
  ScenarioTools,
  Stub,
  StubOptions,
  StubTools,
} from "../contracts/app-scenario.ts";
export { defineScenario } from "../contracts/app-scenario.ts";
export type { Check, Evidence, Finding } from "../contracts/check.ts";
export type { Clock } from "../contracts/clock.ts";
export type * from "../contracts/crdt-adapter.ts";
export { ABSENT, defineCrdt } from "../contracts/crdt-adapter.ts";
export type * from "../contracts/crdt-fields.ts";
export { DEFAULT_ELEMENTS, DEFAULT_KEYS, DEFAULT_VALUES } from "../contracts/crdt-fields.ts";
export type { FaultDescription, FaultParameter, PlannedFault } from "../contracts/fault.ts";
export type { HistoryEvent, HistoryHeader, Operation as HistoryOperation, Phase } from "../contracts/history.ts";
export type { EffectOutcome, Job, JobExecution, JobModule, Witness } from "../contracts/job.ts";
export type * from "../contracts/lock-adapter.ts";
export { defineLock, ioredisOptions } from "../contracts/lock-adapter.ts";
export type { LockPlan } from "../contracts/lock-plan.ts";
export type * from "../contracts/queue.ts";
export type * from "../contracts/replicas.ts";
export { defineReplicas } from "../contracts/replicas.ts";
export type { Reporter, ReporterContext, ReporterOutput, RunBegin } from "../contracts/reporter.ts";
export type * from "../contracts/simulation.ts";
export { defineSimulation } from "../contracts/simulation.ts";
export type { ReplayFile } from "../converge/replay-file.ts";
export { HarnessError, UnavailableError, UsageError } from "../core/errors.ts";
export type { AppResult } from "../results/app-schema.ts";
export type { CompareResult } from "../results/compare-schema.ts";
export type { ConvergeResult } from "../results/converge-schema.ts";
export type { ExploreResult } from "../results/explore-schema.ts";
export type { LockResult } from "../results/lock-schema.ts";
export type { MatrixResult } from "../results/matrix-schema.ts";
export type { Result } from "../results/result-schema.ts";
export type { SimulationResult } from "../results/simulation-schema.ts";
export { testRedis } from "../test-redis/test-redis.ts";
export type * from "../test-redis/types.ts";
export type { Limit, Property } from "../verdict/property.ts";
export type { RunOptions } from "./code-options.ts";
export { runFolder } from "./run-folder.ts";
export type {
  AppRunOptions,
  ComparedSide,
  CompareRunOptions,
  ConvergeRunOptions,
  ExploreRunOptions,
  LockRunOptions,
  MatrixRunOptions,
  Replayed,
  ReplayOptions,
  SimulateAppOptions,
  SimulationRunOptions,
  SimulationsRunOptions,
  VirtualAppRunOptions,
  WarmAppRunOptions,
} from "./runs.ts";
export type { Config, ProcessAdapterOptions };

/**
 * Types the contents of `harness.config.ts`.
 * @example
 * export default defineConfig({ lock: { ttl: "15s" } });
 */
export const defineConfig = (config: Config): Config => config;

/**
 * Types a module for `--reporter`.
 * @example
 * export default defineReporter({ onResult: (result) => ({ stdout: result.status }) });
 */
export function defineReporter(reporter: Reporter<Result>): Reporter<Result> {
  return reporter;
}

// The functions below import their code on first use, so that a user's lock module, which needs only types and helpers,
// loads fast.

/**
 * Runs `harness lock`.
 * @example
 * const { status } = await runLock({ workers: 4, rate: 1200 });
 */
export const runLock: typeof import("./runs.ts").runLock = async (options) =>
  (await import("./runs.ts")).runLock(options);

/**
 * Runs `harness app`.
 * @example
 * await runApp({ command: ["node", "worker.js"], virtual: true, bullmq: "invoices", effect: "sent (\\S+)" });
 */
export const runApp = (async (options: never) =>
  (await import("./runs.ts")).runApp(options)) as unknown as typeof import("./runs.ts").runApp;

/**
 * Within a simulation: starts the program, gives it work under faults, and judges it as `harness app --virtual` does.
 * @example
 * export default defineSimulation((sim) =>
 *   simulateApp(sim, { command: "node worker.js", bullmq: "invoices", effect: "sent (\\S+)" }),
 * );
 */
export const simulateApp: (sim: Sim, options: SimulateAppOptions) => Promise<void> = () => {
  throw new UsageError("simulateApp works only in a simulation. Run this file with harness explore, or call runApp.");
};

/**
 * Combines shards, as `harness merge` does.
 * @example
 * const result = await merge(["shard-1/latest", "shard-2/latest"]);
 */
export const merge = (async (shards: never, options: never) =>
  (await import("./runs.ts")).merge(shards, options)) as unknown as typeof import("./runs.ts").merge;

/**
 * Runs `harness matrix`.
 * @example
 * const result = await runMatrix({ lock: ["set-nx"], scenario: ["slow-job"] });
 */
export const runMatrix: typeof import("./runs.ts").runMatrix = async (options) =>
  (await import("./runs.ts")).runMatrix(options);

/**
 * Runs `harness explore`.
 * @example
 * const result = await explore({ lock: "./lock.ts", call: "withLock(name, ttlMs, work)" });
 */
export const explore = (async (options: never) =>
  (await import("./runs.ts")).explore(options)) as unknown as typeof import("./runs.ts").explore;

/**
 * Runs `harness converge`.
 * @example
 * const result = await converge({ crdt: "./notes.replicas.ts", regions: 3 });
 */
export const converge: typeof import("./runs.ts").converge = async (options) =>
  (await import("./runs.ts")).converge(options);

/**
 * Runs `harness compare`.
 * @example
 * const { verdict } = await compare("base/latest/report.html", "head/latest/report.html");
 */
export const compare: typeof import("./runs.ts").compare = async (base, head, options) =>
  (await import("./runs.ts")).compare(base, head, options);

/**
 * Runs a counterexample of `converge` against the current code.
 * @example
 * const { failure } = await replay("./counterexample.json");
 */
export const replay: typeof import("./runs.ts").replay = async (counterexample, options) =>
  (await import("./runs.ts")).replay(counterexample, options);

/**
 * Makes an adapter for replicas in another language, which run in a child process. Use it in `createAdapter`.
 * @example
 * export const createAdapter = () => processAdapter({ command: ["python3", "counter.py"] });
 */
export const processAdapter = async (options: ProcessAdapterOptions): Promise<CrdtAdapter> =>
  (await import("../converge/adapter/process-adapter.ts")).processAdapter(options);
