// A lock is judged with the careful handler, which skips a job that is already done and marks its own job as done
// inside the lock. The plain handler, `withLock(key, job)`, does neither. It gets the same jobs and faults, to show
// what the lock achieves alone.
import { inFieldOrder, type LockPlan, type PlannedArm } from "../../contracts/lock-plan.ts";
import type { JobHandlerKind } from "../../results/lock-schema.ts";

/**
 * Names how the job handler under test avoids repeating a finished job: by asking the queue, by a "done" marker, or not
 * at all (`plain`).
 */
export function jobHandlerKindOf({ arms, usesDoneMarker }: LockPlan): JobHandlerKind {
  if (!arms.some(({ look }) => look)) return "plain";
  return usesDoneMarker ? "done marker" : "redelivery check";
}

/** Adds rounds with the plain handler, unless that is already the handler under test. */
export const withPlainHandler = (plan: LockPlan): LockPlan =>
  jobHandlerKindOf(plan) === "plain" ? plan : inFieldOrder({ ...plan, hasPlainHandler: true });

/** The name of the baseline that has neither a lock nor an "already done?" check. */
export const NO_DONE_CHECK_BASELINE = "none-literal";
/** The name of the baseline that has the same handler as the locks. */
export const MAIN_BASELINE = "none";

/** The name under which a lock's or baseline's comparison run, without the "already done?" check, is recorded. */
export const armNameWithoutDoneCheck = ({ name, role }: Pick<PlannedArm, "name" | "role">): string =>
  role === "lock" ? `${name}, plain handler` : NO_DONE_CHECK_BASELINE;

/**
 * Plans a comparison run of each lock without the "already done?" check. These are kept out of `plan.arms`, so that
 * they do not affect the verdict.
 */
export function planArmsWithoutDoneCheck({ arms, hasPlainHandler }: LockPlan): PlannedArm[] {
  const locks = hasPlainHandler ? arms.filter(({ role }) => role === "lock") : [];
  return locks.map((arm) => ({ ...arm, name: armNameWithoutDoneCheck(arm), role: "control", look: false }));
}

/** Advice on adding an "already done?" check to the job handler, specific to the plan's queue. */
export const adviseAlreadyDoneCheck = ({ queue }: Pick<LockPlan, "queue">): string =>
  queue.name === "bullmq"
    ? 'Inside a lock, skip a job that has a "done" marker, or else work and then set the marker. Name both keys after the work, not job.id. If the lock is busy, call job.moveToDelayed and throw DelayedError. --queue bullmq tests this handler unless --ack is set.'
    : "Inside the lock, check that the job is still pending, and acknowledge it before the release (--ack inside).";
