// A lock is judged with the careful handler, which skips a job that is already done and marks its own job as done inside the lock.
// The plain handler, `withLock(key, job)`, does neither. It gets the same jobs and faults, to show what the lock achieves alone.
import type { LockPlan, PlannedArm } from "../../contracts/lock-plan.ts";
import type { Handler } from "../../results/lock-schema.ts";

/** The handler with which the locks of a plan are judged. */
export function handlerOf({ arms, usesDoneMarker }: LockPlan): Handler {
  if (!arms.some(({ look }) => look)) return "plain";
  return usesDoneMarker ? "done marker" : "redelivery check";
}

/** The name of the baseline that has neither a lock nor an "already done?" check. */
export const PLAIN_BASELINE = "none-literal";

/** Part of the plain handler's lock names and queue keys when it shares a server with the careful handler. */
export const PLAIN_KEY_PREFIX = "plain-handler:";

/** The history records the plain handler's rounds under this name. */
export const plainHandlerArmName = ({ name, role }: Pick<PlannedArm, "name" | "role">): string =>
  role === "lock" ? `${name}, plain handler` : PLAIN_BASELINE;

/** An extra arm for each lock, whose handler has no "already done?" check. These arms are not in `plan.arms`, so they are not judged. */
export function plainHandlerArms({ arms, hasPlainHandler }: LockPlan): PlannedArm[] {
  const locks = hasPlainHandler ? arms.filter(({ role }) => role === "lock") : [];
  return locks.map((arm) => ({ ...arm, name: plainHandlerArmName(arm), role: "control", look: false }));
}

/** Advice on adding an "already done?" check to the job handler, specific to the plan's queue. */
export const adviseCarefulHandler = ({ queue }: Pick<LockPlan, "queue">): string =>
  queue.name === "bullmq"
    ? 'Inside a lock, skip a job that has a "done" marker, or else work and then set the marker. If the lock is busy, throw so that BullMQ retries. --queue bullmq tests this handler unless --ack is set.'
    : "Inside the lock, check that the job is still pending, and acknowledge it before the release (--ack inside).";
