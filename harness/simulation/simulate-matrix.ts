import { availableParallelism } from "node:os";
import { messageOf } from "../core/errors.ts";
import { isFenced, planOfCell } from "../lock/matrix/cell-plan.ts";
import type { Cell, CellOutcome } from "../lock/matrix/cells.ts";
import type { RunCellsOptions } from "../lock/matrix/run-matrix.ts";
import { cellFolder, storedOutcome, storeOutcome, storePlan } from "../lock/matrix/stored-cells.ts";
import { notSimulated } from "./server-faults.ts";
import { type SimulationThread, startSimulationThread } from "./simulation-thread.ts";

type SimulatedMatrixOptions = Pick<
  RunCellsOptions,
  "cells" | "workloads" | "folder" | "signal" | "onCell" | "outcomes"
>;

/** Each thread needs memory of its own. */
const MAX_THREADS = 4;

/** Runs the cells of a matrix in virtual time, and stores each one as soon as it is judged. */
export async function simulateMatrix(options: SimulatedMatrixOptions): Promise<void> {
  const { cells, folder, outcomes } = options;
  for (const cell of cells) {
    const stored = storedOutcome(folder, cell);
    if (stored) outcomes.set(cell.id, stored);
  }
  const missing = cells.filter(({ id }) => !outcomes.has(id));
  // A thread takes all cells of a lock. So only one thread has to load and to optimize its code.
  const locks = [...new Set(missing.map(({ lock }) => lock))];
  function* takeCells(): Generator<Cell> {
    for (let next = locks.shift(); next; next = locks.shift()) yield* missing.filter(({ lock }) => lock === next);
  }
  const length = Math.min(availableParallelism(), MAX_THREADS, locks.length);
  const ends = await Promise.allSettled(Array.from({ length }, () => simulateOnOneThread(takeCells(), options)));
  const failed = ends.find((end) => end.status === "rejected");
  if (failed) throw failed.reason;
}

async function simulateOnOneThread(share: Iterable<Cell>, options: SimulatedMatrixOptions): Promise<void> {
  const { cells, folder, signal, onCell, outcomes } = options;
  let thread = startSimulationThread({ signal });
  const tell = (running: readonly string[], ended?: { cell: Cell; outcome: CellOutcome }) =>
    onCell({ done: outcomes.size, of: cells.length, running, ended });
  const runCell: SimulationThread["runCell"] = (...order) =>
    thread.runCell(...order).catch(async (error: unknown) => {
      // Otherwise the remaining code of this cell would keep running during the next cell.
      await thread.close();
      thread = startSimulationThread({ signal });
      return unknown(`It could not be simulated: ${messageOf(error)}`);
    });
  try {
    for (const cell of share) {
      tell([cell.id]);
      const outcome = await simulateCell(cell, options, runCell);
      if (signal.aborted) return;
      storeOutcome(folder, cell, outcome);
      outcomes.set(cell.id, outcome);
      tell([], { cell, outcome });
    }
  } finally {
    await thread.close();
  }
}

async function simulateCell(
  cell: Cell,
  { workloads, folder: matrixFolder }: SimulatedMatrixOptions,
  runCell: SimulationThread["runCell"],
): Promise<CellOutcome> {
  const startedMs = performance.now();
  const folder = cellFolder(matrixFolder, cell);
  const plan = { ...planOfCell(cell, workloads), slowsFloods: true };
  storePlan(matrixFolder, cell, plan);
  const cannot = notSimulated(plan);
  if (cannot !== undefined) return unknown(`${cannot} cannot be simulated.`);
  const startedAt = new Date().toISOString();
  const outcome = await runCell(plan, {
    folder,
    header: { schema: "harness.history/1", runId: cell.id, startedAt, startedAtMonotonicNs: "0" },
    scenarios: workloads.scenarios,
    scenario: cell.scenario.name,
    fenced: isFenced(cell, plan, workloads),
  });
  return { ...outcome, durationMs: Math.round(performance.now() - startedMs) };
}

function unknown(reason: string): CellOutcome {
  return { verdict: "unknown", reason, checks: [], findings: [], durationMs: 0 };
}
