// Keeps the simulation running before a job is reported as lost, because some queues redeliver a dead worker's job only
// after hours.

import type { FaultSchedule } from "../../search/strategy.ts";
import { listMarks } from "../../service/record/events.ts";
import type { Service } from "../../service/virtual/service.ts";
import { TEST } from "../../simulation/scene/traffic.ts";
import type { JobRecord, Trial } from "../judge/record.ts";
import { msToNs, nsToMs } from "../trial/trial-testbed.ts";
import { fastForwardUntil, fastForwardUntilJobsDone } from "./pass-time.ts";

/** The longest wait for a late job. pg-boss redelivers a job after 15 minutes, and graphile-worker after 4 hours. */
const LATE_JOB_TIMEOUT_MS = 24 * 3_600_000;
/**
 * The maximum number of cron runs to simulate while waiting for a late one, since none can be skipped. That is five
 * hours at one run a minute.
 */
const MAX_SIMULATED_CRON_RUNS = 300;
/**
 * While Holdfast waits for a late job, workers are simulated normally for this many events or ms (enough for pg-boss's
 * timeout). Then they are paused, to skip time cheaply.
 */
const LIMITS_BEFORE_FAST_FORWARD = { events: 4_000, ms: 15 * 60_000 };
/**
 * Pausing workers to skip time expires their locks, which can free a job that would stay stuck in production. So if a
 * job finishes after a shorter wait than this, the test is repeated without pauses.
 */
const RERUN_THRESHOLD_MS = 3_600_000;

/** For each test case that is being rerun without pausing its workers, how long to wait for the late job. */
const rerunWaitMsBySchedule = new WeakMap<FaultSchedule, number>();

/** Advances virtual time by up to a day, until `isDone` reports that every job that seemed lost has finished. */
export async function waitForLateJobs(service: Service, isDone: () => boolean): Promise<void> {
  const { recorder, ticker, clock } = service;
  const { scene } = service.place;
  // Do not wait for late jobs when this simulation drives real processes (`replay --real`), because that would take
  // hours.
  const countEvents = scene.stage.countEvents?.bind(scene.stage);
  if (!countEvents) return;
  recorder.mark("runs-on", {});
  scene.note(TEST, "life", "waits for late work");
  if (!ticker) return await awaitJobs(service, isDone, countEvents);
  const endNs = listMarks(recorder.events, "healing")[0]!.atNs + msToNs(LATE_JOB_TIMEOUT_MS);
  for (let ticks = 0; ticks < MAX_SIMULATED_CRON_RUNS && ticker.next.opensNs < endNs; ticks++) {
    // Check for completion only at every tenth cron run, because the check is slower than simulating a run.
    if (ticks % 10 === 0 && isDone()) return;
    await fastForwardUntil(service, ticker.next.opensNs, () => false);
    await clock.sleep(1);
  }
}

/**
 * Waits for late jobs, pausing the workers to save time. A pause expires leases, which may free a job that would
 * otherwise be stuck forever, so if one returns soon, the schedule is rerun without pauses.
 */
async function awaitJobs(service: Service, isDone: () => boolean, countEvents: () => number): Promise<void> {
  const { clock } = service;
  const { stage, order } = service.place.scene;
  const [startMs, startEvents] = [clock.nowMs(), countEvents()];
  const cameAfterMs = rerunWaitMsBySchedule.get(order.schedule);
  if (cameAfterMs !== undefined) return await fastForwardUntilJobsDone(service, isDone, cameAfterMs, () => false);
  let pausedAfterMs: number | undefined;
  await fastForwardUntilJobsDone(service, isDone, LATE_JOB_TIMEOUT_MS, () => {
    const waitedMs = clock.nowMs() - startMs;
    if (countEvents() - startEvents > LIMITS_BEFORE_FAST_FORWARD.events || waitedMs > LIMITS_BEFORE_FAST_FORWARD.ms)
      pausedAfterMs ??= waitedMs;
    return pausedAfterMs !== undefined;
  });
  const waitedMs = clock.nowMs() - startMs;
  if (pausedAfterMs === undefined || !isDone() || waitedMs > Math.max(RERUN_THRESHOLD_MS, 2 * pausedAfterMs)) return;
  rerunWaitMsBySchedule.set(order.schedule, 1.25 * waitedMs);
  stage.beginAgain?.();
}

/**
 * Lists the jobs that finished only during the extended wait for lost jobs, and the cron runs that happened after the
 * recovery deadline.
 */
export function listLateJobs(
  { recorder, paceMs }: Service,
  units: readonly JobRecord[],
  { healing, fault }: Trial,
): JobRecord[] {
  const givenUpNs = listMarks(recorder.events, "runs-on")[0]?.atNs ?? Number.POSITIVE_INFINITY;
  // Ignore jobs that finished only after Holdfast restarted the workers. Those are reported as stuck, not as late.
  const endNs = listMarks(recorder.events, "attempt")[0]?.atNs ?? 0;
  return units.filter(({ owesEffect, offeredNs, tick, effects: [first] }) => {
    if (!owesEffect || !first || first.atNs > endNs || !healing) return false;
    if (!tick) return offeredNs < givenUpNs && first.atNs > givenUpNs;
    return fault !== null && nsToMs(first.atNs - Math.max(tick.dueNs, healing.healedNs)) > healing.boundMs + paceMs;
  });
}
