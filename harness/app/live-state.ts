import type { FaultWorker } from "../faults/fault.ts";
import type { ArmedTrigger, TriggerEvent, TriggerLine } from "../faults/triggers.ts";
import type { LockStep } from "./lock-traffic.ts";
import { lockName } from "./locks.ts";

/** How long the first effect may take on an idle machine, ms. */
export const FIRST_EFFECT_LIMIT_MS = 30_000;
/** How long to wait for the last effects when no work is left, ms. */
const SETTLE_MS = 700;

/** In the calm round, a lock that expired without a release means a long job. The run waits this long for it, ms. */
const OVERRUN_MS = 15_000;

const HOUR_MS = 3_600_000;

/** The state of a running round. */
export interface LiveState {
  figures: { effects(): number; repeated(): number };
  /** Returns true for the first effect of this identity. */
  noteEffect(identity: string, worker: number): boolean;
  /** @param incarnation which start of the copy sent the command */
  noteStep(step: LockStep, incarnation: number): void;
  noteAllAdded(): void;
  /** How many different jobs were done. */
  done(): number;
  /** When the last effect came or the last job was added, ms. */
  lastMs(): number;
  /** The quiet time after which the work counts as done, ms. */
  settleMs(): number;
  /**
   * Whether no copy holds the lock of a job, and no effect has come for a while. Only the time since `sinceMs` counts.
   */
  isIdle(sinceMs: number): boolean;
  isWork(key: string): boolean;
  /** Aborted when others have taken over, and released, every lock of a job that this copy holds now. */
  takenOver(worker: number): AbortSignal;
  /** Does any copy hold a lock of a job? */
  hasWork(): boolean;
  /** The keys of locks whose holder has ended, and that will run out within an hour. */
  abandoned(incarnationOf: (worker: number) => number): string[];
  workInHand(worker: number): WorkInHand;
}

/** @param workLocks the names of the locks of jobs; a calm round adds those that their holders release */
export function liveState({ isCalm, workLocks }: { isCalm: boolean; workLocks: Set<string> }): LiveState {
  const seen = new Set<string>();
  const held = new Map<string, { worker: number; incarnation: number; sinceMs: number; untilMs: number }>();
  /** When the last effect of each copy came, ms. */
  const effectMs = new Map<number, number>();
  const awaited: { worker: number; left: Set<string>; taken: AbortController }[] = [];
  let effects = 0;
  let lastMs = performance.now();
  let longestGapMs = 0;
  const isWork = (key: string) => workLocks.has(lockName(key));
  return {
    figures: { effects: () => effects, repeated: () => effects - seen.size },
    noteEffect(identity, worker) {
      const now = performance.now();
      effectMs.set(worker, now);
      if (effects > 0) longestGapMs = Math.max(longestGapMs, now - lastMs);
      effects += 1;
      lastMs = now;
      const isFirst = !seen.has(identity);
      seen.add(identity);
      return isFirst;
    },
    takenOver(worker) {
      const taken = new AbortController();
      const left = new Set([...held].flatMap(([key, hold]) => (hold.worker === worker && isWork(key) ? [key] : [])));
      if (left.size > 0) awaited.push({ worker, left, taken });
      return taken.signal;
    },
    noteStep({ step, key, worker, holder, leaseMs = Number.POSITIVE_INFINITY }, incarnation) {
      if (step === "released") {
        held.delete(key);
        for (const { left, taken, ...one } of awaited) {
          if (worker !== one.worker && left.delete(key) && left.size === 0) taken.abort();
        }
        if (isCalm && holder === worker) workLocks.add(lockName(key));
      } else if (step !== "refused") {
        const now = performance.now();
        const sinceMs = step === "extended" ? (held.get(key)?.sinceMs ?? now) : now;
        held.set(key, { worker, incarnation, sinceMs, untilMs: now + leaseMs });
      }
    },
    noteAllAdded() {
      lastMs = performance.now();
    },
    done: () => seen.size,
    lastMs: () => lastMs,
    settleMs,
    isWork,
    isIdle: (sinceMs) =>
      performance.now() - Math.max(lastMs, sinceMs) > (effects > 0 ? 3 * settleMs() : FIRST_EFFECT_LIMIT_MS) &&
      !hasWork(),
    hasWork,
    abandoned(incarnationOf) {
      const now = performance.now();
      return [...held].flatMap(([key, { worker, incarnation, untilMs }]) =>
        untilMs > now && untilMs <= now + HOUR_MS && incarnation < incarnationOf(worker) ? [key] : [],
      );
    },
    workInHand(worker) {
      const own = locksOfJobs().filter((hold) => hold.worker === worker);
      if (own.length === 0) return "none";
      return own.some(({ sinceMs }) => sinceMs > (effectMs.get(worker) ?? 0)) ? "job" : "done job";
    },
  };

  // Without locks, only a long quiet time shows that no copy works any more.
  function settleMs(): number {
    return SETTLE_MS + (workLocks.size === 0 ? 2 * longestGapMs : 0);
  }

  /** @param overrunMs how long a lock counts after its end, if nobody has released it */
  function locksOfJobs(overrunMs = 0) {
    const now = performance.now();
    return [...held].flatMap(([key, hold]) => (hold.untilMs + overrunMs > now && isWork(key) ? [hold] : []));
  }

  function hasWork(): boolean {
    return locksOfJobs(isCalm ? OVERRUN_MS : 0).length > 0;
  }
}

interface MomentOptions {
  workers(): readonly FaultWorker[];
  workInHand(worker: number): Promise<WorkInHand>;
}

/** The work that a copy has now: a job before its effect, a job after its effect, or none. */
type WorkInHand = "job" | "done job" | "none";

/** The events for which faults wait, such as the third job of the second copy. */
export interface Moments {
  /** @param onTrigger is called when the event of a fault happens; returns false if the fault no longer waits */
  arm(triggers: readonly (readonly ArmedTrigger[])[], onTrigger: (line: TriggerLine) => boolean): void;
  /** Reports an event of a copy. */
  come(worker: number, event: TriggerEvent): void;
}

interface Waiting extends ArmedTrigger {
  worker: number;
  seen: number;
  isLooking: boolean;
}

/**
 * A copy should be stopped before the effect of its job. After this many tries, a stop after the effect is accepted.
 */
const TRIES_FOR_A_JOB = 5;
/** After this many tries, a copy is stopped even if it has no job. */
const MAX_TRIES = 50;

/**
 * The workers of Holdfast stop themselves exactly at the event for which a fault waits. The program of a user is stopped from outside, a little
 * later. Its job may be done by then. In this case the program goes on at once, and the fault waits for the next event.
 */
export function createMoments({ workers, workInHand }: MomentOptions): Moments {
  let waiting: Waiting[] = [];
  let onTrigger: (line: TriggerLine) => boolean = () => false;

  async function stopAtWork(moment: Waiting): Promise<void> {
    const copy = workers()[moment.worker - 1];
    if (!copy || moment.isLooking) return;
    moment.isLooking = true;
    try {
      await copy.stop();
      const inHand = await workInHand(moment.worker);
      const tries = moment.seen - moment.nth;
      if (inHand === "job" || tries >= (inHand === "none" ? MAX_TRIES : TRIES_FOR_A_JOB)) {
        waiting = waiting.filter((other) => other !== moment);
        if (onTrigger(lineOf(moment))) return;
      }
      await copy.resume();
    } catch {
      // The copy has ended in the meantime. The copy that replaces it will have such an event too.
    } finally {
      moment.isLooking = false;
    }
  }

  return {
    arm(triggers, listener) {
      onTrigger = listener;
      waiting = triggers.flatMap((each, index) =>
        each.map((trigger) => ({ ...trigger, worker: index + 1, seen: 0, isLooking: false })),
      );
    },
    come(worker, event) {
      for (const moment of waiting) {
        if (moment.worker !== worker || moment.event !== event) continue;
        moment.seen += 1;
        // If the targets of a fault are not copies, the run counts the events itself.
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

const lineOf = ({ faultId, event, stopHere }: Waiting): TriggerLine => ({
  faultId,
  event,
  atNs: 0,
  stopsHere: stopHere,
});
