import type { ArmRound, Finding } from "../../contracts/check.ts";
import type { LockPlan, PlannedArm } from "../../contracts/lock-plan.ts";
import { addFigures } from "../../results/add-figures.ts";
import type {
  AcquirePoints,
  ArmFigures,
  ArmResult,
  LockResult,
  SeriesPoint,
  TrialResult,
} from "../../results/lock-schema.ts";
import { summariseLatencies } from "../../statistics/histogram.ts";
import { quantile, sorted, tailQuantile } from "../../statistics/quantiles.ts";
import { startFigures } from "../../statistics/starts.ts";
import { sum } from "../../statistics/sums.ts";
import { duration } from "../checks/findings.ts";
import type { CheckOutcome } from "../checks/registry.ts";
import { checkRegistry, isTraced } from "../checks/registry.ts";
import { indexRound } from "../checks/round-index.ts";
import { MAX_LATE_NS, traceLateness } from "../checks/trace-times.ts";
import { adviceOf } from "./advice.ts";
import { contentionFigures } from "./contention.ts";
import { faultRecordsOf, type StyleOf } from "./fault-records.ts";
import { plannedArrivalsNs, type RoundFacts, roundFactsOf } from "./round-facts.ts";
import { boundsOf, costOnly, powerOf, statusOf } from "./status.ts";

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
  /** Which checks judged, which threw an error, and what they could not judge. `runChecks` returns this. */
  checks?: Omit<CheckOutcome, "findings">;
  /** Says how charts draw a fault. */
  styleOf: StyleOf;
}

/** The beginning of the warning if a check throws an error. */
export const CHECK_ERROR = "There was an error in a check:";

interface LockRun {
  plan: LockPlan;
  armRounds: readonly ArmRound[];
  findings: readonly Finding[];
  trials?: readonly TrialResult[];
  meta: LockRunMeta;
}

/** Makes the result of a lock run from the plan, the history and the findings. A pure function. The trials do not count in the figures. */
export function assembleLockResult({ plan, armRounds: all, findings, trials = [], meta }: LockRun): LockResult {
  const armRounds = partOf(all, plan);
  const facts = armRounds.map((armRound) => roundFactsOf(armRound, plan));
  const arms = plan.arms.map((arm) =>
    armResultOf(
      arm,
      facts.filter((each) => each.arm === arm.name),
      plan,
    ),
  );
  const faults = faultRecordsOf(armRounds, plan, meta.styleOf);
  const control = plan.arms.find(({ role, look }) => role === "control" && look) ?? plan.arms.find(isControl);
  const roundsOf = ({ name }: PlannedArm) => facts.filter(({ arm }) => arm === name).map(({ index }) => index);
  const power = control && !costOnly(plan) ? powerOf(roundsOf(control)) : null;
  const bounds = plan.arms.filter((arm) => !isControl(arm)).map((arm) => boundsOf(arm.name, roundsOf(arm)));
  const { id, startedAt, durationMs, argv, config, replay, tool, environment, warnings = [] } = meta;
  const { checks, unknown = [], interrupted } = meta;
  const { judged, notJudged = [], doubts = [] } = checks ?? {};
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
    findings: findings.map((finding) => ({ ...finding, evidence: finding.evidence.map((event) => ({ ...event })) })),
    faults,
    arms,
    power,
    bounds,
    advice: adviceOf(facts, findings, plan),
    removed: removedOf(arms, plan),
    trials: trials.length > 0 ? [...trials] : undefined,
    warnings: [...warnings, ...notJudged.map(({ check, error }) => `${CHECK_ERROR} ${check}: ${error}`)],
    doubts: unknown.length > 0 ? [...unknown] : undefined,
  };
}

/** The rounds that belong to this plan. Each trial has a plan of its own. */
export function partOf(armRounds: readonly ArmRound[], { rounds }: LockPlan): ArmRound[] {
  return armRounds.filter((each) => rounds.some(({ round }) => round === each.round));
}

function armResultOf(arm: PlannedArm, facts: readonly RoundFacts[], plan: LockPlan): ArmResult {
  const stepMs = seriesStepMs(sum(facts, ({ loadNs }) => loadNs) / 1e6);
  const rounds = facts.map((each) => ({ ...figuresOf(each, plan), round: each.round, loadStartNs: each.loadStartNs }));
  return {
    name: arm.name,
    lock: arm.lock.name,
    role: arm.role,
    changedDefaults: arm.changedDefaults?.map((each) => ({ ...each })),
    ...addFigures(rounds, plan.seed),
    starts: startFigures(facts.flatMap(({ starts }) => starts)),
    rounds,
    seriesStepMs: stepMs,
    series: facts.flatMap((each) => seriesOf(each, stepMs)),
    acquires: arm.role === "lock" ? acquirePointsOf(facts) : undefined,
  };
}

/** The figures of one round of an arm. */
export function figuresOf(facts: RoundFacts, plan: LockPlan): ArmFigures {
  const loadMs = facts.loadNs / 1e6;
  const { contention } = facts;
  return {
    jobs: facts.jobs,
    throughputPerMin: loadMs > 0 ? facts.achieved / (loadMs / 60_000) : 0,
    acquire: summariseLatencies(facts.acquires.map(({ tookNs }) => tookNs)),
    acquireOutsideFaults: summariseLatencies(facts.acquiresOutsideFaults),
    response: summariseLatencies(facts.responsesNs),
    service: summariseLatencies(facts.servicesNs),
    starts: startFigures(facts.starts),
    refusedDeliveries: facts.refusedDeliveries,
    crashes: facts.crashes,
    cyclesPerSecond: plan.load.kind === "max" && loadMs > 0 ? facts.cycles / (loadMs / 1000) : null,
    contention: contention && contentionFigures(contention),
  };
}

/** How many single calls a chart can show. */
const ACQUIRES = 1_200;

/** Selects the calls for a chart. Half of them are the slowest calls. The other half is an even selection of the rest. */
function acquirePointsOf(facts: readonly RoundFacts[]): AcquirePoints {
  const all = facts.flatMap(({ acquires, round, loadStartNs }) =>
    acquires.map((acquire) => ({ ...acquire, round, atMs: (acquire.atNs - loadStartNs) / 1e6 })),
  );
  const slowest = all.toSorted((a, b) => b.tookNs - a.tookNs);
  const others = slowest.slice(ACQUIRES / 2);
  const each = Math.max(1, Math.ceil(others.length / (ACQUIRES / 2)));
  const shown = [...slowest.slice(0, ACQUIRES / 2), ...others.filter((_, index) => index % each === 0)];
  const points = (wanted: string) =>
    shown
      .filter(({ outcome }) => outcome === wanted)
      .map(({ round, atMs, tookNs }): [number, number, number] => [
        round,
        Math.round(atMs),
        Number((tookNs / 1e6).toPrecision(3)),
      ]);
  return { granted: points("granted"), refused: points("refused"), failed: points("failed") };
}

/** How many duplicates the look prevented (`none-literal` minus `none`), and how many each lock prevented (`none` minus the lock). */
function removedOf(arms: readonly ArmResult[], plan: LockPlan): LockResult["removed"] {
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

/** The step of a series for this length of load: 100 ms up to a minute, then 1 s, and more for hours. */
function seriesStepMs(loadMs: number): number {
  const steps = [100, 1_000, 10_000, 60_000, 600_000];
  return steps.find((step) => loadMs / step <= POINTS) ?? 3_600_000;
}

/** The greatest number of points in a chart. */
const POINTS = 600;

/** What happened in each step of a round, from the start of the load to the last thing that happened. */
function seriesOf(facts: RoundFacts, stepMs: number): SeriesPoint[] {
  const { round, loadStartNs, loadNs } = facts;
  const stepOf = (atNs: number) => Math.max(0, Math.floor((atNs - loadStartNs) / 1e6 / stepMs));
  const offered = tally(plannedArrivalsNs(facts.index), stepOf);
  const achieved = tally(facts.completedNs, stepOf);
  const duplicates = tally(facts.repeatedNs, stepOf);
  const acquires = new Map<number, number[]>();
  for (const { atNs, tookNs } of facts.acquires) {
    const step = stepOf(atNs);
    const values = acquires.get(step);
    if (values) values.push(tookNs);
    else acquires.set(step, [tookNs]);
  }
  const lastOfLoad = Math.ceil(loadNs / 1e6 / stepMs) - 1;
  const last = Math.max(lastOfLoad, ...[offered, achieved, duplicates, acquires].flatMap((map) => [...map.keys()]));
  return Array.from({ length: last + 1 }, (_, step) => ({
    atMs: step * stepMs,
    round,
    offered: offered.get(step) ?? 0,
    achieved: achieved.get(step) ?? 0,
    duplicates: duplicates.get(step) ?? 0,
    ...acquireBand(acquires.get(step) ?? []),
  }));
}

function tally(times: readonly number[], stepOf: (atNs: number) => number): Map<number, number> {
  const counts = new Map<number, number>();
  for (const atNs of times) counts.set(stepOf(atNs), (counts.get(stepOf(atNs)) ?? 0) + 1);
  return counts;
}

type Band = Pick<SeriesPoint, "acquireP50Ms" | "acquireP90Ms" | "acquireP99Ms" | "acquireMaxMs">;

function acquireBand(tookNs: readonly number[]): Band {
  const values = sorted(tookNs);
  const inMs = (valueNs: number | null) => (valueNs === null ? null : valueNs / 1e6);
  return {
    acquireP50Ms: inMs(quantile(values, 0.5)),
    acquireP90Ms: inMs(tailQuantile(values, 0.9)),
    acquireP99Ms: inMs(tailQuantile(values, 0.99)),
    acquireMaxMs: inMs(quantile(values, 1)),
  };
}

/** Warns if the command trace of a lock was interrupted. The checks that need a trace could not judge this time. */
export function traceGaps(armRounds: readonly ArmRound[], { arms }: LockPlan): string[] {
  return arms
    .filter(({ role }) => role === "lock")
    .flatMap(({ name }) => {
      const gaps = armRounds
        .filter(({ arm }) => arm === name)
        .flatMap(({ events }) =>
          events.flatMap(({ detail }) => (detail?.kind === "gap" ? [Number(detail.forNs)] : [])),
        );
      if (gaps.length === 0) return [];
      const totalNs = gaps.reduce((total, ns) => total + ns, 0);
      const times = gaps.length === 1 ? "once" : `${gaps.length} times`;
      return [
        `The command trace of ${name} was interrupted ${times}, for ${duration(totalNs)} in all. This happens when a server ends. The checks validity and ownership did not judge locks that were held in this time.`,
      ];
    });
}

/** Warns if a lock has no command trace at all: some checks could not judge it. */
export function missingTraces(armRounds: readonly ArmRound[], { arms, trace }: LockPlan): string[] {
  const checks = checkRegistry.filter(({ needsTrace }) => needsTrace).map(({ name }) => name);
  return arms
    .filter(({ name, role }) => role === "lock" && trace === true && armRounds.some(({ arm }) => arm === name))
    .filter(({ name }) => !armRounds.some(({ arm, events }) => arm === name && events.some(isTraced)))
    .map(
      ({ name }) =>
        `There is no command trace of ${name}: Redis got no command with a key that contains the name of the lock. So these checks did not judge it: ${checks.join(", ")}.`,
    );
}

/** If the trace is read later than this, in ns, the report warns. */
const LATE_NS = 250e6;

/** Warns if the command trace of a lock was read late, or if the times of its commands are not known. */
export function traceDelays(armRounds: readonly ArmRound[], { arms }: LockPlan): string[] {
  return arms
    .filter(({ role }) => role === "lock")
    .flatMap(({ name }) => {
      const indexes = armRounds.filter(({ arm }) => arm === name).map(indexRound);
      const late = indexes.flatMap((index) =>
        [...traceLateness(index)].flatMap(([{ detail }, lateNs]) => (detail?.kind === "command" ? [lateNs] : [])),
      );
      const known = late.filter((lateNs) => lateNs <= MAX_LATE_NS);
      const commands = indexes.flatMap(({ trace }) => trace.filter(({ detail }) => detail?.kind === "command"));
      const worstNs = known.reduce((most, lateNs) => Math.max(most, lateNs), 0);
      const unknown = commands.length - known.length;
      return [
        ...(worstNs > LATE_NS
          ? [
              `The command trace of ${name} was read up to ${duration(worstNs)} late. This happens on a busy machine, and changes nothing in the result: the times of the commands come from the clocks of the servers.`,
            ]
          : []),
        ...(unknown > 0
          ? [
              `For ${unknown} of ${commands.length} commands in the trace of ${name}, the time is not known: the clock of a server jumped, or they were read more than ${duration(MAX_LATE_NS)} late. The checks did not use their times against the lock.`,
            ]
          : []),
      ];
    });
}
