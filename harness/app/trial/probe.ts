// A probe is new work after a fault. It is served if all of it is accepted and done.

import { waitUntil } from "../../program/clock.ts";
import { listRoles, servesHttp } from "../../program/plan.ts";
import type { Tick, Ticker } from "../../program/ticker.ts";
import { isUndone } from "../judge/guarantee.ts";
import type { Probe } from "../judge/record.ts";
import { isServed } from "../judge/recovery.ts";
import { awaitWork, untracedJobWaitMs } from "./progress.ts";
import { findsOwnWork, msToNs, nsToMs, type Testbed } from "./testbed.ts";

export const canProbe = (testbed: Testbed): boolean => findsOwnWork(testbed) || testbed.load.canAdd();

interface ProbeTime {
  /** The start of the recovery time. Each worker must be active after it. */
  sinceNs: number;
  boundMs: number;
  /** Time that does not count as recovery time, such as work on the backlog. */
  excusedMs: number;
}

async function offerProbe(
  testbed: Testbed,
  jobs: number,
  sinceNs: number,
  leftMs: number,
): Promise<Omit<Probe, "excusedMs">> {
  const { plan, expected, clock, recorder, activity, load } = testbed;
  const offeredNs = recorder.now();
  // A retry would go to another worker, and hide the one that has failed.
  await load.add(jobs, { tries: 1 });
  await awaitWork(testbed, {
    offeredNs,
    stuckMs: () => Math.max(leftMs, untracedJobWaitMs(testbed)),
    goneMs: untracedJobWaitMs(testbed),
  });
  const isUnseenInLedger = findsOwnWork(testbed) || !plan.effects || load.isClient();
  if (isUnseenInLedger)
    await waitUntil(clock, () => activity.workedNs() > offeredNs, plan.http ? 0 : untracedJobWaitMs(testbed));
  await testbed.catchUp();
  const isSilentLock = (key: string) => activity.grantedNs(key) > 0 && activity.grantedNs(key) <= sinceNs;
  return {
    offeredNs,
    endNs: recorder.now(),
    resumedNs: activity.firstWorkNs(offeredNs),
    silentWorkers: expected.regularWorkers.filter((worker) => activity.activeNs(worker) <= sinceNs),
    silentLocks: findsOwnWork(testbed) ? expected.periodicLocks.filter(isSilentLock) : [],
  };
}

/** Resolves with the next tick, when it has had its effect or its time. */
async function awaitTick(testbed: Testbed, ticker: Ticker): Promise<{ tick: Tick; lastNs: number }> {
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

/** The probe of scheduled work is its next tick. Ticks may be missed until the bound, and the first one after it must run. */
async function probeTicks(testbed: Testbed, ticker: Ticker, { sinceNs, boundMs }: ProbeTime): Promise<Probe> {
  const { recorder, activity } = testbed;
  const skippedBeforeMs = ticker.skippedMs;
  /** The time that a moved clock has skipped until the last missed tick. For the program, it has passed. */
  let skippedMs = 0;
  // One missed tick does not show that processes are stuck, so they get a second one.
  for (let ticksAfterBound = 0; ; ) {
    const { tick, lastNs } = await awaitTick(testbed, ticker);
    const { opensNs: offeredNs, dueNs } = tick;
    const resumedNs = activity.firstWorkNs(offeredNs);
    // The program took until its last missed tick to recover. The rest of the time it only waited for a tick.
    const missed = testbed.ledger().findLast((unit) => isUndone(unit) && unit.offeredNs < offeredNs);
    const excusedMs = nsToMs((resumedNs ?? dueNs) - Math.max(sinceNs, missed?.tick?.dueNs ?? 0)) - skippedMs;
    const endNs = Math.min(recorder.now(), lastNs);
    const probe = { offeredNs, endNs, resumedNs, excusedMs, silentWorkers: [], silentLocks: [] };
    skippedMs = ticker.skippedMs - skippedBeforeMs;
    if (nsToMs(dueNs - sinceNs) + skippedMs > boundMs) ticksAfterBound += 1;
    if (isServed(probe, testbed.ledger()) || ticksAfterBound === 2) return probe;
  }
}

/**
 * Offers probes until one is served, or the time is over. Resolves with the last.
 *
 * 1. Small probes tell when work resumes. They are repeated until each regular worker has had a part.
 * 2. A wider one confirms it. A worker may finish what it had asked for and never ask again, and a small probe misses a dead connection in a pool.
 */
export async function probeUntilServed(testbed: Testbed, time: ProbeTime): Promise<Probe> {
  if (testbed.ticker) return await probeTicks(testbed, testbed.ticker, time);
  const { expected, clock, recorder } = testbed;
  const { first, confirming } = expected.probeJobs;
  const stalledBeforeMs = clock.stalledMs();
  const excusedMs = () => time.excusedMs + clock.stalledMs() - stalledBeforeMs;
  const elapsedMs = () => nsToMs(recorder.now() - time.sinceNs);
  let { boundMs } = time;
  const leftMs = () => boundMs + excusedMs() - elapsedMs();
  let activeSinceNs = findsOwnWork(testbed) ? recorder.now() : time.sinceNs;
  let isConfirming = false;
  let firstServed: Probe | undefined;
  for (;;) {
    const offered = await offerProbe(testbed, isConfirming ? confirming : first, activeSinceNs, leftMs());
    const probe = { ...offered, excusedMs: excusedMs() };
    const isGood = isServed(probe, testbed.ledger());
    firstServed = isGood ? (firstServed ?? probe) : undefined;
    // The time of recovery is that of the first probe in a row of served ones.
    if (firstServed) probe.excusedMs = firstServed.excusedMs + nsToMs(probe.resumedNs! - firstServed.resumedNs!);
    const reachesAll = isGood && probe.silentWorkers.length === 0;
    const isOver = reachesAll ? isConfirming || confirming === 0 : leftMs() <= 0;
    if (isOver || !canProbe(testbed)) return probe;
    if (reachesAll) {
      isConfirming = true;
      activeSinceNs = recorder.now();
      // Extend the deadline, because it can take several probes to reach every worker again.
      boundMs += Math.max(0, 2 * untracedJobWaitMs(testbed) - leftMs());
    }
    const pauseMs = Math.max(3 * clock.lookAfterMs(elapsedMs() - excusedMs()), elapsedMs() / 10);
    await clock.sleep(Math.max(0, Math.min(pauseMs, leftMs())));
  }
}

/**
 * A fault may leave one worker stuck, and the others hide that. So those that have been silent since the end of the faults must serve a probe alone.
 * Resolves with undefined if no worker has fallen silent beside an active one of its role, or if the run has a better way to tell.
 */
export async function probeSilentWorkers(
  testbed: Testbed,
  healedNs: number,
  boundMs: number,
): Promise<Probe | undefined> {
  const { plan, activity, recorder } = testbed;
  // The balancer gives each worker that listens its share of a probe.
  if (!testbed.retireWorkers || servesHttp(plan)) return undefined;
  const isActive = (worker: number) => activity.workedNs(worker) > healedNs;
  const isSilent = (worker: number) => activity.workedNs(worker) > 0 && !isActive(worker);
  const workers = listRoles(plan).flatMap((role) => (role.workers.some(isSilent) ? role.workers : []));
  const active = workers.filter(isActive);
  if (active.length === 0) return undefined;
  recorder.mark("retired", { workers: active });
  await testbed.retireWorkers(active, workers.filter(isSilent));
  return await probeUntilServed(testbed, { sinceNs: recorder.now(), boundMs, excusedMs: 0 });
}
