import type { ArmRound, Check } from "../contracts/check.ts";
import type { LockPlan, PlannedTrial } from "../contracts/lock-plan.ts";
import { isBridged } from "../contracts/module-ref.ts";
import { LONGEST_OUTAGE_MS, type Scenario } from "../contracts/scenario.ts";
import { loadStartNs } from "../history/fault-windows.ts";
import type { FaultRecord, TrialResult } from "../results/lock-schema.ts";
import { sum } from "../statistics/sums.ts";
import { whyScenarioNotReached } from "./checks/as-planned.ts";
import { jobsChecker } from "./checks/jobs.ts";
import { analyzeLockRound } from "./checks/round.ts";
import { type InconclusiveReason, judgeLock, type LockCheckResults } from "./judge.ts";
import { planArmsWithoutDoneCheck } from "./plan/plain-handler.ts";
import { faultRecordsOf } from "./result/fault-records.ts";
import { hasStoodStill } from "./run/unplanned.ts";

interface JudgedTrial extends LockCheckResults {
  trial: PlannedTrial;
  result: TrialResult;
}

/**
 * The empty scenario for replaying a simulated defect on real processes. The replay needs nothing to occur except its
 * faults.
 */
const SCENARIO_OF_DEFECT = { reach: [], summary: "" };

/**
 * Checks each extra failure test (trial) that ran. A retried test is inconclusive only if all attempts were, and then
 * only the last reports it.
 */
export function judgeFailureTrials(
  trials: readonly PlannedTrial[],
  armRounds: readonly ArmRound[],
  { scenarios, checks = [] }: { scenarios: readonly Scenario[]; checks?: readonly Check[] },
): JudgedTrial[] {
  const judged = trials.flatMap((trial) => {
    const scenario = trial.defect ? SCENARIO_OF_DEFECT : scenarios.find(({ name }) => name === trial.scenario);
    const [round] = roundsOfPlan(armRounds, trial.plan);
    const [arm] = trial.plan.arms;
    const isSearched =
      !isBridged(arm!.lock) &&
      !trials.some(({ replacesSearch, plan }) => replacesSearch && plan.arms[0]?.name === arm!.name);
    return scenario && round ? [{ ...judgeTrial(trial, round, { scenario, checks, isSearched }), trial }] : [];
  });
  return judged.map((one) => {
    const attempts = judged.filter(({ trial }) => isSameFailureTrial(trial, one.trial));
    const isUntested = one === attempts.at(-1) && attempts.every(({ doubts }) => doubts.length > 0);
    return isUntested ? one : { ...one, doubts: [] };
  });
}

export const isSameFailureTrial = (one: PlannedTrial, other: PlannedTrial): boolean =>
  one.scenario === other.scenario && one.plan.arms[0]?.name === other.plan.arms[0]?.name;

/**
 * Checks one extra failure test: either a built-in scenario, or a replay on real processes of a defect found in
 * simulation.
 */
function judgeTrial(
  { scenario: name, plan: planned, defect }: PlannedTrial,
  armRound: ArmRound,
  options: {
    scenario: Pick<Scenario, "reach" | "premises" | "summary">;
    checks: readonly Check[];
    isSearched: boolean;
  },
): LockCheckResults & { result: TrialResult } {
  const plan = { ...planned, excusesLimits: true };
  const reach = options.scenario.reach.filter(({ isCoveredBySearch }) => !(isCoveredBySearch && options.isSearched));
  const judgement = judgeLock(
    { plan, armRounds: [armRound] },
    { ...options, scenario: { ...options.scenario, reach }, defect: defect?.tag },
  );
  const { findings, limits } = judgement;
  // Ignore unfinished jobs. In this test they only set up the failure case, and a lock that polls or has a long TTL may
  // not finish them in time.
  const unfinished = jobsChecker.doubts!(analyzeLockRound(armRound, plan));
  const doubts = judgement.doubts.filter(({ message }) => !unfinished.includes(message));
  const round = analyzeLockRound(armRound, plan);
  const faults = faultRecordsOf([armRound], plan);
  const doubt =
    findings.length > 0
      ? undefined
      : (doubts[0]?.message ??
        (defect ? missingFault(faults) : whyScenarioNotReached(options.scenario, [armRound], plan)));
  const seen = defect
    ? [...(defect.steps ?? []), "Found in virtual time, and then reproduced with real processes."].join(" ")
    : `Found by the trial ${name}: ${options.scenario.summary}.`;
  const countLimits = (check: string) => sum(limits, (one) => (one.check === check ? one.count : 0));
  const { arm } = armRound;
  const ofTrial = ({ property = "mutual exclusion", message }: InconclusiveReason) => ({
    arm,
    property,
    message: `The trial ${name} has no verdict for ${arm}: ${message}`,
  });
  return {
    ...judgement,
    findings: findings.map((finding) => ({ ...finding, message: `${finding.message} ${seen}` })),
    // The search has already judged the defect, so an inconclusive replay does not affect the verdict.
    doubts: defect ? [] : doubts.map(ofTrial),
    result: {
      scenario: name,
      defect: defect && { tag: defect.tag, title: defect.title },
      arm,
      round: armRound.round,
      ttlMs: plan.ttlMs,
      givenTtlMs: round.ttlMs === plan.ttlMs ? undefined : round.ttlMs,
      roundMs: plan.roundMs,
      loadStartNs: loadStartNs(round.index),
      verdict: findings.length > 0 ? "broke" : doubt === undefined ? "held" : "unknown",
      doubt,
      takeOvers: round.holds.length - new Set(round.holds.map(({ key }) => key)).size,
      outlivedLeases: countLimits("exclusion"),
      ranTwice: countLimits("duplicates"),
      fenced: round.isFenced,
      renewed: round.renewal === "auto",
      faults,
    },
  };
}

/** A sentence about a planned fault that did not happen. */
function missingFault(faults: readonly FaultRecord[]): string | undefined {
  const missing = faults.find(({ injectedAtMs, error }) => injectedAtMs === null || error !== undefined);
  return missing && `The fault ${missing.name} did not happen.`;
}

/**
 * Selects the recorded rounds that a plan's verdict is based on. Excludes those of other plans, and the comparison runs
 * without an "already done?" check.
 */
export function roundsOfPlan(armRounds: readonly ArmRound[], plan: LockPlan): ArmRound[] {
  const unjudged = planArmsWithoutDoneCheck(plan).map(({ name }) => name);
  return armRounds.filter(
    (each) =>
      !unjudged.includes(each.arm) && plan.rounds.some(({ round }) => round === each.round) && !hasStoodStill(each),
  );
}

const BEYOND_TRIALS = `outages longer than ${LONGEST_OUTAGE_MS / 1_000} s and calls that hang after a connection fault`;

/** Describes the failure cases that went untested because a lock could not be searched in virtual time. */
export function listUntestedFailureCases({ arms, concurrency, trials = [] }: LockPlan): string[] {
  return [
    ...(arms.some(({ lock }) => isBridged(lock))
      ? [
          `clock offsets, fencing tokens, lost-lock signals, multiple Redis servers, ${BEYOND_TRIALS}, because the lock is not in JavaScript`,
        ]
      : []),
    ...(concurrency === 1 && arms.some(({ lock }) => isBridged(lock))
      ? ["races between the jobs of one process (--concurrency 1)"]
      : []),
    ...(trials.some(({ replacesSearch }) => replacesSearch)
      ? [`Redis restarts and failovers, ${BEYOND_TRIALS}, because the lock could not be simulated`]
      : []),
  ];
}
