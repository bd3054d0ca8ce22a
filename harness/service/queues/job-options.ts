// Guesses how the user's own producer would add the jobs of `--bullmq`.
import { BULLMQ_ATTEMPTS } from "../../contracts/queue.ts";
import type { Assumption } from "../../verdict/property.ts";
import { type AppPlan, listSteppedFaults } from "../plan.ts";
import { hasRole } from "./queues.ts";

/** These attempts outlast the longest default fault. */
const WITH_RETRIES = { attempts: 50, backoff: 2_000 };
const ORDINARY_RETRIES = { attempts: BULLMQ_ATTEMPTS, backoff: 1_000 };

/** A fault can make a statement fail, and with BullMQ's default of one attempt, that would lose a job in every program. No fault fails a line or a request. */
const needsRetries = ({ work, effects }: AppPlan): boolean =>
  work.from === "bullmq" && work.jobOptions === undefined && (effects?.in === "sql" || effects?.in === "calls");

/** A stepped job needs retries, unless only an effect option observes it. */
const getsOrdinaryRetries = (plan: AppPlan): boolean =>
  listSteppedFaults(plan).length > 0 &&
  plan.redelivery !== "alone" &&
  (!plan.effects || plan.hasStubs === true) &&
  !needsRetries(plan);

export function chooseJobOptions(plan: AppPlan): Record<string, unknown> | undefined {
  if (plan.work.from !== "bullmq") return undefined;
  if (getsOrdinaryRetries(plan)) return plan.work.jobOptions ?? ORDINARY_RETRIES;
  return needsRetries(plan) ? WITH_RETRIES : plan.work.jobOptions;
}

/** The condition of a pass that needed the retries which Holdfast gave the job. Undefined if the user's own producer or options chose them. */
export const describeRetryCondition = (plan: AppPlan): string | undefined =>
  getsOrdinaryRetries(plan) && plan.work.from === "bullmq" && !plan.work.jobOptions
    ? `your producer sets ${BULLMQ_ATTEMPTS} attempts`
    : undefined;

export function describeRetries(plan: AppPlan): Assumption | undefined {
  if (!needsRetries(plan) || getsOrdinaryRetries(plan)) return undefined;
  const message = `Holdfast assumed that your producer enables retries, and added the jobs with ${JSON.stringify(WITH_RETRIES)}. With BullMQ's default of one attempt, a job whose statement fails is lost.`;
  return { name: "job-options", message, override: "--job-options" };
}

/** The fix for a follow-up job that was added twice. Undefined unless one of these keys lists the waiting jobs of Bull or BullMQ. */
export const adviseOnFollowUp = (keys: readonly string[]): string | undefined =>
  keys.some((key) => /:wait\b/.test(key) && hasRole("owns", key.replace(/^Redis /, "")))
    ? "Add the follow-up job with a `jobId` that names its work. The queue ignores that id for as long as it keeps the job, so do not remove it on completion."
    : undefined;

/** Explains a job without an effect: many workers dispatch on a job's name, and ignore names that they do not know. */
export const adviseOnJobName = ({ work }: AppPlan): string =>
  work.from === "bullmq"
    ? ` The job was named "${work.jobName ?? work.queue}". If the worker expects another name or other data, set --job-name or --data.`
    : "";
