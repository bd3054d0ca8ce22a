import { writeSync } from "node:fs";
import type { WORKER_EVENTS } from "../contracts/fault.ts";

/** An event in a worker that a fault waits for. */
export interface ArmedTrigger {
  faultId: string;
  event: TriggerEvent;
  /** Report the nth event, counted in this worker. 0: report every event. */
  nth: number;
  /** True: the worker stops itself at the event, before anything else runs. */
  stopHere: boolean;
}

export type TriggerEvent = (typeof WORKER_EVENTS)[number] | "acquire error";

/** A line on the trigger pipe. It is written synchronously, so that it arrives even if the worker stops right after. */
export interface TriggerLine {
  faultId: string;
  event: TriggerEvent;
  atNs: number;
  /** The name of the lock, for a grant. */
  key?: string | undefined;
  /** The worker stops itself right after this line. */
  stopsHere: boolean;
}

/** The pipe on which a worker reports to the orchestrator an event that a fault waits for. */
const TRIGGER_DESCRIPTOR = 3;

export const reportToOrchestrator = (line: string): void => {
  writeSync(TRIGGER_DESCRIPTOR, line);
};

/** Counts events, and reports to the orchestrator, synchronously, those that a fault waits for. */
export interface Triggers {
  arm(triggers: readonly ArmedTrigger[]): void;
  /** Called at each event, as the last thing before the worker goes on. In a simulation the worker waits while it is stopped. */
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
