// A backlog: one replica makes many changes before it syncs. Ordinary schedules are too short to fill a page of results
// or a batch, so they miss a sync that handles only the first one.

import { Random } from "../../core/random-stream.ts";
import { HEARTBEAT } from "../world/heartbeat.ts";
import type { ScheduleExecution } from "./execution.ts";
import { deliverPendingMessages } from "./full-sync.ts";
import { MAX_BASELINE_ACTIONS } from "./history.ts";
import type { BacklogStep } from "./steps.ts";

/**
 * The actions of a backlog get the step ids after this one. Their ids seed their random numbers and name their unique
 * values.
 */
const FIRST_ACTION_ID = 10_000;

/** Repeats one action on one replica. Messages stay in flight, unless the action waits for a response. */
export async function performBacklog(execution: ScheduleExecution, step: BacklogStep): Promise<boolean> {
  const { devices, world } = execution;
  const { stepLog, application } = devices;
  const { region, name } = step;
  const count = Math.min(step.count, application.definition.maxBacklog ?? step.count);
  const device = execution.find(region);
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
      const id = FIRST_ACTION_ID + number;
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
