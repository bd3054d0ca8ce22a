import type { ArmRound, Check, CheckedRun, Finding } from "../contracts/check.ts";
import type { LockPlan, PlannedArm, PlannedTrial } from "../contracts/lock-plan.ts";
import type { Scenario } from "../contracts/scenario.ts";
import { builtFile } from "../core/folders.ts";
import { groupByCause, tagOf, uniteFindings } from "../results/causes.ts";
import type { ExploredLock, FaultRecord, LockResult, TrialResult } from "../results/lock-schema.ts";
import { loadStartNs } from "./checks/fault-windows.ts";
import { chosenTtlMs, renewalOf } from "./checks/hold-commands.ts";
import { holdsOf } from "./checks/holds.ts";
import { type CheckOutcome, certainFindings, classOf, gravestFirst, runChecks, showHarm } from "./checks/registry.ts";
import { indexRound, type RoundIndex } from "./checks/round-index.ts";
import { excused, isLimit, nobodyRenews, unreached, whyTooLate } from "./matrix/judge-cell.ts";
import {
  assembleLockResult,
  type LockRunMeta,
  missingTraces,
  partOf,
  traceDelays,
  traceGaps,
} from "./result/assemble-result.ts";
import { faultRecordsOf, type StyleOf } from "./result/fault-records.ts";

export interface JudgedRun extends CheckOutcome {
  trials: TrialResult[];
}

interface JudgeOptions {
  scenarios: readonly Scenario[];
  styleOf: StyleOf;
  checks?: readonly Check[] | undefined;
  /** The results of the searches in virtual time for the user's own locks. */
  explored?: readonly ExploredLock[] | undefined;
}

/** Judges a run that has just ended, and makes its result. */
export function resultOfRun(run: CheckedRun, meta: LockRunMeta, options: Omit<JudgeOptions, "styleOf">): LockResult {
  const { plan, armRounds } = run;
  const { findings, trials, ...checks } = judgeRun(run, { ...options, styleOf: meta.styleOf });
  const ofTraces = [missingTraces, traceGaps, traceDelays].flatMap((warn) => warn(armRounds, plan));
  const warnings = [...(meta.warnings ?? []), ...ofTraces];
  const unknown = [...(meta.unknown ?? []), ...silences(armRounds)];
  return assembleLockResult({ plan, armRounds, findings, trials, meta: { ...meta, unknown, checks, warnings } });
}

/** Sentences about servers that did not answer after the faults were undone. */
function silences(armRounds: readonly ArmRound[]): string[] {
  return armRounds.flatMap(({ arm, round, events }) =>
    events
      .filter(({ op, outcome }) => op === "round" && outcome === "no-answer")
      .map(({ detail }) => `After the faults of round ${round} of ${arm} were undone, ${detail?.error}.`),
  );
}

/** Checks the comparison and each trial, each by its own plan. The findings of all of them become one list. */
export function judgeRun(
  { plan, armRounds }: CheckedRun,
  { scenarios, styleOf, checks, explored = [] }: JudgeOptions,
): JudgedRun {
  const compared = partOf(armRounds, plan);
  const { findings: found, ...comparison } = runChecks({ plan, armRounds: compared }, checks);
  const suspicions = suspicionsIn(found, plan, explored);
  const findings = found
    .filter((finding) => !suspicions.includes(finding))
    .map((finding) => (isOfOwnLease(finding, found, compared) ? { ...finding, inherent: true } : finding));
  const trials = (plan.trials ?? []).flatMap((trial) => {
    const scenario = trial.defect ? SEARCHED : scenarios.find(({ name }) => name === trial.scenario);
    const [round] = partOf(armRounds, trial.plan);
    return scenario && round ? [judgeTrial(trial, scenario, { round, styleOf, checks, explored })] : [];
  });
  return {
    findings: gravestFirst(uniteFindings([findings, ...trials.map((trial) => trial.findings)])),
    judged: comparison.judged,
    doubts: [...comparison.doubts, ...doubtsAbout(suspicions, explored)],
    notJudged: [comparison, ...trials].flatMap(({ notJudged }) => notJudged),
    trials: trials.map(({ result }) => result),
  };
}

/**
 * The findings that do not count: a command of a user's lock looks wrong, but did no harm. Such a lock may work in
 * another way than the checks expect. These findings do count if the search in virtual time found mistakes of this
 * lock.
 */
function suspicionsIn(
  findings: readonly Finding[],
  { arms }: Pick<LockPlan, "arms">,
  explored: readonly ExploredLock[],
): Finding[] {
  const isSuspected = ({ name, lock }: PlannedArm) =>
    !lock.path.startsWith(builtFile("workloads")) &&
    !explored.some(({ arm, mistakes }) => arm === name && mistakes.length > 0);
  const names = arms.filter(isSuspected).map(({ name }) => name);
  const own = findings.filter(({ arm, inherent }) => !inherent && names.includes(arm));
  return groupByCause(own, classOf)
    .map((cause) => own.filter((finding) => cause.findings.includes(finding)))
    .filter((group) => !showHarm(group))
    .flat();
}

/** A doubt for each suspicion of a lock that was not searched in virtual time. It is not known whether the command can do harm. */
const doubtsAbout = (suspicions: readonly Finding[], explored: readonly ExploredLock[]): string[] =>
  suspicions
    .filter(({ arm }) => !explored.some((one) => one.arm === arm))
    .map(
      (finding) =>
        `Something looks wrong in ${finding.arm} (${classOf(finding)?.title ?? tagOf(finding)}), but no harm came of it in this run. ` +
        "`harness explore` looks for a situation in which it does harm.",
    );

/**
 * Whether the finding follows from a short TTL that the lock chose itself. If a fault lasts longer than this TTL, even
 * a lock that renews itself loses its holds. No lock can prevent that.
 */
function isOfOwnLease(finding: Finding, all: readonly Finding[], compared: readonly ArmRound[]): boolean {
  const own = all.filter(({ arm }) => arm === finding.arm);
  const rounds = compared.filter(({ arm }) => arm === finding.arm).map(indexRound);
  return rounds.some(
    (index) => chosenTtlMs(index) !== undefined && renewalOf(index) === "auto" && isLimit(finding, own, index),
  );
}

/** The trial of a defect has no reach conditions and no premises. Its faults alone decide which findings are excused. */
const SEARCHED = { reach: [], premises: [] };

/** "When a finding counts" in checks/README.md explains the steps. */
function judgeTrial(
  { scenario: name, plan: planned, defect }: PlannedTrial,
  scenario: Pick<Scenario, "reach" | "premises">,
  { round, styleOf, checks, explored = [] }: { round: ArmRound } & Omit<JudgeOptions, "scenarios">,
): { result: TrialResult; findings: Finding[]; notJudged: CheckOutcome["notJudged"] } {
  const { findings: found, notJudged, doubts } = runChecks({ plan: planned, armRounds: [round] }, checks);
  const index = indexRound(round);
  const plan = { ...planned, ttlMs: chosenTtlMs(index) ?? planned.ttlMs };
  const mints = holdsOf(index).some(({ acquire }) => acquire.end.fencingToken !== undefined);
  const fenced = mints && plan.fencing === "on";
  const avoidable = found.filter((finding) => !finding.inherent);
  const isExcused = (finding: Finding) =>
    finding.inherent === true ||
    excused(finding, scenario, fenced) ||
    ((defect !== undefined || nobodyRenews(planned, index)) && isLimit(finding, avoidable, index)) ||
    // The job is longer than the lease, so the lock is right to abort it.
    (nobodyRenews(planned, index) && tagOf(finding) === "lost work: never executed");
  // On a machine that was too busy, findings that depend on times do not count.
  const late = whyTooLate([round], plan);
  const unexcused = found.filter((finding) => !isExcused(finding));
  const suspicions = defect ? [] : suspicionsIn(unexcused, planned, explored);
  const harmful = unexcused.filter((finding) => !suspicions.includes(finding));
  const certain = late === undefined ? harmful : certainFindings(harmful);
  const findings = defect ? certain.filter((finding) => tagOf(finding) === defect.tag) : certain;
  const faults = faultRecordsOf([round], plan, styleOf);
  const doubt = defect
    ? (late ?? missingFault(faults))
    : late !== undefined && unexcused.length > findings.length
      ? late
      : (unreached(scenario, [round], plan) ?? doubts[0] ?? doubtsAbout(suspicions, explored)[0]);
  const seen = defect ? "Found in virtual time, and then seen on real processes." : `Seen in the trial ${name}.`;
  const countOf = (check: string) =>
    found
      .filter((finding) => finding.check === check && isExcused(finding))
      .reduce((total, { count }) => total + count, 0);
  return {
    findings: findings.map((finding) => ({ ...finding, message: `${finding.message} ${seen}` })),
    notJudged,
    result: {
      scenario: name,
      defect,
      arm: round.arm,
      round: round.round,
      ttlMs: planned.ttlMs,
      givenTtlMs: plan.ttlMs === planned.ttlMs ? undefined : plan.ttlMs,
      roundMs: plan.roundMs,
      loadStartNs: loadStartNs(index),
      verdict: findings.length > 0 ? "broke" : doubt === undefined ? "held" : "unknown",
      doubt: findings.length > 0 ? undefined : doubt,
      takeOvers: takeOversOf(index),
      outlivedLeases: countOf("exclusion"),
      ranTwice: countOf("duplicates"),
      fenced,
      renewed: renewalOf(index) === "auto",
      faults,
    },
  };
}

/** A sentence about a planned fault that did not happen. */
function missingFault(faults: readonly FaultRecord[]): string | undefined {
  const missing = faults.find(({ injectedAtMs, error }) => injectedAtMs === null || error !== undefined);
  return missing && `The fault ${missing.name} did not come about.`;
}

/** How often a key was granted again after its first holder. */
function takeOversOf(index: RoundIndex): number {
  const keys = holdsOf(index).map(({ key }) => key);
  return keys.length - new Set(keys).size;
}
