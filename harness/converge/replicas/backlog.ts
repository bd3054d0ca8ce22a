// A backlog: one replica makes many changes before it syncs. Ordinary schedules are too short to fill a page of results
// or a batch, so they miss a sync that handles only the first one.

import { Random } from "../../core/random-stream.ts";
import { HEARTBEAT } from "../world/heartbeat.ts";
import { whileOffline } from "./absence.ts";
import { SHORTEST_ABSENCE_MS } from "./absence-length.ts";
import type { Application } from "./application.ts";
import { listWrittenValues } from "./copy.ts";
import type { ScheduleExecution } from "./execution.ts";
import { deliverPendingMessages, syncUntilDeadline } from "./full-sync.ts";
import { MAX_BASELINE_ACTIONS } from "./history.ts";
import type { BacklogStep } from "./steps.ts";

/**
 * The actions of a backlog get the step ids after this one. Their ids seed their random numbers and name their unique
 * values.
 */
const FIRST_ACTION_ID = 10_000;

/**
 * How often the replicas that are online sync after a backlog. A collector may need several syncs to learn what its
 * peers have seen.
 */
const SYNCS_DURING_PARTITION = 2;
/** The virtual time that those syncs may take. It is below every `maxOfflineMs` that allows them. */
const PARTITION_NS = (SHORTEST_ABSENCE_MS / 2) * 1e6;

/** Whether a replica may be offline for as long as the others need to make and sync a backlog. */
export const canMissBacklog = ({ definition }: Application): boolean =>
  (definition.maxOfflineMs ?? Infinity) >= SHORTEST_ABSENCE_MS;

export async function performBacklog(execution: ScheduleExecution, step: BacklogStep): Promise<boolean> {
  if (step.offline === undefined) return await repeatAction(execution, step);
  const { stepLog, time, application } = execution.devices;
  const offline = execution.find(step.offline);
  if (offline === execution.find(step.region) || !canMissBacklog(application)) return false;
  stepLog?.addStep("cut", offline.index, `${offline.id} goes offline`);
  execution.used.add("missed backlog");
  execution.singleWriter.disable();
  const writer = execution.find(step.region);
  const listValues = () => new Set(listWrittenValues(writer.view));
  await whileOffline(execution, offline, async () => {
    const before = listValues();
    await repeatAction(execution, step);
    const goneAtOnce = before.difference(listValues());
    stepLog?.beginExchange("the others sync");
    const deadlineNs = time.nowNs + PARTITION_NS;
    for (let sync = 0; sync < SYNCS_DURING_PARTITION; sync++) await syncUntilDeadline(execution, deadlineNs);
    // Some applications show a removal only after a sync.
    const gone = goneAtOnce.union(before.difference(listValues()));
    if (!application.definition.syncChangesView) execution.removedValues = gone;
  });
  if (stepLog) stepLog.isExchanging = false;
  stepLog?.addStep("heal", offline.index, `${offline.id} is back, and has not synced yet`);
  execution.world.coverage.count("missed backlogs");
  return true;
}

/** Repeats one action on one replica. Messages stay in flight, unless the action waits for a response. */
async function repeatAction(execution: ScheduleExecution, step: BacklogStep): Promise<boolean> {
  const { devices, world } = execution;
  const { stepLog, application } = devices;
  const { region, name } = step;
  const count = Math.min(step.count, application.definition.maxBacklog ?? step.count);
  const device = execution.find(region);
  const firstId = FIRST_ACTION_ID * (step.offline === undefined ? 1 : 2);
  const random = new Random().seed(step.id, 0);
  // Reading the view after each action takes quadratic time. Only the comparison with a sequential baseline needs those
  // views.
  const isLarge = count > MAX_BASELINE_ACTIONS;
  if (isLarge) {
    execution.used.add("backlog");
    stepLog?.beginBacklog(device.index, `${device.id}: ${name}(), ${count.toLocaleString("en")} times in a row`);
  }
  execution.skipsViews = isLarge;
  try {
    for (let number = 1; number <= count; number++) {
      world.heartbeat[HEARTBEAT.progress]!++;
      const id = firstId + number;
      devices.time.stepId = id;
      await execution.act({ event: "action", id, region, name, seed: 2 * random.below(2 ** 24), picks: [] });
      if (device.hasPendingCall("action")) await deliverPendingMessages(execution);
      execution.moveClocks(1);
    }
  } finally {
    execution.skipsViews = false;
    execution.beginStep({ ...step, count });
  }
  await execution.readViews();
  if (stepLog) stepLog.isExchanging = false;
  world.coverage.count("backlogs");
  return count > 0;
}
