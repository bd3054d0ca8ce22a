// The last two parts of a trial: the program gets its time to finish older work, and then a probe.

import { SWEEPER_WAIT_MS } from "../../program/clock-jumps.ts";
import type { HeldLock } from "../../program/record/activity.ts";
import { keyPattern } from "../../redis/commands.ts";
import { isUndone } from "../judge/guarantee.ts";
import type { Attempt, Probe } from "../judge/record.ts";
import { isServed } from "../judge/recovery.ts";
import { waitForLateJobs } from "./late-jobs.ts";
import { canProbe, probeSilentWorkers, probeUntilServed } from "./probe.ts";
import { awaitWork, isQuiet, SETTLE_MS, UNTRACED_JOB_WAIT_MS, untracedJobWaitMs, type WaitEnd } from "./progress.ts";
import { findRecoveryBound } from "./recovery-bound.ts";
import { findsOwnWork, msToNs, nsToMs, type Testbed } from "./testbed.ts";

/** How long restarted workers may take to look for abandoned jobs. Celery first looks after 10 s. */
const NEW_WORKER_WAIT_MS = 15_000;
const HOUR_MS = 3_600_000;

export interface HealingOptions {
  /** How long the first work took before the fault. */
  usualMs: number;
  /** True if failures of this trial are tolerated, so it need not wait to tell a lost job from a late one. */
  isTolerated?: boolean | undefined;
  /** Whether the fault was aimed at a running job, whose claim may then stay until it times out. */
  interruptsJob?: boolean | undefined;
  /** Whether a lost job would not fail this trial. */
  allowsLoss?: boolean | undefined;
  /** Runs when the old processes have served the probe, before any is ended. Only virtual time can afford it. */
  awaitLateWork?: (() => Promise<void>) | undefined;
  /** Runs after the first attempt, while the old processes are still there. */
  afterFirstAttempt?: ((healedNs: number, isHealthy: boolean) => Promise<void>) | undefined;
}

/** Timeouts without progress: until the first job is done, and between later jobs. */
interface Limits {
  firstMs: number;
  laterMs: number;
}

interface Outcome {
  /** True if the probe was served, or there was none. */
  works: boolean;
  /** Whether every worker has shown that it takes jobs, by serving a probe or by polling. */
  areWorkersAlive: boolean;
  /** Whether the probe reached every worker, and no job is waiting. */
  isHealthy: boolean;
  /** The keys that still have entries, also of jobs that are done. */
  left: string[];
}

/**
 * Finds out whether the program recovers. Each step is an attempt in the record. Resolves with true if the old processes did well.
 *
 * 1. The old processes finish older work, and serve a probe.
 * 2. If they do not, new workers try. That tells stuck processes from stuck data.
 * 3. If jobs are still missing, time moves forward. That tells lost jobs and stuck data from a long timeout.
 */
export async function heal(testbed: Testbed, options: HealingOptions): Promise<boolean> {
  const { plan, expected, recorder, timeControl } = testbed;
  const { isTolerated = false } = options;
  const healedNs = recorder.now();
  const mayJobsWait = expected.locks === "none" || listLeftBehind(testbed, healedNs).length > 0;
  const bound = findRecoveryBound(testbed, mayJobsWait && !isTolerated);
  const mayHoldRow = options.interruptsJob === true && expected.claimsRows === true;
  // In an ordered queue, a claimed row blocks later jobs until it times out.
  if (mayHoldRow && plan.recoverWithinMs === undefined) bound.boundMs += SWEEPER_WAIT_MS;
  recorder.mark("healing", { healedNs, ...bound });

  testbed.show("waiting for recovery");
  const limits = { firstMs: bound.boundMs, laterMs: findRecoveryBound(testbed, !isTolerated).boundMs };
  const first = await attempt(testbed, "healing", limits, options);
  await options.afterFirstAttempt?.(healedNs, first.isHealthy);

  let last = first;
  // Without a deadline, an older job that still waits does not show that the workers are stuck.
  const mayOnlyBeLate = timeControl && plan.recoverWithinMs === undefined && first.areWorkersAlive && !isTolerated;
  if (!first.isHealthy && !mayOnlyBeLate) {
    testbed.show("stuck: trying new workers");
    await testbed.restartWorkers();
    // The stuck processes may have left locks.
    const hasLeftLocks = !first.works && listLeftBehind(testbed, recorder.now()).length > 0;
    last = await attempt(testbed, "new workers", limitNewWorkers(testbed, hasLeftLocks && !isTolerated), options);
  }
  const isDone = last.works && last.left.length === 0;
  if (timeControl && !isTolerated) {
    const hasHiddenClaim = mayHoldRow || (expected.queue !== "polled" && listLeftBehind(testbed, healedNs).length > 0);
    const mayRepeat = hasHiddenClaim && plan.effects !== undefined && plan.guarantee !== "at-least-once";
    if (isDone && !mayRepeat && (options.allowsLoss || !testbed.ledger().some(isUndone))) return first.isHealthy;
    await waitForLateJobs(testbed, timeControl, {
      healedNs,
      mayRepeat,
      isBlocked: !last.works,
      ageRedisData: () => letAnHourPass(testbed, last.left),
    });
    if (!last.isHealthy) await attempt(testbed, "a longer wait", limitNewWorkers(testbed, false), options);
    return false;
  }
  if (isDone || isTolerated || !(await letAnHourPass(testbed, last.left))) return first.isHealthy;
  await attempt(testbed, "an hour", limitNewWorkers(testbed, false), options);
  return false;
}

/** The job locks that nobody has touched since then. */
function listLeftBehind(testbed: Testbed, sinceNs: number): HeldLock[] {
  const belongsToLeader = (lock: HeldLock) => testbed.expected.locks === "leader" && testbed.isRunning(lock);
  return testbed.activity.heldLocks().filter((lock) => lock.renewedNs <= sinceNs && !belongsToLeader(lock));
}

function limitNewWorkers({ expected, clock }: Testbed, waitsForTimeouts: boolean): Limits {
  const soonMs = (NEW_WORKER_WAIT_MS + 2 * expected.paceMs) * clock.slowdown() + expected.startupMs;
  const limitMs = soonMs + (waitsForTimeouts ? expected.timeoutsMs : 0);
  return { firstMs: limitMs, laterMs: limitMs };
}

/** Some queues wait for an hour until they give the job of a dead worker to another. Resolves with false if nothing in Redis waits for a time. */
async function letAnHourPass(testbed: Testbed, left: readonly string[]): Promise<boolean> {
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

/** One recovery attempt: wait for older jobs, submit a probe, and wait for the remaining jobs. */
async function attempt(
  testbed: Testbed,
  after: Attempt["after"],
  limits: Limits,
  options: HealingOptions,
): Promise<Outcome> {
  const { expected, recorder, activity } = testbed;
  const sinceNs = recorder.now();
  // A service can show recovery before the probe only if it has pending requests.
  const hadRequests = testbed.load.isClient() && testbed.load.pending() > 0;
  // If time can move forward later, a job that waits for a timeout must neither delay the probe nor count as recovery time.
  const defersLateJobs =
    testbed.timeControl !== undefined &&
    !options.isTolerated &&
    testbed.plan.recoverWithinMs === undefined &&
    !hadRequests &&
    !expected.reusesNames &&
    canProbe(testbed);
  const shortMs = untracedJobWaitMs(testbed) + expected.startupMs;
  // Only the first attempt waits for the jobs that were offered before it.
  const older = await awaitOlderWork(
    testbed,
    after === "healing" ? 0 : sinceNs,
    defersLateJobs ? { firstMs: shortMs, laterMs: shortMs } : limits,
    options,
  );
  const probeNs = recorder.now();
  const firstJobNs = activity.firstWorkNs(sinceNs);
  const hadWorkWaiting = older.waiting.length > 0;

  let probe: Probe | undefined;
  const hasNewJobs = canProbe(testbed) && !(expected.reusesNames && hadWorkWaiting);
  if (hasNewJobs) {
    const backlogMs = backlogTimeMs({
      sinceNs,
      firstJobNs,
      probeNs,
      hadWorkWaiting: (hadWorkWaiting && !defersLateJobs) || hadRequests,
    });
    const timeoutMs = Math.min(nsToMs(probeNs - sinceNs), unseenTimeoutMs(testbed));
    const excusedMs = Math.min(backlogMs + timeoutMs, nsToMs(probeNs - sinceNs)) + options.usualMs;
    probe = await probeUntilServed(testbed, { sinceNs, boundMs: limits.firstMs, excusedMs });
  } else if (firstJobNs !== undefined) {
    // If no new jobs can be added, the batch's remaining jobs serve as the probe.
    const silent = { silentWorkers: [], silentLocks: [] };
    probe = { offeredNs: sinceNs, endNs: probeNs, resumedNs: firstJobNs, excusedMs: options.usualMs, ...silent };
  }
  let works = !probe || isServed(probe, testbed.ledger());

  // A jump lets keys expire on which --check may rely, so such a run first waits in real time.
  const lastWaitMs = defersLateJobs && testbed.plan.check === undefined ? shortMs : limits.laterMs;
  const left = await awaitLastWork(
    testbed,
    { sinceNs, probeNs },
    works && (defersLateJobs || !hadWorkWaiting) ? lastWaitMs : 0,
    works,
  );
  if (after === "healing" && works) await options.awaitLateWork?.();
  const waiting = isAllDone(testbed) ? [] : left;
  if (after === "healing" && works && waiting.length === 0) {
    const alone = await probeSilentWorkers(testbed, sinceNs, limits.firstMs + 2 * expected.timeoutsMs);
    works = !alone || isServed(alone, testbed.ledger());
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

/** Extra waiting time for queue timeouts that the run cannot see. It is 0 with `--recover-within`. */
const unseenTimeoutMs = ({ plan, expected }: Testbed): number =>
  plan.recoverWithinMs === undefined ? (expected.unseen?.timeoutMs ?? 0) : 0;

/** How long a job of which there is no trace may take. If the guarantee allows its loss, no unseen timeout is awaited. */
function limitGoneMs(testbed: Testbed, knownMs: number): number {
  const { plan, expected } = testbed;
  if (testbed.timeControl && plan.guarantee !== "at-most-once")
    return Math.max(knownMs, Math.min(plan.recoverWithinMs ?? 0, SWEEPER_WAIT_MS));
  if (!expected.unseen || plan.guarantee === "at-most-once") return knownMs;
  return Math.max(knownMs, plan.recoverWithinMs ?? expected.unseen.timeoutMs);
}

async function awaitOlderWork(
  testbed: Testbed,
  offeredNs: number,
  limits: Limits,
  options: HealingOptions,
): Promise<WaitEnd> {
  const { expected, clock, recorder, activity } = testbed;
  const sinceNs = recorder.now();
  const timeoutsMs = options.isTolerated ? 0 : expected.timeoutsMs;
  const end = await awaitWork(testbed, {
    offeredNs,
    stuckMs: () => Math.max(activity.workedNs() > sinceNs ? limits.laterMs : limits.firstMs, unseenTimeoutMs(testbed)),
    goneMs: limitGoneMs(testbed, untracedJobWaitMs(testbed) + timeoutsMs + expected.startupMs),
    isOver: () => true,
  });
  // Let jobs that started before the fault ended finish, since they do not prove recovery.
  if (findsOwnWork(testbed)) await clock.sleep((2 * expected.paceMs + SETTLE_MS) * clock.slowdown());
  return end;
}

interface Backlog {
  sinceNs: number;
  firstJobNs: number | undefined;
  probeNs: number;
  hadWorkWaiting: boolean;
}

/**
 * Time spent on the backlog does not count as recovery time.
 * Example: Redis is back at 0 s, and old jobs run from 2 s until the probe at 9 s. Returns 7,000.
 */
function backlogTimeMs({ sinceNs, firstJobNs, probeNs, hadWorkWaiting }: Backlog): number {
  if (firstJobNs !== undefined) return nsToMs(probeNs - firstJobNs);
  // No job was done. That is the program's fault only if it had work to do.
  return hadWorkWaiting ? 0 : nsToMs(probeNs - sinceNs);
}

/**
 * Waits for the jobs of the probes, and for repeats. Resolves with the keys that still have entries.
 * @param maxWaitMs 0: work is stuck anyway, so there is only one look
 */
async function awaitLastWork(
  testbed: Testbed,
  { sinceNs, probeNs }: { sinceNs: number; probeNs: number },
  maxWaitMs: number,
  works: boolean,
): Promise<string[]> {
  const { expected, recorder } = testbed;
  const seesQueue = expected.queue === "polled" && !findsOwnWork(testbed);
  const endNs = probeNs + msToNs(maxWaitMs);
  /** If the run cannot see the queue, the job of a lock that nobody has released may come again when the lease is over. */
  function mayJobReturn(): boolean {
    const leaseEndsNs = listLeftBehind(testbed, sinceNs).map(({ untilNs }) => untilNs);
    if (expected.unseen?.leaseMs) leaseEndsNs.push(sinceNs + msToNs(expected.unseen.leaseMs));

    const isDue = (leaseEndNs: number) =>
      leaseEndNs + msToNs(UNTRACED_JOB_WAIT_MS) > recorder.now() && leaseEndNs < endNs;
    return !seesQueue && leaseEndsNs.some(isDue);
  }
  function isOver(): boolean {
    if (!works || recorder.now() > endNs) return true;
    return !mayJobReturn() && (findsOwnWork(testbed) || isQuiet(testbed, 0, expected.paceMs));
  }
  const goneMs = limitGoneMs(testbed, untracedJobWaitMs(testbed));
  return (await awaitWork(testbed, { offeredNs: probeNs, stuckMs: () => maxWaitMs, goneMs, isOver })).waiting;
}

/** Whether every job has had its effect. An unacknowledged entry then does not count as stuck. */
function isAllDone({ ledger, load }: Testbed): boolean {
  const units = ledger();
  return units.some(({ owesEffect }) => owesEffect) && !units.some(isUndone) && load.pending() === 0;
}
