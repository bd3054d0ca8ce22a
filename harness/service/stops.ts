// A stop is what a deployment does to a process: SIGTERM, a grace period, and then SIGKILL.

import { type AppEvent, listWorkerEvents, processOf } from "./record/events.ts";

/** The grace of every stop that a run of jobs makes, in real and in virtual time. It is the default of Kubernetes. */
export const STOP_GRACE_MS = 30_000;

export interface Stop {
  worker: number;
  incarnation: number;
  /** When the process got SIGTERM. */
  startNs: number;
  endNs: number;
  /** True if the process outlasted its grace. */
  wasKilled: boolean;
}

/** The stops of one round that are over. */
export function listStops(events: readonly AppEvent[]): Stop[] {
  const exits = listWorkerEvents(events, "exited");
  const kills = listWorkerEvents(events, "killed").filter(({ detail }) => detail.ignoredSigterm);
  return listWorkerEvents(events, "stopping").flatMap(({ worker, incarnation = 1, atNs: startNs }) => {
    const isSameProcess = (event: AppEvent) => processOf(event) === processOf({ worker, incarnation });
    const kill = kills.find(isSameProcess);
    const end = kill ?? exits.find(isSameProcess);
    return end ? { worker, incarnation, startNs, endNs: end.atNs, wasKilled: kill !== undefined } : [];
  });
}
