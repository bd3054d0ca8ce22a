// Words the failures of a stepped job. test/long/worker-test.test.ts applies each fix to a worker that has the defect.

import { formatNanoseconds } from "../../core/words.ts";
import type { AppResult, CrashStep } from "../../results/app-schema.ts";
import type { AppPlan, WorkerFault } from "../../service/plan.ts";
import { nameProvider } from "../../service/providers/advice.ts";
import { chooseJobFix, formatJobTitle, HARMS, type Harm } from "../findings.ts";
import { getSituation } from "../situations.ts";
import {
  doubtLogLine,
  explainCrashInQueue,
  type FailedStep,
  showValues,
  suggestFix,
  suggestIgnoring,
} from "./crash-steps.ts";
import { appFindingTexts } from "./finding-texts.ts";
import { adviseOnCalls, listAffectedCalls, suggestExemptions } from "./provider-advice.ts";

export type StagedFault = Exclude<WorkerFault, "redeliver">;

const MAX_STEPS = 40;

const MARK_AFTERWARDS =
  "Mark the job as done after its call, not before. To keep a second worker out, send an idempotency key, or take a lock that expires, as in holdfast/examples/bullmq-handler.";
const POSTPONE =
  "If the job's lock is busy, call job.moveToDelayed and throw DelayedError, which uses no attempt. See holdfast/examples/bullmq-handler.";
/** `close` alone leaves the process running if it has another connection or a server. */
const CLOSE_THEN_EXIT =
  'Close every worker, which finishes its job, and then exit: process.once("SIGTERM", () => worker.close().then(() => process.exit())). In NestJS, call app.enableShutdownHooks().';
const NO_STALLED_CHECK =
  "The job stayed in its queue, and no process checked for stalled jobs. BullMQ 1 needs a QueueScheduler for that and for delayed retries, and later versions have the option skipStalledCheck. If another process does this check, start both with --role.";
const SIDEKIQ_FETCH =
  "Sidekiq's default fetch removes a job from Redis before it runs, so no job code can prevent this.";

function describeCause(fault: StagedFault, { after, kind, refusal }: FailedStep): string {
  if (fault === "provider-error") return `${nameProvider([after])} refuses with ${refusal}`;
  if (kind === "child process") return "the child process that runs it is killed";
  return `${getSituation(fault).when}${kind ? " with several jobs" : ""}`;
}

function adviseOnRetries({ ending, timeline = [] }: FailedStep, library = ""): string {
  // A job that is removed on completion has no ending, but a retry sends its first command again.
  const [first, ...later] = timeline
    .filter(({ kind }) => kind === "command")
    .map(({ text }) => text.split(" ", 2).join(" "));
  if (ending ? ending.state === "retried" : /^(SET|SADD|HSETNX|INSERT)/.test(first ?? "") && later.includes(first!))
    return MARK_AFTERWARDS;
  if (ending?.state === "failed")
    return "Add the job with `attempts` and `backoff`, and release its lock or claim when the call fails.";
  if (library === "Celery") return "Raise an exception when the call fails, and list it in the task's autoretry_for.";
  return "Throw when the call fails, so that the queue retries the job. fetch and some SDKs only return the error.";
}

const isRedelivered = ({ timeline = [] }: FailedStep): boolean =>
  timeline.some(({ process }) => process !== timeline[0]!.process);

function adviseOnLoss(step: FailedStep, library = ""): string | undefined {
  const { ending } = step;
  if (isRedelivered(step) && ending?.state === "failed") return POSTPONE;
  if (isRedelivered(step)) return MARK_AFTERWARDS;
  if (library === "Celery") return "Set task_acks_late and task_reject_on_worker_lost.";
  if (library.startsWith("Bull"))
    return ending?.state !== "failed" && !step.storedIn?.some((key) => key.endsWith(":active"))
      ? "Await the call before the handler returns."
      : undefined;
  return undefined;
}

function chooseFix(fault: StagedFault, step: FailedStep, library: string | undefined): string | undefined {
  const { outcome, affected = [], kind } = step;
  const isMissing = outcome === "lost" || outcome === "half-done";
  if (fault === "worker-terminate") return library?.startsWith("Bull") ? CLOSE_THEN_EXIT : undefined;
  const ofCalls = adviseOnCalls(step);
  if (ofCalls) return ofCalls;
  if (fault !== "worker-kill" && isMissing) return adviseOnRetries(step, library);
  const general = suggestFix(step, library);
  if (kind || affected.every((subject) => subject.startsWith("the write"))) return general;
  if (isMissing) return adviseOnLoss(step, library) ?? general;
  return suggestFix({ ...step, affected: [] });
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
  if (ending.state === "failed") return [`The job has no attempts left. Its last error: ${ending.error}`];
  return [`The queue lists the job as completed${ending.state === "retried" ? ", after a retry" : ""}.`];
}

export function explainWorkerFailure(
  fault: StagedFault,
  step: FailedStep,
  { plan, library, steps }: { plan: AppPlan; library: string | undefined; steps: readonly CrashStep[] },
): Pick<AppResult["findings"][number], "check" | "class" | "message" | "story"> {
  const { outcome, timeline = [], source, backAfterMs } = step;
  const { text: _, ...kind } = HARMS[outcome as Harm];
  const isOwnEffect = plan.effects !== undefined && fault === "worker-kill";
  const effects = listAffectedCalls(step).join(", ");
  const ofQueue = blameQueue(fault, step, library);
  const isOfContent = outcome === "key reused" || outcome === "wrong content";
  const notes = [
    ...(effects && !isOfContent ? [`${outcome === "repeated" ? "Repeated" : "Missing"}: ${effects}.`] : []),
    ...(outcome === "lost" ? [] : showValues(step)),
    ...(outcome === "repeated" || isOfContent ? [] : describeEnding(step)),
    ...(outcome === "blocks the queue" ? [`The dead worker left ${step.storedIn?.join(", ")} behind.`] : []),
    ...(outcome === "late" && backAfterMs !== undefined
      ? [`A new worker ran the job within ${formatNanoseconds(backAfterMs * 1e6)}.`]
      : []),
    ...(ofQueue ? [ofQueue] : library && !isOwnEffect ? [] : explainCrashInQueue(plan, step, steps)),
    ...doubtLogLine(plan, step, steps),
    ...suggestIgnoring(step),
    ...(fault === "worker-terminate" ? [] : suggestExemptions(step)),
  ];
  return {
    ...kind,
    message: `${formatJobTitle(outcome as Harm, describeCause(fault, step))}.`,
    story: {
      timeline: timeline.slice(0, MAX_STEPS),
      source,
      notes,
      fix: ofQueue
        ? undefined
        : isOwnEffect
          ? chooseJobFix(kind.check, suggestFix(step, library) ?? appFindingTexts[kind.class]?.fix, plan.guarantee)
          : chooseFix(fault, step, library),
    },
  };
}
