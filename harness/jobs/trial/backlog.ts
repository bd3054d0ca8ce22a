// Waits for the jobs that a program still owes after a fault: those that piled up during it, and those of the probe.

import { SWEEPER_WAIT_MS } from "../../service/clock-jumps.ts";
import {
  areWorkersIdle,
  type JobWaitResult,
  LAST_OUTPUT_WAIT_MS,
  MISSING_JOB_WAIT_MS,
  missingJobWaitMs,
  waitForJobs,
} from "./progress.ts";
import type { RecoveryOptions } from "./recovery-options.ts";
import { createsOwnJobs, msToNs, type TrialTestbed } from "./trial-testbed.ts";
import { listStaleLocks } from "./wait-reasons.ts";

/**
 * How long to wait without progress after a fault: `firstMs` until the first job finishes, and `laterMs` between later
 * jobs.
 */
export interface ProgressTimeouts {
  firstMs: number;
  laterMs: number;
}

/**
 * Returns the extra time to wait for a redelivery timeout that Holdfast cannot observe. Returns 0 if the user set
 * `--recover-within`.
 */
export const assumedRedeliveryTimeoutMs = ({ plan, expected }: TrialTestbed): number =>
  plan.recoverWithinMs === undefined ? (expected.unseen?.timeoutMs ?? 0) : 0;

/**
 * How long to wait for an unfinished job that has vanished from Redis. With at-most-once delivery, losing it is
 * allowed, so long redelivery timeouts are not awaited.
 */
function missingJobTimeoutMs(testbed: TrialTestbed, knownMs: number): number {
  const { plan, expected } = testbed;
  if (testbed.timeControl && plan.guarantee !== "at-most-once")
    return Math.max(knownMs, Math.min(plan.recoverWithinMs ?? 0, SWEEPER_WAIT_MS));
  if (!expected.unseen || plan.guarantee === "at-most-once") return knownMs;
  return Math.max(knownMs, plan.recoverWithinMs ?? expected.unseen.timeoutMs);
}

/** Waits for the jobs that were submitted after `offeredNs`, until they are done or make no more progress. */
export async function waitForBacklog(
  testbed: TrialTestbed,
  offeredNs: number,
  limits: ProgressTimeouts,
  options: RecoveryOptions,
): Promise<JobWaitResult> {
  const { expected, clock, recorder, activity } = testbed;
  const sinceNs = recorder.now();
  const timeoutsMs = options.isTolerated ? 0 : expected.timeoutsMs;
  const end = await waitForJobs(testbed, {
    offeredNs,
    stuckMs: () =>
      Math.max(activity.workedNs() > sinceNs ? limits.laterMs : limits.firstMs, assumedRedeliveryTimeoutMs(testbed)),
    goneMs: missingJobTimeoutMs(testbed, missingJobWaitMs(testbed) + timeoutsMs + expected.startupMs),
    isOver: () => true,
  });
  // Let the jobs that were already running during the fault finish first, because only a job that starts afterwards
  // proves recovery.
  if (createsOwnJobs(testbed)) await clock.sleep((2 * expected.paceMs + LAST_OUTPUT_WAIT_MS) * clock.slowdown());
  return end;
}

/**
 * Waits for the probes' jobs and for any duplicates. Resolves with the queue keys that still have entries.
 * @param maxWaitMs 0 checks only once, for work that is known to be stuck
 */
export async function waitForRemainingJobs(
  testbed: TrialTestbed,
  { sinceNs, probeNs }: { sinceNs: number; probeNs: number },
  maxWaitMs: number,
  works: boolean,
): Promise<string[]> {
  const { expected, recorder } = testbed;
  const seesQueue = expected.queue === "polled" && !createsOwnJobs(testbed);
  const endNs = probeNs + msToNs(maxWaitMs);
  /**
   * Whether a dead worker's lock expires soon, after which its job may be redelivered. This matters only if Holdfast
   * cannot see the job in the queue.
   */
  function mayJobReturn(): boolean {
    const leaseEndsNs = listStaleLocks(testbed, sinceNs).map(({ untilNs }) => untilNs);
    if (expected.unseen?.leaseMs) leaseEndsNs.push(sinceNs + msToNs(expected.unseen.leaseMs));

    const isDue = (leaseEndNs: number) =>
      leaseEndNs + msToNs(MISSING_JOB_WAIT_MS) > recorder.now() && leaseEndNs < endNs;
    return !seesQueue && leaseEndsNs.some(isDue);
  }
  function isOver(): boolean {
    if (!works || recorder.now() > endNs) return true;
    return !mayJobReturn() && (createsOwnJobs(testbed) || areWorkersIdle(testbed, 0, expected.paceMs));
  }
  const goneMs = missingJobTimeoutMs(testbed, missingJobWaitMs(testbed));
  return (await waitForJobs(testbed, { offeredNs: probeNs, stuckMs: () => maxWaitMs, goneMs, isOver })).waiting;
}
