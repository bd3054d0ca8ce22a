// Simulates offline periods of hours, days or months, so that data retention periods end. The offline replica is
// suspended meanwhile, like a laptop in a drawer.

import { HEARTBEAT } from "../world/heartbeat.ts";
import { DAY_MS, formatAbsence, HOUR_MS, SHORTEST_ABSENCE_MS } from "./absence-length.ts";
import type { Device } from "./device.ts";
import type { ScheduleExecution } from "./execution.ts";
import { deliverPendingMessages, syncUntilDeadline } from "./full-sync.ts";
import type { AbsenceStep } from "./steps.ts";

/**
 * An offline period ends before `maxOfflineMs`, to leave time for the replica to sync: at 90% of the limit or an hour
 * before it, whichever is later.
 */
const USABLE_SHARE_OF_LIMIT = 0.9;
const TIME_TO_CATCH_UP_MS = HOUR_MS;
/**
 * The most timers that a device may fire during a simulated day in which every timer runs at its exact time. That is
 * enough for a cron job that polls each second on a server, or each minute on a replica.
 */
const MAX_PUNCTUAL_TIMERS = { server: 200_000, replica: 3_000 };
/**
 * While a full day is simulated, each device may fire only a limited number of timers. A message is slower to simulate
 * than a timer, so it counts as this many timers for both its sender and its receiver.
 */
const MESSAGE_WEIGHT = 100;
/**
 * A long offline period is simulated in at most this many jumps of virtual time. A repeating timer fires only once per
 * jump, however short its interval is.
 */
const MAX_TIME_JUMPS = 32;

/**
 * Keeps one replica offline for a long time, while the others keep syncing. Returns false if the application's
 * `maxOfflineMs` is too short for that.
 */
export async function performAbsence(execution: ScheduleExecution, step: AbsenceStep): Promise<boolean> {
  const { devices, world } = execution;
  const { stepLog } = devices;
  const ms = limitAbsence(execution, step.ms);
  if (ms < SHORTEST_ABSENCE_MS) return false;
  execution.beginStep({ ...step, ms });
  const device = execution.find(step.region);
  stepLog?.addStep("absence", device.index, `${device.id} goes offline for ${formatAbsence(ms)}`);
  await disconnect(execution, device);

  execution.absenceMs += ms;
  execution.hadPunctualDay = step.hasPunctualDay === true;
  if (ms > SHORTEST_ABSENCE_MS) execution.used.add("absence");
  // Disable the check for reverted writes, because data may legitimately expire while the replica is offline. The
  // fault-free reference run waits equally long, and still detects real losses.
  execution.singleWriter.disable();
  stepLog?.beginExchange("the others keep syncing, and their timers fire");
  await devices.time.whileSuspended(device.process, () => passTime(execution, ms));

  await loseMessagesOf(execution, device);
  if (stepLog) stepLog.isExchanging = false;
  stepLog?.addStep("wait", device.index, `${device.id} is back after ${formatAbsence(ms)}, and has not synced yet`);
  world.coverage.count("absences");
  devices.setConnected(device, true);
  return await execution.readViews();
}

/** Keeps a replica offline and suspended while `work` runs. */
export async function whileOffline<Value>(
  execution: ScheduleExecution,
  device: Device,
  work: () => Promise<Value>,
): Promise<Value> {
  await disconnect(execution, device);
  const value = await execution.devices.time.whileSuspended(device.process, work);
  await loseMessagesOf(execution, device);
  execution.devices.setConnected(device, true);
  await execution.settle();
  return value;
}

async function disconnect(execution: ScheduleExecution, device: Device): Promise<void> {
  execution.devices.setConnected(device, false);
  execution.devices.web.disconnect(device);
  await execution.settle();
}

async function loseMessagesOf(execution: ScheduleExecution, { index }: Device): Promise<void> {
  const { network } = execution.devices;
  const { mail } = execution.world;
  for (const message of network.listInFlight())
    if (mail.from[message] === index || mail.to[message] === index) await execution.lose(message);
  network.expireSentMessages();
}

/** The virtual time by which a replica that goes offline now must be back. Undefined if there is no limit. */
export function findOfflineDeadlineNs({ devices }: ScheduleExecution): number | undefined {
  const { maxOfflineMs } = devices.application.definition;
  // Half of the limit is kept for the sync that follows.
  return maxOfflineMs === undefined ? undefined : devices.time.nowNs + Math.floor(maxOfflineMs / 2) * 1e6;
}

function limitAbsence({ devices, clockSpanMs }: ScheduleExecution, wantedMs: number): number {
  const { maxOfflineMs = Number.POSITIVE_INFINITY } = devices.application.definition;
  const shareMs = USABLE_SHARE_OF_LIMIT * maxOfflineMs;
  return Math.floor(Math.min(wantedMs, Math.max(shareMs, maxOfflineMs - TIME_TO_CATCH_UP_MS) - clockSpanMs));
}

/**
 * Advances virtual time by a long period. The replicas that are online sync at the start, middle and end of the period.
 */
export async function passTime(execution: ScheduleExecution, ms: number): Promise<void> {
  const { time } = execution.devices;
  const endNs = time.nowNs + ms * 1e6;
  const middleNs = endNs - Math.floor(ms / 2) * 1e6;
  const jumpNs = Math.ceil(ms / MAX_TIME_JUMPS) * 1e6;
  const punctualFromNs = execution.hadPunctualDay ? endNs - DAY_MS * 1e6 : endNs;
  await syncUntilDeadline(execution, endNs);
  for (const syncAtNs of [middleNs, endNs]) {
    await jumpTo(execution, Math.min(syncAtNs, punctualFromNs), jumpNs);
    if (time.nowNs < syncAtNs) await firePunctually(execution, syncAtNs, []);
    await jumpTo(execution, syncAtNs, jumpNs);
    await execution.readViews();
    await syncUntilDeadline(execution, endNs);
  }
}

async function jumpTo(execution: ScheduleExecution, endNs: number, jumpNs: number): Promise<void> {
  const { time } = execution.devices;
  while (time.nowNs < endNs) {
    await time.skipTo(Math.min(endNs, Math.max(time.nextTimerNs(), time.nowNs + jumpNs)));
    await execution.settle();
    await deliverPendingMessages(execution);
  }
}

/**
 * Fires each timer at its exact time, so that jobs scheduled for a time of day run. A replica that exceeds its timer
 * budget is suspended until `endNs`. If the server exceeds its budget, this returns early.
 * @param spent the timer budget that each device has used
 */
async function firePunctually(execution: ScheduleExecution, endNs: number, spent: number[]): Promise<void> {
  const { devices, world } = execution;
  const { time, all } = devices;
  const charge = (index: number, cost: number): void => {
    spent[index] = (spent[index] ?? 0) + cost;
  };
  for (let atNs = time.nextTimerNs(); atNs <= endNs && !world.failure; atNs = time.nextTimerNs()) {
    const { process } = time.listTimers().find((timer) => timer.atNs === atNs)!;
    const firstMessage = world.mail.count;
    world.heartbeat[HEARTBEAT.progress]!++;
    execution.abortIfOverdue();
    await time.advanceTo(atNs);
    charge(
      all.findIndex((device) => device.process === process),
      1,
    );
    if (world.mail.count > firstMessage) await deliverPendingMessages(execution);
    for (let message = firstMessage; message < world.mail.count; message++)
      for (const index of [world.mail.from[message]!, world.mail.to[message]!]) charge(index, MESSAGE_WEIGHT);
    if (spent[0]! > MAX_PUNCTUAL_TIMERS.server) return;
    const exhausted = devices.onlineReplicas.find(({ index }) => spent[index]! > MAX_PUNCTUAL_TIMERS.replica);
    if (exhausted) return await time.whileSuspended(exhausted.process, () => firePunctually(execution, endNs, spent));
  }
}
