// A probe is a set of new jobs submitted after a fault. It succeeds if all of them are accepted and done.

import { waitUntil } from "../../service/clock.ts";
import { listRoles, servesHttp } from "../../service/plan.ts";
import type { Tick, Ticker } from "../../service/ticker.ts";
import { lacksEffect } from "../judge/guarantee.ts";
import type { Probe } from "../judge/record.ts";
import { probePassed } from "../judge/recovery.ts";
import { missingJobWaitMs, waitForJobs } from "./progress.ts";
import { createsOwnJobs, msToNs, nsToMs, type TrialTestbed } from "./trial-testbed.ts";

export const canGetNewJobs = (testbed: TrialTestbed): boolean => createsOwnJobs(testbed) || testbed.load.canAdd();

interface RecoveryDeadline {
  /** When the recovery period began. Each worker must show activity after this time. */
  sinceNs: number;
  boundMs: number;
  /** Time that does not count as recovery time, such as work on the backlog. */
  excusedMs: number;
}

async function submitRecoveryCheckJobs(
  testbed: TrialTestbed,
  jobs: number,
  sinceNs: number,
  leftMs: number,
): Promise<Omit<Probe, "excusedMs">> {
  const { plan, expected, clock, recorder, activity, load } = testbed;
  const offeredNs = recorder.now();
  // Submit without retries, because a retry would go to another worker and hide the one that failed.
  await load.add(jobs, { tries: 1 });
  await waitForJobs(testbed, {
    offeredNs,
    stuckMs: () => Math.max(leftMs, missingJobWaitMs(testbed)),
    goneMs: missingJobWaitMs(testbed),
  });
  const isUnseenInLedger = createsOwnJobs(testbed) || !plan.effects || load.isClient();
  if (isUnseenInLedger)
    await waitUntil(clock, () => activity.workedNs() > offeredNs, plan.http ? 0 : missingJobWaitMs(testbed));
  await testbed.catchUp();
  const isSilentLock = (key: string) => activity.grantedNs(key) > 0 && activity.grantedNs(key) <= sinceNs;
  return {
    offeredNs,
    endNs: recorder.now(),
    resumedNs: activity.firstWorkNs(offeredNs),
    silentWorkers: expected.regularWorkers.filter((worker) => activity.activeNs(worker) <= sinceNs),
    silentLocks: createsOwnJobs(testbed) ? expected.periodicLocks.filter(isSilentLock) : [],
  };
}

/** Waits until the cron job is next due, and then until it has produced its side effect or timed out. */
async function waitForNextCronRun(testbed: TrialTestbed, ticker: Ticker): Promise<{ tick: Tick; lastNs: number }> {
  const { clock, recorder, activity } = testbed;
  if (testbed.movedTicks) return { tick: (await testbed.movedTicks.play()).tick, lastNs: recorder.now() };
  const passUntil =
    testbed.passUntil ??
    ((endNs: number, isOver = (): boolean => false) => waitUntil(clock, isOver, nsToMs(endNs - recorder.now())));
  const tick = ticker.next;
  await passUntil(tick.dueNs);
  await waitUntil(clock, () => ticker.next.dueNs > tick.dueNs);
  const lastNs = ticker.next.opensNs - msToNs(2);
  await passUntil(lastNs, () => activity.workedNs() >= tick.opensNs);
  await testbed.catchUp();
  return { tick, lastNs };
}

/**
 * Checks that a cron job recovers from a fault. It may miss scheduled runs until the recovery deadline, but must run
 * after that.
 */
async function checkCronRecovery(
  testbed: TrialTestbed,
  ticker: Ticker,
  { sinceNs, boundMs }: RecoveryDeadline,
): Promise<Probe> {
  const { recorder, activity } = testbed;
  const skippedBeforeMs = ticker.skippedMs;
  /**
   * The time that the fake clock skipped up to the last missed cron run. It counts as recovery time, because the
   * program saw it pass.
   */
  let skippedMs = 0;
  // Allow two scheduled runs after the deadline, because a single missed run does not prove that the processes are
  // stuck.
  for (let ticksAfterBound = 0; ;) {
    const { tick, lastNs } = await waitForNextCronRun(testbed, ticker);
    const { opensNs: offeredNs, dueNs } = tick;
    const resumedNs = activity.firstWorkNs(offeredNs);
    // Count recovery time only up to the last missed cron run. After that, the program was merely waiting for its next
    // scheduled time.
    const missed = testbed.ledger().findLast((unit) => lacksEffect(unit) && unit.offeredNs < offeredNs);
    const excusedMs = nsToMs((resumedNs ?? dueNs) - Math.max(sinceNs, missed?.tick?.dueNs ?? 0)) - skippedMs;
    const endNs = Math.min(recorder.now(), lastNs);
    const probe = { offeredNs, endNs, resumedNs, excusedMs, silentWorkers: [], silentLocks: [] };
    skippedMs = ticker.skippedMs - skippedBeforeMs;
    if (nsToMs(dueNs - sinceNs) + skippedMs > boundMs) ticksAfterBound += 1;
    if (probePassed(probe, testbed.ledger()) || ticksAfterBound === 2) return probe;
  }
}

/**
 * Submits probes until one succeeds or the deadline passes, and resolves with the last.
 * 1. Small probes measure when work resumes. They repeat until every normally active worker has taken part.
 * 2. A larger probe confirms it, because a worker may do one job and never ask again, or a pool may have a dead
 *    connection.
 */
export async function submitJobsUntilRecovered(testbed: TrialTestbed, time: RecoveryDeadline): Promise<Probe> {
  if (testbed.ticker) return await checkCronRecovery(testbed, testbed.ticker, time);
  const { expected, clock, recorder } = testbed;
  const { first, confirming } = expected.probeJobs;
  const stalledBeforeMs = clock.stalledMs();
  const excusedMs = () => time.excusedMs + clock.stalledMs() - stalledBeforeMs;
  const elapsedMs = () => nsToMs(recorder.now() - time.sinceNs);
  let { boundMs } = time;
  const leftMs = () => boundMs + excusedMs() - elapsedMs();
  let activeSinceNs = createsOwnJobs(testbed) ? recorder.now() : time.sinceNs;
  let isConfirming = false;
  let firstServed: Probe | undefined;
  for (;;) {
    const offered = await submitRecoveryCheckJobs(testbed, isConfirming ? confirming : first, activeSinceNs, leftMs());
    const probe = { ...offered, excusedMs: excusedMs() };
    const isGood = probePassed(probe, testbed.ledger());
    firstServed = isGood ? (firstServed ?? probe) : undefined;
    // Recovery time ends at the first batch of new jobs that succeeded, so exclude the time spent on later, confirming
    // batches.
    if (firstServed) probe.excusedMs = firstServed.excusedMs + nsToMs(probe.resumedNs! - firstServed.resumedNs!);
    const reachesAll = isGood && probe.silentWorkers.length === 0;
    const isOver = reachesAll ? isConfirming || confirming === 0 : leftMs() <= 0;
    if (isOver || !canGetNewJobs(testbed)) return probe;
    if (reachesAll) {
      isConfirming = true;
      activeSinceNs = recorder.now();
      // Extend the deadline for the confirming check, because it can take several batches of jobs to reach every worker
      // again.
      boundMs += Math.max(0, 2 * missingJobWaitMs(testbed) - leftMs());
    }
    const pauseMs = Math.max(3 * clock.pollAfterMs(elapsedMs() - excusedMs()), elapsedMs() / 10);
    await clock.sleep(Math.max(0, Math.min(pauseMs, leftMs())));
  }
}

/**
 * Stops the active workers, and probes those that have been inactive since the faults healed, because healthy workers
 * can hide a stuck one. Resolves with undefined if that check is not needed.
 */
export async function probeInactiveWorkers(
  testbed: TrialTestbed,
  healedNs: number,
  boundMs: number,
): Promise<Probe | undefined> {
  const { plan, activity, recorder } = testbed;
  // HTTP services need no separate check of inactive workers, because the load balancer already sends requests to each
  // one.
  if (!testbed.retireWorkers || servesHttp(plan)) return undefined;
  const isActive = (worker: number) => activity.workedNs(worker) > healedNs;
  const isSilent = (worker: number) => activity.workedNs(worker) > 0 && !isActive(worker);
  const workers = listRoles(plan).flatMap((role) => (role.workers.some(isSilent) ? role.workers : []));
  const active = workers.filter(isActive);
  if (active.length === 0) return undefined;
  recorder.mark("retired", { workers: active });
  await testbed.retireWorkers(active, workers.filter(isSilent));
  return await submitJobsUntilRecovered(testbed, { sinceNs: recorder.now(), boundMs, excusedMs: 0 });
}
