import { availableParallelism, totalmem } from "node:os";
import { runInOrder } from "../../simulation/search/pool.ts";
import { type ProcessOwner, startWatchedProcess, type WatchedProcess } from "../../simulation/simulation-process.ts";
import type { SimulationListener, SimulationServer } from "./simulation-server.ts";

export type SimulationProcess = WatchedProcess<SimulationServer>;

/** Starts a process in which lock plans are carried out in virtual time, one after the other. */
export function startSimulationProcess(owner: ProcessOwner): SimulationProcess {
  const listener: SimulationListener = {
    pulse: (isRunning) => started.watch(isRunning),
    crashed: (message) => started.fail(new Error(message)),
  };
  // What a lock prints is dropped, as in a real worker.
  const started: SimulationProcess = startWatchedProcess("harness/lock/virtual/entry.js", "ignore", listener, owner);
  return started;
}

/** What a process needs at most, with room to spare. */
const BYTES_A_PROCESS = 600e6;

interface Tasks {
  count: number;
  /** More processes than this would not pay for their start. */
  mostProcesses?: number;
  owner: ProcessOwner;
}

/**
 * Does numbered tasks in simulation processes, one process for each core.
 * @param onDone gets the outcomes in the order of their tasks, and returns true if no more are wanted
 */
export async function onAllCores<Outcome>(
  { count, mostProcesses = count, owner }: Tasks,
  task: (process: SimulationProcess, index: number) => Promise<Outcome>,
  onDone: (outcome: Outcome, index: number) => boolean | Promise<boolean>,
): Promise<void> {
  const bytes = Math.min(totalmem(), process.constrainedMemory() || Number.POSITIVE_INFINITY);
  const length = Math.max(
    1,
    Math.min(count, mostProcesses, availableParallelism(), Math.floor(bytes / BYTES_A_PROCESS)),
  );
  const processes = Array.from({ length }, () => startSimulationProcess({ ...owner, isAlone: length === 1 }));
  // A process has one virtual time, so its tasks wait for each other.
  const runners = processes.map((started) => {
    let last: Promise<unknown> = Promise.resolve();
    return (index: number) => {
      const outcome = last.then(() => task(started, index));
      last = outcome;
      return outcome;
    };
  });
  let next = 0;
  try {
    await runInOrder(runners, {
      next: () => (next < count ? next++ : undefined),
      consume: (index, outcome) => onDone(outcome, index),
    });
  } finally {
    for (const { end } of processes) end();
  }
}
