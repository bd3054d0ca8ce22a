import { writeSync } from "node:fs";
import type { WORKER_EVENTS } from "../contracts/fault.ts";

/** Tells a worker to report an event, such as a lock grant, that triggers a fault. */
export interface ArmedTrigger {
  faultId: string;
  event: TriggerEvent;
  /** Which occurrence of the event to report, counted within this worker. 0 means every occurrence. */
  nth: number;
  /** Whether the worker sends itself SIGSTOP at the event, so that nothing runs before the fault takes effect. */
  stopHere: boolean;
}

export type TriggerEvent = (typeof WORKER_EVENTS)[number] | "acquire error";

/**
 * A worker's report of a fault's trigger event. It is written to a pipe synchronously, so that it arrives even if the
 * worker stops right afterwards.
 */
export interface TriggerLine {
  faultId: string;
  event: TriggerEvent;
  atNs: number;
  /** The lock's key, if the event is a successful acquire. */
  key?: string | undefined;
  /** Whether the worker sends itself SIGSTOP right after this report. */
  stopsHere: boolean;
}

/** The file descriptor of the pipe on which a worker tells the main process about events that trigger faults. */
const TRIGGER_DESCRIPTOR = 3;

export const reportToOrchestrator = (line: string): void => {
  writeSync(TRIGGER_DESCRIPTOR, line);
};

/**
 * Runs in a worker: counts events such as lock grants, and synchronously reports those that trigger a fault to the main
 * process.
 */
export interface Triggers {
  arm(triggers: readonly ArmedTrigger[]): void;
  /**
   * Counts an event, such as a lock grant, and reports it if it triggers a fault. Call this just before the worker
   * continues. In a simulation, the returned promise stays pending while the fault keeps the worker stopped.
   */
  happened(event: TriggerEvent, atNs: number, key?: string): void | Promise<void>;
}

export function createTriggers(
  report: (line: string) => void = reportToOrchestrator,
  stopSelf: () => void = () => process.kill(process.pid, "SIGSTOP"),
): Triggers {
  let armed: { trigger: ArmedTrigger; seen: number }[] = [];
  return {
    arm(triggers) {
      armed = triggers.map((trigger) => ({ trigger, seen: 0 }));
    },
    happened(event, atNs, key) {
      for (const entry of armed) {
        if (entry.trigger.event !== event) continue;
        entry.seen += 1;
        if (entry.trigger.nth !== 0 && entry.seen !== entry.trigger.nth) continue;
        const { faultId, stopHere } = entry.trigger;
        const line: TriggerLine = { faultId, event, atNs, key, stopsHere: stopHere };
        report(`${JSON.stringify(line)}\n`);
        if (stopHere) stopSelf();
      }
    },
  };
}
