import type { FaultWorker } from "../../faults/fault.ts";
import type { ArmedTrigger, TriggerEvent, TriggerLine } from "../../faults/triggers.ts";
import type { JobState } from "../../service/record/activity.ts";

interface FaultTriggerOptions {
  workers(): readonly FaultWorker[];
  currentJobState(worker: number): Promise<JobState>;
}

/** Starts faults that the user tied to an event in `--faults`, such as the second worker's third job. */
export interface FaultTriggers {
  /**
   * Registers each worker's triggers. `onTrigger` is called when a trigger's event occurs, and returns false if the
   * fault is no longer pending.
   */
  arm(triggers: readonly (readonly ArmedTrigger[])[], onTrigger: (line: TriggerLine) => boolean): void;
  notify(worker: number, event: TriggerEvent): void;
}

interface PendingTrigger extends ArmedTrigger {
  worker: number;
  seen: number;
  isChecking: boolean;
}

/**
 * A pause signal may arrive after the job's side effect. It is retried on this many jobs, after which a late pause is
 * accepted.
 */
const MAX_TRIES_TO_PAUSE_MID_JOB = 5;
/** After this many failed attempts to pause a worker during a job, it is paused even if it has no job. */
const MAX_PAUSE_ATTEMPTS = 50;

/**
 * Creates the fault triggers. The user's program is paused by a signal shortly after the event, so its job may already
 * be done. It is then resumed immediately, and the fault waits for the next event.
 */
export function createFaultTriggers({ workers, currentJobState }: FaultTriggerOptions): FaultTriggers {
  let waiting: PendingTrigger[] = [];
  let onTrigger: (line: TriggerLine) => boolean = () => false;

  async function stopAtWork(moment: PendingTrigger): Promise<void> {
    const target = workers()[moment.worker - 1];
    if (!target || moment.isChecking) return;
    moment.isChecking = true;
    try {
      await target.stop();
      const inHand = await currentJobState(moment.worker);
      const tries = moment.seen - moment.nth;
      if (inHand === "job" || tries >= (inHand === "none" ? MAX_PAUSE_ATTEMPTS : MAX_TRIES_TO_PAUSE_MID_JOB)) {
        waiting = waiting.filter((other) => other !== moment);
        if (onTrigger(toTriggerMessage(moment))) return;
      }
      await target.resume();
    } catch {
      // The process has exited, so the fault waits for the same event in the process that replaces it.
    } finally {
      moment.isChecking = false;
    }
  }

  return {
    arm(triggers, listener) {
      onTrigger = listener;
      waiting = triggers.flatMap((each, index) =>
        each.map((trigger) => ({ ...trigger, worker: index + 1, seen: 0, isChecking: false })),
      );
    },
    notify(worker, event) {
      for (const moment of waiting) {
        if (moment.worker !== worker || moment.event !== event) continue;
        moment.seen += 1;
        // `nth` is 0 for a fault that targets a server instead of a worker. Forward every event for such a fault,
        // because the fault driver does the counting.
        if (moment.nth === 0) onTrigger(toTriggerMessage(moment));
        else if (moment.seen < moment.nth) continue;
        else if (moment.stopHere) void stopAtWork(moment);
        else {
          waiting = waiting.filter((other) => other !== moment);
          onTrigger(toTriggerMessage(moment));
        }
      }
    },
  };
}

const toTriggerMessage = ({ faultId, event, stopHere }: PendingTrigger): TriggerLine => ({
  faultId,
  event,
  atNs: 0,
  stopsHere: stopHere,
});
