import { rmSync } from "node:fs";
import { join } from "node:path";
import type { HistoryHeader } from "../../contracts/history.ts";
import type { LockPlan } from "../../contracts/lock-plan.ts";
import { messageOf, UnavailableError } from "../../core/errors.ts";
import { StorageError } from "../../core/storage-error.ts";
import { SUPERVISOR_LOST, type Supervisor } from "../../core/supervisor/parent.ts";
import { sleepUnlessAborted, unlessAborted } from "../../core/waiting.ts";
import { HISTORY_FILE, JOURNALS_FOLDER } from "../../history/journal.ts";
import { NOT_REACHED } from "../checks/as-planned.ts";
import { runRounds } from "../run/run.ts";
import type { RunServers } from "../run/run-servers.ts";
import { createWorkerPool, type WorkerPool } from "../run/worker-pool.ts";
import { WorkerRefusal } from "../run/worker-process.ts";
import { planOfCell } from "./cell-plan.ts";
import type { Cell, CellOutcome, MatrixWorkloads } from "./cells.ts";
import { createJudge, type JudgeProcess } from "./judge-process.ts";
import type { ServerPoolOptions } from "./pools.ts";
import { createServerPool, type ServerPool } from "./pools.ts";
import {
  createAdaptiveCapacity,
  createSemaphore,
  orderOfCells,
  type Rerun,
  runWeightedTasks,
  watchTimers,
  weightOf,
} from "./schedule.ts";
import { cellFolder, storedOutcome, storeOutcome, storePlan } from "./stored-cells.ts";

export interface RunCellsOptions extends ServerPoolOptions {
  cells: readonly Cell[];
  workloads: MatrixWorkloads;
  /** The run folder. Cells that are stored in it already are not run again. */
  folder: string;
  /** The maximum total weight of concurrently running cells. A mostly idle cell weighs 1. */
  capacity: number;
  /** How many cells may start their workers at a time. */
  startsAtOnce: number;
  signal: AbortSignal;
  onCell(progress: MatrixProgress): void;
  /** Receives each cell's outcome by id as soon as the cell ends, so that a later error loses none. */
  outcomes: Map<string, CellOutcome>;
}

export interface MatrixProgress {
  done: number;
  of: number;
  /** Ids of the cells that run now. */
  running: readonly string[];
  /** The cell that has just ended. */
  ended?: { cell: Cell; outcome: CellOutcome } | undefined;
}

/**
 * Runs matrix cells concurrently, and stores each as soon as it ends. A cell for which the machine was too busy is retried with less
 * concurrency, the last time after all others. Aborted cells have no outcome.
 */
export async function runCells(options: RunCellsOptions): Promise<void> {
  const { cells, workloads, folder, temporaryFolder, redis, supervisor, capacity, startsAtOnce, signal } = options;
  const { outcomes } = options;
  for (const cell of cells) {
    const stored = storedOutcome(folder, cell);
    if (stored) outcomes.set(cell.id, stored);
  }
  const running = new Set<string>();
  const serverPool = createServerPool({ redis, supervisor, temporaryFolder });
  const workers = createWorkerPool();
  const judge = createJudge(supervisor);
  const enterStart = createSemaphore(startsAtOnce);
  const reportProgress = (ended?: MatrixProgress["ended"]) =>
    options.onCell({ done: outcomes.size, of: cells.length, running: [...running], ended });

  async function play(cell: Cell): Promise<CellRun | undefined> {
    running.add(cell.id);
    reportProgress();
    try {
      const plan = planOfCell(cell, workloads);
      storePlan(folder, cell, plan);
      return await runCell(cell, {
        plan,
        folder: cellFolder(folder, cell),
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

  function keep(cell: Cell, outcome: CellOutcome): void {
    storeOutcome(folder, cell, outcome);
    outcomes.set(cell.id, outcome);
    reportProgress({ cell, outcome });
  }

  const adaptive = createAdaptiveCapacity(capacity);
  const timers = watchTimers();
  const tries = new Map<Cell, number>();

  async function take(cell: Cell): Promise<Rerun> {
    const startedMs = performance.now();
    const ran = await play(cell);
    if (!ran) return undefined;
    const { outcome, late } = ran;
    const tried = (tries.get(cell) ?? 0) + 1;
    tries.set(cell, tried);
    if (late === undefined) {
      adaptive.wasInTime(startedMs);
      if (tried === 1 && outcome.verdict === "unknown" && outcome.reason.startsWith(NOT_REACHED)) return "again";
      keep(cell, outcome);
      return undefined;
    }
    adaptive.wasLate(startedMs);
    // Other work may keep the machine busy for a while. So the last try comes at the end.
    if (tried < MAX_TRIES) return tried === MAX_TRIES - 1 ? "at the end" : "again";
    const again = "The machine was still too busy when this test was retried with fewer tests in parallel.";
    keep(cell, outcome.verdict === "unknown" ? { ...outcome, reason: `${late} ${again}` } : outcome);
    return undefined;
  }

  try {
    await runWeightedTasks(orderOfCells(cells.filter(({ id }) => !outcomes.has(id))), {
      capacity: adaptive.capacity,
      weightOf: (cell) => weightOf(cell, tries.get(cell) ?? 0, adaptive.capacity()),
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

/** While the machine is too busy, no cell begins. The load is checked at this interval, ms. */
const POLL_MS = 100;
/** The most attempts at a matrix cell on an overloaded machine. The last attempt counts, without its timing-dependent findings. */
const MAX_TRIES = 3;

interface RunCellOptions {
  plan: LockPlan;
  /** The cell's own folder. The history of an earlier run is removed. */
  folder: string;
  temporaryFolder: string;
  serverPool: ServerPool;
  workers: WorkerPool;
  judge: JudgeProcess;
  /** Module that exports `scenarioRegistry`. */
  scenarios: string;
  supervisor: Supervisor;
  /** Waits until this cell may start its workers and servers. Returns the function that lets the next cell start. */
  enterStart(): Promise<() => void>;
  signal: AbortSignal;
}

interface CellRun {
  outcome: CellOutcome;
  /** Describes the delay, if the machine was too busy to run the cell on time. */
  late?: string | undefined;
}

/** How long workers may take to end, beyond the TTL and the longest job, ms. After that, they count as hanging. */
const FINISH_GRACE_MS = 3_500;

/** Runs one cell on servers of the pool and judges it. Its history is in its folder afterwards. */
async function runCell(cell: Cell, options: RunCellOptions): Promise<CellRun> {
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

/** Runs the plan. The journals are merged even if an error ends the run. */
async function record(
  cell: Cell,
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
    // The error of the run is more useful than an error of the merge, unless that is a storage error.
    await judge.judge({ folder, header }).catch((failure: unknown) => {
      if (failure instanceof StorageError) throw failure;
    });
    throw error;
  }
  return header;
}

function reasonOf(error: unknown): string {
  const text = messageOf(error);
  const reason = error instanceof WorkerRefusal ? `The lock could not be created: ${text}` : text;
  return /[.!?]$/.test(reason) ? reason : `${reason}.`;
}

/** True if nothing can be recorded or cleaned up any more. Then the next cell would fail as well. */
function endsTheRun(error: unknown): boolean {
  return error instanceof StorageError || (error instanceof UnavailableError && error.code === SUPERVISOR_LOST);
}

function unknown(reason: string, durationMs: number): CellOutcome {
  return { verdict: "unknown", reason, checks: [], findings: [], durationMs };
}
