// Describes jobs that a deployment's SIGTERM interrupted, for both real and virtual runs.

import { redactAndTruncate } from "../../core/secrets.ts";
import { formatNanoseconds } from "../../core/words.ts";
import { keyPattern } from "../../redis/commands.ts";
import { listEffects, processOf } from "../../service/record/events.ts";
import { listStops, type Stop } from "../../service/stops.ts";
import { inferLocks, type LockHold } from "../infer/locks.ts";
import type { RecordedTrial } from "../record/read-record.ts";
import type { IndexedRound } from "../record/read-round.ts";

export const SLOW_SHUTDOWN_WARNING =
  "The program, or a process that it started, did not exit within the grace period after SIGTERM, and was killed. In a deployment, this interrupts its jobs too.";

/** A process that exits this soon after SIGTERM did not drain its jobs. */
const IMMEDIATE_EXIT_THRESHOLD_NS = 10e6;

export function describeShutdown({ startNs, endNs, wasKilled }: Stop, name: string): string {
  const tookNs = endNs - startNs;
  if (wasKilled) return `${name} got SIGTERM, and was killed after its grace period of ${formatNanoseconds(tookNs)}`;
  return `${name} got SIGTERM, and ended ${tookNs < IMMEDIATE_EXIT_THRESHOLD_NS ? "at once" : `${formatNanoseconds(tookNs)} later`}`;
}

/**
 * Builds the warning for a job that SIGTERM interrupted. `key` is the job's lock, if the process still held one when it
 * exited.
 */
export function describeAbortedJob(stop: Stop, name: string, key?: string): string {
  const when = key === undefined ? "before its job had an effect" : `while it still held ${redactAndTruncate(key, 80)}`;
  const advice = stop.wasKilled
    ? "Make the job shorter, or give your deployment a longer grace period."
    : "On SIGTERM, take no new jobs, and finish the running ones before you exit.";
  return `A deploy interrupts a job: ${describeShutdown(stop, name)}, ${when}. ${advice}`;
}

/**
 * Describes the first job that SIGTERM interrupted. Tests with other faults are skipped, since those can leave locks
 * behind too.
 */
export function findAbortedJob(trials: readonly RecordedTrial[]): string | undefined {
  const leaderLocks = inferLocks(trials[0]?.events.events ?? []).filter(({ isLeaderLock }) => isLeaderLock);
  // Ignore locks that are never released even without faults. Use only the first half of the fault-free run, because
  // its own shutdown interrupts jobs.
  const { holds = [] } = trials[0]?.events ?? {};
  const kept = holds.slice(0, Math.ceil(holds.length / 2)).filter(({ release }) => !release);
  const lasting = [...leaderLocks.map(({ name }) => name), ...kept.map(({ key }) => keyPattern(key))];
  const belongsToJob = ({ key }: LockHold) => !lasting.includes(keyPattern(key));
  for (const { events: round, faults } of trials) {
    if (round.faults.some(({ name }) => name !== "worker-terminate")) continue;
    for (const stop of listStops(round.events)) {
      const fault = faults.find(({ process }) => process === processOf(stop));
      if (!fault) continue;
      const hold = round.holds.find((one) => wasLockHeldAtExit(stop, one) && belongsToJob(one));
      if (hold) return describeAbortedJob(stop, round.nameWorker(stop.worker), hold.key);
      if (wasKilledMidJob(round, stop, fault.id)) return describeAbortedJob(stop, round.nameWorker(stop.worker));
    }
  }
  return undefined;
}

/**
 * Whether a signal killed a worker in the middle of a job that has no lock. A clean exit does not count, as the worker
 * may have requeued the job.
 */
function wasKilledMidJob({ marks, workerEvents, events }: IndexedRound, stop: Stop, fault: string): boolean {
  const { inJob, heldSinceNs, keys } = marks("aimed").find(({ detail }) => detail.fault === fault)?.detail ?? {};
  const exit = workerEvents("exited").find((event) => processOf(event) === processOf(stop));
  if (!inJob || heldSinceNs === undefined || keys?.length || !exit?.detail.signal) return false;
  const later = listEffects(events).filter(({ atNs }) => atNs > heldSinceNs);
  // The job was interrupted only if all later side effects came from other processes. One from an unknown worker could
  // be this job's.
  return later.length > 0 && later.every((effect) => effect.worker > 0 && processOf(effect) !== processOf(stop));
}

const wasLockHeldAtExit = (stop: Stop, hold: LockHold): boolean =>
  processOf(hold) === processOf(stop) && !hold.release && hold.leaseEndNs > stop.endNs;
