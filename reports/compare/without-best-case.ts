// The rules for comparing the speed of stored lock runs that have no best-case cost: virtual runs, sweeps, and others without
// that benchmark. Runs that recorded machine stalls are judged by their raw timings, and the others by fixed factors.

import type { ComparedMetric } from "../../harness/results/compare-schema.ts";
import { lockMetrics } from "../../harness/results/lock-metrics.ts";
import type { ArmResult, Latency, LatencyBenchmark, LockResult } from "../../harness/results/lock-schema.ts";
import { latencyAtPercentiles } from "../../harness/statistics/histogram.ts";
import { hasEnoughSamples } from "../../harness/statistics/quantiles.ts";
import { medianOf } from "../../harness/statistics/significance.ts";
import { sum } from "../../harness/statistics/sums.ts";
import { type LockCall, lockAndPingLatencies } from "../summary/reference.ts";
import { type CompareOptions, type RegressionThresholds, userThresholdOfMetric } from "./judge.ts";
import {
  type BaseAndHeadMeasurements,
  bothRunsRecordedStalls,
  type ComparedLockMetric,
  compareCountMetrics,
  comparePlainRate,
  compareRawTimings,
  judgeTiming,
  type MetricChange,
  ranOnSameMachineType,
  THRESHOLD_WIDENING_FACTORS,
} from "./lock-rules.ts";
import { hasSameFaultsAndServers } from "./seeds.ts";
import { locksToCompare } from "./series.ts";
import { compareTailLatency, type LockAndPingLatencies } from "./stored-tail.ts";

interface LockRun {
  arm: ArmResult;
  result: LockResult;
  /** The latency benchmark, if both runs have one. Otherwise the latencies of the rounds are compared. */
  benchmark: LatencyBenchmark | undefined;
}

/**
 * The latencies of a lock call in each round, or each time slice of the benchmark. Real timings are dropped if no plain Redis round
 * trips were timed with them.
 */
function listTimedCalls({ arm, result, benchmark }: LockRun, call: LockCall): LockAndPingLatencies[] {
  const slices = benchmark?.slices.map((slice) => ({ ...slice, acquireOutsideFaults: slice.acquire })) ?? arm.rounds;
  return slices.flatMap((slice): LockAndPingLatencies[] => {
    const { calls, reference } = lockAndPingLatencies(slice, call);
    if (!calls?.count) return [];
    if (result.simulated) return [{ calls, reference: undefined }];
    return reference?.count ? [{ calls, reference }] : [];
  });
}

/**
 * A lock's timing in one round or benchmark time slice, with the lock-free timing that normalizes it for machine speed. Throughput
 * is expressed as time per job.
 */
interface Reading {
  ms: number;
  /** The lock-free timing that indicates the machine's speed: a plain Redis round trip, or a job without the lock. */
  referenceMs: number;
  /** The sample count of the timing or of its reference, whichever is smaller. */
  count: number;
}

/** A metric that is normalized by a reference timing from the same run. */
interface ReferencedFigure {
  metric: string;
  name: string;
  isThroughput: boolean;
  /** The relative slowdown that fails. As a factor, it is about the square of the worst ratio seen between runs of unchanged code. */
  threshold: number;
  /** Whether the base run has enough samples in total for this metric to be compared. */
  isEnough(count: number): boolean;
  read(run: LockRun): Reading[];
  /** The metric's value for the whole run, as shown in that run's report. */
  overall(run: LockRun): number | null;
}

/** The typical number of lock calls outside pauses in a default run. Smaller samples are noisier, and get wider thresholds. */
const MEASURED_COUNT = 150;

type Percentile = "p10" | "p50" | "p90";

function readMs(latency: Latency | undefined, percentile: Percentile): number | null {
  if (!latency) return null;
  if (percentile !== "p10") return latency[`${percentile}Ms`];
  try {
    return latencyAtPercentiles(latency.hdr, [10])[0]?.valueMs ?? null;
  } catch {
    // Skip p10 if the stored histogram is missing or damaged. The other percentiles are stored separately.
    return null;
  }
}

const latencyFigure = (call: LockCall, percentile: Percentile, threshold: number): ReferencedFigure => ({
  metric: `${call}.${percentile}`,
  name: `${call} ${percentile}`,
  isThroughput: false,
  threshold,
  isEnough: (count) => hasEnoughSamples(count, percentile === "p50" ? 0.5 : 0.9),
  read: (run) =>
    listTimedCalls(run, call).flatMap(({ calls, reference }) => {
      const ms = readMs(calls, percentile);
      // Timings are normalized by a plain Redis round trip. Virtual time is machine-independent, so use a constant that is too small
      // to explain any slowdown.
      const referenceMs = run.result.simulated ? VIRTUAL_REFERENCE_MS : readMs(reference, percentile);
      if (!ms || !referenceMs) return [];
      return { ms, referenceMs, count: Math.min(calls.count, reference?.count ?? calls.count) };
    }),
  overall: ({ arm, benchmark }) => readMs(benchmark?.[call] ?? lockAndPingLatencies(arm, call).calls, percentile),
});

const VIRTUAL_REFERENCE_MS = 0.1;

/** The compared timings and their thresholds. p10 has the tightest threshold, because machine noise affects the fastest calls least. */
const FIGURES: readonly ReferencedFigure[] = [
  latencyFigure("acquire", "p10", 0.5),
  latencyFigure("release", "p10", 0.6),
  latencyFigure("acquire", "p50", 1.5),
  latencyFigure("release", "p50", 1.5),
  latencyFigure("acquire", "p90", 4),
  latencyFigure("release", "p90", 9),
  {
    metric: "fullLoad",
    name: "peak throughput",
    isThroughput: true,
    threshold: 1.5,
    isEnough: () => true,
    overall: ({ arm: { name }, result: { fullLoad } }) =>
      fullLoad?.find(({ arm }) => arm === name)?.jobsPerSecond ?? null,
    read({ arm: { name }, result: { fullLoad } }) {
      const { withLock = [], withoutLock = [] } = fullLoad?.find(({ arm }) => arm === name)?.slices ?? {};
      return withoutLock.flatMap((without, pair) =>
        // Clamp the throughput to at least one job per second, so that the time per job is finite.
        without > 0
          ? { ms: 1_000 / Math.max(withLock[pair] ?? 0, 1), referenceMs: 1_000 / without, count: MEASURED_COUNT }
          : [],
      );
    },
  },
];

/** Compares the timings of two runs of a lock, at least one of which has no best-case cost. */
export function compareTimingsWithoutBestCase(
  sides: BaseAndHeadMeasurements,
  options: CompareOptions,
): ComparedLockMetric[] {
  if (bothRunsRecordedStalls(sides)) return judgeRawTimings(sides, options.thresholds);
  const [base, head] = sides;
  const [before, after] = findBenchmarks([base.result, base.arm], [head.result, head.arm]);
  return judgeLock({ ...base, benchmark: before }, { ...head, benchmark: after }, options);
}

/** Raw timings are the only evidence on speed here, so each gets the narrowest margin that its kind of noise allows. */
function judgeRawTimings(sides: BaseAndHeadMeasurements, thresholds: RegressionThresholds = {}): ComparedLockMetric[] {
  const { otherMachine, disturbed } = THRESHOLD_WIDENING_FACTORS;
  const marginOf = ({ noise }: MetricChange): number => {
    if (noise === "stalls" || noise === "unknown") return disturbed;
    return ranOnSameMachineType(sides) && noise === undefined ? 1 : otherMachine;
  };
  const rows = compareRawTimings(sides, thresholds, marginOf);
  const burdensWorkers = [...rows, ...compareCountMetrics(sides, thresholds)].some(
    ({ metric, gated, verdict }) => gated && verdict === "regressed" && ["cpu", "leaks.timers"].includes(metric),
  );
  // A lock that overloads its workers also slows the no-lock measurement, which runs on the same workers, so compare its absolute
  // throughput instead of the ratio.
  return rows.flatMap((row) =>
    burdensWorkers && row.metric === lockMetrics.fullLoad.name && row.verdict !== "regressed"
      ? comparePlainRate(lockMetrics.fullLoad, sides).map((change) => judgeTiming(change, thresholds, disturbed))
      : row,
  );
}

function judgeLock(base: LockRun, head: LockRun, options: CompareOptions): ComparedLockMetric[] {
  const figures = FIGURES.filter(
    ({ isThroughput }) => !isThroughput || hasSameThroughputMethod(base.result, head.result),
  );
  const judged = figures.flatMap((figure) => {
    const metric = judgeFigure(figure, figure.read(base), figure.read(head), options);
    if (!metric) return [];
    const reference = base.result.simulated ? undefined : metric.reference;
    return { ...metric, reference, name: figure.name, base: figure.overall(base), head: figure.overall(head) };
  });
  if (!judged.some(({ metric }) => metric === "acquire.p50")) return [];
  return [...judged, ...judgeTails(base, head, "acquire", options), ...judgeTails(base, head, "release", options)];
}

/** Finds a lock's latency benchmark in both compared runs. Empty if either run has too few samples. */
export function findBenchmarks(...sides: readonly [LockResult, ArmResult][]): LatencyBenchmark[] {
  const found = sides.flatMap(
    ([{ latency }, { name }]) =>
      latency?.find(({ arm, acquire }) => arm === name && hasEnoughSamples(acquire.count, 0.5)) ?? [],
  );
  return found.length === sides.length ? found : [];
}

/**
 * Whether two runs measured peak throughput in the same way. A run without `sliceMs` did not warm up its workers, so the same
 * lock appears to cost less.
 */
export function hasSameThroughputMethod(base: LockResult, head: LockResult): boolean {
  const isWarm = ({ fullLoad = [] }: LockResult) => fullLoad.some(({ sliceMs }) => sliceMs !== undefined);
  return !base.fullLoad || !head.fullLoad || isWarm(base) === isWarm(head);
}

const TAIL_PERCENTILES = [95, 99];
const TAIL_THRESHOLD = 1.5;

/**
 * Compares the p95 and p99 latencies of two runs. It reports only regressions, because a shorter tail usually means a quieter
 * machine.
 */
function judgeTails(
  base: LockRun,
  head: LockRun,
  call: LockCall,
  { thresholds }: CompareOptions,
): ComparedLockMetric[] {
  return TAIL_PERCENTILES.flatMap((percentile): ComparedLockMetric[] => {
    const tail = compareTailLatency(listTimedCalls(base, call), listTimedCalls(head, call), percentile / 100);
    if (!tail) return [];
    const { baseMs, headMs, expectedAtMostMs, headAtLeastMs } = tail;
    // If the user raised the regression threshold of another percentile, apply it here too, because the same slowdown moves the
    // tail.
    const allowed = ["p50", "p90", "p99"].map((name) => userThresholdOfMetric(`${call}.${name}`, thresholds) ?? 0);
    const threshold = Math.max(TAIL_THRESHOLD, ...allowed);
    const limitMs = expectedAtMostMs * (1 + threshold);
    const verdict = headAtLeastMs > limitMs ? "regressed" : headMs > limitMs ? "inconclusive" : "unchanged";
    const excess = (ms: number) => Math.max(0, ms / expectedAtMostMs - 1);
    return [
      {
        metric: `${call}.p${percentile}`,
        name: `${call} p${percentile}`,
        unit: "ms",
        better: "lower",
        gated: true,
        judgedBy: "reference",
        base: baseMs,
        head: headMs,
        baseRounds: [baseMs],
        headRounds: [headMs],
        effect: excess(headMs),
        lo: excess(headAtLeastMs),
        hi: excess(headMs),
        isRange: true,
        p: null,
        pAdjusted: null,
        threshold,
        smallestSeen: { from: baseMs, to: limitMs },
        verdict,
        looksWorse: verdict === "inconclusive",
        note: verdict === "inconclusive" ? "beyond the threshold, but not consistently" : null,
      },
    ];
  });
}

type JudgedFigure = Omit<ComparedMetric, "group" | "name" | "base" | "head">;

function judgeFigure(
  figure: ReferencedFigure,
  base: readonly Reading[],
  head: readonly Reading[],
  { thresholds }: CompareOptions,
): JudgedFigure | undefined {
  const { metric, isThroughput } = figure;
  // Use the base's sample count. Otherwise the head could widen its threshold by serving fewer requests.
  const count = sum(base, (reading) => reading.count);
  if (base.length === 0 || head.length === 0 || !figure.isEnough(count)) return undefined;
  const measured = (1 + figure.threshold) ** Math.sqrt(Math.max(1, MEASURED_COUNT / count)) - 1;
  // The user's threshold for the median also applies to p10.
  const threshold = Math.max(measured, userThresholdOfMetric(metric.replace("p10", "p50"), thresholds) ?? 0);
  const expectedAt = expectation(base, isThroughput);
  const harms = head.map(({ ms, referenceMs }) => harmOf(ms, expectedAt(referenceMs)));
  const harm = medianOf(harms);
  const limit = Math.log1p(threshold);
  // The worst noise between runs of unchanged code is half of the measured limit. It does not grow with the user's threshold.
  const noise = Math.log1p(measured) / 2;
  const looksWorse = harm <= limit && Math.min(...harms) > limit - noise;
  const clearVerdict = harm > limit ? "regressed" : harm < -limit ? "improved" : "unchanged";
  const shown = (ms: number) => (isThroughput ? 1_000 / ms : ms);
  const middle = (readings: readonly Reading[], key: "ms" | "referenceMs") => medianOf(readings.map((one) => one[key]));
  const changes = harms.map((one) => Math.expm1(isThroughput ? -one : one));
  const { leastMs, mostMs } = expectedAt(middle(head, "referenceMs"));
  return {
    metric,
    unit: isThroughput ? "jobs/s" : "ms",
    better: isThroughput ? "higher" : "lower",
    gated: true,
    judgedBy: "reference",
    reference: { base: shown(middle(base, "referenceMs")), head: shown(middle(head, "referenceMs")) },
    baseRounds: base.map(({ ms }) => shown(ms)),
    headRounds: head.map(({ ms }) => shown(ms)),
    effect: Math.expm1(isThroughput ? -harm : harm),
    lo: Math.min(...changes),
    hi: Math.max(...changes),
    isRange: true,
    p: null,
    pAdjusted: null,
    threshold,
    smallestSeen: { from: shown(leastMs), to: shown(mostMs * (1 + threshold)) },
    verdict: looksWorse ? "inconclusive" : clearVerdict,
    looksWorse,
    note: looksWorse ? "slower in every round, but within the threshold" : null,
  };
}

/** The predicted range of the base code's timing on another machine. */
interface Expected {
  leastMs: number;
  mostMs: number;
}

/**
 * Returns a function that predicts the base's timing from another machine's reference time. A timing may scale with the reference
 * (round trips) or be fixed (sleeps). One run cannot tell which, so the predicted range spans both. A call includes at least one
 * round trip, but a throughput may depend on a fixed time alone.
 */
function expectation(base: readonly Reading[], isThroughput: boolean): (referenceMs: number) => Expected {
  const multiple = medianOf(base.map(({ ms, referenceMs }) => ms / referenceMs));
  const ownMs = medianOf(base.map(({ ms }) => ms));
  const extraMs = Math.max(0, medianOf(base.map(({ ms, referenceMs }) => ms - referenceMs)));
  return (referenceMs) => {
    const ends = [multiple * referenceMs, isThroughput ? ownMs : referenceMs + extraMs];
    return { leastMs: Math.min(...ends), mostMs: Math.max(...ends) };
  };
}

/**
 * The log-ratio of a timing to the nearest end of its expected range: positive if slower, negative if faster, and 0
 * within the range.
 */
const harmOf = (ms: number, { leastMs, mostMs }: Expected): number =>
  Math.log(ms / Math.min(Math.max(ms, leastMs), mostMs));

/**
 * The regression limit for runs that cannot be normalized for machine speed: every head round must be `factor` times as slow as
 * every base round, and latency must rise by `ms`.
 */
export const CROSS_MACHINE_SLOWDOWN_LIMIT = { factor: 20, ms: 10 } as const;

const BY_FACTOR = /^(acquire(OutsideFaults)?\.p50|(release|grant)\.p50|cycles)$/;

/** Judges a timing that has no reference by `CROSS_MACHINE_SLOWDOWN_LIMIT`. */
export function judgeByFactor(metric: ComparedMetric, base: LockResult, head: LockResult): ComparedMetric {
  const { baseRounds, headRounds, better, verdict } = metric;
  // The median acquire latency is not comparable if an injected pause may dominate it in only one of the runs.
  const mayBePause =
    metric.metric === "acquire.p50" && [base, head].some(hasPausedCalls) && !outlastsEveryGap(base, head);
  const isCopy = metric.metric === "acquireOutsideFaults.p50" && ![base, head].some(hasPausedCalls);
  if (metric.base === null || !BY_FACTOR.test(metric.metric) || mayBePause || isCopy || verdict === "regressed")
    return metric;
  const { ms } = CROSS_MACHINE_SLOWDOWN_LIMIT;
  const factor = Math.max(CROSS_MACHINE_SLOWDOWN_LIMIT.factor, 1 + metric.threshold);
  const slowest = better === "lower" ? Math.max(...baseRounds) : Math.min(...baseRounds);
  const limit = better === "lower" ? Math.max(factor * slowest, slowest + ms) : slowest / factor;
  const judged = { ...metric, judgedBy: "factor", smallestSeen: { from: slowest, to: limit } } as const;
  if (!headRounds.every((value) => (better === "lower" ? value > limit : value < limit))) return judged;
  return {
    ...judged,
    gated: true,
    threshold: factor - 1,
    verdict: "regressed",
    looksWorse: false,
    note: "too large to be explained by different machines",
  };
}

const hasPausedCalls = ({ arms }: LockResult): boolean =>
  arms.some(({ acquire, acquireOutsideFaults }) => acquireOutsideFaults.count < acquire.count);

/** Whether the head's lock is so slow that every acquire overlaps a pause. Excluding paused calls would then hide the regression. */
const outlastsEveryGap = (base: LockResult, head: LockResult): boolean =>
  hasSameFaultsAndServers(base, head) &&
  locksToCompare(head).some(({ acquireOutsideFaults }) => acquireOutsideFaults.count === 0);
