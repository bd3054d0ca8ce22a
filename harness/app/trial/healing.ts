// The last two parts of a trial: the program gets its time to finish older work, and then a probe.

import type { HeldLock } from "../../program/record/activity.ts";
import { keyPattern } from "../../redis/commands.ts";
import { isUndone } from "../judge/guarantee.ts";
import type { Attempt, Probe } from "../judge/record.ts";
import { isServed } from "../judge/recovery.ts";
import { canProbe, probeSilentWorkers, probeUntilServed } from "./probe.ts";
import { awaitWork, isQuiet, SETTLE_MS, UNSEEN_MS, unseenMs, type WaitEnd } from "./progress.ts";
import { findBound } from "./recovery-bound.ts";
import { isEndless, msToNs, nsToMs, type Testbed } from "./testbed.ts";

/** How long restarted workers may take to look for abandoned jobs. Celery first looks after 10 s. */
const RESTARTED_MS = 15_000;
const HOUR_MS = 3_600_000;

export interface HealingOptions {
  /** How long the first work took before the fault. */
  usualMs: number;
  /** True: the harm is only a limit, so the run does not wait for the program's timeouts to tell a lost job from a late one. */
  isTolerated?: boolean | undefined;
  /** Runs when the old processes have served the probe, before any is ended. Only virtual time can afford it. */
  awaitLateWork?: (() => Promise<void>) | undefined;
  /** Runs after the first attempt, while the old processes are still there. */
  afterFirstAttempt?: ((healedNs: number, isWell: boolean) => Promise<void>) | undefined;
}

/** How long an attempt waits while nothing moves: for the first work, and for any later work. */
interface Limits {
  firstMs: number;
  laterMs: number;
}

interface Outcome {
  /** True: the probe was served, or there was none. */
  works: boolean;
  /** True: besides, every worker is back, and no work is stuck. */
  isWell: boolean;
  /** The keys that still have entries, also of jobs that are done. */
  left: string[];
}

/**
 * Finds out whether the program recovers. Each step is an attempt in the record. Resolves with true if the old processes did well.
 *
 * 1. The old processes finish older work, and serve a probe.
 * 2. If they do not, new workers try. That tells stuck processes from stuck data.
 * 3. If jobs still wait for a time in Redis, an hour passes there. That tells stuck data from a long timeout.
 */
export async function heal(bed: Testbed, options: HealingOptions): Promise<boolean> {
  const { expected, recorder } = bed;
  const { isTolerated = false } = options;
  const healedNs = recorder.now();
  const mayJobsWait = expected.locks === "none" || listLeftBehind(bed, healedNs).length > 0;
  const bound = findBound(bed, mayJobsWait && !isTolerated);
  recorder.mark("healing", { healedNs, ...bound, longTimeoutMs: expected.longTimeoutMs });

  bed.show("waiting for recovery");
  const limits = { firstMs: bound.boundMs, laterMs: findBound(bed, !isTolerated).boundMs };
  const first = await attempt(bed, "healing", limits, options);
  await options.afterFirstAttempt?.(healedNs, first.isWell);

  let last = first;
  if (!first.isWell) {
    bed.show("stuck: trying new workers");
    await bed.restartWorkers();
    // The stuck processes may have left locks.
    const hasLeftLocks = !first.works && listLeftBehind(bed, recorder.now()).length > 0;
    last = await attempt(bed, "new workers", limitNewWorkers(bed, hasLeftLocks && !isTolerated), options);
  }
  const isDone = last.works && last.left.length === 0;
  if (isDone || isTolerated || !(await letAnHourPass(bed, last.left))) return first.isWell;
  await attempt(bed, "an hour", limitNewWorkers(bed, false), options);
  return false;
}

/** The locks of jobs that nobody has touched since then. */
function listLeftBehind(bed: Testbed, sinceNs: number): HeldLock[] {
  const isOfLeader = (lock: HeldLock) => bed.expected.locks === "leader" && bed.isRunning(lock);
  return bed.activity.heldLocks().filter((lock) => lock.renewedNs <= sinceNs && !isOfLeader(lock));
}

function limitNewWorkers({ expected, clock }: Testbed, waitsForTimeouts: boolean): Limits {
  const soonMs = (RESTARTED_MS + 2 * expected.paceMs) * clock.slowdown() + expected.startupMs;
  const limitMs = soonMs + (waitsForTimeouts ? expected.timeoutsMs : 0);
  return { firstMs: limitMs, laterMs: limitMs };
}

/** Some queues wait for an hour until they give the job of a dead worker to another. Resolves with false if nothing in Redis waits for a time. */
async function letAnHourPass(bed: Testbed, left: readonly string[]): Promise<boolean> {
  const { expected, recorder, activity, stored } = bed;
  if (expected.queue === "hidden") return false;
  const nowNs = recorder.now();
  const endsWithinHour = ({ untilNs }: HeldLock) => untilNs > nowNs && untilNs < nowNs + msToNs(HOUR_MS);
  const abandoned = activity.heldLocks().filter((lock) => endsWithinHour(lock) && !bed.isRunning(lock));
  const sets = await stored.keptUntilLater(left).catch(() => []);
  const kept = [...sets, ...new Set(abandoned.map(({ key }) => keyPattern(key)))];
  if (kept.length === 0) return false;
  bed.show("letting an hour pass in Redis");
  recorder.mark("hour-passed", { kept });
  await bed.restartWorkers(() => stored.letAnHourPass(sets));
  return true;
}

/** One look at whether the program works: older work, a probe, and the work that is left after it. */
async function attempt(
  bed: Testbed,
  after: Attempt["after"],
  limits: Limits,
  options: HealingOptions,
): Promise<Outcome> {
  const { expected, recorder, activity } = bed;
  const sinceNs = recorder.now();
  // Without an open request, a service has nothing by which to show that it is back.
  const hadRequests = bed.load.isClient() && bed.load.pending() > 0;
  // The old processes have had their time for the jobs that the ledger still misses.
  const older = await awaitOlderWork(bed, after === "healing" ? 0 : sinceNs, limits, options);
  const probeNs = recorder.now();
  const firstJobNs = activity.firstWorkNs(sinceNs);
  const hadWorkWaiting = older.waiting.length > 0;

  let probe: Probe | undefined;
  if (canProbe(bed) && !(expected.reusesNames && hadWorkWaiting)) {
    const backlogMs = backlogTimeMs({
      sinceNs,
      firstJobNs,
      probeNs,
      hadWorkWaiting: hadWorkWaiting || hadRequests,
    });
    const timeoutMs = Math.min(nsToMs(probeNs - sinceNs), unseenTimeoutMs(bed));
    const excusedMs = Math.min(backlogMs + timeoutMs, nsToMs(probeNs - sinceNs)) + options.usualMs;
    probe = await probeUntilServed(bed, { sinceNs, boundMs: limits.firstMs, excusedMs });
  } else if (firstJobNs !== undefined) {
    // Without fresh work, the rest of the batch is the probe.
    const silent = { silentWorkers: [], silentLocks: [] };
    probe = { offeredNs: sinceNs, endNs: probeNs, resumedNs: firstJobNs, excusedMs: options.usualMs, ...silent };
  }
  let works = !probe || isServed(probe, bed.ledger());

  const left = await awaitLastWork(bed, { sinceNs, probeNs }, works && !hadWorkWaiting ? limits.laterMs : 0, works);
  if (after === "healing" && works) await options.awaitLateWork?.();
  const waiting = isAllDone(bed) ? [] : left;
  if (after === "healing" && works && waiting.length === 0) {
    const alone = await probeSilentWorkers(bed, sinceNs, limits.firstMs + 2 * expected.timeoutsMs);
    works = !alone || isServed(alone, bed.ledger());
    if (!works) probe = alone;
  }
  recorder.mark("attempt", { after, probe, waiting, standstillMs: older.standstillMs });
  return { works, isWell: works && !probe?.silentWorkers.length && waiting.length === 0, left };
}

/** How long a job may wait for a timeout that the run does not see. The user's bound leaves no time for that. */
const unseenTimeoutMs = ({ plan, expected }: Testbed): number =>
  plan.recoverWithinMs === undefined ? (expected.unseen?.timeoutMs ?? 0) : 0;

/** How long a job of which there is no trace may take. If the guarantee allows its loss, no unseen timeout is awaited. */
function limitGoneMs(bed: Testbed, knownMs: number): number {
  const { plan, expected } = bed;
  if (expected.claimedRows && plan.guarantee !== "at-most-once") return Number.POSITIVE_INFINITY;
  if (!expected.unseen || plan.guarantee === "at-most-once") return knownMs;
  return Math.max(knownMs, plan.recoverWithinMs ?? expected.unseen.timeoutMs);
}

async function awaitOlderWork(
  bed: Testbed,
  offeredNs: number,
  limits: Limits,
  options: HealingOptions,
): Promise<WaitEnd> {
  const { expected, clock, recorder, activity } = bed;
  const sinceNs = recorder.now();
  const timeoutsMs = options.isTolerated ? 0 : expected.timeoutsMs;
  const end = await awaitWork(bed, {
    offeredNs,
    stuckMs: () => Math.max(activity.workedNs() > sinceNs ? limits.laterMs : limits.firstMs, unseenTimeoutMs(bed)),
    goneMs: limitGoneMs(bed, unseenMs(bed) + timeoutsMs + expected.startupMs),
    isOver: () => true,
  });
  // What began before the healing proves nothing.
  if (isEndless(bed)) await clock.sleep((2 * expected.paceMs + SETTLE_MS) * clock.slowdown());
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
 * @param patienceMs 0: work is stuck anyway, so there is only one look
 */
async function awaitLastWork(
  bed: Testbed,
  { sinceNs, probeNs }: { sinceNs: number; probeNs: number },
  patienceMs: number,
  works: boolean,
): Promise<string[]> {
  const { expected, recorder } = bed;
  const seesQueue = expected.queue === "polled" && !isEndless(bed);
  const endNs = probeNs + msToNs(patienceMs);
  /** If the run cannot see the queue, the job of a lock that nobody has released may come again when the lease is over. */
  function mayJobReturn(): boolean {
    const leaseEndsNs = listLeftBehind(bed, sinceNs).map(({ untilNs }) => untilNs);
    if (expected.unseen?.leaseMs) leaseEndsNs.push(sinceNs + msToNs(expected.unseen.leaseMs));
    if (expected.claimedRows?.repeatMs) leaseEndsNs.push(sinceNs + msToNs(expected.claimedRows.repeatMs));
    const isDue = (leaseEndNs: number) => leaseEndNs + msToNs(UNSEEN_MS) > recorder.now() && leaseEndNs < endNs;
    return !seesQueue && leaseEndsNs.some(isDue);
  }
  function isOver(): boolean {
    if (!works || recorder.now() > endNs) return true;
    return !mayJobReturn() && (isEndless(bed) || isQuiet(bed, 0, expected.paceMs));
  }
  const goneMs = limitGoneMs(bed, unseenMs(bed));
  return (await awaitWork(bed, { offeredNs: probeNs, stuckMs: () => patienceMs, goneMs, isOver })).waiting;
}

/** A job that is done, and not acknowledged, is no stuck work. */
function isAllDone({ ledger, load }: Testbed): boolean {
  const units = ledger();
  return units.some(({ owesEffect }) => owesEffect) && !units.some(isUndone) && load.pending() === 0;
}
