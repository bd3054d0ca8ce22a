// What a lock report says about the job handler: which one the verdict judges, and what the lock achieves without it.
import type { JobHandlerKind, LockResult } from "../../harness/results/lock-schema.ts";
import { formatDuration } from "../format.ts";

export const ALREADY_DONE_CHECK_LABEL = 'the "already done?" check';

const STEPS: Readonly<Record<Exclude<JobHandlerKind, "plain">, string>> = {
  "redelivery check": "check that the job is still pending, and acknowledge it.",
  "done marker": 'skip a job with a "done" marker; set it after the work.',
};

const MARKER_CAVEATS = [
  "Name both keys after the work, not job.id. A crash before the marker repeats the job.",
  "If the lock is busy, call job.moveToDelayed and throw DelayedError, which uses no attempt.",
];

/** Tells users what their own job handler must do to be as safe as the handler that passed. */
export function adviseOnJobHandler(result: LockResult): string[] {
  const { status, power, arms, plainHandler = [] } = result;
  const { handler } = result.plan;
  if (status !== "passed" || power === null || handler === "plain") return [];
  const hasPlainDuplicates = plainHandler.some(
    ({ arm, duplicated }) => duplicated > 0 && arms.some(({ name, role }) => name === arm && role === "lock"),
  );
  const lead = hasPlainDuplicates ? "The lock alone is not enough. Inside it," : "As tested here: inside the lock,";
  return [`${lead} ${STEPS[handler]}`, ...(handler === "done marker" ? MARKER_CAVEATS : [])];
}

export function describeQueueSettings({ plan: { bullmq } }: LockResult): string[] {
  if (!bullmq) return [];
  const [lock, stalled] = [bullmq.lockDurationMs, bullmq.stalledIntervalMs].map((ms) => formatDuration(ms));
  const { retries } = bullmq;
  const retrying = retries
    ? `attempts ${retries.attempts}, backoff ${formatDuration(retries.backoffMs)}, maxStalledCount ${retries.maxStalledCount}`
    : "unlimited attempts";
  return [`BullMQ: ${retrying}, lockDuration ${lock}, stalledInterval ${stalled}.`];
}
