import type { LockPlan } from "../../contracts/lock-plan.ts";
import type { RoundWorkers } from "../run/worker-process.ts";
import type { FinishKeyspaceAudit } from "./audit.ts";

/** What the latency and throughput benchmarks both need. */
export interface BenchmarkPhase {
  /** The benchmark's workers, connected and idle. */
  workers: Pick<RoundWorkers, "takeJobs" | "timeCalls" | "timeJobs">;
  /** The fraction of its full duration for which the benchmark runs. See `benchmarkDurationFactor`. */
  scale: number;
  /** The time since the start of the run. */
  nowNs(): number;
  /** A time by which every worker will have received a message that is sent now, in ns since the start of the run. */
  nextStartNs(): number;
  /**
   * Compares Redis's counters with the lock's calls. Absent on external servers, whose counters include other clients.
   */
  finishAudit?: FinishKeyspaceAudit | undefined;
  signal: AbortSignal;
}

const FULL_BENCHMARK_FROM_MS = 15_000;

/** The share of their full length for which the benchmarks run. A `--duration` below the default shortens them too. */
export const benchmarkDurationFactor = ({ roundMs, rounds }: LockPlan): number =>
  // Add 1 ms to each round, because round lengths were rounded down and would otherwise sum to less than `--duration`.
  Math.min(1, ((roundMs + 1) * rounds.length) / FULL_BENCHMARK_FROM_MS);

const TYPICAL_MS_PER_LOCK = 24_000;

/** Estimates the benchmarks' total duration, for the progress line. */
export const expectedBenchmarksMs = (plan: LockPlan): number =>
  plan.arms.filter(({ role }) => role === "lock").length * benchmarkDurationFactor(plan) * TYPICAL_MS_PER_LOCK;
