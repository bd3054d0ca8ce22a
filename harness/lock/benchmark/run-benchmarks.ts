import type { LockPlan } from "../../contracts/lock-plan.ts";
import { messageOf } from "../../core/errors.ts";
import { unlessAborted, withinTime } from "../../core/waiting.ts";
import { keyPrefixOf } from "../../redis/leftover-keys.ts";
import type { FullLoad, LatencyBenchmark } from "../../results/lock-schema.ts";
import { mean } from "../../statistics/quantiles.ts";
import { loadProducer, type Turn, turnsOf, type WorkerSetup, workersFor } from "../run/turns.ts";
import type { RoundWorkers } from "../run/worker-process.ts";
import { measureLatency } from "./latency.ts";
import { type BenchmarkPhase, benchmarkScale } from "./phase.ts";
import { measureThroughput } from "./throughput.ts";

export type BenchmarkName = "latency" | "throughput";

export interface Benchmarks {
  latency: LatencyBenchmark[];
  fullLoad: FullLoad[];
  /** One sentence for each benchmark that could not finish. */
  warnings: string[];
}

interface BenchmarkOptions extends WorkerSetup {
  plan: LockPlan;
  signal: AbortSignal;
  onBenchmark(name: BenchmarkName, arm: string): void;
}

const MESSAGE_DELAY_NS = 20e6;
/** How long a benchmark may take in addition to the length of a round. Only a lock that blocks its worker needs so long. */
const TIMEOUT_MS = 120_000;

/** One benchmark of one lock. */
interface Step {
  name: BenchmarkName;
  turn: Turn;
  workers?: RoundWorkers;
}

/** Runs one benchmark at a time. The rounds have decided the verdict, so a benchmark that fails only leaves a warning. */
export class BenchmarkRunner {
  private readonly options: BenchmarkOptions;
  private readonly steps: readonly Step[];

  constructor(options: BenchmarkOptions) {
    this.options = options;
    this.steps = planSteps(options.plan);
  }

  /** Saves time by starting the first lock's workers while the last baseline runs. They are idle until their turn. */
  startWorkersAhead(): void {
    for (const step of this.steps.slice(0, 2)) step.workers ??= startWorkers(step, this.options);
  }

  async run(): Promise<Benchmarks> {
    const { options, steps } = this;
    const { plan, signal } = options;
    const results: Benchmarks = { latency: [], fullLoad: [], warnings: [] };
    await Promise.allSettled(steps.map(({ workers }) => unlessAborted(signal, workers?.load())));
    for (const step of steps) {
      if (signal.aborted) break;
      const { name, turn, workers = startWorkers(step, options) } = step;
      options.onBenchmark(name, turn.arm.name);
      try {
        if (name === "latency") results.latency.push(await latencyOf(turn, workers, options));
        else results.fullLoad.push(await throughputOf(turn, workers, options));
      } catch (error) {
        if (!signal.aborted)
          results.warnings.push(`The ${name} of ${turn.arm.name} was not measured: ${messageOf(error)}`);
      } finally {
        workers.kill();
      }
    }
    const baseline = plan.arms.findLast(({ role }) => role === "control");
    const withoutLock = mean(results.fullLoad.flatMap(({ slices }) => slices?.withoutLock ?? []));
    if (baseline && withoutLock !== null) results.fullLoad.unshift({ arm: baseline.name, jobsPerSecond: withoutLock });
    return results;
  }

  close(): void {
    for (const { workers } of this.steps) workers?.kill();
  }
}

function planSteps(plan: LockPlan): Step[] {
  const turns = turnsOf({ ...plan, trials: [], rounds: plan.rounds.slice(0, 1) });
  // With onSkip "drop", a refused job would be acknowledged and so count as done.
  const atFullLoad: LockPlan = { ...plan, queueOn: "own", timesReference: false, onSkip: "leave" };
  const hasBaseline = plan.arms.some(({ role }) => role === "control");
  const steps: Step[] = [];
  for (const turn of turns.filter(({ arm }) => arm.role === "lock")) {
    const isInsideQueue = turn.arm.ttlMs !== undefined;
    if (!isInsideQueue) steps.push({ name: "latency", turn });
    if (hasBaseline) steps.push({ name: "throughput", turn: { ...turn, plan: atFullLoad } });
  }
  return steps;
}

/** Latency is measured on the path of the rounds. Throughput bypasses the fault proxy, which would be its bottleneck. */
function startWorkers({ name, turn }: Step, options: WorkerSetup): RoundWorkers {
  if (name === "latency") return workersFor(turn, options, "benchmark");
  const { servers } = options;
  const lockNodes = servers.topology.clientNodes.map(({ direct: { host, port, db } }) => ({ host, port, db }));
  return workersFor(turn, { ...options, servers: { ...servers, lockNodes, markOf: () => ({}) } }, "benchmark");
}

async function latencyOf(
  { arm, round, plan }: Turn,
  workers: RoundWorkers,
  options: BenchmarkOptions,
): Promise<LatencyBenchmark> {
  const { topology, network } = options.servers;
  const system = { workers: workers.targets, nodes: topology.nodes, topology, network };
  const conditions = { faults: round.faults, roundMs: plan.roundMs };
  return { arm: arm.name, ...(await runPhase(workers, options, (phase) => measureLatency(phase, conditions, system))) };
}

async function throughputOf({ arm, plan }: Turn, workers: RoundWorkers, options: BenchmarkOptions): Promise<FullLoad> {
  const queue = (await loadProducer(plan))(options.servers.queueNodes(plan).direct, keyPrefixOf(options.runId));
  try {
    return { arm: arm.name, ...(await runPhase(workers, options, (phase) => measureThroughput(phase, queue))) };
  } finally {
    await queue.close();
  }
}

/** Measures once all workers have started. */
async function runPhase<Measured>(
  workers: RoundWorkers,
  { plan, servers, startedAtMonotonicNs, signal }: BenchmarkOptions,
  measure: (phase: BenchmarkPhase) => Promise<Measured>,
): Promise<Measured> {
  const nextStartNs = (): number => Number(process.hrtime.bigint() - BigInt(startedAtMonotonicNs)) + MESSAGE_DELAY_NS;
  await unlessAborted(signal, Promise.all([workers.load(), servers.empty()]));
  await unlessAborted(signal, workers.connect());
  const measuring = measure({ workers, scale: benchmarkScale(plan), nextStartNs, signal });
  const racing = unlessAborted(signal, Promise.race([measuring, workers.broken]));
  return await withinTime(TIMEOUT_MS + 2 * plan.roundMs, racing, () => {
    throw new Error("a worker stopped responding.");
  });
}
