import type { Config } from "../commands/config/config-file.ts";
import type { CrdtAdapter } from "../contracts/crdt-adapter.ts";
import type { Reporter } from "../contracts/reporter.ts";
import type { Sim } from "../contracts/simulation.ts";
import type { ProcessAdapterOptions } from "../converge/adapter/process-adapter.ts";
import { UsageError } from "../core/errors.ts";
import type { Result } from "../results/result-schema.ts";
import type { SimulateAppOptions } from "./runs.ts";

/**
 * The exports of `holdfast`: the commands that judge, as functions, and the types for your own locks, queues, jobs, CRDTs and reporters.
 */

export type {
  AppScenario,
  ReceivedCall,
  ScenarioClient,
  ScenarioRequestInit,
  ScenarioTools,
  StandIn,
  StandInTools,
  StubOptions,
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

/** Types a configuration: `export default defineConfig({ lock: { ttl: "15s" } })`. */
export const defineConfig = (config: Config): Config => config;

/** Types a user's module: `export default defineReporter({ onResult: (result) => ({ stdout: result.status }) })`. */
export function defineReporter(reporter: Reporter<Result>): Reporter<Result> {
  return reporter;
}

/** The large part of the package is loaded only when something runs. So the module of a lock, which imports only types and helpers, loads fast. */
export const runLock: typeof import("./runs.ts").runLock = async (options) =>
  (await import("./runs.ts")).runLock(options);

export const runApp = (async (options: never) =>
  (await import("./runs.ts")).runApp(options)) as unknown as typeof import("./runs.ts").runApp;

/** Within a simulation: starts the program, gives it work under faults, and judges it as `harness app --virtual` does. */
export const simulateApp: (sim: Sim, options: SimulateAppOptions) => Promise<void> = () => {
  throw new UsageError("simulateApp works only in a simulation. Run this file with harness explore, or call runApp.");
};

export const merge = (async (shards: never, options: never) =>
  (await import("./runs.ts")).merge(shards, options)) as unknown as typeof import("./runs.ts").merge;

export const runMatrix: typeof import("./runs.ts").runMatrix = async (options) =>
  (await import("./runs.ts")).runMatrix(options);

export const explore = (async (options: never) =>
  (await import("./runs.ts")).explore(options)) as unknown as typeof import("./runs.ts").explore;

export const converge: typeof import("./runs.ts").converge = async (options) =>
  (await import("./runs.ts")).converge(options);

export const compare: typeof import("./runs.ts").compare = async (base, head, options) =>
  (await import("./runs.ts")).compare(base, head, options);

export const replay: typeof import("./runs.ts").replay = async (counterexample, options) =>
  (await import("./runs.ts")).replay(counterexample, options);

/** Makes an adapter for replicas in another language, which run in a child process. Use it in `createAdapter`. */
export const processAdapter = async (options: ProcessAdapterOptions): Promise<CrdtAdapter> =>
  (await import("../converge/adapter/process-adapter.ts")).processAdapter(options);
