import { randomInt } from "node:crypto";
import { basename, relative, resolve } from "node:path";
import { trialScenarios } from "../../../workloads/matrix-cases/registry.ts";
import { awaitsCommand, numbered, type TopologyName } from "../../contracts/fault.ts";
import type { JobTime, LockPlan } from "../../contracts/lock-plan.ts";
import { findHotKeys, hasRivalLoops, isPerformanceOnly } from "../../contracts/lock-plan.ts";
import { isBridged } from "../../contracts/module-ref.ts";
import { isSetByUser, type ResolvedOptions, withOptionDefaults } from "../../core/config/option.ts";
import { formatDurationMs } from "../../core/config/units.ts";
import { invalidOptionsError, messageOf, UsageError } from "../../core/errors.ts";
import { randomStream } from "../../core/random-stream.ts";
import type { RedisNodeAddress } from "../../core/redis-url.ts";
import { readTextFile } from "../../core/text-file.ts";
import { tryOr } from "../../core/try-or.ts";
import { type FaultPlan, type PlanContext, resolveEntries } from "../../faults/plan-language/fault-plan.ts";
import { type FaultEntry, parseEntries } from "../../faults/plan-language/parse.ts";
import { faultNamed, faultRegistry } from "../../faults/registry.ts";
import { refuseIfUnable } from "../../faults/toxiproxy-api/toxiproxy-network.ts";
import { countSamplesForLimits, isMeasuredIn } from "../../lock/assertions/assertion.ts";
import { readCallOption } from "../../lock/call/call.ts";
import {
  countLongRunParts,
  countRoundsOfPart,
  fitsInRound,
  type LongRunPlan,
  refuseOversizedParts,
  refuseOversizedRecording,
  SHORTEST_PART_MS,
} from "../../lock/long-run/split.ts";
import { planFailureTrials } from "../../lock/matrix/cell-plan.ts";
import type { MatrixLock } from "../../lock/matrix/cells.ts";
import {
  chooseHotKeyDefaults,
  choosePauseDefaults,
  chooseSweepDefaults,
  type LockOptionValues,
  optionsForSweepStep,
  rejectConflictingOptions,
  retriesRefusals,
} from "../../lock/options.ts";
import { resolveCustomCheckFiles } from "../../lock/own-checks.ts";
import { chooseFailoverDefaults, fitFailoversToRun } from "../../lock/plan/failover.ts";
import { fitRoundsToFaults } from "../../lock/plan/fit-rounds.ts";
import { type JobTimeOption, longestJobMs, parseRecordedJobTimesMs } from "../../lock/plan/job-time.ts";
import { formatKeys } from "../../lock/plan/keys.ts";
import { defaultClaimIntervalMs, type LockExperiment, makeLockPlan } from "../../lock/plan/make-lock-plan.ts";
import { NO_DONE_CHECK_BASELINE, withPlainHandler } from "../../lock/plan/plain-handler.ts";
import type { RecordedRound, Recording } from "../../lock/plan/recording.ts";
import { findStages, fitRoundsToStages } from "../../lock/plan/stages.ts";
import { refuseFaultsInRateSweep } from "../../lock/sweep/latency.ts";
import { type PlannedSweep, shortestRoundMs } from "../../lock/sweep/steps.ts";
import { chooseTtlSweepDefaults, listCandidateTtlsMs } from "../../lock/sweep/ttl.ts";
import { topologyNamed } from "../../redis/topologies/shapes.ts";
import type { LockResult } from "../../results/lock-schema.ts";
import type { LockTest } from "../../results/lock-tests.ts";
import { notSimulated, SPEED_OF_CODE } from "../../simulation/servers/server-faults.ts";
import type { Warning } from "../../verdict/warnings.ts";
import { baseFolderOfOption, resolveOptionPath } from "../config/config-file.ts";
import { lockOptionTable } from "../config/option-tables.ts";
import { type CommandRequestContext, type ResolvedCommandOptions, resolveCommandOptions } from "../request.ts";
import {
  applyCallOptionToLocks,
  applyRenewsOptionToLocks,
  findWorkload,
  formatCommandWithoutLockOption,
  isNonJavaScriptLock,
  type LoadedLockAdapter,
  loadJobModule,
  loadLockAdapter,
  loadQueueAdapter,
  matrixLockOf,
  matrixWorkloads,
  noLockBaselineModule,
  queueRequiredByLock,
  type ResolvedWorkloadModule,
  refuseUnusedRenews,
  supportedAckModes,
} from "../workloads.ts";
import { listUnprovableAssertions, refuseUnmeasuredAssertions } from "./assertions.ts";
import { chooseFixedKeyDefaults, rejectFixedKeyConflicts } from "./fixed-key.ts";
import type { RealRunRequest } from "./phases.ts";
import { BENCHMARKS, includesTest, listLockTests, skipUnsupportedTest } from "./tests.ts";

/** The checked options of `harness lock`, and the plan. */
export interface LockRequest extends ResolvedCommandOptions, RealRunRequest {
  /** True: servers, network and workers are simulated in virtual time. */
  virtual: boolean;
  /** True: the run is in virtual time only because no Redis was found. */
  lacksRedis?: true | undefined;
  /** The plans of the shorter runs into which a long run is split to bound its memory. Undefined for other runs. */
  parts?: LongRunPlan | undefined;
  /** True: a long run stops at its first failure. */
  bail?: boolean;
  /** Where the figures are served to Prometheus. */
  metricsAddress?: { host: string; port: number } | undefined;
  /** Every test of every lock, with the reason if it is skipped. */
  tests: readonly LockTest[];
  /** The locks to search for defects in virtual time, in addition to running the planned jobs. */
  searchedLocks: readonly MatrixLock[];
  /**
   * The user's locks, if the planned load has no contention. Each gets one mutual exclusion check in virtual time after
   * the rounds.
   */
  uncontestedLocks?: readonly MatrixLock[] | undefined;
  redisBin?: string | undefined;
  runtime?: "process" | "docker";
  /** Messages that tell the user which settings Holdfast chose or adjusted automatically. */
  adjustments?: readonly string[];
  /** Assumptions about the locks that may be wrong, as sentences. */
  warnings?: readonly Warning[];
  /** Changes the result before it is stored. */
  amend?: ((result: LockResult) => LockResult) | undefined;
}

type LockOptions = ResolvedOptions<typeof lockOptionTable>;

/**
 * Validates the options of `harness lock` and builds its plan, without starting the run.
 * @throws UsageError or UnavailableError
 */
export async function makeLockRequest(given: LockOptions, context: CommandRequestContext): Promise<LockRequest> {
  const recorded = await loadRecordedJobs(given, context);
  const { options, adjustments } = completeLockOptions(recorded?.options ?? given, context);
  const { values, origins } = options;
  const seed = values.seed ?? randomInt(2 ** 32);
  const { plan, parts, sweep, tests, locks } = await planRun(options, context, {
    seed,
    choosesTtl: isTtlSearch(given.values),
    recording: recorded?.recording,
  });
  // What one topology allows, another may not.
  const plans = sweep?.names ? sweep.values!.map((value) => sweep.planOf({ ...sweep.first, value })) : [plan];
  for (const one of plans) refuseUnfitPlan(one, values);
  // The command for a rerun omits the options that follow from a recording.
  const typed = { ...options, origins: given.origins };
  const request = await resolveCommandOptions("lock", lockOptionTable, typed, context, { seed });
  const { remoteWorkers, joinHost: host, joinPort: port, joinToken: token } = values;
  for (const one of plans)
    refuseUnmeasuredAssertions({ values, plan: one, tests, locks, isSplit: parts !== undefined });
  const benchmarks = BENCHMARKS.filter((name) => includesTest(tests, name));
  const countsCosts =
    !sweep && (benchmarks.length > 0 || values.assert.some((assertion) => isMeasuredIn(assertion, "virtual time")));
  return {
    ...request,
    plan,
    config: { ...request.config, ...decidedValues(plan), faults: faultTexts(values) },
    virtual: values.virtual,
    bail: values.bail,
    metricsAddress: values.metricsPort,
    parts,
    sweep:
      sweep?.of === "redisBin"
        ? { ...sweep, names: sweep.names?.map((path) => resolveOptionPath(path, origins.sweep, context)) }
        : sweep,
    tests,
    searchedLocks: locks.filter(({ name }) => includesTest(tests, "search", name)),
    uncontestedLocks:
      isPerformanceOnly(plan) && !hasRivalLoops(plan)
        ? locks.filter((lock) => lock.family === "own" && !lock.isBridged)
        : [],
    repeatsTrials: true,
    benchmarks,
    assertions: [...new Map(values.assert.map((assertion) => [assertion.text, assertion])).values()],
    simulatedLocks: locks
      .filter((lock) => lock.queue === undefined && !lock.isBridged)
      .map((lock) => ({ lock, countsCosts, testsLeaks: includesTest(tests, "leaks", lock.name) }))
      .filter(({ testsLeaks }) => countsCosts || testsLeaks || (!sweep && findHotKeys(plan))),
    adjustments: [
      ...(recorded ? [recorded.note] : []),
      ...adjustments,
      ...listUnprovableAssertions({ values, plan }),
      ...locks.flatMap(({ name, suppliedClient }) =>
        suppliedClient ? `Passing ${name} a client of ${suppliedClient.name}.` : [],
      ),
    ],
    warnings: locks.flatMap(({ suppliedClient }) => suppliedClient?.warning ?? []),
    externalServers: values.redis,
    toxiproxyUrl: values.toxiproxy,
    redisBin: resolveOptionPath(values.redisBin, origins.redisBin, context),
    runtime: values.runtime,
    remote: remoteWorkers === 0 ? undefined : { workers: remoteWorkers, host, port, token, cwd: context.cwd },
  };
}

/** Refuses a plan that the run's servers, proxy or simulation cannot play. */
function refuseUnfitPlan(plan: LockPlan, values: LockOptionValues): void {
  refuseEncrypted(plan, values.redis);
  refuseBesideBridge(plan, values);
  if (values.virtual) assertPlanCanBeSimulated(plan);
  if (values.toxiproxy === undefined) return;
  const nodes = topologyNamed(plan.topology)?.nodes ?? values.redis.length;
  refuseOnToxiproxy(plan, { nodes, externalServers: values.redis });
}

/** The CSV library is loaded only for a run that needs it. */
async function loadRecordedJobs(given: LockOptions, context: CommandRequestContext) {
  const { arrivals } = given.values;
  if (typeof arrivals === "string") return undefined;
  const { applyRecordedJobs } = await import("./recorded-jobs.ts");
  return applyRecordedJobs(given, arrivals.file, baseFolderOfOption(given.origins.arrivals, context));
}

/**
 * Adds the defaults that depend on other options. With `--sweep`, the swept option is set to its first value.
 * @throws UsageError
 */
function completeLockOptions(
  given: LockOptions,
  context: CommandRequestContext,
): { options: LockOptions; adjustments: string[] } {
  const basic = withOptionDefaults(lockOptionTable, given, {
    ...choosePauseDefaults(given.values),
    ...chooseFailoverDefaults(given.values),
    ...chooseFixedKeyDefaults(given),
    ...chooseSweepDefaults(given.values, given.origins),
  });
  const swept = basic.values.sweep?.of === "ttl" ? completeTtlSweep(basic, context) : basic;
  rejectFixedKeyConflicts(swept);
  const { options, adjustments } = fitRounds(
    withOptionDefaults(lockOptionTable, swept, chooseHotKeyDefaults(swept.values)),
  );
  rejectConflictingOptions(options.values, options.origins);
  return {
    options: { ...options, values: optionsForSweepStep(options.values, options.values.sweep?.values?.[0]) },
    adjustments,
  };
}

/** Sets `--duration` and `--rounds` so that a round fits the stages of the load, or else the faults. */
function fitRounds(options: LockOptions): { options: LockOptions; adjustments: string[] } {
  const { values, origins, texts } = options;
  const stages = findStages(values.rate);
  if (!stages) {
    const { defaults, adjustments } = fitRoundsToFaults({ ...values, faults: faultTexts(values) }, origins);
    return { options: withOptionDefaults(lockOptionTable, options, defaults), adjustments };
  }
  const { duration, rounds, adjustments } = fitRoundsToStages(stages, values, origins);
  return {
    options: {
      ...options,
      values: { ...values, duration, rounds },
      texts: { ...texts, duration: [formatDurationMs(duration)], rounds: [String(rounds)] },
    },
    adjustments,
  };
}

/** The options for `--print-config`: also those whose defaults depend on the queue. */
export function listEffectiveLockOptions(given: LockOptions, context: CommandRequestContext): LockOptions {
  const { options } = completeLockOptions(given, context);
  const { values, origins } = options;
  const locks = values.lock.map((text) => findWorkload("lock", text, baseFolderOfOption(origins.lock, context)));
  const queue = findQueue(options, locks, baseFolderOfOption(origins.queue, context));
  return withOptionDefaults(lockOptionTable, options, {
    queue: queue.ref.name,
    ack: acknowledgement(options, queue),
    claimInterval: formatDurationMs(defaultClaimIntervalMs(values.visibility)),
  });
}

const isTtlSearch = ({ sweep }: LockOptionValues): boolean => sweep?.of === "ttl" && sweep.values === undefined;

/** Fits the load of a TTL sweep to the job times, and chooses its values if the user gave none. */
function completeTtlSweep(options: LockOptions, context: CommandRequestContext): LockOptions {
  const { values, origins } = options;
  const longestMs = longestJobMs(readJobTime(values.jobTime, baseFolderOfOption(origins.jobTime, context)));
  const defaults = chooseTtlSweepDefaults(values, longestMs, origins.rate?.kind !== "default");
  const fitted = withOptionDefaults(lockOptionTable, options, defaults);
  const sweep = { of: "ttl", values: values.sweep?.values ?? listCandidateTtlsMs(values, longestMs) } as const;
  return { ...fitted, values: { ...fitted.values, sweep } };
}

/**
 * The time that BullMQ workers get to catch up after a Redis pause. They fetch one job per round trip, so at first they
 * hold few jobs.
 */
const BULLMQ_CATCH_UP_MS = 500;

/** Plans the rounds that compare the locks with their baselines, and the failure trials. */
async function planRun(
  options: LockOptions,
  context: CommandRequestContext,
  { seed, choosesTtl, recording }: { seed: number; choosesTtl: boolean; recording: Recording | undefined },
): Promise<Pick<LockRequest, "plan" | "parts" | "sweep" | "tests"> & { locks: MatrixLock[] }> {
  const { values, origins } = options;
  const folderOf = (key: keyof typeof lockOptionTable) => baseFolderOfOption(origins[key], context);
  const faultContextFor = (step: LockOptionValues, parts: number, roundMs?: number): PlanContext => ({
    faults: faultRegistry,
    topology: shapeOf(step).topology,
    counts: { nodes: shapeOf(step).nodes, workers: step.workers, sentinels: shapeOf(step).sentinels },
    roundMs: roundMs ?? Math.floor(values.duration / parts / countRoundsOfPart(values, parts)),
    rounds: countRoundsOfPart(values, parts),
    refusesHarmfulFaults: values.redis.length > 0 && !values.allowFaultsOnExternal,
    hasBridgedLock: values.lock.some((text) => isNonJavaScriptLock(findWorkload("lock", text, folderOf("lock")))),
    sizes: { jitter: step.jitter, pause: step.pause, clockOffset: step.clockOffset },
  });
  const entries = await readFaultEntries(faultTexts(values), folderOf("faults"), context.cwd);
  const resolveFaults = (faultContext: PlanContext): FaultPlan =>
    resolveEntries(fitFailoversToRun(entries, faultContext), faultContext);
  // Parse the faults and job times before loading the user's modules, which is slow, so that an invalid value is
  // reported quickly.
  const hasChosenRounds = isSetByUser(origins.rounds);
  const jobTime = recording?.jobTime ?? readJobTime(values.jobTime, folderOf("jobTime"));
  let count = countLongRunParts(values, { hasChosenRounds, longestJobMs: longestJobMs(jobTime) });
  const fits = (faultContext: PlanContext) =>
    tryOr(() => fitsInRound(resolveFaults(faultContext), faultContext), false);
  // Faults that need longer rounds get fewer parts, unless stages set the length of a round.
  while (count > 1 && !findStages(values.rate) && !fits(faultContextFor(values, count)))
    count = Math.floor(count * 0.8);
  const faults = resolveFaults(faultContextFor(values, count));
  const fittingMs = Math.floor(values.duration / count);
  const recordedParts = recording?.cut(count, {
    slots: values.workers * values.concurrency,
    shortestMs: fits(faultContextFor(values, count, SHORTEST_PART_MS)) ? SHORTEST_PART_MS : fittingMs,
  });
  count = recordedParts?.length ?? count;
  if (values.sweep?.of === "rate") refuseFaultsInRateSweep(faults);
  if (recordedParts) refuseOversizedRecording(values, recordedParts);
  else
    for (const value of values.sweep?.values ?? [undefined])
      refuseOversizedParts(optionsForSweepStep(values, value), count, hasChosenRounds);
  const { locks, job, queue, ack } = await loadWorkloads(options, folderOf, choosesTtl);
  const lockInQueue = locks.some(({ found }) => queueRequiredByLock(found) !== undefined);
  if (lockInQueue && values.sweep?.of === "ttl")
    throw invalidOptionsError(
      "A queue's built-in lock takes its TTL from --visibility: use --sweep visibility=1s,2s,4s.",
    );
  // If the queue cannot acknowledge a job while the lock is held, the handler uses a "done" marker instead.
  const usesDoneMarker = (ack !== values.ack && !lockInQueue) || undefined;
  const checks = await resolveCustomCheckFiles(values.check, folderOf("check"));
  /** The experiment for the options of the whole run, or for those of one step of a sweep. */
  const experimentFor = (step: LockOptionValues, recorded?: RecordedRound): LockExperiment => ({
    recordedJobs: recorded?.listJobs(),
    values: { ...step, rounds: countRoundsOfPart(step, count) },
    seed,
    ack,
    usesDoneMarker,
    queue: Object.keys(queue.options).length === 0 ? queue.ref : { ...queue.ref, options: queue.options },
    job: {
      ...job.ref,
      time: recording?.jobTime ?? readJobTime(step.jobTime, folderOf("jobTime")),
      idempotent: job.idempotent || undefined,
    },
    locks: locks.map(({ found, changedDefaults }) => ({
      ...found.ref,
      options: found.options,
      ttlMs:
        queueRequiredByLock(found) === undefined ? undefined : Number(queue.options.lockDurationMs ?? step.visibility),
      changedDefaults: changedDefaults?.filter(({ unlessWaiting }) => !(unlessWaiting && retriesRefusals(step))),
    })),
    lockInQueue,
    checks,
    control: noLockBaselineModule(),
    faults: resolveFaults({
      ...faultContextFor(step, count, recorded?.roundMs),
      catchUpMs: usesDoneMarker ? BULLMQ_CATCH_UP_MS : 0,
    }),
    faultContext: faultContextFor(step, count, recorded?.roundMs),
    hasOneBaseline: count > 1 && !values.virtual,
  });
  const experiment = experimentFor(values, recordedParts?.[0]);
  const rounds = makeLockPlan(experiment);
  const tried = locks.map(matrixLockOf);
  const tests = listLockTests({ values, plan: rounds, locks: tried, isSplit: count > 1 });
  if (values.sweep) {
    const sweep = planSweep(options, rounds, {
      experimentFor: (step) => experimentFor(step, recordedParts?.[0]),
      choosesTtl,
    });
    return { plan: sweep.planOf(sweep.first), sweep, tests, locks: tried };
  }
  // A real run may need more parts than planned, to make up for those that it set aside.
  const planOf = (part: number): LockPlan =>
    planPart(recordedParts ? experimentFor(values, recordedParts[(part - 1) % count]) : experiment, part);
  const parts = count === 1 ? undefined : { count, planOf };
  const plan = includesTest(tests, "plain-handler") ? withPlainHandler(rounds) : rounds;
  if (!includesTest(tests, "trials")) return { plan, parts, tests, locks: tried };
  const toPlan = {
    scenarios: trialScenarios,
    locks: tried,
    seed,
    // Each part of a long real run is one round, which has the part's number.
    rounds: count > 1 && !values.virtual ? count : values.rounds,
    maxConcurrency: values.concurrency,
  };
  const trials = planFailureTrials(toPlan, await matrixWorkloads());
  const hasNoTrial = (arm: string): boolean => !trials.some((trial) => trial.plan.arms[0]?.name === arm);
  return {
    plan: trials.length === 0 ? plan : { ...plan, trials },
    parts,
    tests: skipUnsupportedTest(tests, "trials", hasNoTrial, "none applies to this lock"),
    locks: tried,
  };
}

/** Plans a `--sweep`. The second parameter is the plan that the same options would produce without `--sweep`. */
function planSweep(
  { values, origins }: LockOptions,
  { arms, load, roundMs, seed }: LockPlan,
  { experimentFor, choosesTtl }: { experimentFor(step: LockOptionValues): LockExperiment; choosesTtl: boolean },
): PlannedSweep {
  const { of, values: swept, names } = values.sweep!;
  const value = swept?.[0] ?? (load.kind === "open" ? load.perMinute / 60 : 0);
  const askedMs = of === "rate" && values.virtual && !isSetByUser(origins.duration) ? undefined : roundMs;
  const minJobsPerRound = Math.ceil(countSamplesForLimits(values.assert, "rounds") / values.rounds);
  const experiments = new Map<number, LockExperiment>();
  for (const one of swept ?? [value]) experiments.set(one, experimentFor(optionsForSweepStep(values, one)));
  // The baseline without the "already done?" check adds nothing to a sweep. A search for a TTL needs a baseline only to
  // confirm it.
  const measured = arms.filter(({ name, role }) => (choosesTtl ? role === "lock" : name !== NO_DONE_CHECK_BASELINE));
  return {
    of,
    values: swept,
    names,
    choosesTtl,
    roundMs: askedMs,
    minJobsPerRound,
    first: {
      value,
      arms: measured.map(({ name }) => name),
      roundMs: of === "rate" ? shortestRoundMs(value, { roundMs: askedMs, minJobsPerRound }) : roundMs,
    },
    planOf(step) {
      // A search chooses further rates and TTLs. They change neither the faults nor the jobs' times, so any experiment
      // fits.
      const experiment = experiments.get(step.value) ?? experiments.get(value)!;
      return makeLockPlan({
        ...experiment,
        seed: step.confirmation ? randomStream(seed, "confirmation", step.confirmation).whole(0, 0x7fff_ffff) : seed,
        values: optionsForSweepStep(values, step.value),
        onlyArms: step.arms,
        faultContext: { ...experiment.faultContext, roundMs: step.roundMs },
      });
    },
  };
}

const planPart = (experiment: LockExperiment, part: number): LockPlan =>
  makeLockPlan({
    ...experiment,
    seed: randomStream(experiment.seed, "part", part).whole(0, 0x7fff_ffff),
    // Real servers keep the lock's keys from part to part, so each part's jobs need new names.
    firstRound: experiment.values.virtual ? 1 : part,
  });

/**
 * Loads the locks, the job and the queue, and refuses them if they do not fit together.
 * @param comparesRenewal true to add a built-in lock that renews its key if a single lock does not, and vice versa
 */
async function loadWorkloads(
  options: LockOptions,
  folderOf: (key: keyof typeof lockOptionTable) => string,
  comparesRenewal: boolean,
): Promise<{
  locks: readonly LoadedLockAdapter[];
  job: ResolvedWorkloadModule & { idempotent: boolean };
  queue: ResolvedWorkloadModule;
  ack: LockPlan["ack"];
}> {
  const { values } = options;
  const texts = applyRenewsOptionToLocks(
    applyCallOptionToLocks(values.lock, values.call, options.origins),
    values.renews,
    options.origins,
  );
  const found = texts.map((text) => findWorkload("lock", text, folderOf("lock")));
  refuseSharedKeys(values, found);
  const job = findWorkload("job", values.job, folderOf("job"));
  const queue = findQueue(options, found, folderOf("queue"));
  const ack = acknowledgement(options, queue);
  const { idempotent = false, needsFencing = false } = await loadJobModule(job);
  const command = formatCommandWithoutLockOption("lock", lockOptionTable, options);
  const locks = await Promise.all(
    found.map(async (lock, index) => ({
      text: texts[index]!,
      found: lock,
      ...(await loadLockAdapter(lock, values.virtual, command)),
    })),
  );
  refuseUnusedRenews(texts, values.renews, options.origins);
  refuseUnusedRenewEvery(values, locks);
  if (comparesRenewal && locks.length === 1 && shapeOf(values).topology === "single" && !needsFencing) {
    const renews = values.renews || values.renewEvery !== undefined || locks[0]!.capabilities?.renewal === "auto";
    const text = renews ? "set-nx" : "set-nx-renewing";
    const other = findWorkload("lock", text, folderOf("lock"));
    if (!texts.includes(text))
      locks.push({ text, found: other, ...(await loadLockAdapter(other, values.virtual, command)) });
  }
  for (const value of values.sweep?.values ?? [undefined]) {
    const shape = shapeOf(optionsForSweepStep(values, value));
    for (const lock of locks) refuseUnfit(lock, needsFencing ? job.ref.name : undefined, shape);
  }
  await loadQueueAdapter(queue);
  return { locks, job: { ...job, idempotent }, queue, ack };
}

/** A worker can renew only a lock that has `extend`, and does not renew itself. */
function refuseUnusedRenewEvery({ renewEvery }: LockOptionValues, locks: readonly LoadedLockAdapter[]): void {
  if (renewEvery === undefined || locks.some(({ capabilities }) => capabilities?.renewal === "manual")) return;
  const interval = formatDurationMs(renewEvery);
  const reasons = locks.map(
    ({ found, capabilities }) =>
      `${found.ref.name} ${capabilities?.renewal === "auto" ? "renews itself" : "has no extend method"}`,
  );
  throw invalidOptionsError(
    `--renew-every ${interval} would have no effect: ${reasons.join(", and ")}. Remove it. ` +
      `For a built-in lock that renews at this interval, use --lock 'set-nx-renewing(renewEveryMs=${interval})'.`,
  );
}

interface Shape {
  topology: TopologyName;
  nodes: number;
  sentinels: number;
  clientNodes: number;
}

function shapeOf({ topology, redis }: LockOptionValues): Shape {
  if (redis.length > 0) {
    return { topology: "external", nodes: redis.length, sentinels: 0, clientNodes: redis.length };
  }
  const { nodes, sentinels, clientNodes } = topologyNamed(topology) ?? { nodes: 1, sentinels: 0, clientNodes: 1 };
  return { topology, nodes, sentinels, clientNodes };
}

/**
 * Resolves the job queue: the `--queue` value if given, or else the queue that a tested lock is built into, or the
 * default.
 */
function findQueue(
  { values, origins }: LockOptions,
  locks: readonly ResolvedWorkloadModule[],
  folder: string,
): ResolvedWorkloadModule {
  const ofLocks = isSetByUser(origins.queue)
    ? undefined
    : locks.map(queueRequiredByLock).find((name) => name !== undefined);
  const queue = findWorkload("queue", ofLocks ?? values.queue, folder);
  for (const lock of ofLocks === undefined ? locks : []) {
    const needed = queueRequiredByLock(lock);
    if (needed === undefined || needed === queue.entry?.name) continue;
    throw invalidOptionsError(
      `--lock ${lock.ref.name} is the built-in lock of the queue ${needed}: use --queue ${needed}, or remove --queue.`,
    );
  }
  return queue;
}

/** Rejects `--keys` for a queue's built-in lock, which locks individual jobs and so cannot protect a shared key. */
function refuseSharedKeys({ keys }: LockOptionValues, locks: readonly ResolvedWorkloadModule[]): void {
  const lock = locks.find((one) => queueRequiredByLock(one) !== undefined);
  if (lock === undefined || keys === "per-job") return;
  throw invalidOptionsError(
    `--lock ${lock.ref.name} locks each job separately, so it cannot protect a key that several jobs share. Remove --keys ${formatKeys(keys)}, or use another lock.`,
  );
}

/**
 * Rejects options that a non-JavaScript lock cannot support: remote workers, and verified TLS through the fault proxy.
 */
function refuseBesideBridge({ arms, proxied }: LockPlan, { redis, remoteWorkers }: LockOptionValues): void {
  const path = arms.find(({ lock }) => isBridged(lock))?.lock.path;
  if (path === undefined) return;
  if (remoteWorkers > 0)
    throw invalidOptionsError(
      `${path} is not JavaScript, so it can run only on this machine. Remove --remote-workers.`,
    );
  if (proxied && redis.some(({ tls, tlsSkipsVerification }) => tls && !tlsSkipsVerification))
    throw invalidOptionsError(
      `The client of ${path} would check the certificate of --redis against the fault proxy's address, and reject it. Use --faults none, or a server without TLS.`,
    );
}

/**
 * Whether jobs are acknowledged before or after the unlock: the `--ack` value, or else the mode that the queue
 * supports.
 */
function acknowledgement({ values, origins }: LockOptions, queue: ResolvedWorkloadModule): LockPlan["ack"] {
  const possible = supportedAckModes(queue);
  if (possible.includes(values.ack)) return values.ack;
  const [instead = values.ack] = possible;
  if (!isSetByUser(origins.ack)) return instead;
  throw invalidOptionsError(
    `--ack ${values.ack} is not possible with --queue ${queue.ref.name}: BullMQ acknowledges a job only after its processor has returned. ` +
      'Remove --ack to test a handler with a "done" marker, or use --queue bullmq-manual, which completes jobs manually.',
  );
}

/** The faults that the user chose, or the default. */
function faultTexts({ faults, rate }: LockOptionValues): readonly string[] {
  if (faults.length > 0) return faults;
  return rate === "max" ? ["none"] : ["article"];
}

/** Reads the values of --faults: texts, files, and objects from a configuration file. */
export async function readFaultOptions(
  texts: readonly string[],
  folder: string,
  context: PlanContext,
  cwd: string,
): Promise<FaultPlan> {
  return resolveEntries(await readFaultEntries(texts, folder, cwd), context);
}

async function readFaultEntries(texts: readonly string[], folder: string, cwd: string): Promise<FaultEntry[]> {
  const entries: FaultEntry[] = [];
  for (const text of texts) {
    // A fault expression ends with a name or a parenthesis, so a file extension identifies a path.
    const isFile = /^[^\n]+\.(ya?ml|json[c5]?)$/i.test(text.trim());
    if (!isFile && !/^\s*[[{]/.test(text)) {
      entries.push(...parseEntries({ name: "--faults", text }));
      continue;
    }
    // The YAML reader is loaded only if it is needed.
    const { parseStructured } = await import("../../faults/plan-language/plan-file.ts");
    const path = resolve(folder, text.trim());
    const source = isFile
      ? { name: relative(cwd, path), text: readText(path, `--faults ${text}`) }
      : { name: "faults", text };
    entries.push(...parseStructured(source));
  }
  return entries;
}

function readJobTime(written: JobTimeOption, folder: string): JobTime {
  if (written.kind !== "recorded") return written;
  const what = `--job-time recorded(${written.file})`;
  const contents = readText(resolve(folder, written.file), what);
  try {
    return { kind: "recorded", valuesMs: parseRecordedJobTimesMs(contents) };
  } catch (error) {
    throw new UsageError(`${what}: ${messageOf(error)}`, { code: "BAD_VALUE", cause: error });
  }
}

function readText(path: string, what: string): string {
  try {
    return readTextFile(path);
  } catch (error) {
    throw new UsageError(`${what} cannot be read: ${messageOf(error)}`, { code: "NO_FILE", cause: error });
  }
}

/**
 * Rejects a lock whose capabilities do not suit the job or the Redis topology.
 * @param fencedJob the job's name, if the job needs a fencing token
 */
function refuseUnfit(
  { found: { ref, options }, capabilities }: LoadedLockAdapter,
  fencedJob: string | undefined,
  { topology, clientNodes: nodes }: Shape,
): void {
  if (capabilities === undefined) return;
  if (fencedJob !== undefined && capabilities.fencing === "none") {
    throw invalidOptionsError(
      `--job ${fencedJob} needs a fencing token, and the lock ${ref.name} has none. Use another lock, or another job.`,
    );
  }
  if ((topology === "sentinel" || topology === "cluster") && capabilities[topology] === false) {
    const product = topology === "sentinel" ? "Redis Sentinel" : "Redis Cluster";
    const why =
      isBridged(ref) || readCallOption(options) !== undefined
        ? `Holdfast connects ${basename(ref.path)} to a single Redis address. Testing with ${product} requires a JavaScript adapter (docs/reference/lock-adapters.md)`
        : `the lock ${ref.name} does not support ${product}`;
    throw invalidOptionsError(
      `--topology ${topology} is not possible: ${why}. To test a failover with this lock, use --topology replicated.`,
    );
  }
  if (capabilities.nodes > nodes) {
    throw invalidOptionsError(
      `The lock ${ref.name} needs ${capabilities.nodes} independent Redis nodes, but this run has ${nodes}. ` +
        `Add --topology redlock, or pass --redis URL ${capabilities.nodes} times.`,
    );
  }
}

/** The final values of the options whose defaults depend on other options. */
function decidedValues({ claimIntervalMs, ack, queueOn, topology }: LockPlan): LockRequest["config"] {
  return { claimInterval: formatDurationMs(claimIntervalMs), ack, queueOn, topology };
}

/**
 * Refuses faults that need to read commands, if the server uses TLS. The proxy cannot read commands then.
 * @throws UsageError that names the fault
 */
function refuseEncrypted(plan: LockPlan, externalServers: readonly RedisNodeAddress[]): void {
  if (!externalServers.some(({ tls }) => tls)) return;
  const blind = plan.rounds
    .flatMap(({ faults }) => faults)
    .find((fault) => awaitsCommand(fault) || faultNamed(fault.name)?.readsCommands);
  if (!blind) return;
  throw invalidOptionsError(
    `${blind.name} must read commands, which is not possible with TLS (rediss://). ` +
      "Use byte-level or connection-level faults, or a server without TLS.",
  );
}

/**
 * Refuses what a Toxiproxy server cannot do: faults of commands or of single clients, links between servers, and unix
 * sockets.
 * @throws UsageError that names the fault, and says why
 */
function refuseOnToxiproxy(
  plan: LockPlan,
  { nodes, externalServers }: { nodes: number; externalServers: readonly RedisNodeAddress[] },
): void {
  if (["replicated", "sentinel", "cluster"].includes(plan.topology)) {
    throw invalidOptionsError(
      `--toxiproxy cannot tell replicas and sentinels from clients, so --topology ${plan.topology} needs the built-in proxy. Remove --toxiproxy.`,
    );
  }
  if (externalServers.some(({ path }) => path !== undefined))
    throw invalidOptionsError("--toxiproxy cannot reach a unix socket: name the server by host and port.");
  const names = numbered("node", nodes);
  for (const fault of plan.rounds.flatMap(({ faults }) => faults)) {
    const { name } = fault;
    if (awaitsCommand(fault)) {
      throw invalidOptionsError(
        `A Toxiproxy server cannot trigger ${name}, because it does not parse Redis commands. Remove --toxiproxy, or use another trigger.`,
      );
    }
    if (faultNamed(name)?.group === "network") {
      refuseIfUnable(fault, { nodes: names, clients: plan.workers });
    }
  }
}

/** @throws UsageError that names the part of the plan that cannot be simulated */
export function assertPlanCanBeSimulated(plan: LockPlan): void {
  const what = notSimulated(plan);
  if (what === undefined) return;
  const advice = what === SPEED_OF_CODE ? "add --keys 1" : "remove it";
  throw invalidOptionsError(`${what} cannot be simulated: ${advice}, or run without --virtual.`);
}
