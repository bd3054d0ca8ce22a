// Checks once whether the program works after a fault: waits for its backlog, submits new jobs (a probe), and waits for
// those. `healing.ts` decides how many such checks run, and what happens between them.

import { lacksEffect } from "../judge/guarantee.ts";
import type { Probe, RecoveryCheck } from "../judge/record.ts";
import { probePassed } from "../judge/recovery.ts";
import { assumedRedeliveryTimeoutMs, type ProgressTimeouts, waitForBacklog, waitForRemainingJobs } from "./backlog.ts";
import { canGetNewJobs, probeInactiveWorkers, submitJobsUntilRecovered } from "./probe.ts";
import { hasPendingRequests, missingJobWaitMs } from "./progress.ts";
import type { RecoveryOptions } from "./recovery-options.ts";
import { msToNs, nsToMs, type TrialTestbed } from "./trial-testbed.ts";
import { shouldWait } from "./wait-reasons.ts";

/** A trial whose fault has healed. */
export interface HealedTrial {
  testbed: TrialTestbed;
  options: RecoveryOptions;
  healedNs: number;
}

export interface RecoveryStatus {
  /** True if all jobs submitted after the fault were finished, or if no new jobs could be submitted. */
  works: boolean;
  /** Whether every worker has shown that it still takes jobs, by finishing a new one or by polling the queue. */
  areWorkersAlive: boolean;
  /** Whether recovery is complete: every worker is active again, and no job is still waiting. */
  isHealthy: boolean;
  /** The queue keys that still have entries, even if those belong to finished jobs. */
  left: string[];
}

/** The time from the start of a check until its probe. */
interface BacklogPeriod {
  sinceNs: number;
  probeNs: number;
  /** When the first job of the period finished, if any did. */
  firstJobNs: number | undefined;
  /** Whether the program had work during the period that it should have done. */
  wasWorkDue: boolean;
}

export async function checkRecovery(
  trial: HealedTrial,
  after: RecoveryCheck["after"],
  timeouts: ProgressTimeouts,
): Promise<RecoveryStatus> {
  const { testbed, options } = trial;
  const { plan, expected, recorder, activity } = testbed;
  const isFirstCheck = after === "healing";
  const sinceNs = recorder.now();
  const hadRequests = hasPendingRequests(testbed);
  const testsNewJobsFirst = shouldWait("after testing new jobs", trial);
  const shortMs = missingJobWaitMs(testbed) + expected.startupMs;

  // 1. The backlog. Only the first check waits for jobs that are older than itself.
  const backlogTimeouts = testsNewJobsFirst ? { firstMs: shortMs, laterMs: shortMs } : timeouts;
  const backlog = await waitForBacklog(testbed, isFirstCheck ? 0 : sinceNs, backlogTimeouts, options);
  const isBacklogStuck = backlog.waiting.length > 0;
  const probeNs = recorder.now();
  const period: BacklogPeriod = {
    sinceNs,
    probeNs,
    firstJobNs: activity.firstWorkNs(sinceNs),
    wasWorkDue: hadRequests || (isBacklogStuck && !testsNewJobsFirst),
  };

  // 2. The probe. A queue may drop a new job that has the name of a waiting one.
  const hasNewJobs = canGetNewJobs(testbed) && !(expected.reusesNames && isBacklogStuck);
  let probe = hasNewJobs
    ? await submitJobsUntilRecovered(testbed, {
        sinceNs,
        boundMs: timeouts.firstMs,
        excusedMs: excusedTimeMs(testbed, period) + options.usualMs,
      })
    : probeFromBacklog(period, options.usualMs);
  let works = !probe || probePassed(probe, testbed.ledger());

  // 3. The remaining jobs. With `--check`, wait in real time, because advancing the clocks expires keys that the
  // user's command may read.
  const isWorthWaiting = works && (testsNewJobsFirst || !isBacklogStuck);
  const remainingMs = testsNewJobsFirst && plan.check === undefined ? shortMs : timeouts.laterMs;
  const left = await waitForRemainingJobs(testbed, period, isWorthWaiting ? remainingMs : 0, works);
  if (isFirstCheck && works) await options.awaitLateWork?.();
  const waiting = isAllDone(testbed) ? [] : left;

  // 4. The workers that took no job, each of which may be stuck although the others did all the work.
  if (isFirstCheck && works && waiting.length === 0) {
    const alone = await probeInactiveWorkers(testbed, sinceNs, timeouts.firstMs + 2 * expected.timeoutsMs);
    works = !alone || probePassed(alone, testbed.ledger());
    if (!works) probe = alone;
  }

  recorder.mark("attempt", { after, probe, waiting, standstillMs: backlog.standstillMs });
  const allWorkersServe = works && !probe?.silentWorkers.length;
  const areAllPolling = options.interruptsJob === true && haveAllPolled(testbed, probeNs - msToNs(shortMs));
  return {
    works,
    areWorkersAlive: allWorkersServe && (hasNewJobs || areAllPolling),
    isHealthy: allWorkersServe && waiting.length === 0,
    left,
  };
}

/** The part of the time before a probe that does not count against the recovery deadline. */
function excusedTimeMs(testbed: TrialTestbed, period: BacklogPeriod): number {
  const periodMs = nsToMs(period.probeNs - period.sinceNs);
  return Math.min(backlogTimeMs(period) + assumedRedeliveryTimeoutMs(testbed), periodMs);
}

/** How long the workers spent on jobs that piled up during an outage. A worker that runs old jobs has recovered. */
function backlogTimeMs({ sinceNs, firstJobNs, probeNs, wasWorkDue }: BacklogPeriod): number {
  if (firstJobNs !== undefined) return nsToMs(probeNs - firstJobNs);
  // No job finished during the wait. That counts as recovery time only if there was work to do.
  return wasWorkDue ? 0 : nsToMs(probeNs - sinceNs);
}

/** If the producer cannot add new jobs, those that remain from its earlier batch measure the recovery. */
function probeFromBacklog({ sinceNs, probeNs, firstJobNs }: BacklogPeriod, usualMs: number): Probe | undefined {
  if (firstJobNs === undefined) return undefined;
  return {
    offeredNs: sinceNs,
    endNs: probeNs,
    resumedNs: firstJobNs,
    excusedMs: usualMs,
    silentWorkers: [],
    silentLocks: [],
  };
}

function haveAllPolled({ expected: { regularWorkers }, activity }: TrialTestbed, sinceNs: number): boolean {
  return regularWorkers.length > 0 && regularWorkers.every((worker) => activity.activeNs(worker) > sinceNs);
}

/**
 * Whether every job has produced its side effect. If so, unacknowledged entries that remain in the queue are not
 * reported as stuck jobs.
 */
function isAllDone({ ledger, load }: TrialTestbed): boolean {
  const units = ledger();
  return units.some(({ owesEffect }) => owesEffect) && !units.some(lacksEffect) && load.pending() === 0;
}
