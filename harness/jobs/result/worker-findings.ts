// Words the failures of a stepped job.

import { formatMilliseconds } from "../../core/words.ts";
import type { AppResult, CrashStep } from "../../results/app-schema.ts";
import type { AppPlan, WorkerFault } from "../../service/plan.ts";
import { nameProvider } from "../../service/providers/advice.ts";
import { ALWAYS_ADD_FOLLOW_UP, findRetrySpanMs } from "../../service/queues/job-options.ts";
import { chooseJobFix, formatJobTitle, HARMS, type Harm } from "../findings.ts";
import { getSituation } from "../situations.ts";
import { MIN_OUTAGE_MS } from "../stepped/live-faults.ts";
import { MAX_SILENCE_MS } from "../stepped/slow-provider.ts";
import { contrastWithPassingJob } from "./contrast.ts";
import {
  affectsOnlyData,
  doubtLogLine,
  explainCrashInQueue,
  type FailedStep,
  nameDifferingData,
  showValues,
  suggestFix,
  suggestIgnoring,
} from "./crash-steps.ts";
import { appFindingTexts } from "./finding-texts.ts";
import { adviseOnCrash, adviseOnFailedCall, adviseOnShutdown, isRedelivered, skipsFollowUp } from "./loss-advice.ts";
import { adviseOnCalls, explainRepeatedCall, listAffectedCalls, suggestExemptions } from "./provider-advice.ts";

export type StagedFault = Exclude<WorkerFault, "redeliver" | "claim-race" | "second-job">;

const MAX_STEPS = 40;

const NO_STALLED_CHECK =
  "The job stayed in its queue, and no process checked for stalled jobs. BullMQ 1 needs a QueueScheduler for that and for delayed retries, and later versions have the option skipStalledCheck. If another process does this check, start both with --role.";
const ADD_TIMEOUT = "Give the call a timeout, such as `signal: AbortSignal.timeout(30_000)`.";
const STOP_ABANDONED_ATTEMPT =
  "Cancel the call when the timeout fires, with an AbortSignal. Promise.race lets the abandoned attempt run on beside its retry.";
const SIDEKIQ_FETCH =
  "Sidekiq's default fetch removes a job from Redis before it runs, so no job code can prevent this.";

function describeCause(fault: StagedFault, { after, kind, refusal, outcome }: FailedStep): string {
  if (fault === "provider-slow")
    return `${nameProvider([after])} ${outcome === "never ends" ? "does not answer" : "answers after the worker's timeout"}`;
  if (refusal === 409) return `${nameProvider([after])} rejects a concurrent repeat with 409`;
  if (refusal === 200) return `${nameProvider([after])} lists a batch's entries as failed`;
  if (fault === "provider-error") return `${nameProvider([after])} refuses with ${refusal}`;
  if (kind === "twice") return "two crashes interrupt it";
  if (kind === "child process") return "the child process that runs it is killed";
  return `${getSituation(fault).when}${kind ? " with several jobs" : ""}`;
}

/** A job whose effects happened once did not run twice, so the title then names the data that differs. */
function formatTitle(fault: StagedFault, step: FailedStep): string {
  const cause = describeCause(fault, step);
  if (skipsFollowUp(step)) return `A job never adds its follow-up job if ${cause}`;
  if (step.outcome !== "repeated" || !affectsOnlyData(step)) return formatJobTitle(step.outcome as Harm, cause);
  return `A job repeats its write to ${nameDifferingData(step)[0]} if ${cause}`;
}

/**
 * A follow-up job has its own options. It can use up its attempts during the refusals, although its origin would
 * outlast them.
 */
function hasLastingRetries({ timeline = [] }: FailedStep, plan: AppPlan): boolean {
  const [first, second] = timeline.filter(({ fault }) => fault);
  const hasEndedEarly = second !== undefined && timeline.at(-1)!.atMs - first!.atMs < MIN_OUTAGE_MS;
  return (findRetrySpanMs(plan) ?? 0) >= MIN_OUTAGE_MS && !hasEndedEarly;
}

function chooseFix(fault: StagedFault, step: FailedStep, plan: AppPlan, library = ""): string | undefined {
  const { outcome, affected = [], kind } = step;
  const isMissing = outcome === "lost" || outcome === "half-done";
  if (fault === "worker-terminate") return adviseOnShutdown(step, library);
  if (outcome === "never ends") return ADD_TIMEOUT;
  if (skipsFollowUp(step)) return ALWAYS_ADD_FOLLOW_UP;
  if (fault === "provider-slow" && step.repeatsEarlierCalls) return STOP_ABANDONED_ATTEMPT;
  const isOwnEffect = plan.effects !== undefined && fault === "worker-kill";
  const ofCalls = isOwnEffect ? undefined : adviseOnCalls(step);
  if (ofCalls) return ofCalls;
  if (fault !== "worker-kill" && isMissing && listAffectedCalls(step).length === 0 && step.differences?.length)
    return undefined;
  if (fault !== "worker-kill" && isMissing) return adviseOnFailedCall(step, library, hasLastingRetries(step, plan));
  const isOfData = kind !== undefined || affected.every((subject) => subject.startsWith("the write"));
  const ofSteps = isMissing && !isOfData ? adviseOnCrash(step, library) : undefined;
  const general = ofSteps ?? suggestFix(isOfData || isMissing ? step : { ...step, affected: [] }, library);
  if (!isOwnEffect) return general;
  const { check, class: name } = HARMS[outcome as Harm];
  // A job that came back or is still stored was kept, so the usual advice for a loss does not fit.
  const usual =
    outcome === "lost" && (isRedelivered(step) || step.storedIn?.length) ? undefined : appFindingTexts[name]?.fix;
  return chooseJobFix(check, general ?? usual, plan.guarantee);
}

/** States why the queue never returned the job, if no change to the job's code would help. */
function blameQueue(fault: StagedFault, step: FailedStep, library: string | undefined): string | undefined {
  if (fault === "worker-terminate" || ["repeated", "key reused", "wrong content"].includes(step.outcome))
    return undefined;
  if (step.lacksStalledCheck) return NO_STALLED_CHECK;
  return library === "Sidekiq" && fault === "worker-kill" && !isRedelivered(step) ? SIDEKIQ_FETCH : undefined;
}

function describeEnding({ ending }: FailedStep): string[] {
  if (!ending) return [];
  if (ending.state === "failed") return [`The queue lists the job as failed. Its last error: ${ending.error}`];
  return [`The queue lists the job as completed${ending.state === "retried" ? ", after a retry" : ""}.`];
}

const describeJobOptions = ({ work }: AppPlan): string[] =>
  work.from === "bullmq" && work.producerFile
    ? [`The job had the options that ${work.producerFile} gives it: ${JSON.stringify(work.jobOptions)}.`]
    : [];

export function explainWorkerFailure(
  fault: StagedFault,
  step: FailedStep,
  { plan, library, steps }: { plan: AppPlan; library: string | undefined; steps: readonly CrashStep[] },
): Pick<AppResult["findings"][number], "check" | "class" | "message" | "story"> {
  const { outcome, timeline = [], source, backAfterMs } = step;
  const { text: _, ...kind } = HARMS[outcome as Harm];
  const isOwnEffect = plan.effects !== undefined && fault === "worker-kill";
  const effects = listAffectedCalls(step)
    .map((name) => (isOwnEffect ? `the effect "${name}"` : name))
    .join(", ");
  const ofQueue = blameQueue(fault, step, library);
  const isOfContent = outcome === "key reused" || outcome === "wrong content";
  const contrast = contrastWithPassingJob(step);
  const notes = [
    ...(effects && !isOfContent ? [`${outcome === "repeated" ? "Repeated" : "Missing"}: ${effects}.`] : []),
    ...explainRepeatedCall(step),
    ...(step.ending?.state === "failed" ? describeJobOptions(plan) : []),
    ...(outcome === "lost" && !isOwnEffect ? [] : showValues(step)),
    ...(outcome === "repeated" || isOfContent ? [] : describeEnding(step)),
    ...(outcome === "never ends"
      ? [`No timeout ended the call within ${MAX_SILENCE_MS / 60_000} minutes on a fast clock.`]
      : []),
    ...(outcome === "blocks the queue" ? [`The dead worker left ${step.storedIn?.join(", ")} behind.`] : []),
    ...(outcome === "late" && backAfterMs !== undefined
      ? [`A new worker ran the job within ${formatMilliseconds(backAfterMs)}.`]
      : []),
    ...(ofQueue ? [ofQueue] : library && !isOwnEffect ? [] : explainCrashInQueue(plan, step, steps)),
    ...doubtLogLine(plan, step, steps),
    ...suggestIgnoring(step),
    ...(fault === "worker-terminate" ? [] : suggestExemptions(step)),
  ];
  return {
    ...kind,
    message: `${formatTitle(fault, step)}.`,
    story: {
      timeline: timeline.slice(0, Math.max(MAX_STEPS, (contrast?.step ?? 0) + 1)),
      source,
      notes,
      contrast,
      fix: ofQueue ? undefined : chooseFix(fault, step, plan, library),
    },
  };
}
