// Lets hours, days or months pass, so that retention periods end. An absent replica is suspended meanwhile, like a laptop in a drawer.
import { formatAbsence, roundAbsenceDown, SHORTEST_ABSENCE_MS } from "./absence-length.ts";
import type { ScheduleExecution } from "./execution.ts";
import { deliverPendingMessages, syncUntilDeadline } from "./full-sync.ts";
import type { AbsenceStep } from "./steps.ts";

/** An absence takes at most this share of `maxOfflineMs`, because the sync after the replica's return takes time too. */
const USABLE_SHARE_OF_LIMIT = 0.9;
/** A long period passes in at most this many jumps. A repeating timer fires once per jump, however short its interval is. */
const MAX_TIME_JUMPS = 32;

/** Returns false if the application's `maxOfflineMs` leaves no room for an absence. */
export async function performAbsence(execution: ScheduleExecution, step: AbsenceStep): Promise<boolean> {
  const { devices, world } = execution;
  const { stepLog, time, network } = devices;
  const { maxOfflineMs = Number.POSITIVE_INFINITY } = devices.application.definition;
  const ms = roundAbsenceDown(Math.min(step.ms, USABLE_SHARE_OF_LIMIT * maxOfflineMs - execution.clockSpanMs));
  if (ms < SHORTEST_ABSENCE_MS) return false;
  execution.beginStep({ ...step, ms });
  const device = execution.find(step.region);
  await execution.settle();

  execution.absenceMs += ms;
  if (ms > SHORTEST_ABSENCE_MS) execution.used.add("absence");
  // Data may expire on purpose during the absence. Only the sequential baseline, in which the same time passes, can tell that from a loss.
  execution.singleWriter.disable();
  stepLog?.addStep("absence", device.index, `${device.id} goes offline for ${formatAbsence(ms)}`);
  stepLog?.beginExchange("the others keep syncing, and their timers fire");
  await time.whileSuspended(device.process, () => passTime(execution, ms));

  for (const message of network.listInFlight()) {
    if (world.mail.from[message] !== device.index && world.mail.to[message] !== device.index) continue;
    if (!(await execution.lose(message))) world.coverage.count("messages kept for an offline replica");
  }
  network.expireSentMessages();
  if (stepLog) stepLog.isExchanging = false;
  stepLog?.addStep("wait", device.index, `${device.id} is back after ${formatAbsence(ms)}, and has not synced yet`);
  world.coverage.count("absences");
  return await execution.readViews();
}

/** Lets a long time pass. The replicas that are online sync at its start, in its middle and at its end. */
export async function passTime(execution: ScheduleExecution, ms: number): Promise<void> {
  const { time } = execution.devices;
  const endNs = time.nowNs + ms * 1e6;
  const middleNs = endNs - Math.floor(ms / 2) * 1e6;
  const jumpNs = Math.ceil(ms / MAX_TIME_JUMPS) * 1e6;
  await syncUntilDeadline(execution, endNs);
  for (const syncAtNs of [middleNs, endNs]) {
    while (time.nowNs < syncAtNs) {
      await time.skipTo(Math.min(syncAtNs, Math.max(time.nextTimerNs(), time.nowNs + jumpNs)));
      await execution.settle();
      await deliverPendingMessages(execution);
    }
    await execution.readViews();
    await syncUntilDeadline(execution, endNs);
  }
}
