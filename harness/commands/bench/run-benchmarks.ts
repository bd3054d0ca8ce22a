import { Bench, type BenchOptions } from "tinybench";
import type { Benchmark } from "../../results/bench-schema.ts";
import { quantile, sorted } from "../../statistics/quantiles.ts";
import { hodgesLehmann } from "../../statistics/significance.ts";

export interface BenchPlan {
  rounds: number;
  /** How long one benchmark runs in one round, in ms. */
  timeMs: number;
}

interface BenchRunOptions extends BenchPlan {
  signal: AbortSignal;
  /** Called when a benchmark starts a round (0 is the warm-up). `figures` returns the measurements so far. */
  onProgress(progress: { name: string; round: number }, figures: () => Benchmark[]): void;
}

interface Measured {
  benchmark: MicroBenchmark;
  /** The benchmark's median timing in each round. */
  medians: number[];
  p99s: number[];
  samples: number;
}

/**
 * Runs the benchmarks interleaved: once per round, in reverse order every other round, so that machine noise affects
 * all alike. The first round is a discarded warm-up. The result is the median of the per-round medians. An abort takes
 * effect after the current benchmark.
 */
export async function runMicroBenchmarks(
  benchmarks: readonly MicroBenchmark[],
  { rounds, timeMs, signal, onProgress }: BenchRunOptions,
): Promise<{ benchmarks: Benchmark[]; warnings: string[] }> {
  const measured = benchmarks.map((benchmark): Measured => ({ benchmark, medians: [], p99s: [], samples: 0 }));
  const figures = () => toBenchmarks(measured.filter(({ medians }) => medians.length > 0));
  const prepared = new Map<MicroBenchmark, PreparedBenchmark>();
  try {
    for (const benchmark of benchmarks) prepared.set(benchmark, await benchmark.prepare());
    for (let round = 0; round <= rounds && !signal.aborted; round += 1) {
      for (const one of round % 2 === 1 ? measured : measured.toReversed()) {
        onProgress({ name: one.benchmark.name, round }, figures);
        if (signal.aborted) break;
        const times = await timeOnce(one.benchmark, prepared.get(one.benchmark) as PreparedBenchmark, timeMs);
        if (round > 0 && times !== undefined) record(one, times);
      }
    }
  } finally {
    for (const { close } of [...prepared.values()].toReversed()) await close?.();
  }
  const warnings = [...prepared.values()].map(({ warning }) => warning?.()).filter((text) => text !== undefined);
  return { benchmarks: figures(), warnings };
}

interface Times {
  p50: number;
  p99: number | undefined;
  samples: number;
}

async function timeOnce(
  { name, unit }: MicroBenchmark,
  { run }: PreparedBenchmark,
  timeMs: number,
): Promise<Times | undefined> {
  // Warm up briefly, because the previous benchmark has displaced the caches and left garbage to collect.
  const options: BenchOptions = {
    time: timeMs,
    iterations: 5,
    warmupTime: timeMs / 10,
    warmupIterations: 2,
    throws: true,
  };
  const bench = new Bench(options);
  let inBatches = false;
  bench.add(name, () => {
    const outcome = run();
    if (outcome === undefined || outcome instanceof Promise) return outcome;
    const { tookMs, operations } = outcome;
    inBatches = true;
    return { overriddenDuration: tookMs / operations, overriddenIterationCost: tookMs };
  });
  const [task] = await bench.run();
  const result = task?.result;
  if (result === undefined || !("latency" in result) || result.state !== "completed") return undefined;
  const { p50, p99, samplesCount: samples } = result.latency;
  const perMs = unit === "ns" ? 1e6 : 1e3;
  return { p50: p50 * perMs, p99: inBatches || samples < 100 ? undefined : p99 * perMs, samples };
}

function record(measured: Measured, { p50, p99, samples }: Times): void {
  measured.medians.push(p50);
  if (p99 !== undefined) measured.p99s.push(p99);
  measured.samples += samples;
}

function toBenchmarks(measured: readonly Measured[]): Benchmark[] {
  const mediansOf = new Map(measured.map(({ benchmark, medians }) => [benchmark.name, medians]));
  return measured.map(({ benchmark: { name, group, unit, ratioTo }, medians, p99s, samples }) => {
    const peer = ratioTo === undefined ? undefined : mediansOf.get(ratioTo);
    return {
      name,
      group,
      unit,
      samples,
      p50: median(medians),
      better: "lower",
      p99: p99s.length === medians.length ? median(p99s) : null,
      range: [Math.min(...medians), Math.max(...medians)],
      ratioTo: ratioTo === undefined || peer === undefined ? null : { name: ratioTo, ...ratioOf(medians, peer) },
      goal: null,
      rounds: medians,
    };
  });
}

/** Estimates the ratio of two benchmarks' timings and its confidence interval, pairing the timings by round. */
function ratioOf(own: readonly number[], peer: readonly number[]): { ratio: number; range: [number, number] | null } {
  const logs = own.slice(0, peer.length).map((value, round) => Math.log(value / (peer[round] ?? value)));
  const { estimate, lo, hi } = hodgesLehmann(logs);
  return { ratio: Math.exp(estimate), range: Number.isFinite(lo) ? [Math.exp(lo), Math.exp(hi)] : null };
}

const median = (values: readonly number[]): number => quantile(sorted(values), 0.5) ?? Number.NaN;

/** A benchmark of one operation. */
export interface MicroBenchmark {
  /** The group and the name, such as `lock/set-nx`. Unique. */
  name: string;
  group: "lock" | "crdt" | "clock" | "measure" | "proxy";
  /** What one operation does. One sentence, without a full stop at the end. */
  summary: string;
  unit: "µs" | "ns";
  /** The name of another benchmark, with which this one is compared. */
  ratioTo?: string;
  /** True: the benchmark runs only if the user names it. */
  onlyByName?: boolean | undefined;
  prepare(): Promise<PreparedBenchmark> | PreparedBenchmark;
}

export interface PreparedBenchmark {
  /**
   * Either performs one operation, which the caller times, or times a batch itself, excluding setup, and returns the
   * `Batch`.
   */
  run(): Promise<undefined> | Batch | undefined;
  /** Returns a caveat to print with the benchmark's result. Called after the last round. */
  warning?(): string | undefined;
  close?(): Promise<void>;
}

interface Batch {
  /** The time of all operations together, in ms. */
  tookMs: number;
  operations: number;
}

/** Measures the time of `operations` calls. */
export function timeBenchmarkBatch(operations: number, once: (index: number) => void): Batch {
  const startMs = performance.now();
  for (let index = 0; index < operations; index += 1) once(index);
  return { tookMs: performance.now() - startMs, operations };
}
