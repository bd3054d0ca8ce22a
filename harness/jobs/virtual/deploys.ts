// Detects jobs that SIGTERM interrupted, whether it was an injected fault or a restart that Holdfast needed for another
// check.

import { Activity, type HeldLock } from "../../service/record/activity.ts";
import { processOf } from "../../service/record/events.ts";
import { listStops, type Stop } from "../../service/stops.ts";
import type { Service } from "../../service/virtual/service.ts";
import { warning } from "../../verdict/warnings.ts";
import { createLockOperationDetector } from "../infer/lock-traffic.ts";
import { appliedEffects } from "../judge/guarantee.ts";
import type { JobRecord } from "../judge/record.ts";
import { describeAbortedJob, SLOW_SHUTDOWN_WARNING } from "../result/deploys.ts";

/**
 * Tracks job locks, and returns a function that warns of jobs interrupted by SIGTERM. Runs with other faults are
 * skipped, as those leave locks behind too.
 */
export function trackJobsInterruptedByShutdown({ recorder, nameWorker, workers, place }: Service): () => void {
  const { traffic, order, remarks } = place.scene;
  if (order.schedule.faults.some(({ name }) => name !== "worker-terminate")) return () => {};
  // Track locks separately here. Feeding the main tracker would change how long recovery is awaited, which must not
  // depend on the injected fault.
  const locks = new Activity(recorder.now);
  const takenOver: HeldLock[] = [];
  const readLocks = createLockOperationDetector();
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
      if (stop.wasKilled) remarks.warnings.grace = warning("app: interrupted job", SLOW_SHUTDOWN_WARNING);
      const left = unreleased.find((lock) => processOf(lock) === processOf(stop) && lock.untilNs >= stop.endNs);
      if (left)
        remarks.warnings.deploy ??= warning(
          "app: interrupted job",
          describeAbortedJob(stop, nameWorker(stop.worker), left.key),
        );
    }
  };
}

/**
 * For a job that ran twice, finds a shutdown of the first worker before the second execution, which probably caused the
 * duplicate.
 */
export function findShutdownBeforeDuplicate({ recorder }: Service, unit: JobRecord): Stop | undefined {
  const [first, second] = appliedEffects(unit);
  if (!first || !second) return undefined;
  // A side effect in a table does not identify its worker (0), so the later shutdown of any worker may be the cause.
  const belongsToJob = (stop: Stop) =>
    first.worker === 0 ? first.atNs <= stop.endNs : processOf(stop) === processOf(first);
  return listStops(recorder.events).find((stop) => belongsToJob(stop) && stop.startNs < second.atNs);
}
