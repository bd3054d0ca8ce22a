// Detects jobs that a SIGTERM interrupted, whether it was a fault or one of the trial's own restarts.

import { Activity, type HeldLock } from "../../program/record/activity.ts";
import { processOf } from "../../program/record/events.ts";
import { listStops, type Stop } from "../../program/stops.ts";
import type { Service } from "../../program/virtual/service.ts";
import { createLockReader } from "../infer/lock-traffic.ts";
import { countedEffects } from "../judge/guarantee.ts";
import type { JobRecord } from "../judge/record.ts";
import { describeAbortedJob, SLOW_SHUTDOWN_WARNING } from "../result/deploys.ts";

/**
 * Tracks job locks, and returns a function that warns of jobs interrupted by SIGTERM. Schedules with other faults are skipped, because those
 * can leave locks behind too.
 */
export function watchShutdowns({ recorder, nameWorker, workers, place }: Service): () => void {
  const { traffic, order, remarks } = place.scene;
  if (order.schedule.faults.some(({ name }) => name !== "worker-terminate")) return () => {};
  // Use a separate lock tracker. The trial's own would change how long the trial waits, which must be the same in all schedules.
  const locks = new Activity(recorder.now);
  const takenOver: HeldLock[] = [];
  const readLocks = createLockReader();
  traffic.onExecuted = ({ atMs: serverMs, db, client, words }, sender) => {
    const worker = sender ? workers.indexOf(sender) + 1 : 0;
    for (const step of readLocks({ serverMs, db, client, words, worker })) {
      const isTakeOver = step.step === "granted" || (step.step === "released" && step.holder !== worker);
      const held = isTakeOver && locks.findLock(step.key);
      if (held) takenOver.push({ ...held, untilNs: Math.min(held.untilNs, recorder.now()) });
      locks.noteLockStep(step, recorder.incarnationOf(worker));
    }
  };
  return () => {
    const unreleased = [...takenOver.filter(({ key }) => locks.isJobLock(key)), ...locks.heldLocks()];
    for (const stop of listStops(recorder.events)) {
      if (stop.wasKilled) remarks.warnings.grace = SLOW_SHUTDOWN_WARNING;
      const left = unreleased.find((lock) => processOf(lock) === processOf(stop) && lock.untilNs >= stop.endNs);
      if (left) remarks.warnings.deploy ??= describeAbortedJob(stop, nameWorker(stop.worker), left.key);
    }
  };
}

/** Finds a shutdown of the worker that did a job first, before the job was repeated. */
export function findShutdownBeforeDuplicate({ recorder }: Service, unit: JobRecord): Stop | undefined {
  const [first, second] = countedEffects(unit);
  if (!first || !second) return undefined;
  // An effect in a table does not identify its worker, so any later shutdown may be the cause.
  const belongsToJob = (stop: Stop) =>
    first.worker === 0 ? first.atNs <= stop.endNs : processOf(stop) === processOf(first);
  return listStops(recorder.events).find((stop) => belongsToJob(stop) && stop.startNs < second.atNs);
}
