// Explains a failed crash by the job's steps and data, and suggests how to make its writes safe.

import { formatMilliseconds } from "../../core/words.ts";
import type { CrashStep, ExtraCrashOutcome } from "../../results/app-schema.ts";
import type { TimelineEntry } from "../../results/simulation-schema.ts";
import { isFileTable } from "../../service/data/job-files.ts";
import { toKeyTableName } from "../../service/data/outcome.ts";
import type { AppPlan } from "../../service/plan.ts";
import { adviseOnFollowUp } from "../../service/queues/job-options.ts";
import { setsColumn } from "../../traffic/timeline.ts";
import { mayWrite } from "./contrast.ts";

export type FailedStep = CrashStep & Partial<ExtraCrashOutcome>;

const MAX_SHOWN_DIFFERENCES = 4;

/** Says between which commands a crash has this outcome, such as `between BLPOP jobs and ZADD reserved`. */
function locateCrash(first: CrashStep, steps: readonly CrashStep[]): string {
  const end = steps.slice(steps.indexOf(first)).find(({ outcome }) => outcome !== first.outcome);
  // A script's hash says less than the step's label, which names the keys that it changed.
  const quote = ({ statement, after }: CrashStep) =>
    statement && !statement.startsWith("EVAL") ? `\`${statement}\`` : after;
  return end ? `between ${quote(first)} and ${quote(end)}` : `after ${quote(first)}`;
}

export function showValues({ differences = [] }: CrashStep): string[] {
  const texts = [...new Set(differences.map(({ text }) => text))];
  const more = texts.length > MAX_SHOWN_DIFFERENCES ? `; and ${texts.length - MAX_SHOWN_DIFFERENCES} more` : "";
  return texts.length > 0 ? [`After recovery, ${texts.slice(0, MAX_SHOWN_DIFFERENCES).join("; ")}${more}.`] : [];
}

export const affectsOnlyData = ({ affected = [], differences = [] }: CrashStep): boolean =>
  differences.length > 0 && affected.every((subject) => subject.startsWith("the write"));

/** A difference begins with the name of its field, or of its table if whole rows differ. */
export const nameDifferingData = ({ differences = [] }: CrashStep): string[] => [
  ...new Set(differences.map(({ text }) => text.split(": ", 1)[0]!)),
];

/** The statement that wrote the first differing field, if the job repeated only writes and one source line sent it. */
export function findRepeatedWrite(step: CrashStep): TimelineEntry | undefined {
  if (step.outcome !== "repeated" || !affectsOnlyData(step)) return undefined;
  const name = nameDifferingData(step)[0]!;
  function writesField({ text }: TimelineEntry): boolean {
    const table = /^INSERT INTO (\S+)/i.exec(text.replaceAll('"', ""))?.[1];
    const key = toKeyTableName(text.split(" ", 2)[1] ?? "");
    return setsColumn(text, name) || table?.split(".").at(-1) === name || `${name}.`.startsWith(`${key}.`);
  }
  const writes = (step.timeline ?? []).filter((entry) => entry.place && mayWrite(entry) && writesField(entry));
  return new Set(writes.map(({ place }) => place)).size === 1 ? writes[0] : undefined;
}

export function suggestIgnoring(step: CrashStep): string[] {
  if (!affectsOnlyData(step)) return [];
  const names = nameDifferingData(step);
  return [
    `If that is harmless, as with a counter of attempts, pass --scenario a file with \`export default { ignore: ${JSON.stringify(names)} }\`.`,
  ];
}

export function suggestFix(step: FailedStep, library?: string): string | undefined {
  if (step.outcome === "lost" && step.kind === "child process")
    return `Make the parent requeue the job when its child dies${library === "Celery" ? ": set task_reject_on_worker_lost together with task_acks_late" : ", or give the job a retry"}.`;
  if (step.outcome === "lost" && step.kind === "several jobs")
    return "Acknowledge each job only after its own work, and requeue all of a dead worker's jobs before you remove its consumer or list.";
  if (step.kind === "twice")
    return "Move a job that has used up its attempts to a dead-letter queue, instead of deleting it.";
  if (!affectsOnlyData(step)) return undefined;
  // No transaction covers a file.
  if (step.differences!.some(({ field }) => isFileTable(field))) return undefined;
  const ofFollowUp = step.outcome === "repeated" && adviseOnFollowUp(step.differences!.map(({ field }) => field));
  if (ofFollowUp) return ofFollowUp;
  const atomically = step.differences!.every(({ field }) => field.startsWith("Redis "))
    ? "one MULTI or Lua script"
    : "one transaction";
  if (step.outcome !== "repeated")
    return `Put the writes on both sides of the crash in ${atomically}. If they go to different servers, make each idempotent, and mark the job as done last.`;
  const recordIt = `the repeated write and a record that it was done in ${atomically}, and skip the write if that record exists.`;
  if (!step.expiredKey) return `Put ${recordIt}`;
  const { name, ttlMs } = step.expiredKey;
  return `The key ${name} expired after ${formatMilliseconds(ttlMs)}, before the job came back. If it marks the work as done, give it a TTL that outlasts every redelivery. Otherwise put ${recordIt}`;
}

function explainLoss(plan: AppPlan, { storedIn = [], waitedMs }: CrashStep): string[] {
  if (storedIn.length === 0) return ["Holdfast could not identify a key or table that still holds the job."];
  const waited =
    waitedMs === undefined ? "" : `, although a new worker ran for ${formatMilliseconds(waitedMs)} by its own clock`;
  const rarely = `less often${waitedMs === undefined ? " than every two minutes" : ""}`;
  return [
    `The job's data is still in ${storedIn.slice(0, 3).join(", ")}${waited}.`,
    ...(plan.recoverWithinMs === undefined
      ? [`If a periodic task requeues such jobs ${rarely}, add --recover-within.`]
      : []),
  ];
}

/** Says between which steps a crash does this harm, and where the job is afterwards. */
export function explainCrashInQueue(plan: AppPlan, step: CrashStep, steps: readonly CrashStep[]): string[] {
  const { outcome } = step;
  if (!steps.includes(step)) return [];
  return [
    `The worker was killed ${locateCrash(step, steps)}.`,
    ...(outcome === "lost" || outcome === "half-done" ? explainLoss(plan, step) : []),
  ];
}

/** Warns that a missing log line need not be missing work. */
export const doubtLogLine = (plan: AppPlan, step: CrashStep, steps: readonly CrashStep[]): string[] =>
  plan.effects?.in === "output" &&
  /^(lost|half-done)$/.test(step.outcome) &&
  steps.includes(step) &&
  isOwnWriteBeforeEffect(step, steps)
    ? [
        `If ${step.after} is the job's real work and the log line only reports it, the job was done: use --effect-sql or --effect-command instead of --effect.`,
      ]
    : [];

/**
 * Whether the step is the last write before the job's effect, and changes other data than taking the job from its queue
 * did.
 */
function isOwnWriteBeforeEffect(step: CrashStep, steps: readonly CrashStep[]): boolean {
  const dequeue = steps.find(({ changed }) => changed.length > 0);
  const next = steps[steps.indexOf(step) + 1];
  return next?.changed.length === 0 && step.changed.some((place) => !dequeue?.changed.includes(place));
}
