// Late is not lost: some queues give the job of a dead worker back only after hours. So a schedule runs on before it calls a job lost.

import { listMarks } from "../../program/record/events.ts";
import type { Service } from "../../program/virtual/service.ts";
import type { FaultSchedule } from "../../search/strategy.ts";
import { TEST } from "../../simulation/scene/traffic.ts";
import type { Trial, WorkUnit } from "../judge/record.ts";
import { msToNs, nsToMs } from "../trial/testbed.ts";
import { awaitLateWork, passUntil } from "./pass-time.ts";

/** pg-boss takes a job back after 15 minutes, and graphile-worker after 4 hours. */
const MAX_WAIT_MS = 24 * 3_600_000;
/** Ticks cannot be skipped while waiting. This limit is five hours for a job that runs every minute. */
const MAX_TICKS = 300;
/** Workers run without being paused until either limit is reached. That covers pg-boss's timeout. */
const WITHOUT_PAUSE = { events: 4_000, ms: 15 * 60_000 };
/** If a job returns this soon, our pause may have freed it by expiring a lease, so the schedule is replayed without pauses. */
const REPLAY_WITHOUT_PAUSES_MS = 3_600_000;

/** For a schedule that is played again, how long it waits without a pause. */
const cameAfterPauses = new WeakMap<FaultSchedule, number>();

/** @param isDone whether each job that seemed lost has had its effect */
export async function waitForLateJobs(service: Service, isDone: () => boolean): Promise<void> {
  const { recorder, ticker, clock } = service;
  const { scene } = service.place;
  // A replay on real processes cannot wait for hours.
  const countEvents = scene.stage.countEvents?.bind(scene.stage);
  if (!countEvents) return;
  recorder.mark("runs-on", {});
  scene.note(TEST, "life", "waits for late work");
  if (!ticker) return await awaitJobs(service, isDone, countEvents);
  const endNs = listMarks(recorder.events, "healing")[0]!.atNs + msToNs(MAX_WAIT_MS);
  for (let ticks = 0; ticks < MAX_TICKS && ticker.next.opensNs < endNs; ticks++) {
    // Check only every tenth tick, because reading the ledger is slower than playing one.
    if (ticks % 10 === 0 && isDone()) return;
    await passUntil(service, ticker.next.opensNs, () => false);
    await clock.sleep(1);
  }
}

/**
 * A pause ends leases, and so may free a job that a living worker would have kept forever. If a job comes soon after the first pauses, the
 * schedule is therefore played again without them.
 */
async function awaitJobs(service: Service, isDone: () => boolean, countEvents: () => number): Promise<void> {
  const { clock } = service;
  const { stage, order } = service.place.scene;
  const [startMs, startEvents] = [clock.nowMs(), countEvents()];
  const cameAfterMs = cameAfterPauses.get(order.schedule);
  if (cameAfterMs !== undefined) return await awaitLateWork(service, isDone, cameAfterMs, () => false);
  let pausedAfterMs: number | undefined;
  await awaitLateWork(service, isDone, MAX_WAIT_MS, () => {
    const waitedMs = clock.nowMs() - startMs;
    if (countEvents() - startEvents > WITHOUT_PAUSE.events || waitedMs > WITHOUT_PAUSE.ms) pausedAfterMs ??= waitedMs;
    return pausedAfterMs !== undefined;
  });
  const waitedMs = clock.nowMs() - startMs;
  if (pausedAfterMs === undefined || !isDone() || waitedMs > Math.max(REPLAY_WITHOUT_PAUSES_MS, 2 * pausedAfterMs))
    return;
  cameAfterPauses.set(order.schedule, 1.25 * waitedMs);
  stage.beginAgain?.();
}

/** The work that was done only after the trial had given up on it, and the runs that came later than the bound. */
export function listLateUnits(
  { recorder, paceMs }: Service,
  units: readonly WorkUnit[],
  { healing, fault }: Trial,
): WorkUnit[] {
  const givenUpNs = listMarks(recorder.events, "runs-on")[0]?.atNs ?? Number.POSITIVE_INFINITY;
  // Jobs that only restarted workers did count as stuck, not as late.
  const endNs = listMarks(recorder.events, "attempt")[0]?.atNs ?? 0;
  return units.filter(({ owesEffect, offeredNs, tick, effects: [first] }) => {
    if (!owesEffect || !first || first.atNs > endNs || !healing) return false;
    if (!tick) return offeredNs < givenUpNs && first.atNs > givenUpNs;
    return fault !== null && nsToMs(first.atNs - Math.max(tick.dueNs, healing.healedNs)) > healing.boundMs + paceMs;
  });
}
