import type { ArmRound, Check, CheckedRun, Finding } from "../contracts/check.ts";
import { findHotKeys, isPerformanceOnly, type LockPlan, type PlannedArm } from "../contracts/lock-plan.ts";
import { BULLMQ_ATTEMPTS } from "../contracts/queue.ts";
import type { Scenario } from "../contracts/scenario.ts";
import { formatNanoseconds } from "../core/words.ts";
import { indexRoundEvents, type RoundIndex } from "../history/round-index.ts";
import { hasExactTraceTimes, MAX_TRACE_DELAY_NS, measureTraceDelays } from "../history/trace-times.ts";
import { findingTag, mergeFindingLists } from "../results/causes.ts";
import type { ArmResult, FaultRecord, LockResult, TrialResult } from "../results/lock-schema.ts";
import { sum } from "../statistics/sums.ts";
import { mergePropertyResults } from "../verdict/verdict.ts";
import { type Warning, warning } from "../verdict/warnings.ts";
import { judgeBenchmarkCrashes } from "./benchmark/crashes.ts";
import { reportKeyspaceMismatches, reportUnrecoveredLocks } from "./benchmark/failures.ts";
import { listThreadSafetyWarnings } from "./bridge/shared-module.ts";
import { withSourceLinesFrom } from "./checks/places.ts";
import { checkRegistry, sortBySeverity } from "./checks/registry.ts";
import { crossSlotWarnings } from "./cluster-warnings.ts";
import { judgeLock, type LockCheckResults, listNotGuaranteed } from "./judge.ts";
import { judgeFailureTrials, listUntestedFailureCases, roundsOfPlan } from "./judge-trials.ts";
import { judgeLongUse, withoutEvictedScripts } from "./leaks/judge.ts";
import { jobHandlerKindOf } from "./plan/plain-handler.ts";
import { buildLockAdvice } from "./result/advice.ts";
import { computeLockOrBaselineMetrics } from "./result/arm-figures.ts";
import { faultRecordsOf } from "./result/fault-records.ts";
import { chooseDuplicateExample, countDuplicatesWithoutDoneCheck } from "./result/plain-handler.ts";
import { collectRoundMeasurements } from "./result/round-facts.ts";
import { decideRunStatus, duplicateRateBounds, statisticalPowerOf } from "./result/status.ts";
import { describeStandstill, warnOfRestarts } from "./run/unplanned.ts";
import { listUnsettledWarnings } from "./unsettled-warnings.ts";

/**
 * A lock run's metadata, such as its id, command line and environment, which cannot be derived from its plan or
 * recorded events.
 */
export interface LockRunMeta
  extends Pick<LockResult, "id" | "startedAt" | "durationMs" | "argv" | "config" | "replay" | "tool" | "environment"> {
  /** The file name of the plan in the run folder, and the hash of its text. */
  plan: { file: string; sha256: string; faultsText: string };
  warnings?: readonly Warning[];
  /** True: the run was in virtual time. */
  simulated?: true | undefined;
  lacksRedis?: LockResult["lacksRedis"];
  tests?: LockResult["tests"];
  /** Why the run was interrupted. Undefined: it was not. */
  interrupted?: string | undefined;
  /** True in a long run, which repeats a round that did not go as planned. Such a round is then no doubt. */
  repeatsRounds?: boolean | undefined;
  /** Other reasons why the run is unknown, as sentences. */
  unknown?: readonly string[];
}

/** The combined check results of a lock run's main rounds, extra failure tests (trials) and simulated searches. */
interface JudgedRun
  extends Pick<LockCheckResults, "properties" | "leftOut" | "warnings" | "limits" | "doubts" | "checkErrors"> {
  /** The violations with their causes, plus the failures in the main rounds that no lock could have prevented. */
  findings: Finding[];
  trials: TrialResult[];
  /** The names of the checks. */
  checks: string[];
}

/** The results of the phases that are not in the history: the search in virtual time, and the benchmarks. */
export type SearchAndBenchmarkResults = Pick<
  LockResult,
  "explored" | "costs" | "leaks" | "waiters" | "latency" | "fullLoad" | "benchmarkCrashes"
>;

export function pickSearchAndBenchmarkResults({
  explored,
  costs,
  leaks,
  waiters,
  latency,
  fullLoad,
  benchmarkCrashes,
}: SearchAndBenchmarkResults): SearchAndBenchmarkResults {
  const lists = Object.entries({ explored, costs, leaks, waiters, latency, fullLoad, benchmarkCrashes });
  return Object.fromEntries(lists.filter(([, list]) => list?.length));
}

interface RunOptions extends SearchAndBenchmarkResults {
  scenarios: readonly Scenario[];
  /** The user's own checks. */
  checks?: readonly Check[] | undefined;
}

/** Judges a run that has just ended, and makes its result. */
export function resultOfRun(run: CheckedRun, meta: LockRunMeta, given: RunOptions): LockResult {
  const options = { ...given, leaks: withoutEvictedScripts(given.leaks ?? [], meta.environment.redis?.version) };
  const judged = judgeRun(run, options);
  const warnings = [
    ...(meta.warnings ?? []),
    ...traceWarnings(run),
    ...warnOfRestarts(run.armRounds),
    ...listThreadSafetyWarnings(run.plan, judged.findings),
  ];
  const unknown = [...(meta.unknown ?? []), ...unansweredServers(run.armRounds)];
  return {
    ...assembleLockResult(run, judged, { ...meta, unknown, warnings }),
    ...pickSearchAndBenchmarkResults(options),
  };
}

/**
 * Checks a lock run's main rounds and each extra failure test (trial) under their own settings, and merges the results.
 */
export function judgeRun(
  { plan, armRounds }: CheckedRun,
  {
    scenarios,
    explored = [],
    latency = [],
    fullLoad = [],
    benchmarkCrashes = [],
    checks = [],
    leaks = [],
    waiters = [],
  }: RunOptions,
): JudgedRun {
  const comparison = judgeLock({ plan, armRounds: roundsOfPlan(armRounds, plan) }, { checks });
  const trials = judgeFailureTrials(plan.trials ?? [], armRounds, { scenarios, checks });
  const all = [comparison, ...trials];
  const crashes = judgeBenchmarkCrashes(benchmarkCrashes);
  const longUse = judgeLongUse(leaks, waiters);
  // Only the first example of each finding is kept, so put the replays of minimized counterexamples first. They have no
  // unnecessary faults.
  const simplestFirst = [...new Set([...trials.filter(({ trial }) => trial.defect), ...all])];
  const real = mergeFindingLists([...simplestFirst, crashes].map(({ findings }) => findings));
  const searched = explored.flatMap(({ findings = [] }) => findings as Finding[]);
  const isNew = (one: Finding) =>
    !one.inherent && !real.some((other) => other.arm === one.arm && findingTag(other) === findingTag(one));
  const findings = sortBySeverity([
    ...real.map((one) => withSourceLinesFrom(searched, one)),
    ...searched.filter(isNew),
    ...longUse.findings,
  ]);
  const audits = { properties: reportKeyspaceMismatches(latency, fullLoad) };
  const isExplained = (one: Finding) =>
    findings.some((other) => other.arm === one.arm && findingTag(other) === findingTag(one));
  const warnings = mergeFindingLists(all.map(({ warnings }) => warnings)).filter((one) => !isExplained(one));
  // A run without faults says that it measures only performance.
  const unsettled =
    isPerformanceOnly(plan) && trials.length === 0
      ? []
      : listUnsettledWarnings(
          warnings,
          explored.map(({ arm }) => arm),
        );
  const properties = mergePropertyResults(
    [...all, crashes, audits, ...explored, longUse, { properties: unsettled }].flatMap((one) => one.properties),
  );
  return {
    properties,
    leftOut: [
      ...comparison.leftOut.filter((line) => !properties.some(({ name }) => line.startsWith(`${name}: `))),
      ...longUse.leftOut,
    ],
    findings: [...findings, ...comparison.limits],
    warnings,
    limits: [...all.flatMap(({ limits }) => limits), ...searched.filter(({ inherent }) => inherent)],
    doubts: [
      ...all.flatMap(({ doubts }) => doubts),
      ...reportUnrecoveredLocks(latency),
      ...unsettled.map(({ arm, name, message }) => ({ arm, property: name, message })),
    ],
    checkErrors: [...new Set(all.flatMap(({ checkErrors }) => checkErrors))],
    trials: trials.map(({ result }) => result),
    checks: [...checkRegistry, ...checks].map(({ name }) => name),
  };
}

/**
 * Builds a lock run's stored result, without side effects. Its metrics cover only the main rounds, and not the extra
 * failure tests.
 * @param outcome the check results; empty if the checks have not run yet
 */
export function assembleLockResult(
  { plan, armRounds: all }: CheckedRun,
  outcome: Partial<JudgedRun>,
  meta: LockRunMeta,
): LockResult {
  const { findings = [], trials = [], properties = [], limits = [], checkErrors = [], doubts = [] } = outcome;
  const armRounds = roundsOfPlan(all, plan);
  const facts = armRounds.map((armRound) => collectRoundMeasurements(armRound, plan));
  const factsOf = ({ name }: PlannedArm) => facts.filter(({ arm }) => arm === name);
  const arms = plan.arms.map((arm) => computeLockOrBaselineMetrics(arm, factsOf(arm), plan));
  const faults = faultRecordsOf(armRounds, plan);
  const control = plan.arms.find(({ role, look }) => role === "control" && look) ?? plan.arms.find(isControl);
  const roundsOf = (arm: PlannedArm) => factsOf(arm).map(({ index }) => index);
  const power = control && !isPerformanceOnly(plan) ? statisticalPowerOf(roundsOf(control)) : null;
  const bounds = plan.arms.filter((arm) => !isControl(arm)).map((arm) => duplicateRateBounds(arm.name, roundsOf(arm)));
  const { id, startedAt, durationMs, argv, config, replay, tool, environment, warnings = [] } = meta;
  const { unknown = [], interrupted } = meta;
  const stored = (finding: Finding) => ({ ...finding, evidence: finding.evidence.map((event) => ({ ...event })) });
  const mishap = describeStandstill(all) ?? describeFaultsGoneWrong(faults);
  const ofRun = [...unknown, ...(mishap && !meta.repeatsRounds ? [mishap] : [])].map((message) => ({ message }));
  return {
    schema: "harness.result/1",
    kind: "lock",
    id,
    startedAt,
    durationMs,
    ...decideRunStatus({ plan, arms, findings, power, bounds, properties, doubts: [...ofRun, ...doubts], interrupted }),
    leftOut: outcome.leftOut && [...outcome.leftOut, ...listUntestedFailureCases(plan)],
    limits: listNotGuaranteed(limits),
    seed: plan.seed,
    argv,
    config,
    replay,
    tool,
    environment,
    topology: plan.topology,
    simulated: meta.simulated,
    lacksRedis: meta.lacksRedis,
    tests: meta.tests,
    plan: {
      ...meta.plan,
      profile: plan.profile ?? null,
      roundMs: plan.roundMs,
      rounds: plan.rounds.length,
      ttlMs: plan.ttlMs,
      hotKeys: findHotKeys(plan),
      handler: jobHandlerKindOf(plan),
      bullmq: bullmqSettingsOf(plan),
    },
    checks: outcome.checks,
    findings: findings.map(stored),
    suspicions: outcome.warnings?.map(stored),
    faults,
    arms,
    power,
    bounds,
    advice: buildLockAdvice(facts, findings, plan),
    removed: preventedDuplicates(arms, plan),
    plainHandler: countDuplicatesWithoutDoneCheck(plan, all),
    duplicateExample: chooseDuplicateExample(plan, all),
    trials: trials.length > 0 ? [...trials] : undefined,
    warnings: [...warnings, ...checkErrors.map((text) => warning("lock: error in a check", text))],
    doubts: unknown.length > 0 ? [...unknown] : undefined,
    mishap,
  };
}

function bullmqSettingsOf({ queue: { name, options = {} }, visibilityMs }: LockPlan): LockResult["plan"]["bullmq"] {
  if (name !== "bullmq") return undefined;
  const { lockDurationMs = visibilityMs, stalledIntervalMs = lockDurationMs, maxStalledCount = 1 } = options;
  return {
    lockDurationMs: Number(lockDurationMs),
    stalledIntervalMs: Number(stalledIntervalMs),
    retries: { attempts: BULLMQ_ATTEMPTS, backoffMs: visibilityMs, maxStalledCount: Number(maxStalledCount) },
  };
}

function describeFaultsGoneWrong(faults: readonly FaultRecord[]): string | undefined {
  const [first, ...others] = faults.filter(({ error }) => error !== undefined);
  if (!first) return undefined;
  const { id, name, target, arm, round, error } = first;
  const more = others.length > 0 ? ` (and ${others.length} more)` : "";
  return `The run did not go as planned: the fault ${name} (${id}) on ${target}, in round ${round} of ${arm}, ${error}${more}`;
}

/**
 * Counts the duplicate jobs that the "already done?" check prevented, and those that each lock prevented beyond it, by
 * comparison with the no-lock baselines.
 */
function preventedDuplicates(arms: readonly ArmResult[], plan: LockPlan): LockResult["removed"] {
  const duplicated = (accept: (arm: PlannedArm) => boolean) => {
    const planned = plan.arms.find(accept);
    return arms.find(({ name }) => name === planned?.name)?.jobs.duplicated;
  };
  const withRecheck = duplicated((arm) => isControl(arm) && arm.look);
  const literal = duplicated((arm) => isControl(arm) && !arm.look);
  const base = withRecheck ?? literal;
  const locks = arms.filter(({ role }) => role === "lock");
  return {
    byLook: withRecheck === undefined || literal === undefined ? null : literal - withRecheck,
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
      .map(({ detail }) => `In round ${round} of ${arm}, after the faults were healed, ${detail?.error}.`),
  );
}

/** Warns of what the checks could not see in the command trace of each lock. */
export function traceWarnings({ plan, armRounds }: CheckedRun): Warning[] {
  const locks = plan.arms
    .filter((arm) => !isControl(arm))
    .map(({ name }) => ({ name, rounds: armRounds.filter(({ arm }) => arm === name).map(indexRoundEvents) }));
  return [
    ...locks.flatMap(traceGaps),
    ...locks.flatMap(untimedCommands),
    ...locks.flatMap(({ name, rounds }) => crossSlotWarnings(name, rounds[0]?.trace ?? [])),
  ];
}

interface TracedLock {
  name: string;
  rounds: readonly RoundIndex[];
}

function traceGaps({ name, rounds }: TracedLock): Warning[] {
  const gaps = rounds.flatMap(({ trace }) => trace.filter(({ detail }) => detail?.kind === "gap"));
  if (gaps.length === 0) return [];
  const totalNs = sum(gaps, ({ detail }) => Number(detail?.forNs));
  const times = gaps.length === 1 ? "once" : `${gaps.length} times`;
  return [
    warning(
      "lock: gap in the trace",
      `The command trace of ${name} was interrupted ${times}, for ${formatNanoseconds(totalNs)} in all. This happens when a server stops. The keys of locks that were held during a gap were not checked.`,
    ),
  ];
}

function untimedCommands({ name, rounds }: TracedLock): Warning[] {
  if (rounds.every(hasExactTraceTimes)) return [];
  const timed = rounds.flatMap((index) =>
    [...measureTraceDelays(index)].filter(
      ([{ detail }, lateNs]) => detail?.kind === "command" && lateNs <= MAX_TRACE_DELAY_NS,
    ),
  );
  const commands = rounds.flatMap(({ trace }) => trace.filter(({ detail }) => detail?.kind === "command"));
  const untimed = commands.length - timed.length;
  if (untimed <= 0) return [];
  return [
    warning(
      "lock: untimed commands",
      `For ${untimed} of ${commands.length} commands in the trace of ${name}, the timestamp is unknown: a server's clock jumped, or the commands were read more than ${formatNanoseconds(MAX_TRACE_DELAY_NS)} late. The checks ignored these times.`,
    ),
  ];
}
