import { type ProcessOwner, startWatchedProcess, type WatchedProcess } from "../../simulation/simulation-process.ts";
import type { SimulationListener, SimulationServer } from "./simulation-server.ts";

export type SimulationProcess = WatchedProcess<SimulationServer>;

/**
 * Starts a process in which lock plans are carried out in virtual time, one after the other.
 * @param progress gets the number of complete rounds of the current plan
 */
export function startSimulationProcess(owner: ProcessOwner, progress = (_done: number) => {}): SimulationProcess {
  const listener: SimulationListener = {
    progress,
    pulse: (isRunning) => started.watch(isRunning),
    crashed: (message) => started.fail(new Error(message)),
  };
  // What a lock prints is dropped, as in a real worker.
  const started: SimulationProcess = startWatchedProcess("harness/lock/virtual/entry.js", "ignore", listener, owner);
  return started;
}
