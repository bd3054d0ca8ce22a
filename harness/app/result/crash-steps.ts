// Turns the results of killing a worker at each step of a job into findings, properties and a report row.
import { groupBy } from "../../core/collections.ts";
import { duration } from "../../core/words.ts";
import type { AppPlan } from "../../program/plan.ts";
import type { AppResult, CrashStep, CrashSteps, TrialRow } from "../../results/app-schema.ts";
import { weighEvidence } from "../../verdict/evidence.ts";
import type { Limit, Property } from "../../verdict/property.ts";

const KILL_FAULT = "worker-kill";
const FINDING_BY_OUTCOME = {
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
  row: TrialRow;
}

/** Converts the results of killing a worker at each step of a job into report entries. `trial` is the id for their row in the table of faults. */
export function reportCrashSteps(plan: AppPlan, crashes: CrashSteps, trial: number, replay: string): CrashReport {
  const { steps, library, fixedClockReason } = crashes;
  const guarantee = (plan.guarantee ?? "exactly-once").replaceAll("-", " ");
  const findings: CrashReport["findings"] = [];
  const limits: Limit[] = [];
  for (const same of groupBy(steps, ({ outcome, excuse }) => `${outcome} ${excuse}`).values()) {
    const first = same[0]!;
    if (first.outcome === "safe" || first.outcome === "unknown") continue;
    const { text, ...kind } = FINDING_BY_OUTCOME[first.outcome];
    const property = kind.check === "recovery" ? "recovery" : guarantee;
    const what = `A job ${text} if its worker is killed ${describeCrashWindow(steps, same)}.`;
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
    if (!open)
      return weighEvidence({ name }, { claim: "app: crash steps", evidence: { "crash points": steps.length } });
    const message = `After a kill that followed ${open.after}, the job was still stored, and may be redelivered later. Holdfast could not advance the clocks to check, because ${fixedClockReason}. Set a deadline with --recover-within.`;
    return { name, state: "not tested", message };
  });
  const countSteps = (...outcomes: string[]) => steps.filter(({ outcome }) => outcomes.includes(outcome)).length;
  const row: TrialRow = {
    ...{ id: trial, round: 0, fault: KILL_FAULT, struck: true, offered: steps.length, refused: 0 },
    lost: countSteps("lost", "half-done"),
    twice: countSteps("repeated"),
    harm: findings.length > 0 ? "violation" : limits.length > 0 ? "limit" : undefined,
  };
  return { findings, properties, limits, row };
}

/** Describes when a crash causes the failure, such as `between BLPOP jobs and ZADD reserved`. */
function describeCrashWindow(steps: readonly CrashStep[], same: readonly CrashStep[]): string {
  const first = same[0]!;
  const end = steps.slice(steps.indexOf(first)).find((step) => !same.includes(step));
  return end ? `between ${first.after} and ${end.after}` : `after ${first.after}`;
}

/** Shows both deliveries of a repeated job, by the commands that the workers sent. */
function explainRepeat(step: CrashStep, steps: readonly CrashStep[]): string[] {
  const { affected = [], redeliveryCommands } = step;
  const writes = steps
    .slice(0, steps.indexOf(step) + 1)
    .flatMap(({ after, changed }) => (changed.length > 0 ? after : []));
  return [
    ...(writes.length > 0 ? [`Before the kill, the workers had sent ${writes.join(", ")}.`] : []),
    `A new worker ${redeliveryCommands ? `sent ${redeliveryCommands.join(", ")}, and ` : ""}repeated ${affected.join(" and ")}.`,
  ];
}

function explainCrash(plan: AppPlan, step: CrashStep, { steps, fixedClockReason }: CrashSteps): string[] {
  const { outcome, affected = [], storedIn = [], backAfterMs } = step;
  const places = storedIn.slice(0, 3).join(", ");
  const back = backAfterMs === undefined ? [] : [`A new worker ran the job within ${duration(backAfterMs * 1e6)}.`];
  if (outcome === "late") return back;
  if (outcome === "repeated") return explainRepeat(step, steps);
  if (outcome === "blocks the queue")
    return [`The dead worker left data in ${places}, and a new job then had no effect.`];
  const when = fixedClockReason ? "With a new worker" : "Even with new workers and the clocks advanced by a day";
  return [
    `${when}, ${affected.join(" and ")} never happened.`,
    places ? `The job's data is still in ${places}.` : "The job is no longer stored anywhere.",
    ...(places && plan.recoverWithinMs === undefined
      ? ["If a periodic task requeues such jobs less often than every two minutes, set --recover-within."]
      : []),
    ...(plan.effects?.in === "output" && isOwnWriteBeforeEffect(step, steps)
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
