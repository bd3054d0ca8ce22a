import type { Benchmark, BenchResult } from "../harness/results/bench-schema.ts";
import type { ConvergeResult } from "../harness/results/converge-schema.ts";
import { allConvergeFigures, convergeFigures } from "../harness/results/figures/converge.ts";
import { type Aggregate, listAggregates, readAggregate } from "../harness/results/figures/figure.ts";
import { listMeasuredFigures } from "../harness/results/figures/lock.ts";
import {
  collectLockMeasurements,
  type LockFigure,
  type LockFigureSource,
  sourceOfRounds,
} from "../harness/results/figures/lock-figure.ts";
import type { LockResult } from "../harness/results/lock-schema.ts";
import type { Result } from "../harness/results/result-schema.ts";
import type { BuiltInReporter } from "./document.ts";
import { formatBenchmarkRatio } from "./documents/bench.ts";
import { describeParallelism } from "./summary/converge.ts";
import { type MeasuredArm, spreadOverRounds } from "./summary/figure-columns.ts";
import { formatSweepPoint } from "./summary/sweep.ts";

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

/** Builds a lock run's entries for benchmark.json. Percentiles with too few samples are omitted. */
export function lockBenchmarkEntries(result: LockResult): BenchmarkEntry[] {
  const { arms, sweep, environment, seed } = result;
  const extra = `seed ${seed}, ${environment.cpu}, ${environment.cores} cores, Node ${environment.node}, Redis ${environment.redis?.version ?? "none"}`;
  const ofRun = arms
    .filter(({ role }) => role === "lock")
    .flatMap((arm) => {
      const from = collectLockMeasurements(result, arm);
      // The rounds of a sweep's result are those of one step.
      const figures = listMeasuredFigures(from).filter(({ phase }) => !sweep || phase !== "rounds");
      return lockEntries(arm.name, figures, from, arm);
    });
  const ofSteps = (sweep?.points ?? [])
    .filter(({ role }) => role === "lock")
    .flatMap((point) => {
      const { latency, fullLoad } = point.servers ?? {};
      const from = { ...sourceOfRounds(point, point), latency, fullLoad };
      return lockEntries(
        `${point.name} at ${formatSweepPoint(sweep!.of, point)}`,
        listMeasuredFigures(from),
        from,
        point,
      );
    });
  return [...ofRun, ...ofSteps].map((entry) => ({ ...entry, extra }));
}

function lockEntries(
  owner: string,
  figures: readonly LockFigure[],
  from: LockFigureSource,
  arm: MeasuredArm,
): BenchmarkEntry[] {
  return figures.flatMap(listAggregates).flatMap((aggregate) => {
    const { figure, name } = aggregate;
    const value = readAggregate(aggregate, from);
    const isOfRounds = figure.phase === "rounds";
    const hasBenchmark = figures.some((other) => other !== figure && other.name === figure.name);
    const range = isOfRounds && figure.type !== "count" ? spreadOverRounds(aggregate, arm) : undefined;
    const fullName = `${owner}: ${name}${isOfRounds && hasBenchmark ? " in the rounds" : ""}`;
    return value === undefined ? [] : toEntry(fullName, aggregate, value, range);
  });
}

function convergeEntries(result: ConvergeResult): BenchmarkEntry[] {
  const { crdts, seed, environment } = result;
  const extra = `seed ${seed}, ${describeParallelism(result)}, ${environment.cpu}, Node ${environment.node}`;
  return crdts.flatMap((crdt) =>
    allConvergeFigures.flatMap(listAggregates).flatMap((aggregate) => {
      const value = readAggregate(aggregate, crdt);
      const samples = aggregate.figure === convergeFigures.schedules ? crdt.speeds : undefined;
      const entries = value === undefined ? [] : toEntry(`${crdt.name}: ${aggregate.name}`, aggregate, value, samples);
      return entries.map((entry) => ({ ...entry, extra }));
    }),
  );
}

/** The format treats smaller as better, so a rate becomes a time, and a share becomes what is missing from it. */
function toEntry(
  name: string,
  { unit, better }: Pick<Aggregate<unknown>, "unit" | "better">,
  value: number,
  samples: readonly number[] = [],
): BenchmarkEntry[] {
  const usPerUnit = unit === "jobs/min" ? 60e6 : 1e6;
  const converted =
    better === "lower"
      ? { unit, of: (number: number) => number }
      : unit.includes("/")
        ? { unit: "µs each", of: (number: number) => usPerUnit / number }
        : { unit: "below 1", of: (number: number) => 1 - number };
  const range = spread(samples.map(converted.of).filter(Number.isFinite));
  return Number.isFinite(converted.of(value))
    ? [{ name, unit: converted.unit, value: converted.of(value), range }]
    : [];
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
