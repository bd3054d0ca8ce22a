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

/** Benchmarks one lock at a time. The rounds have decided the verdict, so a benchmark that fails only leaves a warning. */
export async function runBenchmarks(options: BenchmarkOptions): Promise<Benchmarks> {
  const { plan, signal } = options;
  const results: Benchmarks = { latency: [], fullLoad: [], warnings: [] };
  const baseline = plan.arms.findLast(({ role }) => role === "control");
  const turns = turnsOf({ ...plan, trials: [], rounds: plan.rounds.slice(0, 1) });

  async function attempt(name: BenchmarkName, { arm }: Turn, measure: () => Promise<unknown>): Promise<void> {
    if (signal.aborted) return;
    options.onBenchmark(name, arm.name);
    await measure().catch((error: unknown) => {
      if (!signal.aborted) results.warnings.push(`The ${name} of ${arm.name} was not measured: ${messageOf(error)}`);
    });
  }

  for (const turn of turns.filter(({ arm }) => arm.role === "lock")) {
    const isInsideQueue = turn.arm.ttlMs !== undefined;
    if (!isInsideQueue)
      await attempt("latency", turn, async () => results.latency.push(await latencyOf(turn, options)));
    if (baseline)
      await attempt("throughput", turn, async () => results.fullLoad.push(await throughputOf(turn, options)));
  }
  const withoutLock = mean(results.fullLoad.flatMap(({ slices }) => slices?.withoutLock ?? []));
  if (baseline && withoutLock !== null) results.fullLoad.unshift({ arm: baseline.name, jobsPerSecond: withoutLock });
  return results;
}

/** These workers reach Redis as those of the rounds do. */
async function latencyOf(turn: Turn, options: BenchmarkOptions): Promise<LatencyBenchmark> {
  const { topology, network } = options.servers;
  const workers = workersFor(turn, options, "benchmark");
  const system = { workers: workers.targets, nodes: topology.nodes, topology, network };
  const measured = await runPhase(workers, options, (phase) => measureLatency(phase, turn.round.faults, system));
  return { arm: turn.arm.name, ...measured };
}

/** These workers bypass the fault proxy, which would otherwise be the bottleneck. */
async function throughputOf(turn: Turn, options: BenchmarkOptions): Promise<FullLoad> {
  const { servers, runId } = options;
  // With "drop", a refused job would be acknowledged and so count as done.
  const plan: LockPlan = { ...turn.plan, queueOn: "own", timesReference: false, onSkip: "leave" };
  const lockNodes = servers.topology.clientNodes.map(({ direct: { host, port, db } }) => ({ host, port, db }));
  const direct = { ...options, servers: { ...servers, lockNodes, markOf: () => ({}) } };
  const queue = (await loadProducer(plan))(servers.queueNodes(plan).direct, keyPrefixOf(runId));
  try {
    const workers = workersFor({ ...turn, plan }, direct, "benchmark");
    return { arm: turn.arm.name, ...(await runPhase(workers, options, (phase) => measureThroughput(phase, queue))) };
  } finally {
    await queue.close();
  }
}

/** Measures once all workers have started, and ends them afterwards. */
async function runPhase<Measured>(
  workers: RoundWorkers,
  { plan, servers, startedAtMonotonicNs, signal }: BenchmarkOptions,
  measure: (phase: BenchmarkPhase) => Promise<Measured>,
): Promise<Measured> {
  const nextStartNs = (): number => Number(process.hrtime.bigint() - BigInt(startedAtMonotonicNs)) + MESSAGE_DELAY_NS;
  try {
    await unlessAborted(signal, Promise.all([workers.load(), servers.empty()]));
    await unlessAborted(signal, workers.connect());
    const measuring = measure({ workers, scale: benchmarkScale(plan), nextStartNs, signal });
    const racing = unlessAborted(signal, Promise.race([measuring, workers.broken]));
    return await withinTime(TIMEOUT_MS + 2 * plan.roundMs, racing, () => {
      throw new Error("a worker stopped responding.");
    });
  } finally {
    workers.kill();
  }
}
