import { availableParallelism } from "node:os";
import { join } from "node:path";
import { messageOf } from "../core/errors.ts";
import { makeFolders, writing } from "../core/storage-error.ts";
import { groupBy } from "../lock/checks/collections.ts";
import { HISTORY_FILE, readStoredHistory } from "../lock/history/stored.ts";
import { isFenced, planOfCell } from "../lock/matrix/cell-plan.ts";
import type { Cell, CellOutcome } from "../lock/matrix/cells.ts";
import { judgeCell } from "../lock/matrix/judge-cell.ts";
import type { MatrixRunOptions } from "../lock/matrix/run-matrix.ts";
import { cellFolder, storedOutcome, storeOutcome } from "../lock/matrix/stored-cells.ts";
import { PLAN_FILE, serializePlan, writeAtomically } from "../results/store.ts";
import { notSimulated } from "./server-faults.ts";
import { startSimulationThread } from "./simulation-thread.ts";

type SimulatedMatrixOptions = Pick<
  MatrixRunOptions,
  "cells" | "workloads" | "folder" | "signal" | "onCell" | "outcomes"
>;

/** Each thread needs memory of its own, and the main thread judges the cells of all. */
const MAX_THREADS = 4;

/**
 * Runs the cells of a matrix in virtual time, and stores each one as soon as it is judged. Libraries keep state in their
 * modules. So each lock has a fixed thread: its events do not depend on which thread was faster.
 */
export async function simulateMatrix(options: SimulatedMatrixOptions): Promise<void> {
  const locks = [...new Set(options.cells.map(({ lock }) => lock))];
  const threads = Math.min(availableParallelism(), MAX_THREADS);
  const shares = groupBy(options.cells, ({ lock }) => String(locks.indexOf(lock) % threads));
  const ends = await Promise.allSettled([...shares.values()].map((share) => simulateOnOneThread(share, options)));
  const failed = ends.find((end) => end.status === "rejected");
  if (failed) throw failed.reason;
}

async function simulateOnOneThread(share: readonly Cell[], options: SimulatedMatrixOptions): Promise<void> {
  const { cells, folder, signal, onCell, outcomes } = options;
  let thread = startSimulationThread({ signal });
  const tell = (running: readonly string[], ended?: { cell: Cell; outcome: CellOutcome }) =>
    onCell({ done: outcomes.size, of: cells.length, running, ended });
  try {
    for (const cell of share) {
      const stored = storedOutcome(folder, cell);
      if (stored) outcomes.set(cell.id, stored);
      if (stored || signal.aborted) continue;
      tell([cell.id]);
      const outcome = await simulateCell(cell, {
        ...options,
        run: (...order) =>
          thread.run(...order).catch(async (error: unknown) => {
            // What is left of this cell in the thread would otherwise go on beside the next cell.
            await thread.close();
            thread = startSimulationThread({ signal });
            throw error;
          }),
      });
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
  { workloads, folder, run }: SimulatedMatrixOptions & Pick<ReturnType<typeof startSimulationThread>, "run">,
): Promise<CellOutcome> {
  const startedMs = performance.now();
  const own = cellFolder(folder, cell);
  const plan = planOfCell(cell, workloads);
  const unknown = (reason: string): CellOutcome => {
    const durationMs = Math.round(performance.now() - startedMs);
    return { verdict: "unknown", reason, checks: [], findings: [], durationMs };
  };
  writing(own, () => makeFolders(own));
  writeAtomically(join(own, PLAN_FILE), serializePlan(plan));
  const cannot = notSimulated(plan);
  if (cannot !== undefined) return unknown(`${cannot} cannot be simulated.`);
  try {
    await run(plan, join(own, HISTORY_FILE), {
      schema: "harness.history/1",
      runId: cell.id,
      startedAt: new Date().toISOString(),
      startedAtMonotonicNs: "0",
    });
  } catch (error) {
    return unknown(`It could not be simulated: ${messageOf(error)}`);
  }
  const { armRounds } = await readStoredHistory(own);
  const durationMs = Math.round(performance.now() - startedMs);
  return judgeCell({ plan, scenario: cell.scenario, armRounds, fenced: isFenced(cell, plan, workloads), durationMs });
}
