import { availableParallelism } from "node:os";
import { messageOf } from "../../core/errors.ts";
import { runParallelWithOrderedResults, type ScheduleExecutor } from "../../search/pool.ts";
import { notSimulated } from "../../simulation/servers/server-faults.ts";
import { planMatrixCell } from "../matrix/cell-plan.ts";
import type { LockScenarioCell, MatrixCellOutcome } from "../matrix/cells.ts";
import type { RunMatrixCellsOptions } from "../matrix/run-matrix.ts";
import {
  matrixCellFolder,
  readMatrixCellOutcome,
  writeMatrixCellOutcome,
  writeMatrixCellPlan,
} from "../matrix/stored-cells.ts";
import { startSimulationProcess } from "./process.ts";
import type { LockSimulationRpcHandler } from "./simulation-server.ts";

type SimulatedMatrixOptions = Pick<
  RunMatrixCellsOptions,
  "cells" | "workloads" | "folder" | "supervisor" | "signal" | "onCell" | "outcomes"
>;

type RunCell = LockSimulationRpcHandler["runCell"];

/** Caps the number of simulation processes, to limit memory use. */
const MAX_PROCESSES = 4;

/** Runs each lock in each failure scenario in virtual time, and stores each outcome as soon as it is known. */
export async function simulateMatrix(options: SimulatedMatrixOptions): Promise<void> {
  const { cells, folder, outcomes } = options;
  for (const cell of cells) {
    const stored = readMatrixCellOutcome(folder, cell);
    if (stored) outcomes.set(cell.id, stored);
  }
  const missing = cells.filter(({ id }) => !outcomes.has(id));
  // One process runs all scenarios of a lock, so that the lock's code is loaded and optimized only once.
  const locks = [...new Set(missing.map(({ lock }) => lock))];
  const shares = locks.map((name) => missing.filter(({ lock }) => lock === name));
  const over = new AbortController();
  const signal = AbortSignal.any([options.signal, over.signal]);
  const length = Math.min(availableParallelism(), MAX_PROCESSES, shares.length);
  const simulators = Array.from({ length }, () => startSimulator({ ...options, signal }));
  const runners = simulators.map(({ simulate }) => simulate);
  try {
    await runParallelWithOrderedResults(runners, { next: () => shares.shift(), consume: () => signal.aborted }, 1);
  } finally {
    over.abort();
    for (const { end } of simulators) end();
  }
}

/** Starts a subprocess that simulates lock-scenario tests sequentially. */
function startSimulator(options: SimulatedMatrixOptions): {
  simulate: ScheduleExecutor<LockScenarioCell[], void>;
  end(): void;
} {
  const { cells, folder, signal, onCell, outcomes } = options;
  let simulation = startSimulationProcess(options);
  const tell = (running: readonly string[], ended?: { cell: LockScenarioCell; outcome: MatrixCellOutcome }) =>
    onCell({ done: outcomes.size, of: cells.length, running, ended });
  const runCell: RunCell = (...order) =>
    simulation.call("runCell", ...order).catch((error: unknown) => {
      // Restart the simulation process, or the failed test's code would keep running during the next test.
      simulation.end();
      if (!signal.aborted) simulation = startSimulationProcess(options);
      return unknown(`It could not be simulated: ${messageOf(error)}`);
    });
  async function simulate(share: readonly LockScenarioCell[]): Promise<void> {
    for (const cell of share) {
      if (signal.aborted) return;
      tell([cell.id]);
      const outcome = await simulateCell(cell, options, runCell);
      if (signal.aborted) return;
      writeMatrixCellOutcome(folder, cell, outcome);
      outcomes.set(cell.id, outcome);
      tell([], { cell, outcome });
    }
  }
  return { simulate, end: () => simulation.end() };
}

async function simulateCell(
  cell: LockScenarioCell,
  { cells, workloads, folder: matrixFolder }: SimulatedMatrixOptions,
  runCell: RunCell,
): Promise<MatrixCellOutcome> {
  const startedMs = performance.now();
  const folder = matrixCellFolder(matrixFolder, cell);
  const plan = { ...planMatrixCell(cell, workloads), slowsFloods: true };
  writeMatrixCellPlan(matrixFolder, cell, plan);
  const cannot = notSimulated(plan);
  if (cannot !== undefined) return unknown(`${cannot} cannot be simulated.`);
  const startedAt = new Date().toISOString();
  const outcome = await runCell(plan, {
    folder,
    header: { schema: "harness.history/1", runId: cell.id, startedAt, startedAtMonotonicNs: "0" },
    scenarios: workloads.scenarios,
    scenario: cell.scenario.name,
    // Store a passing test's events only if a single lock and scenario was selected, as in a replay. For all
    // combinations they would take hundreds of MB.
    writesAnyHistory: cells.every((other) => other.lock === cell.lock && other.scenario === cell.scenario),
  });
  return { ...outcome, durationMs: Math.round(performance.now() - startedMs) };
}

function unknown(reason: string): MatrixCellOutcome {
  return { verdict: "unknown", reason, checks: [], findings: [], durationMs: 0 };
}
