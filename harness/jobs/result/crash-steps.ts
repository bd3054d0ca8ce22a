// Turns the results of killing a worker at each step of a job into findings, properties and a report row.

import { groupBy } from "../../core/collections.ts";
import { formatNanoseconds } from "../../core/words.ts";
import {
  type AppResult,
  type CrashStep,
  type CrashSteps,
  type ExtraCrashOutcome,
  type FaultTrialOutcome,
  isCrashFailure,
  listCrashes,
} from "../../results/app-schema.ts";
import type { AppPlan } from "../../service/plan.ts";
import { decidePassedOrUntested } from "../../verdict/evidence.ts";
import type { Limit, Property } from "../../verdict/property.ts";
import { LOGGED_LATE_MESSAGE } from "../judge/guarantee.ts";

const MAX_SHOWN_DIFFERENCES = 4;
const KILL_FAULT = "worker-kill";
export const FINDING_BY_OUTCOME = {
  lost: { check: "lost work", class: "never done", text: "is lost" },
  "half-done": { check: "lost work", class: "half-done", text: "is left half-done" },
  repeated: { check: "duplicates", class: "worker ended", text: "runs twice" },
  late: { check: "recovery", class: "slow recovery", text: "misses the deadline of --recover-within" },
  "blocks the queue": { check: "recovery", class: "stuck data", text: "blocks all later jobs" },
};

export interface CrashReport {
  findings: (AppResult["findings"][number] & { property: string })[];
  properties: Property[];
  limits: Limit[];
  row: FaultTrialOutcome;
  /** How to fix the first finding, if the general advice for its class would not fit. */
  help: string | undefined;
}

/** Converts the results of killing a worker at each step of a job into report entries. `trial` is the id for their row in the table of faults. */
export function reportCrashSteps(plan: AppPlan, crashes: CrashSteps, trial: number, replay: string): CrashReport {
  const { library, fixedClockReason, isPartial } = crashes;
  const steps = listCrashes(crashes);
  const guarantee = (plan.guarantee ?? "exactly-once").replaceAll("-", " ");
  const findings: CrashReport["findings"] = [];
  const limits: Limit[] = [];
  for (const same of groupBy(steps, ({ outcome, excuse, kind }) => `${outcome} ${excuse ?? kind}`).values()) {
    const first = same[0]!;
    if (isPartial || first.outcome === "safe" || first.outcome === "unknown") continue;
    const { text, ...kind } = FINDING_BY_OUTCOME[first.outcome];
    const property = kind.check === "recovery" ? "recovery" : guarantee;
    const what = `A job ${text} if ${describeCrash(crashes.steps, same)}.`;
    if (first.excuse) {
      const why =
        first.excuse === "library"
          ? `The unsafe step is inside ${library}, not in your code.`
          : `--guarantee ${plan.guarantee} allows that.`;
      limits.push({ property, message: `${what} ${why}` });
    } else {
      const message = [what, ...explainCrash(plan, first, crashes)].join(" ");
      findings.push({
        ...kind,
        arm: "app",
        count: 1,
        property,
        message,
        trial,
        fault: KILL_FAULT,
        replay,
        evidence: [],
      });
    }
  }
  const open = steps.find(({ outcome }) => outcome === "unknown");
  const properties = [guarantee, "recovery"].map((name): Property => {
    const failure = findings.find(({ property }) => property === name);
    if (failure) return { name, state: "violated", message: failure.message };
    if (isPartial) return { name, state: "not tested", message: "The crash test was interrupted." };
    if (!open)
      return decidePassedOrUntested(
        { name },
        { claim: "app: crash steps", evidence: { "crash points": steps.length } },
      );
    return { name, state: "not tested", message: explainUnknownStep(open, fixedClockReason) };
  });
  const countSteps = (...outcomes: string[]) => steps.filter(({ outcome }) => outcomes.includes(outcome)).length;
  const row: FaultTrialOutcome = {
    ...{ id: trial, round: 0, fault: KILL_FAULT, struck: true, offered: steps.length, refused: 0 },
    lost: countSteps("lost", "half-done"),
    twice: countSteps("repeated"),
    harm: findings.length > 0 ? "violation" : limits.length > 0 ? "limit" : undefined,
  };
  return { findings, properties, limits, row, help: isPartial ? undefined : suggestFix(crashes) };
}

function explainUnknownStep({ after, isLoggedLate }: CrashStep, fixedClockReason: string | undefined): string {
  if (isLoggedLate) return LOGGED_LATE_MESSAGE;
  return fixedClockReason
    ? `After a kill that followed ${after}, the job was still stored, and may be redelivered later. Holdfast could not advance the clocks to check, because ${fixedClockReason}. Set a deadline with --recover-within.`
    : `After a kill that followed ${after}, the job was still stored at the end of the wait, and a run on a fast clock was inconclusive. To wait longer in real time, set --recover-within 15m.`;
}

/** Describes the crash that causes a failure, such as `its worker is killed between BLPOP jobs and ZADD reserved`. */
function describeCrash(steps: readonly CrashStep[], same: readonly (CrashStep & Partial<ExtraCrashOutcome>)[]): string {
  const first = same[0]!;
  if (first.kind === "child process")
    return "only the child process that runs it is killed, as by an out-of-memory kill";
  if (first.kind === "several jobs") return `its worker is killed after ${first.after}`;
  const end = steps.slice(steps.indexOf(first)).find((step) => !same.includes(step));
  // A script's hash says less than the step's label, which names the keys that it changed.
  const quote = ({ statement, after }: CrashStep) =>
    statement && !first.excuse && !statement.startsWith("EVAL") ? `\`${statement}\`` : after;
  return `its worker is killed ${end ? `between ${quote(first)} and ${quote(end)}` : `after ${quote(first)}`}`;
}

export function showValues({ differences = [] }: CrashStep): string[] {
  const texts = [...new Set(differences.map(({ text }) => text))];
  const more = texts.length > MAX_SHOWN_DIFFERENCES ? `; and ${texts.length - MAX_SHOWN_DIFFERENCES} more` : "";
  return texts.length > 0 ? [`After recovery, ${texts.slice(0, MAX_SHOWN_DIFFERENCES).join("; ")}${more}.`] : [];
}

const affectsOnlyData = ({ affected = [], differences = [] }: CrashStep): boolean =>
  differences.length > 0 && affected.every((subject) => subject.startsWith("the write"));

export function suggestIgnoring(step: CrashStep): string[] {
  if (!affectsOnlyData(step)) return [];
  // A difference begins with the name of its field, or of its table if whole rows differ.
  const names = [...new Set(step.differences!.map(({ text }) => text.split(": ", 1)[0]))];
  return [
    `If that is harmless, as with a counter of attempts, pass --scenario a file with \`export default { ignore: ${JSON.stringify(names)} }\`.`,
  ];
}

export function suggestFix(crashes: CrashSteps): string | undefined {
  const step = listCrashes(crashes).find(isCrashFailure);
  if (step?.outcome === "lost" && step.kind === "child process")
    return `Make the parent requeue the job when its child dies${crashes.library === "Celery" ? ": set task_reject_on_worker_lost together with task_acks_late" : ", or give the job a retry"}.`;
  if (step?.outcome === "lost" && step.kind === "several jobs")
    return "Acknowledge each job only after its own work, and requeue all of a dead worker's jobs before you remove its consumer or list.";
  if (step?.outcome === "lost" && step.storedIn?.length)
    return `The job survives the crash in ${step.storedIn[0]}, so check why no worker takes it from there. If recovery relies on heartbeats, a new worker with the same name can hide the dead one.`;
  if (!step || !affectsOnlyData(step)) return undefined;
  const atomically = step.differences!.every(({ field }) => field.startsWith("Redis "))
    ? "one MULTI or Lua script"
    : "one transaction";
  return step.outcome === "repeated"
    ? `Put the repeated write and a record that it was done in ${atomically}, and skip the write if that record exists.`
    : `Put the writes on both sides of the crash in ${atomically}. If they go to different servers, make each idempotent, and mark the job as done last.`;
}

/** Shows both deliveries of a repeated job, by the commands that the workers sent. */
function explainRepeat(step: CrashStep, steps: readonly CrashStep[]): string[] {
  const { affected = [], redeliveryCommands } = step;
  if (affectsOnlyData(step)) return [...showValues(step), ...suggestIgnoring(step)];
  const writes = steps
    .slice(0, steps.indexOf(step) + 1)
    .flatMap(({ after, changed }) => (changed.length > 0 ? after : []));
  return [
    ...(writes.length > 0 ? [`Before the kill, the workers had sent ${writes.join(", ")}.`] : []),
    `A new worker ${redeliveryCommands ? `sent ${redeliveryCommands.join(", ")}, and ` : ""}repeated ${affected.join(" and ")}.`,
    ...showValues(step),
  ];
}

function explainCrash(plan: AppPlan, step: CrashStep, { steps, fixedClockReason }: CrashSteps): string[] {
  const { outcome, affected = [], storedIn = [], backAfterMs, waitedMs } = step;
  const places = storedIn.slice(0, 3).join(", ");
  const back =
    backAfterMs === undefined ? [] : [`A new worker ran the job within ${formatNanoseconds(backAfterMs * 1e6)}.`];
  if (outcome === "late") return back;
  if (outcome === "repeated") return explainRepeat(step, steps);
  if (outcome === "blocks the queue")
    return [`The dead worker left data in ${places}, and a new job then had no effect.`];
  const when = fixedClockReason ? "With a new worker" : "Even with new workers and the clocks advanced by a day";
  return [
    `${when}, ${affected.join(" and ")} never happened.`,
    ...showValues(step),
    places
      ? `The job's data is still in ${places}.`
      : "Holdfast could not identify a key or table that still holds the job.",
    ...(waitedMs === undefined
      ? []
      : [`A new worker then ran for ${formatNanoseconds(waitedMs * 1e6)} by its own clock.`]),
    ...(places && plan.recoverWithinMs === undefined
      ? [
          `If a periodic task requeues such jobs less often${waitedMs === undefined ? " than every two minutes" : ""}, set --recover-within.`,
        ]
      : []),
    ...suggestIgnoring(step),
    ...(plan.effects?.in === "output" && steps.includes(step) && isOwnWriteBeforeEffect(step, steps)
      ? [
          `If ${step.after} is the job's real work and the log line only reports it, the job was done: use --effect-sql or --effect-command instead of --effect.`,
        ]
      : []),
  ];
}

/** Whether the step is the last write before the job's effect, and changes other data than taking the job from its queue did. */
function isOwnWriteBeforeEffect(step: CrashStep, steps: readonly CrashStep[]): boolean {
  const dequeue = steps.find(({ changed }) => changed.length > 0);
  const next = steps[steps.indexOf(step) + 1];
  return next?.changed.length === 0 && step.changed.some((place) => !dequeue?.changed.includes(place));
}

const SEVERITY_BY_STATE = { held: 0, "not tested": 1, violated: 2 };

/** Merges the results of checks with the same name, keeping the worst. "Not tested" beats a pass, as passing without faults says nothing about a crash. */
export function keepWorstResultPerProperty(properties: readonly Property[]): Property[] {
  return [...groupBy(properties, ({ name }) => name).values()].map((same) => {
    const worst = same.toSorted((a, b) => SEVERITY_BY_STATE[b.state] - SEVERITY_BY_STATE[a.state])[0]!;
    const evidence = same.map((one) => one.state === "held" && one.tested);
    return worst.state === "held" ? { ...worst, tested: Object.assign({}, ...evidence) } : worst;
  });
}
