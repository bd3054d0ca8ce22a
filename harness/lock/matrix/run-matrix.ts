import { rmSync } from "node:fs";
import { join } from "node:path";
import type { HistoryHeader } from "../../contracts/history.ts";
import type { LockPlan } from "../../contracts/lock-plan.ts";
import { messageOf, UnavailableError } from "../../core/errors.ts";
import { StorageError } from "../../core/storage-error.ts";
import { SUPERVISOR_LOST, type Supervisor } from "../../core/supervisor/parent.ts";
import { sleepUnlessAborted, unlessAborted } from "../../core/waiting.ts";
import { HISTORY_FILE, JOURNALS_FOLDER } from "../../history/journal.ts";
import { SCENARIO_NOT_REACHED_PREFIX } from "../checks/as-planned.ts";
import { runRounds } from "../run/run.ts";
import type { RunServers } from "../run/run-servers.ts";
import { createWorkerPool, type WorkerPool } from "../run/worker-pool.ts";
import { WorkerModuleError } from "../run/worker-process.ts";
import { planMatrixCell } from "./cell-plan.ts";
import type { LockScenarioCell, MatrixCellOutcome, MatrixWorkloads } from "./cells.ts";
import { createHistoryChecker, type HistoryCheckerProcess } from "./judge-process.ts";
import type { ServerPoolOptions } from "./pools.ts";
import { createServerPool, type ServerPool } from "./pools.ts";
import {
  createAdaptiveConcurrencyLimit,
  createSemaphore,
  estimateCpuWeight,
  orderMatrixCells,
  runWeightedTasks,
  type TaskRetryDecision,
  watchTimerLag,
} from "./schedule.ts";
import {
  matrixCellFolder,
  readMatrixCellOutcome,
  writeMatrixCellOutcome,
  writeMatrixCellPlan,
} from "./stored-cells.ts";

export interface RunMatrixCellsOptions extends ServerPoolOptions {
  cells: readonly LockScenarioCell[];
  workloads: MatrixWorkloads;
  /** The run folder. Lock-scenario tests whose outcomes are already stored there are not run again. */
  folder: string;
  /** The concurrency limit for lock-scenario tests, as a sum of CPU weights. A mostly idle test weighs 1. */
  capacity: number;
  /** How many lock-scenario tests may be starting their workers at the same time. */
  startsAtOnce: number;
  signal: AbortSignal;
  onCell(progress: MatrixProgress): void;
  /** Receives each lock-scenario test's outcome by id as soon as it ends, so that a later error loses none. */
  outcomes: Map<string, MatrixCellOutcome>;
}

export interface MatrixProgress {
  done: number;
  of: number;
  /** The ids of the lock-scenario tests that are running. */
  running: readonly string[];
  /** The lock-scenario test that has just ended, with its outcome. */
  ended?: { cell: LockScenarioCell; outcome: MatrixCellOutcome } | undefined;
}

/**
 * Runs each lock in each scenario, concurrently, and stores each outcome as soon as it is known. A test for which the
 * machine was too busy is retried with less concurrency, the last time after all others. Aborted tests have no outcome.
 */
export async function runMatrixCells(options: RunMatrixCellsOptions): Promise<void> {
  const { cells, workloads, folder, temporaryFolder, redis, supervisor, capacity, startsAtOnce, signal } = options;
  const { outcomes } = options;
  for (const cell of cells) {
    const stored = readMatrixCellOutcome(folder, cell);
    if (stored) outcomes.set(cell.id, stored);
  }
  const running = new Set<string>();
  const serverPool = createServerPool({ redis, supervisor, temporaryFolder });
  const workers = createWorkerPool();
  const judge = createHistoryChecker(supervisor);
  const enterStart = createSemaphore(startsAtOnce);
  const reportProgress = (ended?: MatrixProgress["ended"]) =>
    options.onCell({ done: outcomes.size, of: cells.length, running: [...running], ended });

  async function play(cell: LockScenarioCell): Promise<CellRun | undefined> {
    running.add(cell.id);
    reportProgress();
    try {
      const plan = planMatrixCell(cell, workloads);
      writeMatrixCellPlan(folder, cell, plan);
      return await runCell(cell, {
        plan,
        folder: matrixCellFolder(folder, cell),
        temporaryFolder,
        serverPool,
        workers,
        judge,
        supervisor,
        enterStart,
        signal,
        scenarios: workloads.scenarios,
      });
    } catch (error) {
      if (signal.aborted) return undefined;
      throw error;
    } finally {
      running.delete(cell.id);
    }
  }

  function keep(cell: LockScenarioCell, outcome: MatrixCellOutcome): void {
    writeMatrixCellOutcome(folder, cell, outcome);
    outcomes.set(cell.id, outcome);
    reportProgress({ cell, outcome });
  }

  const adaptive = createAdaptiveConcurrencyLimit(capacity);
  const timers = watchTimerLag();
  const tries = new Map<LockScenarioCell, number>();

  async function take(cell: LockScenarioCell): Promise<TaskRetryDecision> {
    const startedMs = performance.now();
    const ran = await play(cell);
    if (!ran) return undefined;
    const { outcome, late } = ran;
    const tried = (tries.get(cell) ?? 0) + 1;
    tries.set(cell, tried);
    if (late === undefined) {
      adaptive.wasInTime(startedMs);
      if (tried === 1 && outcome.verdict === "unknown" && outcome.reason.startsWith(SCENARIO_NOT_REACHED_PREFIX))
        return "again";
      keep(cell, outcome);
      return undefined;
    }
    adaptive.wasLate(startedMs);
    // Defer a delayed test's last attempt until all others have started, because unrelated work may keep the machine
    // busy for a while.
    if (tried < MAX_TRIES) return tried === MAX_TRIES - 1 ? "at the end" : "again";
    const again = "The machine was still too busy when this test was retried with fewer tests in parallel.";
    keep(cell, outcome.verdict === "unknown" ? { ...outcome, reason: `${late} ${again}` } : outcome);
    return undefined;
  }

  try {
    await runWeightedTasks(orderMatrixCells(cells.filter(({ id }) => !outcomes.has(id))), {
      capacity: adaptive.capacity,
      weightOf: (cell) => estimateCpuWeight(cell, tries.get(cell) ?? 0, adaptive.capacity()),
      waitsFor: () => (timers.areLate() ? sleepUnlessAborted(POLL_MS, signal) : undefined),
      signal,
      run: take,
    });
  } finally {
    timers.close();
    workers.close();
    judge.close();
    await serverPool.close();
  }
}

/** How often to recheck the machine's load while it is too busy to start another test. */
const POLL_MS = 100;
/**
 * The most attempts at one lock-scenario test on an overloaded machine. The last attempt counts, without its
 * timing-dependent findings.
 */
const MAX_TRIES = 3;

interface RunCellOptions {
  plan: LockPlan;
  /** The output folder of this lock-scenario test. Events recorded by an earlier attempt are deleted. */
  folder: string;
  temporaryFolder: string;
  serverPool: ServerPool;
  workers: WorkerPool;
  judge: HistoryCheckerProcess;
  /** The path of the module that exports the failure scenarios as `scenarioRegistry`. */
  scenarios: string;
  supervisor: Supervisor;
  /**
   * Acquires a permit to start this test's workers and servers, which limits concurrent startups. Returns the function
   * that releases it.
   */
  enterStart(): Promise<() => void>;
  signal: AbortSignal;
}

interface CellRun {
  outcome: MatrixCellOutcome;
  /** Describes the delay, if the machine was too busy to run the test's jobs and faults on time. */
  late?: string | undefined;
}

/** How long workers may take to end, beyond the TTL and the longest job, ms. After that, they count as hanging. */
const FINISH_GRACE_MS = 3_500;

/** Runs one lock in one scenario on pooled Redis servers, stores its events, and checks them. */
async function runCell(cell: LockScenarioCell, options: RunCellOptions): Promise<CellRun> {
  const { plan, folder, serverPool, judge, scenarios, signal, enterStart } = options;
  for (const stale of [HISTORY_FILE, JOURNALS_FOLDER]) rmSync(join(folder, stale), { recursive: true, force: true });
  const leave = await enterStart();
  const startedMs = performance.now();
  let servers: RunServers | undefined;
  let sound = false;
  try {
    signal.throwIfAborted();
    servers = await unlessAborted(signal, serverPool.take(plan));
    const header = await record(cell, { ...options, servers, leave });
    const durationMs = Math.round(performance.now() - startedMs);
    const asked = { scenarios, scenario: cell.scenario.name, durationMs };
    const judgement = await judge.judge({ folder, header, judge: asked });
    signal.throwIfAborted();
    if (!judgement) throw new Error("nothing was judged");
    sound = judgement.sound;
    const { outcome, late } = judgement;
    return { outcome, late };
  } catch (error) {
    signal.throwIfAborted();
    if (endsTheRun(error)) throw error;
    return { outcome: unknown(reasonOf(error), Math.round(performance.now() - startedMs)) };
  } finally {
    leave();
    if (servers) await serverPool.give(servers, sound ? "sound" : "doubtful");
  }
}

/** Runs a test's jobs and faults. If that throws, the per-process event logs are still merged into a history. */
async function record(
  cell: LockScenarioCell,
  {
    plan,
    folder,
    temporaryFolder,
    supervisor,
    workers,
    judge,
    signal,
    servers,
    leave,
  }: RunCellOptions & { servers: RunServers; leave(): void },
): Promise<HistoryHeader> {
  const startedAt = new Date().toISOString();
  const startedAtMonotonicNs = String(process.hrtime.bigint());
  const header: HistoryHeader = { schema: "harness.history/1", runId: cell.id, startedAt, startedAtMonotonicNs };
  try {
    await runRounds({
      plan,
      folder,
      temporaryFolder,
      supervisor,
      startedAtMonotonicNs,
      signal,
      servers,
      runId: cell.id.replaceAll(/[^\w-]/g, "-"),
      triesLocksFirst: false,
      startProcess: workers.start,
      finishGraceMs: FINISH_GRACE_MS,
      onProgress: ({ phase }) => (phase === "load" ? leave() : undefined),
    });
    signal.throwIfAborted();
  } catch (error) {
    // Merge the event logs anyway. Ignore a merge error, so that it does not hide the test's own error, unless the disk
    // cannot be written.
    await judge.judge({ folder, header }).catch((failure: unknown) => {
      if (failure instanceof StorageError) throw failure;
    });
    throw error;
  }
  return header;
}

function reasonOf(error: unknown): string {
  const text = messageOf(error);
  const reason = error instanceof WorkerModuleError ? `The lock could not be created: ${text}` : text;
  return /[.!?]$/.test(reason) ? reason : `${reason}.`;
}

/** True if an error must abort all remaining tests, because results can no longer be stored or processes cleaned up. */
function endsTheRun(error: unknown): boolean {
  return error instanceof StorageError || (error instanceof UnavailableError && error.code === SUPERVISOR_LOST);
}

function unknown(reason: string, durationMs: number): MatrixCellOutcome {
  return { verdict: "unknown", reason, checks: [], findings: [], durationMs };
}
