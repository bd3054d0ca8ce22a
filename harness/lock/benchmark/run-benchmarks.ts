import { availableParallelism } from "node:os";
import { setImmediate } from "node:timers/promises";
import type { LockPlan } from "../../contracts/lock-plan.ts";
import { isBridged } from "../../contracts/module-ref.ts";
import { messageOf } from "../../core/errors.ts";
import { isBuiltInWorkload } from "../../core/folders.ts";
import { awaitWithTimeout, unlessAborted } from "../../core/waiting.ts";
import { nullJournal } from "../../history/journal.ts";
import { keyPrefixOf } from "../../redis/leftover-keys.ts";
import type { AssertionResult } from "../../results/assertion-schema.ts";
import type { MeasurementPhase } from "../../results/figures/lock-figure.ts";
import type { BenchmarkCrash, LatencyBenchmark, PeakThroughput } from "../../results/lock-schema.ts";
import { mean } from "../../statistics/quantiles.ts";
import { type Warning, warning } from "../../verdict/warnings.ts";
import type { LockAssertion } from "../assertions/assertion.ts";
import { countSamplesForLimits, isMeasuredIn } from "../assertions/assertion.ts";
import { judgeBenchmark, measureUntilSettled } from "../assertions/judge.ts";
import { detectLockLanguage } from "../bridge/languages.ts";
import { hasFixedLockKey } from "../call/call.ts";
import {
  listArmRounds,
  loadQueueProducer,
  type PlannedArmRound,
  startWorkersForRound,
  type WorkerSetup,
} from "../run/planned-rounds.ts";
import { type RoundWorkers, startWorkerProcess } from "../run/worker-process.ts";
import { readKeyspace, startKeyspaceAudit } from "./audit.ts";
import { BEST_CASE_LIMIT_MS } from "./best-case.ts";
import { watchWorkerCrashes } from "./crashes.ts";
import { MAX_MS_PER_SAMPLE, measureLatency } from "./latency.ts";
import { LONG_USE_LIMIT_MS } from "./long-use.ts";
import { type BenchmarkPhase, benchmarkDurationFactor } from "./phase.ts";
import { measureThroughput } from "./throughput.ts";

export type BenchmarkName = Exclude<BenchmarkCrash["benchmark"], "between rounds" | "warm-up">;

export interface BenchmarkResults {
  latency: LatencyBenchmark[];
  fullLoad: PeakThroughput[];
  benchmarkCrashes: BenchmarkCrash[];
  /** One sentence for each benchmark that could not finish, or whose figure includes more than the lock. */
  warnings: Warning[];
}

interface BenchmarkOptions extends WorkerSetup {
  plan: LockPlan;
  signal: AbortSignal;
  /** The limits of `--assert`. A benchmark that does not keep its limits is repeated. */
  assertions?: readonly LockAssertion[] | undefined;
  /** True for a repeat on workers that have been running. They need no warm-up, and must stay for the next round. */
  isRepeat?: boolean;
  onStart(name: BenchmarkName, arm: string): void;
}

const MESSAGE_DELAY_NS = 20e6;
const SINGLE_CALL_GAP_NS = 3e6;
/** How late a worker on a busy machine may still send the isolated lock call that measures Redis writes per acquire. */
const SINGLE_CALL_WAIT_NS = 5e9;
/** A benchmark's timeout, on top of one round's length. Only a lock that blocks its worker reaches this limit. */
const TIMEOUT_MS = 120_000;
/** A worker that takes longer than this to close is not worth reusing. */
const FINISH_MS = 1_000;
/** The workers of a long run are worth the wait, because their age is what is measured. */
const REPEAT_FINISH_MS = 30_000;

/**
 * Above this, each worker does only a small share of the jobs at saturation, but its heap would grow as if it did them
 * all.
 */
const CROWDED_WORKERS_PER_CORE = 8;

/** One benchmark of one lock. */
interface Step {
  name: BenchmarkName;
  armRound: PlannedArmRound;
}

/** Runs the benchmarks sequentially. An unfinished benchmark gives a warning, and a worker crash fails the run. */
export async function runBenchmarks(
  names: readonly BenchmarkName[],
  options: BenchmarkOptions,
): Promise<BenchmarkResults> {
  const { plan, signal } = options;
  const results: BenchmarkResults = { latency: [], fullLoad: [], benchmarkCrashes: [], warnings: [] };
  // The best case sends calls without a pause, which the user's own servers get only if they may be saturated.
  const mayRunFlatOut = plan.topology !== "external" || names.includes("throughput");
  for (const step of planSteps(plan)) {
    if (!names.includes(step.name) || signal.aborted) continue;
    const { name, armRound } = step;
    const repeatForLimits = (phases: readonly MeasurementPhase[], measure: () => Promise<void>) =>
      measureUntilSettled(measure, () => judgeLimits(phases, armRound.arm.name, options, results), signal);
    await repeatForLimits(name === "latency" ? ["latency", "pause"] : ["saturation"], () =>
      runStep(step, options, results),
    );
    if (name === "latency" && mayRunFlatOut)
      await repeatForLimits(["best case", "long use"], () => addSingleWorkerCosts(armRound, options, results));
  }
  const baseline = plan.arms.findLast(({ role }) => role === "control");
  const withoutLock = mean(results.fullLoad.flatMap(({ slices }) => slices?.withoutLock ?? []));
  if (baseline && withoutLock !== null) results.fullLoad.unshift({ arm: baseline.name, jobsPerSecond: withoutLock });
  return results;
}

/** Repeats one lock's latency benchmark in a long run. @param options its workers, servers and latest plan */
export async function repeatLatencyBenchmark(arm: string, options: BenchmarkOptions): Promise<BenchmarkResults> {
  const results: BenchmarkResults = { latency: [], fullLoad: [], benchmarkCrashes: [], warnings: [] };
  const step = planSteps(options.plan).find(({ name, armRound }) => name === "latency" && armRound.arm.name === arm);
  const measure = async () => step && (await runStep(step, { ...options, isRepeat: true }, results));
  await measureUntilSettled(measure, () => judgeLimits(["latency", "pause"], arm, options, results), options.signal);
  return results;
}

/** Judges the limits on what these phases have measured of one lock. */
function judgeLimits(
  phases: readonly MeasurementPhase[],
  arm: string,
  { assertions = [] }: BenchmarkOptions,
  results: BenchmarkResults,
): AssertionResult[] {
  const isOwn = (one: { arm: string }): boolean => one.arm === arm;
  const [latency, fullLoad] = [results.latency.find(isOwn), results.fullLoad.find(isOwn)];
  // A benchmark that could not finish has given its warning, and would fail again.
  if (phases.includes("saturation") ? !fullLoad : !latency) return [];
  return assertions
    .filter((assertion) => phases.some((phase) => isMeasuredIn(assertion, phase)))
    .map((assertion) => judgeBenchmark(assertion, arm, { latency, fullLoad }));
}

/** Replaces a lock's entry from an earlier attempt. */
const withEntry = <Entry extends { arm: string }>(entries: readonly Entry[], entry: Entry): Entry[] => [
  ...entries.filter(({ arm }) => arm !== entry.arm),
  entry,
];

async function runStep(step: Step, options: BenchmarkOptions, results: BenchmarkResults): Promise<void> {
  const { name, armRound } = step;
  const { name: arm, lock } = armRound.arm;
  const { servers, signal, startedAtMonotonicNs } = options;
  options.onStart(name, arm);
  const workers = startWorkers(step, options);
  const ofReference = options.isRepeat ? { ...options, startProcess: startWorkerProcess } : options;
  const reference =
    name === "latency" ? startWorkersForRound(withOneWorker(armRound), ofReference, "benchmark") : undefined;
  const journal = watchWorkerCrashes(BigInt(startedAtMonotonicNs), (error) => {
    results.benchmarkCrashes.push({ arm, benchmark: name, error });
    workers.kill();
  });
  try {
    await unlessAborted(signal, Promise.all([workers.load(), reference?.load(), servers.empty()]));
    await unlessAborted(signal, workers.connect(journal));
    if (reference) {
      results.latency = withEntry(results.latency, await latencyOf(armRound, workers, reference, options));
      await workers.finish(options.isRepeat ? REPEAT_FINISH_MS : FINISH_MS);
      return;
    }
    results.fullLoad = withEntry(results.fullLoad, await throughputOf(armRound, workers, options));
    if (isBridged(lock) && !detectLockLanguage(lock))
      results.warnings.push(
        warning(
          "lock: benchmark",
          `The throughput of ${arm} includes the cost of its bridge, which cannot run without the lock.`,
        ),
      );
  } catch (error) {
    // Wait for a possible worker crash to be recorded, which happens just after the call to that worker rejects.
    await setImmediate();
    if (!signal.aborted)
      results.warnings.push(warning("lock: benchmark", `The ${name} of ${arm} was not measured: ${messageOf(error)}`));
  } finally {
    workers.kill();
    reference?.kill();
  }
}

/** Adds the best-case cost and the costs of long use to a lock's latency benchmark, if that succeeded. */
async function addSingleWorkerCosts(
  armRound: PlannedArmRound,
  options: BenchmarkOptions,
  results: BenchmarkResults,
): Promise<void> {
  const { plan, signal, startedAtMonotonicNs } = options;
  const { name: arm, lock } = armRound.arm;
  const latency = results.latency.find((one) => one.arm === arm);
  if (!latency?.acquire.count || latency.lastingFailure) return;

  /**
   * A crash here only gives a warning, because the measurement may have caused it, as by loading the lock's module
   * repeatedly.
   */
  async function measure<Cost>(what: string, limitMs: number, start: (worker: RoundWorkers) => Promise<Cost>) {
    if (signal.aborted) return undefined;
    // Use a new process, because V8 optimizes a reused one differently, depending on what it ran before.
    const setup = { ...bypassProxy(options), startProcess: startWorkerProcess };
    const worker = startWorkersForRound(withOneWorker(armRound), setup, "benchmark");
    try {
      await unlessAborted(signal, worker.load());
      await unlessAborted(signal, worker.connect(nullJournal(BigInt(startedAtMonotonicNs))));
      return await awaitWorkers(worker, start(worker), limitMs, signal);
    } catch (error) {
      if (!signal.aborted)
        results.warnings.push(
          warning("lock: benchmark", `The ${what} of ${arm} was not measured: ${messageOf(error)}`),
        );
      return undefined;
    } finally {
      worker.kill();
    }
  }

  latency.bestCase = await measure("best case", 2 * BEST_CASE_LIMIT_MS, (worker) => worker.measureBestCase());
  // Long use cannot be shortened for a short run. It needs the lock's own process, and many keys at a time.
  const isOwnCode = !isBridged(lock) && !isBuiltInWorkload(lock);
  if (isOwnCode && benchmarkDurationFactor(plan) === 1 && !hasFixedLockKey(lock.options ?? {}))
    latency.longUse = await measure("cost in long use", LONG_USE_LIMIT_MS, (worker) => worker.measureLongUse());
}

const withOneWorker = (armRound: PlannedArmRound): PlannedArmRound => ({
  ...armRound,
  plan: { ...armRound.plan, workers: 1 },
});

function planSteps(plan: LockPlan): Step[] {
  const plannedRounds = listArmRounds({ ...plan, trials: [], rounds: plan.rounds.slice(0, 1) });
  // Leave a job in the queue if its lock is refused. With `--on-skip drop`, it would be acknowledged and would inflate
  // the throughput.
  const atFullLoad: LockPlan = { ...plan, queueOn: "own", timesReference: false, onSkip: "leave" };
  const hasBaseline = plan.arms.some(({ role }) => role === "control");
  const steps: Step[] = [];
  for (const armRound of plannedRounds.filter(({ arm }) => arm.role === "lock")) {
    const isInsideQueue = armRound.arm.ttlMs !== undefined;
    if (!isInsideQueue)
      steps.push({ name: "latency", armRound: { ...armRound, plan: { ...armRound.plan, timesReference: false } } });
    if (hasBaseline) steps.push({ name: "throughput", armRound: { ...armRound, plan: atFullLoad } });
  }
  return steps;
}

/**
 * Starts a benchmark's workers. Latency is measured through the fault proxy, as in the rounds. Throughput bypasses the
 * proxy, which would be its bottleneck.
 */
function startWorkers({ name, armRound }: Step, options: WorkerSetup): RoundWorkers {
  if (name === "latency") return startWorkersForRound(armRound, options, "benchmark");
  const savesMemory = armRound.plan.workers > CROWDED_WORKERS_PER_CORE * availableParallelism();
  return startWorkersForRound(armRound, { ...bypassProxy(options), savesMemory }, "benchmark");
}

/** Sentinels and cluster nodes send their clients to the proxy's addresses, so there it cannot be bypassed. */
function bypassProxy(setup: WorkerSetup): WorkerSetup {
  const { topology, directNodes } = setup.servers;
  if (topology.sentinelGroup || topology.cluster) return setup;
  return { ...setup, servers: { ...setup.servers, lockNodes: directNodes, markOf: () => ({}) } };
}

async function latencyOf(
  { arm, round, plan }: PlannedArmRound,
  workers: RoundWorkers,
  { timePings }: RoundWorkers,
  options: BenchmarkOptions,
): Promise<LatencyBenchmark> {
  const { assertions = [], isRepeat = false } = options;
  const { topology, network } = options.servers;
  const system = { workers: workers.targets, nodes: topology.nodes, topology, network };
  const pids = topology.nodes.flatMap(({ server }) => server?.pid ?? []);
  const conditions = {
    serverPids: isBridged(arm.lock) ? undefined : pids,
    timePings,
    faults: round.faults,
    roundMs: plan.roundMs,
    workerCount: plan.workers,
    isRepeat,
    neededSamples: {
      latency: countSamplesForLimits(assertions, "latency"),
      pause: countSamplesForLimits(assertions, "pause"),
    },
    isExternal: plan.topology === "external",
  };
  const measured = await runPhase(workers, options, (phase) => measureLatency(phase, conditions, system));
  return { arm: arm.name, ...measured, calls: (await workers.countCalls()).acquires };
}

async function throughputOf(
  { arm, plan }: PlannedArmRound,
  workers: RoundWorkers,
  options: BenchmarkOptions,
): Promise<PeakThroughput> {
  const queue = (await loadQueueProducer(plan))(options.servers.queueNodes(plan).direct, keyPrefixOf(options.runId));
  try {
    return { arm: arm.name, ...(await runPhase(workers, options, (phase) => measureThroughput(phase, queue))) };
  } finally {
    await queue.close();
  }
}

/**
 * Runs a benchmark, and lets it verify through Redis's counters that the lock really wrote its keys. Rejects if a
 * worker crashes or stops responding.
 */
async function runPhase<Measured>(
  workers: RoundWorkers,
  { plan, servers, assertions = [], isRepeat, startedAtMonotonicNs, signal }: BenchmarkOptions,
  measure: (phase: BenchmarkPhase) => Promise<Measured>,
): Promise<Measured> {
  const nowNs = (): number => Number(process.hrtime.bigint() - BigInt(startedAtMonotonicNs));
  const nextStartNs = (): number => nowNs() + MESSAGE_DELAY_NS;

  function sendSingleCalls(): Promise<unknown> {
    const startNs = nowNs();
    const endNs = startNs + plan.workers * SINGLE_CALL_GAP_NS;
    return workers.timeCalls({ startNs, endNs, gapNs: SINGLE_CALL_GAP_NS, catchUpNs: SINGLE_CALL_WAIT_NS });
  }

  async function measureWithAudit(): Promise<Measured> {
    const { countCalls } = workers;
    // A replica would count each write again.
    const primaries = servers.topology.cluster?.primaries ?? servers.topology.clientNodes;
    const system = { sendSingleCalls, countCalls, readKeyspace: () => readKeyspace(primaries), signal };
    const finishAudit = plan.topology === "external" || isRepeat ? undefined : await startKeyspaceAudit(system);
    return await measure({ workers, scale: benchmarkDurationFactor(plan), nowNs, nextStartNs, finishAudit, signal });
  }

  const samples = countSamplesForLimits(assertions, "latency") + countSamplesForLimits(assertions, "pause");
  const timeoutMs = TIMEOUT_MS + 2 * plan.roundMs + samples * MAX_MS_PER_SAMPLE;
  return await awaitWorkers(workers, measureWithAudit(), timeoutMs, signal);
}

function awaitWorkers<Measured>(
  workers: RoundWorkers,
  measuring: Promise<Measured>,
  timeoutMs: number,
  signal: AbortSignal,
): Promise<Measured> {
  return awaitWithTimeout(timeoutMs, unlessAborted(signal, Promise.race([measuring, workers.broken])), () => {
    throw new Error("a worker stopped responding.");
  });
}
