// Checks recovery after a fault: the program gets time to finish its backlog, and must then complete newly submitted
// jobs (a probe).

import { keyPattern } from "../../redis/commands.ts";
import { SWEEPER_WAIT_MS } from "../../service/clock-jumps.ts";
import type { HeldLock } from "../../service/record/activity.ts";
import { lacksEffect } from "../judge/guarantee.ts";
import type { Probe, RecoveryCheck } from "../judge/record.ts";
import { probePassed } from "../judge/recovery.ts";
import { waitForLateJobs } from "./late-jobs.ts";
import { canGetNewJobs, probeInactiveWorkers, submitJobsUntilRecovered } from "./probe.ts";
import {
  areWorkersIdle,
  type JobWaitResult,
  LAST_OUTPUT_WAIT_MS,
  MISSING_JOB_WAIT_MS,
  missingJobWaitMs,
  waitForJobs,
} from "./progress.ts";
import { findRecoveryBound } from "./recovery-bound.ts";
import { createsOwnJobs, msToNs, nsToMs, type TrialTestbed } from "./testbed.ts";

/** How long restarted workers may take to look for abandoned jobs. Celery first looks after 10 s. */
const RESTARTED_WORKER_WAIT_MS = 15_000;
const HOUR_MS = 3_600_000;

export interface RecoveryOptions {
  /** How long the first job took before the fault. */
  usualMs: number;
  /**
   * True if failures under this fault do not fail the run, so there is no need to wait long enough to tell a lost job
   * from a late one.
   */
  isTolerated?: boolean | undefined;
  /** Whether the fault interrupts a running job, which may then stay locked or claimed until a queue timeout. */
  interruptsJob?: boolean | undefined;
  /** Whether losing a job is acceptable under this fault, as with at-most-once delivery. */
  allowsLoss?: boolean | undefined;
  /**
   * Waits for delayed jobs once new jobs succeed again, before any worker is restarted. Only simulated runs can afford
   * that wait.
   */
  awaitLateWork?: (() => Promise<void>) | undefined;
  /** Called after the first recovery check, while the original processes are still running. */
  afterFirstAttempt?: ((healedNs: number, isHealthy: boolean) => Promise<void>) | undefined;
}

/**
 * How long to wait without progress after a fault: `firstMs` until the first job finishes, and `laterMs` between later
 * jobs.
 */
interface ProgressTimeouts {
  firstMs: number;
  laterMs: number;
}

interface RecoveryStatus {
  /** True if all jobs submitted after the fault were finished, or if no new jobs could be submitted. */
  works: boolean;
  /** Whether every worker has shown that it still takes jobs, by finishing a new one or by polling the queue. */
  areWorkersAlive: boolean;
  /** Whether recovery is complete: every worker is active again, and no job is still waiting. */
  isHealthy: boolean;
  /** The queue keys that still have entries, even if those belong to finished jobs. */
  left: string[];
}

/**
 * Checks whether the program recovers. Resolves with true if the original processes did.
 * 1. The original processes must finish older jobs, and then a probe.
 * 2. If they fail, restarted workers try. That distinguishes stuck processes from stuck data.
 * 3. If jobs are still missing, time is advanced. That distinguishes lost jobs from a long timeout.
 */
export async function testRecovery(testbed: TrialTestbed, options: RecoveryOptions): Promise<boolean> {
  const { plan, expected, recorder, timeControl } = testbed;
  const { isTolerated = false } = options;
  const healedNs = recorder.now();
  const mayJobsWait = expected.locks === "none" || listStaleLocks(testbed, healedNs).length > 0;
  const bound = findRecoveryBound(testbed, mayJobsWait && !isTolerated);
  const mayHoldRow = options.interruptsJob === true && expected.claimsRows === true;
  // Extend the deadline, because in an ordered queue, a row that a dead worker claimed blocks later jobs until it times
  // out.
  if (mayHoldRow && plan.recoverWithinMs === undefined) bound.boundMs += SWEEPER_WAIT_MS;
  recorder.mark("healing", { healedNs, ...bound });

  testbed.show("waiting for recovery");
  const limits = { firstMs: bound.boundMs, laterMs: findRecoveryBound(testbed, !isTolerated).boundMs };
  const first = await checkRecovery(testbed, "healing", limits, options);
  await options.afterFirstAttempt?.(healedNs, first.isHealthy);

  let last = first;
  // Do not restart the workers just because an old job is still queued. Unless the user set a deadline
  // (`--recover-within`), it may be waiting for a long timeout.
  const mayOnlyBeLate = timeControl && plan.recoverWithinMs === undefined && first.areWorkersAlive && !isTolerated;
  if (!first.isHealthy && !mayOnlyBeLate) {
    testbed.show("stuck: trying new workers");
    await testbed.restartWorkers();
    // If the stuck processes left locks behind, the new workers get time for those to expire.
    const hasLeftLocks = !first.works && listStaleLocks(testbed, recorder.now()).length > 0;
    last = await checkRecovery(
      testbed,
      "new workers",
      newWorkerTimeouts(testbed, hasLeftLocks && !isTolerated),
      options,
    );
  }
  const isDone = last.works && last.left.length === 0;
  if (timeControl && !isTolerated) {
    const hasHiddenClaim = mayHoldRow || (expected.queue !== "polled" && listStaleLocks(testbed, healedNs).length > 0);
    const mayRepeat = hasHiddenClaim && plan.effects !== undefined && plan.guarantee !== "at-least-once";
    if (isDone && !mayRepeat && (options.allowsLoss || !testbed.ledger().some(lacksEffect))) return first.isHealthy;
    await waitForLateJobs(testbed, timeControl, {
      healedNs,
      mayRepeat,
      isBlocked: !last.works,
      ageRedisData: () => ageRedisDataByOneHour(testbed, last.left),
    });
    if (!last.isHealthy) await checkRecovery(testbed, "a longer wait", newWorkerTimeouts(testbed, false), options);
    return false;
  }
  if (isDone || isTolerated || !(await ageRedisDataByOneHour(testbed, last.left))) return first.isHealthy;
  await checkRecovery(testbed, "an hour", newWorkerTimeouts(testbed, false), options);
  return false;
}

/** Lists the job locks that are still held, but have not been renewed since `sinceNs`. */
function listStaleLocks(testbed: TrialTestbed, sinceNs: number): HeldLock[] {
  const belongsToLeader = (lock: HeldLock) => testbed.expected.locks === "leader" && testbed.isRunning(lock);
  return testbed.activity.heldLocks().filter((lock) => lock.renewedNs <= sinceNs && !belongsToLeader(lock));
}

function newWorkerTimeouts({ expected, clock }: TrialTestbed, waitsForTimeouts: boolean): ProgressTimeouts {
  const soonMs = (RESTARTED_WORKER_WAIT_MS + 2 * expected.paceMs) * clock.slowdown() + expected.startupMs;
  const limitMs = soonMs + (waitsForTimeouts ? expected.timeoutsMs : 0);
  return { firstMs: limitMs, laterMs: limitMs };
}

/**
 * Ages Redis's data by an hour, because some queues wait that long to redeliver a dead worker's job. Resolves with
 * false if no job is waiting for a timeout.
 */
async function ageRedisDataByOneHour(testbed: TrialTestbed, left: readonly string[]): Promise<boolean> {
  const { expected, recorder, activity, stored } = testbed;
  if (expected.queue === "hidden") return false;
  const nowNs = recorder.now();
  const endsWithinHour = ({ untilNs }: HeldLock) => untilNs > nowNs && untilNs < nowNs + msToNs(HOUR_MS);
  const abandoned = activity.heldLocks().filter((lock) => endsWithinHour(lock) && !testbed.isRunning(lock));
  const sets = await stored.keptUntilLater(left).catch(() => []);
  const kept = [...sets, ...new Set(abandoned.map(({ key }) => keyPattern(key)))];
  if (kept.length === 0) return false;
  testbed.show("letting an hour pass in Redis");
  recorder.mark("hour-passed", { kept });
  await testbed.restartWorkers(() => stored.letAnHourPass(sets));
  return true;
}

/**
 * Checks once whether the program works after a fault: waits for its backlog, submits new jobs, and waits for those.
 */
async function checkRecovery(
  testbed: TrialTestbed,
  after: RecoveryCheck["after"],
  limits: ProgressTimeouts,
  options: RecoveryOptions,
): Promise<RecoveryStatus> {
  const { expected, recorder, activity } = testbed;
  const sinceNs = recorder.now();
  // Note whether HTTP requests are still pending. If so, the time until they are answered counts as recovery time.
  const hadRequests = testbed.load.isClient() && testbed.load.pending() > 0;
  // If the clocks can be advanced later, do not wait now for jobs that are held by a queue timeout. That wait would
  // inflate the measured recovery time.
  const defersLateJobs =
    testbed.timeControl !== undefined &&
    !options.isTolerated &&
    testbed.plan.recoverWithinMs === undefined &&
    !hadRequests &&
    !expected.reusesNames &&
    canGetNewJobs(testbed);
  const shortMs = missingJobWaitMs(testbed) + expected.startupMs;
  // Wait for the backlog. Jobs from before this check are awaited only the first time, and not again after a worker
  // restart.
  const older = await waitForBacklog(
    testbed,
    after === "healing" ? 0 : sinceNs,
    defersLateJobs ? { firstMs: shortMs, laterMs: shortMs } : limits,
    options,
  );
  const probeNs = recorder.now();
  const firstJobNs = activity.firstWorkNs(sinceNs);
  const hadWorkWaiting = older.waiting.length > 0;

  let probe: Probe | undefined;
  const hasNewJobs = canGetNewJobs(testbed) && !(expected.reusesNames && hadWorkWaiting);
  if (hasNewJobs) {
    const backlogMs = backlogTimeMs({
      sinceNs,
      firstJobNs,
      probeNs,
      hadWorkWaiting: (hadWorkWaiting && !defersLateJobs) || hadRequests,
    });
    const timeoutMs = Math.min(nsToMs(probeNs - sinceNs), assumedRedeliveryTimeoutMs(testbed));
    const excusedMs = Math.min(backlogMs + timeoutMs, nsToMs(probeNs - sinceNs)) + options.usualMs;
    probe = await submitJobsUntilRecovered(testbed, { sinceNs, boundMs: limits.firstMs, excusedMs });
  } else if (firstJobNs !== undefined) {
    // If the producer cannot add new jobs, measure recovery by the jobs that remain from its earlier batch.
    const silent = { silentWorkers: [], silentLocks: [] };
    probe = { offeredNs: sinceNs, endNs: probeNs, resumedNs: firstJobNs, excusedMs: options.usualMs, ...silent };
  }
  let works = !probe || probePassed(probe, testbed.ledger());

  // If the user has a `--check` command, wait in real time instead of advancing the clocks early, because a clock jump
  // expires keys that the check may read.
  const lastWaitMs = defersLateJobs && testbed.plan.check === undefined ? shortMs : limits.laterMs;
  const left = await waitForRemainingJobs(
    testbed,
    { sinceNs, probeNs },
    works && (defersLateJobs || !hadWorkWaiting) ? lastWaitMs : 0,
    works,
  );
  if (after === "healing" && works) await options.awaitLateWork?.();
  const waiting = isAllDone(testbed) ? [] : left;
  if (after === "healing" && works && waiting.length === 0) {
    const alone = await probeInactiveWorkers(testbed, sinceNs, limits.firstMs + 2 * expected.timeoutsMs);
    works = !alone || probePassed(alone, testbed.ledger());
    if (!works) probe = alone;
  }
  recorder.mark("attempt", { after, probe, waiting, standstillMs: older.standstillMs });
  const allWorkersServe = works && !probe?.silentWorkers.length;
  const isPolling = (worker: number) => activity.activeNs(worker) > probeNs - msToNs(shortMs);
  const areAllPolling =
    options.interruptsJob === true && expected.regularWorkers.length > 0 && expected.regularWorkers.every(isPolling);
  return {
    works,
    areWorkersAlive: allWorkersServe && (hasNewJobs || areAllPolling),
    isHealthy: allWorkersServe && waiting.length === 0,
    left,
  };
}

/**
 * Returns the extra time to wait for a redelivery timeout that Holdfast cannot observe. Returns 0 if the user set
 * `--recover-within`.
 */
const assumedRedeliveryTimeoutMs = ({ plan, expected }: TrialTestbed): number =>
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

async function waitForBacklog(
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

interface BacklogTimes {
  sinceNs: number;
  firstJobNs: number | undefined;
  probeNs: number;
  hadWorkWaiting: boolean;
}

/**
 * Returns how long the workers spent on jobs that piled up during an outage.
 * That time does not count against the recovery timeout, because a worker that runs old jobs has already recovered.
 */
function backlogTimeMs({ sinceNs, firstJobNs, probeNs, hadWorkWaiting }: BacklogTimes): number {
  if (firstJobNs !== undefined) return nsToMs(probeNs - firstJobNs);
  // No job finished during the wait. Count the wait as recovery time only if jobs were waiting.
  return hadWorkWaiting ? 0 : nsToMs(probeNs - sinceNs);
}

/**
 * Waits for the probes' jobs and for any duplicates. Resolves with the queue keys that still have entries.
 * @param maxWaitMs 0 checks only once, for work that is known to be stuck
 */
async function waitForRemainingJobs(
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

/**
 * Whether every job has produced its side effect. If so, unacknowledged entries that remain in the queue are not
 * reported as stuck jobs.
 */
function isAllDone({ ledger, load }: TrialTestbed): boolean {
  const units = ledger();
  return units.some(({ owesEffect }) => owesEffect) && !units.some(lacksEffect) && load.pending() === 0;
}
