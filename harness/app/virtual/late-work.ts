// Keeps a schedule running before a job is reported as lost, because some queues redeliver a dead worker's job only after hours.

import { listMarks } from "../../program/record/events.ts";
import type { Service } from "../../program/virtual/service.ts";
import type { FaultSchedule } from "../../search/strategy.ts";
import { TEST } from "../../simulation/scene/traffic.ts";
import type { JobRecord, Trial } from "../judge/record.ts";
import { msToNs, nsToMs } from "../trial/testbed.ts";
import { awaitLateWork, fastForwardUntil } from "./pass-time.ts";

/** The longest wait for a late job. pg-boss redelivers a job after 15 minutes, and graphile-worker after 4 hours. */
const MAX_WAIT_MS = 24 * 3_600_000;
/** The most ticks to simulate while waiting for a late cron job, since none can be skipped. That is five hours at one tick a minute. */
const MAX_TICKS = 300;
/** While waiting for a late job, workers run normally up to these limits, which cover pg-boss's timeout. After that, they are paused to save time. */
const UNPAUSED_LIMIT = { events: 4_000, ms: 15 * 60_000 };
/** If a late job is done within this time, pausing the workers may have freed it by expiring a lease, so the schedule is rerun without pauses. */
const RERUN_THRESHOLD_MS = 3_600_000;

/** For each schedule that is being rerun without pausing its workers, how long it waits for the late job. */
const rerunWaitMsBySchedule = new WeakMap<FaultSchedule, number>();

/** @param isDone whether each job that seemed lost has had its effect */
export async function waitForLateJobs(service: Service, isDone: () => boolean): Promise<void> {
  const { recorder, ticker, clock } = service;
  const { scene } = service.place;
  // Skip the wait in a replay on real processes, where it would take hours.
  const countEvents = scene.stage.countEvents?.bind(scene.stage);
  if (!countEvents) return;
  recorder.mark("runs-on", {});
  scene.note(TEST, "life", "waits for late work");
  if (!ticker) return await awaitJobs(service, isDone, countEvents);
  const endNs = listMarks(recorder.events, "healing")[0]!.atNs + msToNs(MAX_WAIT_MS);
  for (let ticks = 0; ticks < MAX_TICKS && ticker.next.opensNs < endNs; ticks++) {
    // Check for completion only at every tenth tick, because the check is slower than simulating a tick.
    if (ticks % 10 === 0 && isDone()) return;
    await fastForwardUntil(service, ticker.next.opensNs, () => false);
    await clock.sleep(1);
  }
}

/**
 * Waits for late jobs, pausing the workers to save time. A pause expires leases, which may free a job that would otherwise be stuck forever,
 * so if one returns soon, the schedule is rerun without pauses.
 */
async function awaitJobs(service: Service, isDone: () => boolean, countEvents: () => number): Promise<void> {
  const { clock } = service;
  const { stage, order } = service.place.scene;
  const [startMs, startEvents] = [clock.nowMs(), countEvents()];
  const cameAfterMs = rerunWaitMsBySchedule.get(order.schedule);
  if (cameAfterMs !== undefined) return await awaitLateWork(service, isDone, cameAfterMs, () => false);
  let pausedAfterMs: number | undefined;
  await awaitLateWork(service, isDone, MAX_WAIT_MS, () => {
    const waitedMs = clock.nowMs() - startMs;
    if (countEvents() - startEvents > UNPAUSED_LIMIT.events || waitedMs > UNPAUSED_LIMIT.ms) pausedAfterMs ??= waitedMs;
    return pausedAfterMs !== undefined;
  });
  const waitedMs = clock.nowMs() - startMs;
  if (pausedAfterMs === undefined || !isDone() || waitedMs > Math.max(RERUN_THRESHOLD_MS, 2 * pausedAfterMs)) return;
  rerunWaitMsBySchedule.set(order.schedule, 1.25 * waitedMs);
  stage.beginAgain?.();
}

/** Lists the jobs that were done only after the trial's normal wait had ended, and the ticks that ran after the recovery deadline. */
export function listLateJobs(
  { recorder, paceMs }: Service,
  units: readonly JobRecord[],
  { healing, fault }: Trial,
): JobRecord[] {
  const givenUpNs = listMarks(recorder.events, "runs-on")[0]?.atNs ?? Number.POSITIVE_INFINITY;
  // Jobs that only restarted workers did count as stuck, not as late.
  const endNs = listMarks(recorder.events, "attempt")[0]?.atNs ?? 0;
  return units.filter(({ owesEffect, offeredNs, tick, effects: [first] }) => {
    if (!owesEffect || !first || first.atNs > endNs || !healing) return false;
    if (!tick) return offeredNs < givenUpNs && first.atNs > givenUpNs;
    return fault !== null && nsToMs(first.atNs - Math.max(tick.dueNs, healing.healedNs)) > healing.boundMs + paceMs;
  });
}
