// Adds what was observed of one stepped job to the result of the timed trials: its rows, findings and verdict. This
// module does no I/O.

import { CLAIMED_ONCE, IDEMPOTENT, SERIALIZABLE } from "../../contracts/app-scenario.ts";
import { groupBy } from "../../core/collections.ts";
import { formatCountWithNoun, formatMilliseconds } from "../../core/words.ts";
import type { JobPairOutcome } from "../../races/search/job-pairs.ts";
import type { ClaimRaceOutcome, DeliveryOutcomes } from "../../races/search/job-search.ts";
import {
  type AppResult,
  COVERAGE_BESIDE_FINDINGS,
  type CrashStep,
  type FaultTrialOutcome,
  isCrashFailure,
  type WorkerTest,
} from "../../results/app-schema.ts";
import { findingTag } from "../../results/causes.ts";
import { assumeRead, assumeSharedKey, listUndeclared, requireDeclarations } from "../../service/assumptions.ts";
import type { CheckFailure } from "../../service/host/user-checks.ts";
import { type AppPlan, explainEqualJobs, listSteppedFaults } from "../../service/plan.ts";
import { findRetrySpanMs } from "../../service/queues/job-options.ts";
import { decidePassedOrUntested } from "../../verdict/evidence.ts";
import type { Assumption, Limit, Property } from "../../verdict/property.ts";
import { verdictOf } from "../../verdict/verdict.ts";
import { warning } from "../../verdict/warnings.ts";
import { formatJobTitle } from "../findings.ts";
import { LOGGED_LATE_MESSAGE } from "../judge/guarantee.ts";
import { canRun, getSituation } from "../situations.ts";
import type { DefectiveJob } from "../stepped/source/first-run.ts";
import type { JobSummary } from "../stepped/source/source.ts";
import type { FailedStep } from "./crash-steps.ts";
import { isBlockedAlike } from "./loss-advice.ts";
import { mergeProperties } from "./merge-properties.ts";
import {
  describeCallInFlight,
  describeRefusals,
  explainHarmWithoutFault,
  listAffectedCalls,
} from "./provider-advice.ts";
import { explainWorkerFailure, type StagedFault } from "./worker-findings.ts";

export interface WorkerObservations extends Pick<AppResult, "redelivery" | "crashSteps"> {
  /** What the first job did. Undefined if it had no visible effect, or if only the user's effect option observes it. */
  job?: JobSummary | undefined;
  deliveries: DeliveryOutcomes;
  jobPair?: JobPairOutcome;
  claimRace?: ClaimRaceOutcome;
  outcomes: Partial<Record<StagedFault, CrashStep[] | { obstacle: string }>>;
  /** The first failure of `--never` and of `--check`. A fault of null means that there was none. */
  checkFailures: (CheckFailure & { fault: StagedFault | null })[];
  library?: string | undefined;
  /** Why the workers' clock cannot run fast. */
  fixedClockReason?: string | undefined;
  /** A loss that has been seen, and is being confirmed. */
  suspicion?: string | undefined;
  leftOut: string[];
  /** Why the remaining faults could not be tested. */
  obstacle?: string | undefined;
  /** True if `--bail` has ended the run at a failure. */
  hasBailed?: boolean;
  /** True if the job fails without any fault. Nothing else is then tested. */
  hasFailedAlone?: boolean;
  /** Set if that failure is a defect, which `obstacle` describes. */
  harmWithoutFault?: DefectiveJob["harm"] | undefined;
}

type Row = WorkerTest["rows"][number];

const FIRST_JOB_PROPERTY = "the job";
const DELIVERIES = {
  afterwards: "delivered again after it finished",
  concurrently: "delivered to two workers concurrently",
};
/** In the order of their findings: the most common fault comes first. */
const STAGED_FAULTS: readonly StagedFault[] = [
  "provider-error",
  "worker-terminate",
  "provider-reply-lost",
  "provider-slow",
  "worker-kill",
];
const CHECK_CLASSES = { never: "forbidden line", check: "check failed" } as const;
const NOT_TESTED = { state: "not tested", outcome: "" } as const;
const ONCE = { state: "passed", outcome: "once" } as const;
/**
 * A worker that hangs up on a slow provider may send the call again. The row of the lost reply judges that repeat. The
 * row gives no duration, because the fast clock multiplies every delay of a busy machine.
 */
const TIMES_OUT = { state: "passed", outcome: "times out" } as const;

/** Whether the search on reused processes tests this fault. Its result has the findings. */
export const isSearched = (fault: string): boolean => ["redeliver", "claim-race", "second-job"].includes(fault);

/** Whether the job has no call that this fault could hit. A slow provider also blocks a job that only reads. */
export const lacksCallFor = (fault: string, { calls, uncountedCalls }: JobSummary): boolean =>
  getSituation(fault).needsStubs === true &&
  calls.length === 0 &&
  (fault !== "provider-slow" || uncountedCalls.length === 0);

const listSteps = ({ outcomes }: WorkerObservations, fault: StagedFault): CrashStep[] => {
  const outcome = outcomes[fault];
  return Array.isArray(outcome) ? outcome : [];
};

function listAssumptions(seen: WorkerObservations, { fault, situation }: Row): Assumption[] {
  if (fault === "second-job") return (seen.jobPair?.sharedCalls ?? []).map(assumeSharedKey);
  if (fault === "claim-race") return seen.claimRace?.assumptions ?? [];
  if (fault !== "redeliver") return listSteps(seen, fault as StagedFault).flatMap((step) => step.assumptions ?? []);
  const kind = situation === DELIVERIES.afterwards ? "afterwards" : "concurrently";
  return seen.deliveries[kind]?.assumptions ?? [];
}

/** Lists what the user must still declare before a row without a failure counts as passed. */
const listOpenAssumptions = (plan: AppPlan, seen: WorkerObservations, row: Row): Assumption[] =>
  row.state === "passed" || row.state === "not guaranteed" ? listUndeclared(plan, listAssumptions(seen, row)) : [];

function addConditions(plan: AppPlan, seen: WorkerObservations, row: Row): Row {
  const conditions = listOpenAssumptions(plan, seen, row).map(({ message }) => message);
  return conditions.length > 0 ? { ...row, conditions } : row;
}

/** The state of a row that got no verdict, for example because the run was interrupted, with how far it got. */
const describeProgress = (passed: number, noun: string): Pick<Row, "state" | "outcome"> =>
  passed > 0 ? { ...NOT_TESTED, outcome: `no failure in ${formatCountWithNoun(passed, noun)} so far` } : NOT_TESTED;

function listDeliveryRows({ deliveries, redelivery, job }: WorkerObservations): Row[] {
  const verdict = redelivery?.properties?.find(({ name }) => name === IDEMPOTENT)?.state;
  const isLostAfterSkip = [redelivery?.counterexample, ...(redelivery?.further ?? [])].some((one) =>
    one?.schedule.trial?.includes("redelivered-and-killed"),
  );
  return (["afterwards", "concurrently"] as const).map((kind): Row => {
    const row = { fault: "redeliver", situation: DELIVERIES[kind] };
    if (job?.isDeliveredOnce) return { ...row, state: "not applicable", outcome: "the job has no retries" };
    if (!deliveries[kind]) return { ...row, ...NOT_TESTED };
    if (!verdict || verdict === "not tested")
      return { ...row, ...describeProgress(deliveries[kind].harm ? 0 : deliveries[kind].schedules, "schedule") };
    const { harm = kind === "concurrently" && isLostAfterSkip ? "lost if the first dies" : undefined } =
      deliveries[kind];
    if (!harm) return { ...row, ...ONCE };
    return { ...row, state: verdict === "violated" ? "failed" : "not guaranteed", outcome: harm };
  });
}

/** A job that a queue library claims has no such row, unless the user asked for it. */
function listClaimRows({ claimRace, redelivery, job }: WorkerObservations, plan: AppPlan): Row[] {
  const row = { fault: "claim-race", situation: "two workers claim its row at the same time" };
  if (!job?.isClaimedBySql) {
    const isNamed = plan.given?.options.onlyFaults?.join().includes(row.fault);
    return isNamed ? [{ ...row, ...NOT_TESTED }] : [];
  }
  const verdict = redelivery?.properties?.find(({ name }) => name === CLAIMED_ONCE)?.state;
  if (verdict === "violated") return [{ ...row, state: "failed", outcome: "repeated" }];
  if (verdict === "held") return [{ ...row, ...ONCE }];
  const hasOneClaimant = claimRace?.wasContested === false && verdict === undefined;
  return [{ ...row, ...(hasOneClaimant ? { state: "not applicable", outcome: "only one worker polls" } : NOT_TESTED) }];
}

function makeJobPairRow({ jobPair, redelivery }: WorkerObservations, plan: AppPlan): Row {
  const { steps = 0, harm, obstacle = explainEqualJobs(plan) } = jobPair ?? {};
  const verdict = redelivery?.properties?.find(({ name }) => name === SERIALIZABLE)?.state;
  const where = verdict === "held" && steps > 1 ? `each of ${steps} steps` : "each step";
  const row = { fault: "second-job", situation: `a different job runs at ${where}` };
  if (verdict === "violated") return { ...row, state: "failed", outcome: harm ?? "wrong result" };
  if (obstacle) return { ...row, state: "not applicable", outcome: obstacle };
  return { ...row, ...(verdict === "held" ? ONCE : describeProgress(harm ? 0 : steps, "step")) };
}

function makeFaultRow(seen: WorkerObservations, plan: AppPlan, fault: StagedFault): Row {
  const { calls = [] } = seen.job ?? {};
  const points = seen.crashSteps?.steps ?? [];
  const situation = {
    "worker-kill": points.length > 0 ? `a crash at each of ${points.length} steps` : "a crash at each step",
    "worker-terminate": "SIGTERM during the job",
    "provider-error": describeRefusals(calls),
    "provider-reply-lost": "the provider's reply is lost",
    "provider-slow": "the provider answers late or never",
  }[fault];
  const row = { fault, situation };
  if (seen.job && lacksCallFor(fault, seen.job)) {
    const outcome = seen.job.uncountedCalls.length > 0 ? "no call is an effect" : "no outside call";
    return { ...row, state: "not applicable", outcome };
  }
  if (fault === "provider-slow" && seen.fixedClockReason)
    return { ...row, state: "not applicable", outcome: `it needs a fast clock, but ${seen.fixedClockReason}` };
  const steps = listSteps(seen, fault);
  if (fault === "provider-slow" && Array.isArray(seen.outcomes[fault]) && steps.length === 0)
    return { ...row, state: "not applicable", outcome: "the job did not repeat its read" };
  function describe(step: FailedStep): string {
    if (points.includes(step)) return `${step.outcome} at step ${points.indexOf(step) + 1}`;
    if (step.kind === "twice") return `${step.outcome} after a second crash`;
    return `${step.outcome}${step.refusal === 429 || step.refusal === 409 ? ` after ${step.refusal}` : ""}`;
  }
  const [failed, excused] = [steps.find(isCrashFailure), steps.find(({ excuse }) => excuse)];
  if (failed) return { ...row, state: "failed", outcome: describe(failed) };
  const ofCheck = seen.checkFailures.find((failure) => failure.fault === fault);
  if (ofCheck) return { ...row, state: "failed", outcome: CHECK_CLASSES[ofCheck.check] };
  if (fault === "worker-kill" && seen.crashSteps?.isPartial && !points.some(isCrashFailure))
    return {
      fault,
      situation: "a crash at each step",
      ...describeProgress(points.filter(({ outcome }) => outcome !== "unknown").length, "step"),
    };
  if (steps.length === 0 || steps.some(({ outcome }) => outcome === "unknown")) return { ...row, ...NOT_TESTED };
  const passed = fault === "provider-slow" ? TIMES_OUT : ONCE;
  const outcome = excused ? { state: "not guaranteed" as const, outcome: describe(excused) } : passed;
  return { ...row, ...outcome, detail: fault === "provider-error" ? describeRetrySpan(plan) : undefined };
}

/** Says how long an outage the job survives. */
function describeRetrySpan(plan: AppPlan): string | undefined {
  const spanMs = findRetrySpanMs(plan);
  return spanMs ? `its retries span ${formatMilliseconds(Number(spanMs.toPrecision(2)))}` : undefined;
}

/**
 * Whether a row that could not run makes the verdict UNKNOWN. Otherwise the result names it as not tested, because the
 * user's own check, or a timed trial, still decides something.
 */
export function isRequired(plan: AppPlan, seen: WorkerObservations, fault: string): boolean {
  const { workerFaults, hasStubs, effects, check, assume, given } = plan;
  const { needsStubs } = getSituation(fault);
  if (workerFaults || (!canRun(fault, "timed") && given?.options.onlyFaults?.join().includes(fault))) return true;
  if (!hasStubs) return false;
  if (effects) return needsStubs === true && Boolean(seen.job?.calls.length);
  return seen.job !== undefined || (check === undefined && assume?.effects !== false);
}

function explainUntested(seen: WorkerObservations, { fault, situation }: Row): string {
  if (fault === "claim-race" && seen.job && !seen.job.isClaimedBySql)
    return "claim-race needs a job in a PostgreSQL table, which the program claims with its own SQL.";
  const outcome = seen.outcomes[fault as StagedFault];
  const ofRedelivery = isSearched(fault) && seen.redelivery?.properties?.find(({ state }) => state === "not tested");
  if (ofRedelivery && ofRedelivery.state === "not tested") return ofRedelivery.message;
  // The search comes first, so only a failure of its own can have ended it.
  const wasSkipped =
    seen.hasBailed &&
    (!isSearched(fault) || seen.redelivery?.properties?.some(({ state }) => state === "violated") !== false);
  if (!outcome)
    return (
      seen.obstacle ??
      (wasSkipped ? "--bail ended the run." : `The run did not bring about this situation: ${situation}.`)
    );
  if ("obstacle" in outcome) return `The fault ${fault} was not tested, because ${outcome.obstacle}.`;
  const open = outcome.find((step) => step.outcome === "unknown");
  if (open?.isLoggedLate) return LOGGED_LATE_MESSAGE;
  const { fixedClockReason } = seen.crashSteps ?? {};
  const clocks = fixedClockReason
    ? ` Holdfast could not advance the clocks, because ${fixedClockReason}.`
    : " A run on a fast clock was inconclusive.";
  return `After the fault ${fault} at ${open?.after}, the job was still stored at the end of the wait.${clocks} Set a deadline with --recover-within 15m.`;
}

/** A failed run's verdict names only its defects, so a row that was not tested must give its own reason. */
function addReason(seen: WorkerObservations, row: Row): Row {
  if (row.state !== "not tested" || row.outcome !== "") return row;
  return { ...row, outcome: explainUntested(seen, row).split(/\.(?:\s|$)| \(/, 1)[0]! };
}

function listLimits(seen: WorkerObservations, plan: AppPlan, property: string): Limit[] {
  const excused = STAGED_FAULTS.flatMap((fault) => listSteps(seen, fault)).filter(({ excuse }) => excuse);
  const messages = excused.flatMap((step) => {
    const { excuse, outcome, after } = step;
    if (excuse === "guarantee") return `A job can be ${outcome}, as --guarantee ${plan.guarantee} allows.`;
    if (excuse === "library")
      return `A job can be lost if its worker crashes after ${after}. The unsafe step is inside ${seen.library}, not in your code.`;
    const calls = listAffectedCalls(step);
    return (calls.length > 0 ? calls : (seen.job?.calls ?? [])).map(describeCallInFlight);
  });
  if (listSteps(seen, "worker-kill").some(({ isRemovedOnFailure }) => isRemovedOnFailure))
    messages.push("A job that two crashes interrupt fails, and your removeOnFail then deletes its record.");
  return [...[...new Set(messages)].map((message) => ({ property, message })), ...(seen.redelivery?.limits ?? [])];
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

type Finding = AppResult["findings"][number] & { property: string };

function listProperties(
  plan: AppPlan,
  seen: WorkerObservations,
  rows: readonly Row[],
  findings: readonly Finding[],
  name: string,
): Property[] {
  const counts = ({ fault, state }: Row) =>
    state !== "not applicable" &&
    (state !== "not tested" || listSteps(seen, fault as StagedFault).length > 0 || isRequired(plan, seen, fault));
  const counted = rows.filter(counts);
  if (!seen.harmWithoutFault && (seen.hasFailedAlone || (counted.length > 0 && !seen.job && !plan.effects)))
    return [{ name: FIRST_JOB_PROPERTY, state: "not tested", message: seen.obstacle ?? "No job has finished." }];
  const ofRedelivery = (
    counted.some(({ fault }) => isSearched(fault)) ? (seen.redelivery?.properties ?? []) : []
  ).filter(
    (one) =>
      one.name === IDEMPOTENT ||
      ([SERIALIZABLE, CLAIMED_ONCE].includes(one.name) && one.state === "violated") ||
      (one.state !== "held" && plan.workerFaults),
  );
  if (counted.length === 0 && !plan.workerFaults) return ofRedelivery;
  const open = counted.find(({ state }) => state === "not tested");
  const faults = Object.fromEntries(counted.map(({ situation, state }) => [situation, state !== "not tested"]));
  // The coverage is a property of its own, so that accepting a finding cannot turn an untested fault into a pass.
  const coverage = decidePassedOrUntested(
    { name: findings.length > 0 || counted.some(({ state }) => state === "failed") ? COVERAGE_BESIDE_FINDINGS : name },
    { claim: "app: worker", evidence: { faults } },
    () => open && explainUntested(seen, open),
  );
  const violated = [...groupBy(findings, ({ property }) => property)].map(
    ([property, own]): Property => ({
      name: property,
      state: "violated",
      message: own[0]!.message,
      findings: [...new Set(own.map(findingTag))],
    }),
  );
  return [...ofRedelivery, ...violated, coverage];
}

/**
 * The first failed step with each outcome. A half-done job is no defect of its own if its retry stopped where a lost
 * job's did.
 */
function pickShownSteps(failed: readonly FailedStep[]): FailedStep[] {
  const lost = failed.find(({ outcome }) => outcome === "lost");
  const distinct = failed.filter((step) => step.outcome !== "half-done" || !lost || !isBlockedAlike(lost, step));
  return [...groupBy(distinct, ({ outcome }) => outcome).values()].map(([step]) => step!);
}

function listFindings(
  { replay, replayAll }: AppResult,
  plan: AppPlan,
  seen: WorkerObservations,
  trials: readonly FaultTrialOutcome[],
  guarantee: string,
): Finding[] {
  const context = { plan, library: seen.library, steps: seen.crashSteps?.steps ?? [] };
  const locate = (fault: StagedFault | null) => ({
    arm: "app",
    count: 1,
    evidence: [],
    fault,
    trial: trials.find((trial) => trial.fault === fault)?.id,
    replay: fault ? replayAll?.replace("harness app", `harness app --only-faults ${fault}`) : replay,
  });
  const ofJob = STAGED_FAULTS.flatMap((fault) =>
    pickShownSteps(listSteps(seen, fault).filter(isCrashFailure)).map((step) => {
      const explained = explainWorkerFailure(fault, step, context);
      // Known findings name the property. The runs with timed trials have one for recovery, and the others do not.
      const property = explained.check === "recovery" && !plan.workerFaults ? "recovery" : guarantee;
      return { ...explained, ...locate(fault), property };
    }),
  );
  const ofChecks = seen.checkFailures.map(({ check, fault, message, lines }) => ({
    ...locate(fault),
    check,
    property: check,
    class: CHECK_CLASSES[check],
    message: `${formatJobTitle(CHECK_CLASSES[check], fault ? getSituation(fault).when : undefined)}.`,
    story: { timeline: [], notes: [message, ...lines] },
  }));
  const ofFirstRun = seen.harmWithoutFault
    ? [{ ...explainHarmWithoutFault(seen.harmWithoutFault, seen.obstacle!), ...locate(null), property: guarantee }]
    : [];
  return [...ofFirstRun, ...ofJob, ...ofChecks];
}

const ONE_JOB_AT_A_TIME = "two jobs in one process (the worker took only one at a time)";

function explainVerdict(
  timed: AppResult,
  plan: AppPlan,
  own: readonly Property[],
  findings: readonly Finding[],
): string {
  const explain = ({ message, story }: Finding) => [message, ...(story?.notes ?? [])].join(" ");
  if (findings[0]) return plan.workerFaults ? findings[0].message : findings.map(explain).join(" ");
  if (timed.status === "failed") return timed.statusReason;
  const worst = own.find((one) => one.state === "violated") ?? own.find((one) => one.state === "not tested");
  if (worst) return worst.message;
  const hasFaults = timed.trials?.some(({ fault }) => fault) || (timed.status === "unknown" && !plan.workerFaults);
  const stepped = listSteppedFaults(plan);
  return hasFaults || stepped.length === 0 ? timed.statusReason : `Injected faults: ${stepped.join(", ")}.`;
}

/** @param timed the result of the timed trials, which is empty if the run had none */
export function addSteppedRows(timed: AppResult, plan: AppPlan, seen: WorkerObservations): AppResult {
  const { job, redelivery, crashSteps } = seen;
  const { trials: timedTrials = [], jobs } = timed;
  const guarantee = (plan.guarantee ?? "exactly-once").replaceAll("-", " ");
  // Without calls, only a timed trial can stop a worker before the effect that the user named.
  const isOnlyTimed = (fault: string) => fault === "worker-terminate" && plan.effects && !job?.calls.length;
  const rows = listSteppedFaults(plan)
    .filter((fault) => !isOnlyTimed(fault))
    .flatMap((fault) => {
      if (fault === "redeliver") return listDeliveryRows(seen);
      if (fault === "claim-race") return listClaimRows(seen, plan);
      return fault === "second-job" ? makeJobPairRow(seen, plan) : makeFaultRow(seen, plan, fault);
    })
    .map((row) => addConditions(plan, seen, row));
  const trials = rows
    .filter(({ fault }) => fault in seen.outcomes || (plan.workerFaults && job && !isSearched(fault)))
    .filter(({ state }) => state !== "not applicable")
    .map((row, index) => makeTrial(seen, row, timedTrials.length + index));
  const findings = listFindings(timed, plan, seen, trials, guarantee);
  const own = [
    ...listProperties(plan, seen, rows, findings, guarantee),
    ...requireDeclarations(plan, [
      ...rows.flatMap((row) => listOpenAssumptions(plan, seen, row)),
      ...(job?.unusedReads ?? []).map(assumeRead),
    ]),
  ];
  const properties = mergeProperties([...own, ...timed.properties]);
  const untested = rows
    .filter(({ state }) => state === "not tested")
    .map((row) => {
      const name = `${row.fault}${canRun(row.fault, "timed") ? " at every step" : ""}`;
      return `${name} (${explainUntested(seen, row).split(/\.(\s|$)/, 1)[0]})`;
    });
  const hasFailed = timed.status !== "interrupted" && verdictOf(properties) === "failed";
  const shownRows = hasFailed ? rows.map((row) => addReason(seen, row)) : rows;
  const sum = (field: "offered" | "lost" | "twice") => trials.reduce((total, trial) => total + trial[field], 0);
  return {
    ...timed,
    ...(timed.status !== "interrupted" && {
      status: verdictOf(properties),
      statusReason: explainVerdict(timed, plan, own, findings),
    }),
    properties,
    redelivery,
    crashSteps,
    findings: [...findings, ...timed.findings],
    trials: [...timedTrials, ...trials],
    worker: {
      job: job && { calls: job.calls, uncountedCalls: job.uncountedCalls, data: job.data, logs: job.logs },
      rows: job || !plan.workerFaults ? shownRows : [],
    },
    jobs: {
      ...jobs,
      expected: (jobs.expected ?? 0) + sum("offered") || null,
      done: jobs.done + sum("offered") - sum("lost"),
      lost: jobs.lost + sum("lost"),
      twice: jobs.twice + sum("twice"),
      most: Math.max(jobs.most, sum("twice") > 0 ? 2 : Math.min(1, sum("offered"))),
    },
    help: findings[0] ? (findings[0].story?.fix ?? null) : timed.help,
    limits: [...listLimits(seen, plan, guarantee), ...timed.limits],
    leftOut: [
      ...new Set([
        ...(timed.leftOut ?? []),
        ...untested,
        ...rows.flatMap(({ fault, state, outcome }) =>
          state === "not applicable" &&
          (fault === "second-job" || (fault === "provider-slow" && job && !lacksCallFor(fault, job)))
            ? `${fault} (${outcome})`
            : [],
        ),
        ...seen.leftOut,
        ...(redelivery?.leftOut ?? []),
        ...(seen.jobPair?.hasSharedWorker === false ? [ONE_JOB_AT_A_TIME] : []),
      ]),
    ],
    warnings: [
      ...(seen.suspicion ? [warning("app: unconfirmed loss", `Not confirmed: ${seen.suspicion}`)] : []),
      ...(redelivery?.warnings ?? []),
      ...timed.warnings,
    ],
  };
}
