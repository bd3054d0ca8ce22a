import type { FaultWorker } from "../../faults/fault.ts";
import type { ArmedTrigger, TriggerEvent, TriggerLine } from "../../faults/triggers.ts";
import type { JobState } from "../../program/record/activity.ts";

interface FaultTriggerOptions {
  workers(): readonly FaultWorker[];
  currentJobState(worker: number): Promise<JobState>;
}

/** The events for which the user's faults wait, such as the third job of the second worker. */
export interface FaultTriggers {
  /** @param onTrigger is called when the event of a fault happens; returns false if the fault no longer waits */
  arm(triggers: readonly (readonly ArmedTrigger[])[], onTrigger: (line: TriggerLine) => boolean): void;
  notify(worker: number, event: TriggerEvent): void;
}

interface PendingTrigger extends ArmedTrigger {
  worker: number;
  seen: number;
  isChecking: boolean;
}

/**
 * A worker should be stopped before the effect of its job. After this many tries, a stop after the effect is accepted.
 */
const TRIES_FOR_A_JOB = 5;
/** After this many tries, a worker is stopped even if it has no job. */
const MAX_TRIES = 50;

/**
 * The workers of Holdfast stop themselves exactly at the event for which a fault waits. The program of a user is stopped from outside, a little
 * later. Its job may be done by then. In this case the program goes on at once, and the fault waits for the next event.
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
      if (inHand === "job" || tries >= (inHand === "none" ? MAX_TRIES : TRIES_FOR_A_JOB)) {
        waiting = waiting.filter((other) => other !== moment);
        if (onTrigger(lineOf(moment))) return;
      }
      await target.resume();
    } catch {
      // The process has exited. The trigger stays armed for its replacement.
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
        // If the targets of a fault are not workers, the run counts the events itself.
        if (moment.nth === 0) onTrigger(lineOf(moment));
        else if (moment.seen < moment.nth) continue;
        else if (moment.stopHere) void stopAtWork(moment);
        else {
          waiting = waiting.filter((other) => other !== moment);
          onTrigger(lineOf(moment));
        }
      }
    },
  };
}

const lineOf = ({ faultId, event, stopHere }: PendingTrigger): TriggerLine => ({
  faultId,
  event,
  atNs: 0,
  stopsHere: stopHere,
});
