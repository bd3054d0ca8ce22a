import { availableParallelism, totalmem } from "node:os";
import { runParallelWithOrderedResults, type SearchDriver } from "../../search/pool.ts";
import {
  type ProcessOwner,
  startWatchedProcess,
  type WatchedProcess,
} from "../../simulation/process/simulation-process.ts";
import type { LockSimulationRpcHandler } from "./simulation-server.ts";

export type SimulationProcess = WatchedProcess<LockSimulationRpcHandler>;

/**
 * Starts a process in which lock plans are carried out in virtual time. What a lock prints is dropped, as in a real
 * worker.
 */
export const startSimulationProcess = (owner: ProcessOwner): SimulationProcess =>
  startWatchedProcess("harness/lock/virtual/entry.js", "ignore", owner);

/** A generous memory budget for one simulation process. */
const BYTES_A_PROCESS = 600e6;
/**
 * Modules that are loaded again and again can leave listeners and other state behind. So a process that has grown to
 * this size is replaced.
 */
const FULL_BYTES = 400e6;

interface Tasks {
  count: number;
  /** The most processes that are worth their startup cost. */
  mostProcesses?: number;
  owner: ProcessOwner;
  fullBytes?: number;
}

/**
 * Does numbered tasks in simulation processes, one process for each core.
 * @param onDone gets the outcomes in the order of their tasks, and returns true if no more are wanted
 */
export async function runTasksOnAllCores<Outcome>(
  { count, mostProcesses = count, owner, fullBytes = FULL_BYTES }: Tasks,
  task: (process: SimulationProcess, index: number) => Promise<Outcome>,
  onDone: (outcome: Outcome, index: number) => boolean | Promise<boolean>,
): Promise<void> {
  const bytes = Math.min(totalmem(), process.constrainedMemory() || Number.POSITIVE_INFINITY);
  const length = Math.max(
    1,
    Math.min(count, mostProcesses, availableParallelism(), Math.floor(bytes / BYTES_A_PROCESS)),
  );
  const start = () => startSimulationProcess({ ...owner, isAlone: length === 1 });
  const processes = Array.from({ length }, start);
  let isOver = false;
  const runners = processes.map((_, at) => async (index: number) => {
    if (index >= length && (await processes[at]!.call("residentBytes")) > fullBytes && !isOver) {
      processes[at]!.end();
      processes[at] = start();
    }
    return await task(processes[at]!, index);
  });
  let next = 0;
  const campaign: SearchDriver<number, Outcome> = {
    next: () => (next < count ? next++ : undefined),
    consume: (index, outcome) => onDone(outcome, index),
  };
  try {
    await runParallelWithOrderedResults(runners, campaign, 1);
  } finally {
    isOver = true;
    for (const { end } of processes) end();
  }
}
