import type { Benchmark, BenchResult } from "../harness/results/bench-schema.ts";
import type { ConvergeResult } from "../harness/results/converge-schema.ts";
import { listExportedLatencies } from "../harness/results/lock-metrics.ts";
import type { ArmResult, Latency, LockResult, SweepPoint } from "../harness/results/lock-schema.ts";
import type { Result } from "../harness/results/result-schema.ts";
import type { BuiltInReporter } from "./document.ts";
import { formatBenchmarkRatio } from "./documents/bench.ts";
import { describeParallelism } from "./summary/converge.ts";
import { formatSweptValue } from "./summary/sweep.ts";

export const benchmarkReporter: BuiltInReporter = {
  name: "benchmark",
  summary: "JSON metrics for GitHub benchmark actions, smaller is better",
  writes: "benchmark.json",
  onResult: (result) => {
    const entries = entriesOf(result);
    return entries ? { files: { "benchmark.json": `${JSON.stringify(entries, null, 2)}\n` } } : {};
  },
};

/** Converts a result to benchmark export entries. Undefined for result kinds without performance metrics. */
function entriesOf(result: Result): BenchmarkEntry[] | undefined {
  switch (result.kind) {
    case "lock":
      return lockBenchmarkEntries(result);
    case "converge":
      return convergeEntries(result);
    case "bench":
      return benchEntries(result);
    default:
      return undefined;
  }
}

/**
 * Builds a lock run's entries for benchmark.json: each lock's latencies and throughput cost. Percentiles with too few
 * samples are omitted.
 */
export function lockBenchmarkEntries(result: LockResult): BenchmarkEntry[] {
  const { arms, sweep, environment, seed } = result;
  const extra = `seed ${seed}, ${environment.cpu}, ${environment.cores} cores, Node ${environment.node}, Redis ${environment.redis?.version ?? "none"}`;
  const measured = sweep?.points.map((point) => ({
    ...point,
    name: `${point.name} at ${formatSweptValue(sweep.of, point.value)}`,
  }));
  return (measured ?? arms)
    .filter(({ role }) => role === "lock")
    .flatMap((arm) => [...armEntries(arm)])
    .concat(listExportedLatencies(result).flatMap(latencyEntries))
    .map((entry) => ({ ...entry, extra }));
}

const latencyEntries = ({ arm, name, latency }: { arm: string; name: string; latency: Latency }): BenchmarkEntry[] =>
  percentiles.flatMap(([percentile, key, needed]) => {
    const value = latency[key];
    return value === null || latency.count < needed ? [] : { name: `${arm}: ${name} ${percentile}`, unit: "ms", value };
  });

function* armEntries(arm: ArmResult | SweepPoint): Generator<BenchmarkEntry> {
  const kinds: [string, (figures: Pick<ArmResult, "acquire" | "acquireOutsideFaults" | "response">) => Latency][] = [
    ["acquire", ({ acquire }) => acquire],
    ["acquire outside faults", ({ acquireOutsideFaults }) => acquireOutsideFaults],
    ["response", ({ response }) => response],
  ];
  for (const [kind, pick] of kinds) {
    const latency = pick(arm);
    for (const [percentile, key, needed] of percentiles) {
      const value = latency[key];
      if (value === null || latency.count < needed) continue;
      const range = spread(arm.rounds.map((round) => pick(round)[key]).filter((ms) => ms !== null));
      yield {
        name: `${arm.name}: ${kind} ${percentile}`,
        unit: "ms",
        value,
        range,
      };
    }
  }
  const { offered, executed } = arm.jobs;
  if (offered > 0)
    yield { name: `${arm.name}: jobs offered but not executed`, unit: "%", value: (1 - executed / offered) * 100 };
  if (arm.cyclesPerSecond)
    yield { name: `${arm.name}: acquire and release`, unit: "µs/cycle", value: 1e6 / arm.cyclesPerSecond };
}

const percentiles = [
  ["P50", "p50Ms", 100],
  ["P90", "p90Ms", 100],
  ["P99", "p99Ms", 1000],
] as const;

/**
 * Exports each CRDT's search speed as time per schedule, because the benchmark format treats smaller values as better.
 */
function convergeEntries(result: ConvergeResult): BenchmarkEntry[] {
  const { crdts, seed, environment } = result;
  return crdts
    .filter(({ mutant, schedulesPerSecond }) => mutant === undefined && schedulesPerSecond > 0)
    .map(({ name, schedulesPerSecond, speeds = [] }) => {
      const range = spread(speeds.filter((speed) => speed > 0).map((speed) => 1e6 / speed));
      return {
        name: `${name}: schedule`,
        unit: "µs",
        value: 1e6 / schedulesPerSecond,
        range,
        extra: `seed ${seed}, ${describeParallelism(result)}, ${environment.cpu}, Node ${environment.node}`,
      };
    });
}

/** Exports microbenchmark results. Rates are converted to times, because the format treats smaller as better. */
function benchEntries({ benchmarks, environment }: BenchResult): BenchmarkEntry[] {
  return benchmarks.flatMap((one) => {
    const { unit, of } = smaller(one);
    const value = of(one.p50);
    if (!Number.isFinite(value)) return [];
    const range = spread(one.rounds.map(of).filter(Number.isFinite));
    const ratio = one.ratioTo === null ? "" : `, ${formatBenchmarkRatio(one)}`;
    return [
      {
        name: `${one.group}: ${one.name}`,
        unit,
        value,
        range,
        extra: `${environment.cpu}, Node ${environment.node}${ratio}`,
      },
    ];
  });
}

function smaller({ better, unit }: Benchmark): { unit: string; of: (value: number) => number } {
  if (better === "lower") return { unit, of: (value) => value };
  const thing = unit.replace(/\/s(econd)?$/, "").replace(/s$/, "") || "one";
  return { unit: `µs/${thing}`, of: (value) => 1e6 / value };
}

/** One metric in the "custom smaller is better" format of GitHub benchmark actions. */
interface BenchmarkEntry {
  name: string;
  unit: string;
  value: number;
  range?: string | undefined;
  extra?: string;
}

/** Formats half the range of the values as an error margin, such as `± 0.250`. Undefined for fewer than two values. */
function spread(values: readonly number[]): string | undefined {
  if (values.length < 2) return undefined;
  return `± ${((Math.max(...values) - Math.min(...values)) / 2).toPrecision(3)}`;
}
