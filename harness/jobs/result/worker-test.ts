// Turns what the worker test observed into its rows, findings and verdict. This module does no I/O.
import { IDEMPOTENT } from "../../contracts/app-scenario.ts";
import { groupBy } from "../../core/collections.ts";
import {
  type AppResult,
  type CrashStep,
  type FaultTrialOutcome,
  isCrashFailure,
  isMailCall,
  type WorkerTest,
} from "../../results/app-schema.ts";
import { findingTag } from "../../results/causes.ts";
import { type AppPlan, WORKER_FAULTS } from "../../service/plan.ts";
import { describeRetries } from "../../service/queues/job-options.ts";
import { decidePassedOrUntested } from "../../verdict/evidence.ts";
import type { Assumption, Limit, Property } from "../../verdict/property.ts";
import { verdictOf } from "../../verdict/verdict.ts";
import { FIRST_JOB_PROPERTY } from "./assemble-result.ts";
import { explainWorkerFailure, type StagedFault } from "./worker-findings.ts";

export interface WorkerObservations extends Pick<AppResult, "redelivery" | "crashSteps">, Pick<WorkerTest, "job"> {
  deliveries: Partial<Record<keyof typeof DELIVERIES, { isHarmful: boolean }>>;
  outcomes: Partial<Record<StagedFault, CrashStep[] | { obstacle: string }>>;
  /** The job's calls that carry an idempotency key. */
  keyedCalls: string[];
  library?: string | undefined;
  leftOut: string[];
  /** Why the remaining faults could not be tested. */
  obstacle?: string | undefined;
}

type Row = WorkerTest["rows"][number];

const DELIVERIES = {
  afterwards: "delivered again after it finished",
  concurrently: "delivered to two workers concurrently",
};
/** In the order of their findings: the most common fault comes first. */
const STAGED_FAULTS: readonly StagedFault[] = [
  "provider-error",
  "worker-terminate",
  "provider-reply-lost",
  "worker-kill",
];
const REPEATED_MAIL =
  "A mail is sent twice if the server's reply is lost, or the worker dies before it records the mail. SMTP has no idempotency key, so no worker can prevent that.";
const REPEATED_CALL =
  "A call is repeated if its reply is lost, or the worker dies before it records the call. An idempotency key prevents that.";
const NOT_TESTED = { state: "not tested", outcome: "" } as const;
const ONCE = { state: "passed", outcome: "once" } as const;

const listSteps = ({ outcomes }: WorkerObservations, fault: StagedFault): CrashStep[] => {
  const outcome = outcomes[fault];
  return Array.isArray(outcome) ? outcome : [];
};

function listDeliveryRows({ deliveries, redelivery }: WorkerObservations): Row[] {
  const verdict = redelivery?.properties?.find(({ name }) => name === IDEMPOTENT)?.state;
  return (["afterwards", "concurrently"] as const).map((kind): Row => {
    const row = { fault: "redeliver", situation: DELIVERIES[kind] };
    if (!deliveries[kind] || !verdict || verdict === "not tested") return { ...row, ...NOT_TESTED };
    if (!deliveries[kind].isHarmful) return { ...row, ...ONCE };
    return { ...row, state: verdict === "violated" ? "failed" : "not guaranteed", outcome: "repeated" };
  });
}

function makeFaultRow(seen: WorkerObservations, fault: StagedFault): Row {
  const { calls } = seen.job!;
  const points = seen.crashSteps?.steps ?? [];
  const situation = {
    "worker-kill": points.length > 0 ? `a crash at each of ${points.length} steps` : "a crash at each step",
    "worker-terminate": "SIGTERM during the job",
    "provider-error": `the provider answers ${calls.length > 0 && calls.every(isMailCall) ? 451 : 503} once`,
    "provider-reply-lost": "the provider's reply is lost",
  }[fault];
  const row = { fault, situation };
  if (fault.startsWith("provider") && calls.length === 0)
    return { ...row, state: "not applicable", outcome: "no outside call" };
  const steps = listSteps(seen, fault);
  const describe = (step: CrashStep) =>
    points.includes(step) ? `${step.outcome} at step ${points.indexOf(step) + 1}` : step.outcome;
  const [failed, excused] = [steps.find(isCrashFailure), steps.find(({ excuse }) => excuse)];
  if (failed) return { ...row, state: "failed", outcome: describe(failed) };
  if (steps.length === 0 || steps.some(({ outcome }) => outcome === "unknown")) return { ...row, ...NOT_TESTED };
  return excused ? { ...row, state: "not guaranteed", outcome: describe(excused) } : { ...row, ...ONCE };
}

function explainUntested(seen: WorkerObservations, { fault, situation }: Row): string {
  const outcome = seen.outcomes[fault as StagedFault];
  if (!outcome) return seen.obstacle ?? `The run did not bring about this situation: ${situation}.`;
  if ("obstacle" in outcome) return `The fault ${fault} was not injected, because ${outcome.obstacle}.`;
  return `After the fault ${fault}, the job was still stored at the end of the wait. Set a deadline with --recover-within 15m --only-faults ${WORKER_FAULTS.join(",")}.`;
}

function listLimits(seen: WorkerObservations, plan: AppPlan, property: string): Limit[] {
  const excused = STAGED_FAULTS.flatMap((fault) => listSteps(seen, fault)).filter(({ excuse }) => excuse);
  const messages = excused.flatMap(({ excuse, outcome, affected = [] }) => {
    if (excuse === "guarantee") return `A job can be ${outcome}, as --guarantee ${plan.guarantee} allows.`;
    if (excuse === "library") return `A crash inside ${seen.library} can lose a job.`;
    return affected.map((subject) => {
      // An effect whose name varies between runs has no name in `subject`.
      const calls = /"(.*)"/.exec(subject)?.slice(1) ?? seen.job!.calls;
      return calls.every(isMailCall) ? REPEATED_MAIL : REPEATED_CALL;
    });
  });
  return [...[...new Set(messages)].map((message) => ({ property, message })), ...(seen.redelivery?.limits ?? [])];
}

function listAssumptions({ job, redelivery, keyedCalls }: WorkerObservations, plan: AppPlan): Assumption[] {
  const retries = job && describeRetries(plan);
  const ofKeys = keyedCalls.map((call) => ({
    name: `idempotency of ${call}`,
    message: `${call} is idempotent for one key. Many providers ignore keys.`,
    override: "give its stub in --scenario an idempotencyKey(call) function",
  }));
  // The redelivery test states this assumption only if it saw a repeated call.
  return [...(retries ? [retries] : []), ...(redelivery?.assumptions ?? ofKeys)];
}

function makeTrial(seen: WorkerObservations, { fault, state }: Row, id: number): FaultTrialOutcome {
  const steps = listSteps(seen, fault as StagedFault);
  const count = (...outcomes: string[]) => steps.filter(({ outcome }) => outcomes.includes(outcome)).length;
  const harm = state === "failed" ? "violation" : state === "not guaranteed" ? "limit" : undefined;
  return {
    id,
    round: 0,
    fault,
    struck: state !== "not tested",
    offered: steps.length,
    refused: 0,
    lost: count("lost", "half-done"),
    twice: count("repeated"),
    harm,
  };
}

function listProperties(
  seen: WorkerObservations,
  rows: readonly Row[],
  findings: AppResult["findings"],
  name: string,
): Property[] {
  if (!seen.job)
    return [{ name: FIRST_JOB_PROPERTY, state: "not tested", message: seen.obstacle ?? "No job has finished." }];
  const ofRedelivery =
    seen.redelivery?.properties?.filter((one) => one.name === IDEMPOTENT || one.state !== "held") ?? [];
  const applicable = rows.filter(({ state }) => state !== "not applicable");
  const open = applicable.find(({ state }) => state === "not tested");
  const faults = Object.fromEntries(applicable.map(({ situation, state }) => [situation, state !== "not tested"]));
  // The coverage is a property of its own, so that accepting a finding cannot turn an untested fault into a pass.
  const coverage = decidePassedOrUntested(
    { name: findings.length > 0 ? "each fault" : name },
    { claim: "app: worker", evidence: { faults } },
    () => open && explainUntested(seen, open),
  );
  if (findings.length === 0) return [...ofRedelivery, coverage];
  return [
    ...ofRedelivery,
    { name, state: "violated", message: findings[0]!.message, findings: [...new Set(findings.map(findingTag))] },
    coverage,
  ];
}

/** @param empty the result of a run without any trial */
export function addWorkerTest(empty: AppResult, plan: AppPlan, seen: WorkerObservations): AppResult {
  const { job, redelivery, crashSteps, library } = seen;
  const planned = plan.workerFaults ?? [];
  const property = (plan.guarantee ?? "exactly-once").replaceAll("-", " ");
  const rows = job
    ? planned.flatMap((fault) => (fault === "redeliver" ? listDeliveryRows(seen) : makeFaultRow(seen, fault)))
    : [];
  const trials = rows
    .filter(({ fault, state }) => fault !== "redeliver" && state !== "not applicable")
    .map((row, id) => makeTrial(seen, row, id));
  const findings = STAGED_FAULTS.flatMap((fault) =>
    [...groupBy(listSteps(seen, fault).filter(isCrashFailure), ({ outcome }) => outcome).values()].map(([step]) => ({
      ...explainWorkerFailure(fault, step!, library),
      ...{ arm: "app", count: 1, evidence: [], property, fault },
      trial: trials.findIndex((trial) => trial.fault === fault),
      // With `--recover-within`, only the user's own list of faults is sure to select the worker test.
      replay:
        plan.recoverWithinMs === undefined
          ? empty.replayAll?.replace("harness app", `harness app --only-faults ${fault}`)
          : empty.replay,
    })),
  );
  const properties = listProperties(seen, rows, findings, property);
  const worst =
    properties.find((one) => one.state === "violated") ?? properties.find((one) => one.state === "not tested");
  const sum = (field: "offered" | "lost" | "twice") => trials.reduce((total, trial) => total + trial[field], 0);
  return {
    ...empty,
    ...(empty.status !== "interrupted" && {
      status: verdictOf(properties),
      statusReason: worst?.message ?? `Injected faults: ${planned.join(", ")}.`,
    }),
    ...{ properties, findings, trials, redelivery, crashSteps },
    worker: { job: job && { calls: job.calls, uncountedCalls: job.uncountedCalls, data: job.data }, rows },
    jobs: {
      ...empty.jobs,
      expected: sum("offered"),
      done: sum("offered") - sum("lost"),
      lost: sum("lost"),
      twice: sum("twice"),
      most: sum("twice") > 0 ? 2 : 1,
    },
    help: findings[0]?.story?.fix ?? null,
    limits: listLimits(seen, plan, property),
    assumptions: listAssumptions(seen, plan),
    leftOut: job && [
      ...WORKER_FAULTS.filter((fault) => !planned.includes(fault)),
      "outages of Redis and PostgreSQL (an effect option tests them)",
      "different jobs that share an idempotency key or a marker",
      ...seen.leftOut,
      ...(redelivery?.leftOut ?? []),
    ],
    warnings: redelivery?.warnings ?? [],
  };
}
