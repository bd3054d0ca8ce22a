// Chooses the options of the jobs that `--bullmq` adds.
import { z } from "zod";
import type { Assumption } from "../../verdict/property.ts";
import { assumeRetries } from "../assumptions.ts";
import type { AppPlan } from "../plan.ts";

type Runner = "stepped" | "timed";

/**
 * The retries of a job whose real options are unknown. They let the test go on to other defects, but never earn a pass.
 */
const ASSUMED_RETRIES = {
  stepped: { attempts: 5, backoff: 1_000 },
  /** These outlast the longest default fault. */
  timed: { attempts: 50, backoff: 2_000 },
};

function findAssumedRetries({ work, effects }: AppPlan, runner: Runner): Record<string, unknown> | undefined {
  // An outage can fail a statement or a call, which with one attempt would lose a job in every program. It fails no log
  // line.
  const isNeeded = runner === "stepped" || effects?.in === "sql" || effects?.in === "calls";
  return work.from === "bullmq" && !work.jobOptions && isNeeded ? ASSUMED_RETRIES[runner] : undefined;
}

export const chooseJobOptions = (plan: AppPlan, runner: Runner): Record<string, unknown> | undefined =>
  plan.work.from === "bullmq" ? (plan.work.jobOptions ?? findAssumedRetries(plan, runner)) : undefined;

/** The assumption of a pass that may have needed retries. Empty if the user's producer or options chose them. */
export function listAssumedRetries(plan: AppPlan, runner: Runner): Assumption[] {
  const retries = findAssumedRetries(plan, runner);
  return retries ? [assumeRetries(retries)] : [];
}

const retriesSchema = z.object({
  attempts: z.number().default(1),
  backoff: z
    .union([
      z.number().transform((delay) => ({ type: "fixed", delay })),
      z.object({ type: z.enum(["fixed", "exponential"]), delay: z.number() }),
    ])
    .default({ type: "fixed", delay: 0 }),
});

/**
 * How long the pauses between the attempts of a stepped `--bullmq` job last in all. Undefined if its options do not
 * tell.
 */
export function findRetrySpanMs(plan: AppPlan): number | undefined {
  const retries = retriesSchema.safeParse(chooseJobOptions(plan, "stepped")).data;
  if (!retries) return undefined;
  const pauses = Math.max(0, retries.attempts - 1);
  return retries.backoff.delay * (retries.backoff.type === "fixed" ? pauses : 2 ** pauses - 1);
}

/**
 * The fix for a follow-up job that was added twice. Undefined unless one of these keys lists the waiting jobs of Bull
 * or BullMQ.
 */
export const adviseOnFollowUp = (keys: readonly string[]): string | undefined =>
  keys.some((key) => /:[^:]+:wait\b/.test(key))
    ? "Add the follow-up job with a `jobId` that names its work, such as `ship-42`: BullMQ rejects integers, and most ids with a colon. The queue ignores that id for as long as it keeps the job, so do not remove it on completion."
    : undefined;

/** The fix for a job that stores something, and adds its follow-up job only if that write was new. */
export const ALWAYS_ADD_FOLLOW_UP =
  "Add the follow-up job even if the earlier write is already there. Give it an id that names its work, such as BullMQ's `jobId`, so that the queue ignores a repeat.";

/** Explains a job without an effect: many workers dispatch on a job's name, and ignore names that they do not know. */
export const adviseOnJobName = ({ work }: AppPlan): string =>
  work.from === "bullmq"
    ? ` The job was named "${work.jobName ?? work.queue}". If the worker expects another name or other data, set --job-name or --data.`
    : "";
