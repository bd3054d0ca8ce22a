import { rmSync } from "node:fs";
import { join } from "node:path";
import { DEFAULT_REDIS_PORT } from "../../core/redis-url.ts";
import { makeFolders, withStorageErrors } from "../../core/storage-error.ts";
import { JOURNALS_FOLDER, journalPath } from "../../history/journal.ts";
import type { AppResult } from "../../results/app-schema.ts";
import type { SourceExcerpt } from "../../results/common-schema.ts";
import { type AppPlan, jobsOf } from "../../service/plan.ts";
import type { FindingKey } from "../../verdict/finding-key.ts";
import { createProfiler, type Profile } from "../infer/profile.ts";
import { scriptNames } from "../infer/script-names.ts";
import { baselineRound } from "./baseline.ts";
import { describeTimeouts, planDefaultTrials } from "./default-faults.ts";
import { monitorResourceUsage, type ResourceUsage } from "./footprint.ts";
import { describeLongRun, estimateRemainingMs, isFailedRunOverdue, orderRounds } from "./forecast.ts";
import { judgeRound } from "./judge-round.ts";
import { chooseParallelism, type Parallelism } from "./lane-count.ts";
import { type ServerSet, type ServerSetOptions, ServerSetPool } from "./lanes.ts";
import { listWorkerPids } from "./machine.ts";
import { Outside } from "./outside.ts";
import { ProducerThrottle } from "./producer-turns.ts";
import type { RoundSpec } from "./real-testbed.ts";
import { playRound } from "./round.ts";
import { explainSequentialRerun, RoundQueue } from "./round-queue.ts";
import type { RoundOptions, RoundPhase } from "./round-resources.ts";
import { findSourceLines, learnJobCalls } from "./side-rounds.ts";
import { makeFaultRound, userFaultsRound } from "./steps.ts";

export interface ExperimentOptions
  extends ServerSetOptions,
    Pick<RoundOptions, "folder" | "cwd" | "startedAtMonotonicNs" | "onLine" | "signal"> {
  skipped: readonly string[];
  /** The faults selected with `--only-faults`. If empty, all default faults run. */
  only: readonly string[];
  /**
   * True if worker kills were already tested after each command of a job, so that this run can skip its less precise
   * kills.
   */
  hasTestedKills: boolean;
  /** True if the first new violation ends the run. */
  bail: boolean;
  /** The highest job id that is already used. New ids start after it. */
  usedIds?: number | undefined;
  /** The failures in the user's known-findings file, which do not stop the run. */
  known?: readonly FindingKey[] | undefined;
  /** Called when the initial fault-free run has finished. The callback may abort `signal` to skip the faults. */
  afterBaseline?(): void;
  tell(sentence: string): void;
  /** Stops the run, because one of the user's stubs has thrown this error. */
  fail(error: unknown): void;
  onProgress(read: () => ExperimentProgress): void;
}

export interface ExperimentProgress {
  phases: readonly RoundPhase[];
  /** The estimated remaining time, or undefined if it cannot be predicted. */
  leftMs: number | undefined;
  violations: number;
}

/** The number of jobs in the fault-free run, if Holdfast submits them one at a time. */
const BASELINE_JOB_COUNT = 20;

type SharedRoundOptions = ExperimentOptions &
  Pick<RoundOptions, "nextId" | "runSequentially" | "producers" | "nameOfScript" | "outside"> & { learned: Learned };

/** What a run without an effect option adds to its plan, if the jobs' calls name them. */
type Learned = Pick<AppPlan, "effects" | "guarantee">;

export interface ExperimentOutcome extends Pick<AppResult, "faultsReason" | "leftOut"> {
  learned?: Learned;
  /** The line that sends each kind of request. Only a run with a violation looks for them. */
  sources?: Record<string, SourceExcerpt>;
}

type Outcome = Pick<ExperimentOutcome, "faultsReason" | "leftOut"> & { hasViolations: boolean };

/** The options of a round on these servers. Each set of servers has a plan of its own, with its addresses. */
const onLane = (options: SharedRoundOptions, lane: ServerSet) => ({
  ...options,
  ...lane,
  plan: { ...lane.plan, ...options.learned },
});

interface BaselineMeasurements {
  profile: Profile;
  footprint: ResourceUsage;
  /** False if the fault-free run was inconclusive, or had a failure that the user has listed as known. */
  wasHealthy: boolean;
}

/**
 * Runs the program once without faults to measure it, and then with each fault. The events of each such round are
 * written to a log file.
 */
export async function runAppExperiment(options: ExperimentOptions): Promise<ExperimentOutcome> {
  const { folder, plan, signal } = options;
  const startedMs = performance.now();
  withStorageErrors(folder, () => makeFolders(join(folder, JOURNALS_FOLDER)));
  let lastId = options.usedIds ?? 0;
  let scripts: ReadonlyMap<string, string> | undefined;
  let checking = Promise.resolve();
  const outside = await Outside.open(options);
  const common: SharedRoundOptions = {
    ...options,
    outside,
    learned: {},
    nextId: () => ++lastId,
    producers: new ProducerThrottle(),
    runSequentially(check) {
      checking = checking.then(check, check);
      return checking;
    },
    nameOfScript(hash) {
      scripts ??= scriptNames(options.cwd);
      return scripts.get(hash);
    },
  };
  const lanes = new ServerSetPool(options, outside);
  const onPhase = (phase: RoundPhase) =>
    options.onProgress(() => ({ phases: [phase], leftMs: undefined, violations: 0 }));
  const playOnSide = <Result>(play: (side: Parameters<typeof learnJobCalls>[0]) => Promise<Result>) =>
    lanes.use((lane) => play({ ...onLane(common, lane), onPhase }));
  try {
    const mayLearnCalls = outside.hasStubs && !plan.effects && !plan.http && "jobs" in plan.work;
    if (mayLearnCalls) common.learned = await playOnSide(learnJobCalls);
    common.plan = { ...plan, ...common.learned };
    const baseline = await lanes.use((lane) => runBaseline(common, lane));
    const { hasViolations, ...outcome } =
      "leftOut" in baseline
        ? { ...baseline, faultsReason: null }
        : await runFaultTests(common, lanes, baseline, startedMs);
    const sources = hasViolations && "jobs" in plan.work && !signal.aborted ? await playOnSide(findSourceLines) : {};
    return { ...outcome, learned: common.learned, sources };
  } finally {
    await lanes.close();
    outside.close();
  }
}

/**
 * Runs the program without faults. Resolves with its measured behavior, or with the reason why no faults will be
 * tested.
 */
async function runBaseline(
  options: SharedRoundOptions,
  lane: ServerSet,
): Promise<BaselineMeasurements | { leftOut: string[]; hasViolations: boolean }> {
  const { plan, given, signal } = options;
  const hasNoFaults = given?.faults.length === 0;
  const isLastRound = hasNoFaults || (options.hasTestedKills && options.only.join() === "worker-kill");
  const jobs = hasNoFaults
    ? jobsOf(plan.work)
    : Math.min(jobsOf(plan.work), isLastRound ? plan.workers : BASELINE_JOB_COUNT);
  const profiler = createProfiler();
  const onPhase = (phase: RoundPhase) =>
    options.onProgress(() => ({ phases: [phase], leftMs: undefined, violations: 0 }));
  const step = baselineRound(jobs, !isLastRound);
  let footprint!: ResourceUsage;
  const playWithFootprint: RoundSpec["play"] = async (testbed) => {
    const finishFootprint = await monitorResourceUsage({
      listPids: () => listWorkerPids(testbed),
      supervisorPid: lane.supervisor.pid,
      givenPorts: lane.freePorts,
      fixedPorts: [DEFAULT_REDIS_PORT, options.listen ?? DEFAULT_REDIS_PORT],
    });
    return await step.play(testbed).finally(async () => {
      footprint = await finishFootprint();
    });
  };
  const { facts } = await playRound(
    { ...onLane(options, lane), round: 1, profiler, profile: undefined, onPhase },
    isLastRound ? step : { ...step, play: playWithFootprint },
  );
  if (!signal.aborted) options.afterBaseline?.();
  if (signal.aborted) return { leftOut: [], hasViolations: false };
  const { hasBaselineFailed, isBaselineInconclusive, violations, newViolations, baselineEvents } = await judgeRound(
    options,
    1,
  );
  const hasViolations = violations > 0;
  if (isLastRound) return { leftOut: hasNoFaults ? ["recovery (--faults none)"] : [], hasViolations };
  const isAllKnown = violations > 0 && newViolations === 0;
  if (hasBaselineFailed && !isAllKnown)
    return { leftOut: ["all faults, because the baseline already failed"], hasViolations };
  return {
    profile: profiler.profileOf(plan, baselineEvents, facts),
    footprint,
    wasHealthy: violations === 0 && !isBaselineInconclusive,
  };
}

async function runFaultTests(
  options: SharedRoundOptions,
  lanes: ServerSetPool,
  profiled: BaselineMeasurements,
  startedMs: number,
): Promise<Outcome> {
  const { plan, folder, bail, tell, signal } = options;
  const { profile } = profiled;
  const timeouts = describeTimeouts(plan, profile);
  tell(profiled.wasHealthy ? `The baseline without faults passed. ${timeouts}` : timeouts);
  const { steps, leftOut, ...width } = planRounds(options, profiled);
  const pace = { lanes: width.lanes, batchMs: profile.batchMs };
  const longRun = describeLongRun(steps, pace);
  for (const sentence of [width.reason, longRun]) if (sentence) tell(sentence);

  const running = new Map<number, RoundPhase & { beganMs: number }>();
  let isLockedOut = false;
  const queue = new RoundQueue(steps, {
    bail,
    tell,
    signal,
    isOverdue: () =>
      isFailedRunOverdue(
        performance.now() - startedMs,
        longRun !== undefined,
        (profile.ticks !== undefined || isLockedOut) && options.only.length === 0,
      ),
    discard: (round) => rmSync(journalPath(folder, round, 0, "app"), { force: true }),
    async play({ round, step }, signal, onStarted) {
      const beganMs = performance.now();
      const onPhase = (phase: RoundPhase) => running.set(round, { ...phase, beganMs });
      const play: RoundSpec["play"] = (testbed) => {
        onStarted();
        return step.play(testbed);
      };
      const own = { round, profiler: undefined, profile, onPhase, signal };
      const { again } = await lanes
        .use((lane) => playRound({ ...onLane(options, lane), ...own }, { ...step, play }))
        .finally(() => running.delete(round));
      const verdict = await judgeRound(options, round);
      isLockedOut ||= verdict.isLockedOut;
      return { ...verdict, again: verdict.isLockedOut && verdict.newViolations > 0 ? undefined : again };
    },
  });
  options.onProgress(() => {
    const phases = [...running.values()];
    const leftMs = estimateRemainingMs([...phases, ...queue.waiting], queue.disturbed ? { ...pace, lanes: 1 } : pace);
    return { phases, leftMs: Number.isFinite(leftMs) ? leftMs : undefined, violations: queue.violations };
  });
  await queue.playAll(width.lanes);

  if (queue.waiting.length > 0 && !signal.aborted) {
    const why = bail ? "--bail" : "the run had already failed and reached its time limit; test them with --only-faults";
    leftOut.push(`${queue.waiting.map(({ step }) => step.name).join(", ")} (${why})`);
  }
  const howPlayed = queue.disturbed ? explainSequentialRerun(queue.disturbed) : width.reason;
  const unconfirmed = queue.unconfirmed.map(
    (name) =>
      `With ${name}, work was missing or late once, but not when that trial was repeated with no others in parallel.`,
  );
  return {
    faultsReason: [timeouts, howPlayed, ...unconfirmed].filter(Boolean).join(" "),
    leftOut,
    hasViolations: queue.violations > 0,
  };
}

/** Plans the rounds with faults, in order, and how many of them may run in parallel. */
function planRounds(
  options: ExperimentOptions,
  profiled: BaselineMeasurements,
): Parallelism & { steps: RoundSpec[]; leftOut: string[] } {
  const { given } = options;
  if (given) return { steps: [userFaultsRound(given.faults, given.lastsMs)], leftOut: [], lanes: 1 };
  const context = { ...options, ...profiled, hasPostgres: options.gateway !== undefined };
  const { rounds, leftOut } = planDefaultTrials(context);
  const count = chooseParallelism({ ...context, rounds: rounds.length });
  return { ...count, leftOut, steps: orderRounds(rounds, count.lanes).map(makeFaultRound) };
}
