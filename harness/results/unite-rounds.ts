import { upperBound95 } from "../statistics/intervals.ts";
import { medianOf } from "../statistics/significance.ts";
import { addCountsByName, sum, sumFields } from "../statistics/sums.ts";
import { mergePropertyResults } from "../verdict/verdict.ts";
import { assessStatisticalPower, mergeRoundMetrics } from "./add-figures.ts";
import { assembleSweep } from "./assemble-sweep.ts";
import type { Benchmark, BenchResult } from "./bench-schema.ts";
import { mergeFindingLists } from "./causes.ts";
import type { Status } from "./common-schema.ts";
import { keepFirstFailurePerCause } from "./converge-causes.ts";
import { type ConvergeCrdt, type ConvergeResult, mergeCrdtCoverage } from "./converge-schema.ts";
import type {
  AcquireChartPoints,
  ArmResult,
  DuplicateRateBounds,
  LockResult,
  StatisticalPower,
  SweepPoint,
} from "./lock-schema.ts";
import type { RunResult } from "./result-schema.ts";

/**
 * Makes one result from several runs of one configuration, with one round for each run. The base or head of
 * `harness compare --run` is such a result. The results of `matrix`, `explore` and `app` have no rounds. For them, this
 * is the first run.
 */
export function mergeRunsAsRounds(runs: readonly [RunResult, ...RunResult[]]): RunResult {
  const [first] = runs;
  const durationMs = runs.reduce((total, run) => total + run.durationMs, 0);
  const properties = first.properties && mergePropertyResults(runs.flatMap((run) => run.properties ?? []));
  return { ...unite(runs), ...(properties && { properties }), durationMs, ...statusOf(runs), seed: first.seed };
}

function unite(runs: readonly [RunResult, ...RunResult[]]): RunResult {
  const [first] = runs;
  switch (first.kind) {
    case "lock":
      return uniteLock(runs as never);
    case "converge":
      return uniteConverge(runs as never);
    case "bench":
      return uniteBench(runs as never);
    case "app":
    case "explore":
    case "simulation":
    case "matrix":
      return first;
  }
}

function uniteConverge(runs: readonly [ConvergeResult, ...ConvergeResult[]]): ConvergeResult {
  const [first] = runs;
  return {
    ...first,
    findings: mergeFindingLists(runs.map(({ findings }) => findings)),
    crdts: first.crdts.map(({ name }) =>
      uniteCrdt(runs.flatMap(({ crdts }) => crdts.filter((one) => one.name === name))),
    ),
    warnings: [...new Set(runs.flatMap(({ warnings }) => warnings))],
  };
}

/** Merges one CRDT's results from several runs: sums the counts, and keeps the first counterexample of each defect. */
function uniteCrdt(parts: readonly ConvergeCrdt[]): ConvergeCrdt {
  const [first] = parts as [ConvergeCrdt];
  const { schedules, events, elapsedMs } = sumFields(parts, "schedules", "events", "elapsedMs");
  const failures = parts.flatMap((one) => one.failures);
  return {
    ...first,
    schedules,
    events,
    elapsedMs,
    schedulesPerSecond: elapsedMs > 0 ? schedules / (elapsedMs / 1000) : first.schedulesPerSecond,
    // Use one speed sample per run, because samples within a run are not independent.
    speeds: parts.map((one) => one.schedulesPerSecond),
    histogram: addCountsByName(parts.map((one) => one.histogram)),
    sometimes: addCountsByName(parts.map((one) => one.sometimes)),
    failed: addCountsByName(parts.map((one) => one.failed)),
    failures: keepFirstFailurePerCause(failures),
    ...mergeCrdtCoverage(parts),
  };
}

function uniteBench(runs: readonly [BenchResult, ...BenchResult[]]): BenchResult {
  const [first] = runs;
  return {
    ...first,
    benchmarks: first.benchmarks.map((one) => {
      const same = runs.flatMap(({ benchmarks }) =>
        benchmarks.filter(({ group, name }) => group === one.group && name === one.name),
      );
      return uniteBenchmark(same);
    }),
  };
}

function uniteBenchmark(parts: readonly Benchmark[]): Benchmark {
  const [first] = parts as [Benchmark];
  const middles = parts.map(({ p50 }) => p50);
  return {
    ...first,
    samples: parts.reduce((sum, { samples }) => sum + samples, 0),
    p50: medianOf(middles),
    p99: null,
    range: null,
    rounds: middles,
  };
}

const severity: Readonly<Record<Status, number>> = { passed: 0, unknown: 1, interrupted: 2, failed: 3 };

/** The worst status of the rounds. */
function statusOf(runs: readonly [RunResult, ...RunResult[]]): { status: Status; statusReason: string } {
  const [first] = runs;
  const { status, statusReason } = runs.reduce(
    (worst, run) => (severity[run.status] > severity[worst.status] ? run : worst),
    first,
  );
  const same = runs.filter((run) => run.status === status).length;
  return {
    status,
    statusReason:
      runs.length === 1 || status === "passed" ? statusReason : `In ${same} of ${runs.length} rounds: ${statusReason}`,
  };
}

/**
 * Merges lock runs that differ only in their seeds. Distributions and counts are exact. Start delays are omitted,
 * because results store only their percentiles.
 */
function uniteLock(runs: readonly [LockResult, ...LockResult[]]): LockResult {
  const [first] = runs;
  const numbered = runs.map((run, index) => renumberRounds(run, roundsBefore(runs, index)));
  const rounds = sum(runs, ({ plan }) => plan.rounds);
  return {
    ...first,
    plan: { ...first.plan, rounds },
    findings: mergeFindingLists(numbered.map(({ findings }) => findings)),
    faults: numbered.flatMap(({ faults }) => faults),
    arms: first.arms.map(({ name }) =>
      uniteArms(numbered.flatMap(({ arms }) => arms.filter((arm) => arm.name === name))),
    ),
    sweep: first.sweep && assembleSweep(first.sweep.of, runs.flatMap(numberedPoints)),
    ...mergeDuplicateStatistics(runs),
    warnings: [...new Set(runs.flatMap(({ warnings }) => warnings))],
  };
}

/** Returns a single-round sweep's measurements, with the round renumbered to `index + 1` for merging. */
const numberedPoints = ({ sweep }: LockResult, index: number): SweepPoint[] =>
  (sweep?.points ?? []).map((point) => ({
    ...point,
    rounds: point.rounds.map((round) => ({ ...round, round: index + 1 })),
  }));

/** Combines the duplicate counts, bounds and statistical power of lock runs with the same configuration. */
export function mergeDuplicateStatistics(
  runs: readonly LockResult[],
): Pick<LockResult, "power" | "bounds" | "removed" | "plainHandler"> {
  const [first] = runs as [LockResult];
  return {
    power: unitePower(runs.map(({ power }) => power)),
    bounds: first.bounds.map(({ arm }) =>
      uniteBounds(runs.flatMap(({ bounds }) => bounds.filter((one) => one.arm === arm))),
    ),
    plainHandler: first.plainHandler?.map(({ arm }) => {
      const counts = runs.flatMap(({ plainHandler = [] }) => plainHandler.filter((one) => one.arm === arm));
      return { arm, ...sumFields(counts, "executed", "duplicated") };
    }),
    removed: {
      byLook: first.removed.byLook === null ? null : sum(runs, ({ removed }) => removed.byLook ?? 0),
      byLock: first.removed.byLock.map(({ arm }) => ({
        arm,
        jobs: sum(runs, ({ removed }) => removed.byLock.find((one) => one.arm === arm)?.jobs ?? 0),
      })),
    },
  };
}

function roundsBefore(runs: readonly LockResult[], index: number): number {
  return sum(runs.slice(0, index), ({ plan }) => plan.rounds);
}

/** Numbers a run's rounds as if `before` rounds had preceded them. */
export function renumberRounds(run: LockResult, before: number): LockResult {
  const renumber = (calls: AcquireChartPoints["granted"]): AcquireChartPoints["granted"] =>
    calls.map(([round, atMs, tookMs]) => [round + before, atMs, tookMs]);
  return {
    ...run,
    arms: run.arms.map((arm) => ({
      ...arm,
      rounds: arm.rounds.map((round) => ({ ...round, round: round.round + before })),
      series: arm.series.map((point) => ({ ...point, round: point.round + before })),
      acquires: arm.acquires && {
        granted: renumber(arm.acquires.granted),
        refused: renumber(arm.acquires.refused),
        failed: renumber(arm.acquires.failed),
      },
    })),
    faults: run.faults.map((fault) => ({ ...fault, round: fault.round + before })),
    findings: run.findings.map((finding) => ({
      ...finding,
      evidence: finding.evidence.map((event) => ({ ...event, round: event.round + before })),
    })),
  };
}

function uniteArms(arms: readonly ArmResult[]): ArmResult {
  const [{ acquires: _, ...first }] = arms as [ArmResult];
  const rounds = arms.flatMap((arm) => arm.rounds);
  return { ...first, ...mergeRoundMetrics(rounds), rounds, series: arms.flatMap(({ series }) => series) };
}

function unitePower(list: readonly (StatisticalPower | null)[]): StatisticalPower | null {
  const powers = list.filter((power) => power !== null);
  if (powers.length === 0) return null;
  return assessStatisticalPower(sumFields(powers, "concurrentDuplicatesInControl", "faultWindows"));
}

function uniteBounds(list: readonly DuplicateRateBounds[]): DuplicateRateBounds {
  const [first] = list as [DuplicateRateBounds];
  const counts = (pick: (bounds: DuplicateRateBounds) => { n: number; seen: number }) => {
    const [n, seen] = [sum(list, (one) => pick(one).n), sum(list, (one) => pick(one).seen)];
    return { n, seen, upper95: upperBound95(Math.min(seen, n), n) };
  };
  const jobs = counts((one) => ({ n: one.jobs.n, seen: one.jobs.duplicated }));
  const inFlight = counts((one) => ({
    n: one.jobsInFlightDuringFaults.n,
    seen: one.jobsInFlightDuringFaults.duplicated,
  }));
  const windows = counts((one) => ({ n: one.faultWindows.n, seen: one.faultWindows.withDuplicates }));
  return {
    arm: first.arm,
    jobs: { n: jobs.n, duplicated: jobs.seen, upper95: jobs.upper95 },
    jobsInFlightDuringFaults: { n: inFlight.n, duplicated: inFlight.seen, upper95: inFlight.upper95 },
    faultWindows: { n: windows.n, withDuplicates: windows.seen, upper95: windows.upper95 },
  };
}
