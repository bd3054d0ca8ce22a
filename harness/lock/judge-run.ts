import type { ArmRound, CheckedRun, Finding } from "../contracts/check.ts";
import type { LockPlan, PlannedArm, PlannedTrial } from "../contracts/lock-plan.ts";
import type { Scenario } from "../contracts/scenario.ts";
import { builtFile } from "../core/folders.ts";
import { duration } from "../core/words.ts";
import { loadStartNs } from "../history/fault-windows.ts";
import { indexRound, type RoundIndex } from "../history/round-index.ts";
import { groupByCause, tagOf, uniteFindings } from "../results/causes.ts";
import type { ArmResult, ExploredLock, FaultRecord, LockResult, TrialResult } from "../results/lock-schema.ts";
import { sum } from "../statistics/sums.ts";
import type { Property } from "../verdict/property.ts";
import { mergeProperties } from "../verdict/verdict.ts";
import { chosenTtlMs, renewalOf } from "./checks/hold-commands.ts";
import { holdsOf } from "./checks/holds.ts";
import {
  type CheckOutcome,
  certainFindings,
  checkRegistry,
  classOf,
  gravestFirst,
  isTraced,
  runChecks,
  showHarm,
} from "./checks/registry.ts";
import { MAX_LATE_NS, traceLateness } from "./checks/trace-times.ts";
import { crossSlotWarnings } from "./cluster-warnings.ts";
import { judgeLock } from "./judge.ts";
import { excused, isLimit, nobodyRenews, unreached, whyTooLate } from "./matrix/judge-cell.ts";
import { adviceOf } from "./result/advice.ts";
import { armResultOf } from "./result/arm-figures.ts";
import { faultRecordsOf } from "./result/fault-records.ts";
import { roundFactsOf } from "./result/round-facts.ts";
import { boundsOf, costOnly, powerOf, statusOf } from "./result/status.ts";

/** The parts of a result that are neither in the plan nor in the history. */
export interface LockRunMeta
  extends Pick<LockResult, "id" | "startedAt" | "durationMs" | "argv" | "config" | "replay" | "tool" | "environment"> {
  /** The file name of the plan in the run folder, and the hash of its text. */
  plan: { file: string; sha256: string; faultsText: string };
  warnings?: readonly string[];
  /** True: the run was in virtual time. */
  simulated?: true | undefined;
  /** Why the run was interrupted. Undefined: it was not. */
  interrupted?: string | undefined;
  /** Other reasons why the run is unknown, as sentences. */
  unknown?: readonly string[];
}

interface JudgedRun extends CheckOutcome {
  trials: TrialResult[];
  properties: Property[];
}

interface JudgeOptions {
  scenarios: readonly Scenario[];
  /** The results of the searches in virtual time for the user's own locks. */
  explored?: readonly ExploredLock[] | undefined;
}

/** Judges a run that has just ended, and makes its result. */
export function resultOfRun(run: CheckedRun, meta: LockRunMeta, options: JudgeOptions): LockResult {
  const warnings = [...(meta.warnings ?? []), ...traceWarnings(run)];
  const unknown = [...(meta.unknown ?? []), ...unansweredServers(run.armRounds)];
  return assembleLockResult(run, judgeRun(run, options), { ...meta, unknown, warnings });
}

/** Checks the comparison and each trial, each by its own plan. The findings of all of them become one list. */
export function judgeRun({ plan, armRounds }: CheckedRun, { scenarios, explored = [] }: JudgeOptions): JudgedRun {
  const compared = roundsOfPlan(armRounds, plan);
  const { findings: found, ...comparison } = runChecks({ plan, armRounds: compared });
  const suspicions = suspicionsIn(found, plan, explored);
  const findings = found
    .filter((finding) => !suspicions.includes(finding))
    .map((finding) => (followsFromChosenTtl(finding, found, compared) ? { ...finding, inherent: true } : finding));
  const trials = (plan.trials ?? []).flatMap((trial) => {
    const scenario = trial.defect ? SCENARIO_OF_DEFECT : scenarios.find(({ name }) => name === trial.scenario);
    const [round] = roundsOfPlan(armRounds, trial.plan);
    return scenario && round ? [judgeTrial(trial, scenario, round, explored)] : [];
  });
  return {
    findings: gravestFirst(uniteFindings([findings, ...trials.map((trial) => trial.findings)])),
    properties: mergeProperties([
      ...judgeLock({ plan, armRounds: compared }).properties,
      ...(plan.trials ?? []).flatMap((trial) => {
        const run = { plan: { ...trial.plan, excusesLimits: true }, armRounds: roundsOfPlan(armRounds, trial.plan) };
        return judgeLock(run).properties;
      }),
      ...explored.flatMap(({ properties = [] }) => properties),
    ]),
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
function followsFromChosenTtl(finding: Finding, all: readonly Finding[], compared: readonly ArmRound[]): boolean {
  const own = all.filter(({ arm }) => arm === finding.arm);
  const rounds = compared.filter(({ arm }) => arm === finding.arm).map(indexRound);
  return rounds.some(
    (index) => chosenTtlMs(index) !== undefined && renewalOf(index) === "auto" && isLimit(finding, own, index),
  );
}

/** The trial of a defect has no reach conditions and no premises. Its faults alone decide which findings are excused. */
const SCENARIO_OF_DEFECT = { reach: [], premises: [] };

/**
 * Judges one trial: a scenario, or a `defect` that the search in virtual time found and real processes are to show.
 * "When a finding counts" in checks/README.md explains the steps.
 */
function judgeTrial(
  { scenario: name, plan: planned, defect }: PlannedTrial,
  scenario: Pick<Scenario, "reach" | "premises">,
  round: ArmRound,
  explored: readonly ExploredLock[],
): { result: TrialResult; findings: Finding[]; notJudged: CheckOutcome["notJudged"] } {
  const { findings: found, notJudged, doubts } = runChecks({ plan: planned, armRounds: [round] });
  const index = indexRound(round);
  const plan = { ...planned, ttlMs: chosenTtlMs(index) ?? planned.ttlMs };
  const hasFencingTokens = holdsOf(index).some(({ acquire }) => acquire.end.fencingToken !== undefined);
  const fenced = hasFencingTokens && plan.fencing === "on";
  const avoidable = found.filter((finding) => !finding.inherent);
  const isExcused = (finding: Finding) =>
    finding.inherent === true ||
    excused(finding, scenario, fenced) ||
    ((defect !== undefined || nobodyRenews(planned, index)) && isLimit(finding, avoidable, index)) ||
    // The job is longer than the lease, so the lock is right to abort it.
    (nobodyRenews(planned, index) && tagOf(finding) === "lost work: never executed");
  const unexcused = found.filter((finding) => !isExcused(finding));
  const suspicions = defect ? [] : suspicionsIn(unexcused, planned, explored);
  const harmful = unexcused.filter((finding) => !suspicions.includes(finding));
  // On a machine that was too busy, findings that depend on times do not count.
  const late = whyTooLate([round], plan);
  const certain = late === undefined ? harmful : certainFindings(harmful);
  const findings = defect ? certain.filter((finding) => tagOf(finding) === defect.tag) : certain;
  const faults = faultRecordsOf([round], plan);
  // Why a trial without findings is unknown. The trial of a defect must run on time and have its faults. Any other trial may run late,
  // if this took no finding away.
  const doubt = defect
    ? (late ?? missingFault(faults))
    : late !== undefined && unexcused.length > findings.length
      ? late
      : (unreached(scenario, [round], plan) ?? doubts[0] ?? doubtsAbout(suspicions, explored)[0]);
  const seen = defect ? "Found in virtual time, and then seen on real processes." : `Seen in the trial ${name}.`;
  const countExcused = (check: string) =>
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
      outlivedLeases: countExcused("exclusion"),
      ranTwice: countExcused("duplicates"),
      fenced,
      renewed: renewalOf(index) === "auto",
      faults,
    },
  };
}

/** A sentence about a planned fault that did not happen. */
function missingFault(faults: readonly FaultRecord[]): string | undefined {
  const missing = faults.find(({ injectedAtMs, error }) => injectedAtMs === null || error !== undefined);
  return missing && `The fault ${missing.name} did not happen.`;
}

/** How often a key was granted again after its first holder. */
function takeOversOf(index: RoundIndex): number {
  const keys = holdsOf(index).map(({ key }) => key);
  return keys.length - new Set(keys).size;
}

/** The beginning of the warning if a check throws an error. */
export const CHECK_ERROR = "There was an error in a check:";

/**
 * Makes the result of a lock run. A pure function. The trials do not count in the figures.
 * @param outcome empty for a run that is not judged yet
 */
export function assembleLockResult(
  { plan, armRounds: all }: CheckedRun,
  outcome: Partial<JudgedRun>,
  meta: LockRunMeta,
): LockResult {
  const { findings = [], trials = [], judged, notJudged = [], doubts = [] } = outcome;
  const armRounds = roundsOfPlan(all, plan);
  const facts = armRounds.map((armRound) => roundFactsOf(armRound, plan));
  const factsOf = ({ name }: PlannedArm) => facts.filter(({ arm }) => arm === name);
  const arms = plan.arms.map((arm) => armResultOf(arm, factsOf(arm), plan));
  const faults = faultRecordsOf(armRounds, plan);
  const control = plan.arms.find(({ role, look }) => role === "control" && look) ?? plan.arms.find(isControl);
  const roundsOf = (arm: PlannedArm) => factsOf(arm).map(({ index }) => index);
  const power = control && !costOnly(plan) ? powerOf(roundsOf(control)) : null;
  const bounds = plan.arms.filter((arm) => !isControl(arm)).map((arm) => boundsOf(arm.name, roundsOf(arm)));
  const { id, startedAt, durationMs, argv, config, replay, tool, environment, warnings = [] } = meta;
  const { unknown = [], interrupted } = meta;
  return {
    schema: "harness.result/1",
    kind: "lock",
    id,
    startedAt,
    durationMs,
    ...statusOf({
      plan,
      arms,
      findings,
      trials,
      faults,
      power,
      bounds,
      notJudged,
      unknown: [...unknown, ...doubts],
      interrupted,
    }),
    seed: plan.seed,
    argv,
    config,
    replay,
    tool,
    environment,
    topology: plan.topology,
    simulated: meta.simulated,
    plan: {
      ...meta.plan,
      profile: plan.profile ?? null,
      roundMs: plan.roundMs,
      rounds: plan.rounds.length,
      ttlMs: plan.ttlMs,
    },
    checks: judged,
    properties: outcome.properties,
    findings: findings.map((finding) => ({ ...finding, evidence: finding.evidence.map((event) => ({ ...event })) })),
    faults,
    arms,
    power,
    bounds,
    advice: adviceOf(facts, findings, plan),
    removed: preventedDuplicates(arms, plan),
    trials: trials.length > 0 ? [...trials] : undefined,
    warnings: [...warnings, ...notJudged.map(({ check, error }) => `${CHECK_ERROR} ${check}: ${error}`)],
    doubts: unknown.length > 0 ? [...unknown] : undefined,
  };
}

/** The rounds that belong to this plan. Each trial has a plan of its own. */
function roundsOfPlan(armRounds: readonly ArmRound[], { rounds }: LockPlan): ArmRound[] {
  return armRounds.filter((each) => rounds.some(({ round }) => round === each.round));
}

/** How many duplicates the look prevented (`none-literal` minus `none`), and how many each lock prevented (`none` minus the lock). */
function preventedDuplicates(arms: readonly ArmResult[], plan: LockPlan): LockResult["removed"] {
  const duplicated = (accept: (arm: PlannedArm) => boolean) => {
    const planned = plan.arms.find(accept);
    return arms.find(({ name }) => name === planned?.name)?.jobs.duplicated;
  };
  const looking = duplicated((arm) => isControl(arm) && arm.look);
  const literal = duplicated((arm) => isControl(arm) && !arm.look);
  const base = looking ?? literal;
  const locks = arms.filter(({ role }) => role === "lock");
  return {
    byLook: looking === undefined || literal === undefined ? null : literal - looking,
    byLock: base === undefined ? [] : locks.map(({ name, jobs }) => ({ arm: name, jobs: base - jobs.duplicated })),
  };
}

function isControl({ role }: PlannedArm): boolean {
  return role === "control";
}

/** Sentences about servers that did not answer after the faults were undone. */
function unansweredServers(armRounds: readonly ArmRound[]): string[] {
  return armRounds.flatMap(({ arm, round, events }) =>
    events
      .filter(({ op, outcome }) => op === "round" && outcome === "no-answer")
      .map(({ detail }) => `After the faults of round ${round} of ${arm} were undone, ${detail?.error}.`),
  );
}

/** Warns of what the checks could not see in the command trace of each lock. */
export function traceWarnings({ plan, armRounds }: CheckedRun): string[] {
  const locks = plan.arms
    .filter((arm) => !isControl(arm))
    .map(({ name }) => ({ name, rounds: armRounds.filter(({ arm }) => arm === name).map(indexRound) }));
  return [
    ...(plan.trace ? locks.flatMap(missingTrace) : []),
    ...locks.flatMap(traceGaps),
    ...locks.flatMap(traceDelays),
    ...locks.flatMap(({ name, rounds }) => crossSlotWarnings(name, rounds[0]?.trace ?? [])),
  ];
}

interface TracedLock {
  name: string;
  rounds: readonly RoundIndex[];
}

function missingTrace({ name, rounds }: TracedLock): string[] {
  if (rounds.length === 0 || rounds.some(({ trace }) => trace.some(isTraced))) return [];
  const checks = checkRegistry.filter(({ needsTrace }) => needsTrace).map((check) => check.name);
  return [
    `There is no command trace of ${name}: Redis got no command with a key that contains the name of the lock. So these checks did not judge it: ${checks.join(", ")}.`,
  ];
}

function traceGaps({ name, rounds }: TracedLock): string[] {
  const gaps = rounds.flatMap(({ trace }) => trace.filter(({ detail }) => detail?.kind === "gap"));
  if (gaps.length === 0) return [];
  const totalNs = sum(gaps, ({ detail }) => Number(detail?.forNs));
  const times = gaps.length === 1 ? "once" : `${gaps.length} times`;
  return [
    `The command trace of ${name} was interrupted ${times}, for ${duration(totalNs)} in all. This happens when a server ends. The checks validity and ownership did not judge locks that were held in this time.`,
  ];
}

/** If the trace is read later than this, in ns, the report warns. */
const LATE_NS = 250e6;

function traceDelays({ name, rounds }: TracedLock): string[] {
  const known = rounds
    .flatMap((index) => [...traceLateness(index)])
    .filter(([{ detail }, lateNs]) => detail?.kind === "command" && lateNs <= MAX_LATE_NS);
  const commands = rounds.flatMap(({ trace }) => trace.filter(({ detail }) => detail?.kind === "command"));
  const worstNs = known.reduce((most, [, lateNs]) => Math.max(most, lateNs), 0);
  const unknown = commands.length - known.length;
  const late = `The command trace of ${name} was read up to ${duration(worstNs)} late. This happens on a busy machine, and changes nothing in the result: the times of the commands come from the clocks of the servers.`;
  const withoutTime = `For ${unknown} of ${commands.length} commands in the trace of ${name}, the time is not known: the clock of a server jumped, or they were read more than ${duration(MAX_LATE_NS)} late. The checks did not use their times against the lock.`;
  return [...(worstNs > LATE_NS ? [late] : []), ...(unknown > 0 ? [withoutTime] : [])];
}
