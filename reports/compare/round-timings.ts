// Compares the timings of the job rounds, for runs without a latency benchmark, such as runs in virtual time. The
// rounds have few calls and share the machine with the jobs, so the thresholds are wide, and `--threshold` can only
// raise them.

import { type LockCall, lockFigures } from "../../harness/results/figures/lock.ts";
import type { LockMeasurements } from "../../harness/results/figures/lock-figure.ts";
import { estimateOwnLatency } from "../../harness/results/figures/machine-delay.ts";
import type { ArmResult, Latency, LatencyBenchmark, LockResult } from "../../harness/results/lock-schema.ts";
import { latencyAtPercentiles } from "../../harness/statistics/histogram.ts";
import { hasEnoughSamples } from "../../harness/statistics/quantiles.ts";
import { medianOf } from "../../harness/statistics/significance.ts";
import { sum } from "../../harness/statistics/sums.ts";
import { lockAndPingLatencies } from "../summary/reference.ts";
import { type RegressionThresholds, userThresholdOfMetric } from "./judge.ts";
import { type BaseAndHeadMeasurements, type ComparedLockMetric, compareRate, judgeChange } from "./lock-rules.ts";
import { nearestPrediction, predictOnHeadMachineMs } from "./machine-speed.ts";
import { compareTailLatency, type LockAndPingLatencies } from "./stored-tail.ts";

/**
 * The relative slowdown that fails, by percentile. As a factor, each is about the square of the worst ratio seen
 * between runs of unchanged code. p10 has the tightest, because noise affects the fastest calls least.
 */
const THRESHOLDS = {
  acquire: { 10: 0.5, 50: 1.5, 90: 4 },
  release: { 10: 0.6, 50: 1.5, 90: 9 },
  tailAndThroughput: 1.5,
} as const;

const PERCENTILES = [10, 50, 90] as const;
const TAIL_PERCENTILES = [95, 99] as const;
const CALLS = ["acquire", "release"] as const;

/**
 * The typical number of lock calls outside pauses in a default run. Smaller samples are noisier, and get wider
 * thresholds.
 */
const USUAL_CALL_COUNT = 150;

/**
 * Virtual time is the same on every machine, so its reference is a constant that is too small to explain any slowdown.
 */
const VIRTUAL_PING_MS = 0.1;

/** One kind of call in one run: its latencies in each round, and in the whole run. */
interface TimedCalls {
  rounds: LockAndPingLatencies[];
  overall: Latency | undefined;
}

type BaseAndHeadCalls = readonly [base: TimedCalls, head: TimedCalls];

export function compareRoundTimings(
  sides: BaseAndHeadMeasurements,
  thresholds: RegressionThresholds,
): ComparedLockMetric[] {
  const [base, head] = sides;
  const [before, after] = findBenchmarks([base.result, base.arm], [head.result, head.arm]);
  const callsOf = (call: LockCall): BaseAndHeadCalls => [readCalls(base, before, call), readCalls(head, after, call)];
  const usual = PERCENTILES.flatMap((percentile) =>
    CALLS.flatMap((call) => judgePercentile(callsOf(call), call, percentile, thresholds)),
  );
  if (!usual.some(({ metric }) => metric === "acquire.p50")) return [];
  const tails = CALLS.flatMap((call) =>
    TAIL_PERCENTILES.flatMap((percentile) => judgeTail(callsOf(call), call, percentile, thresholds)),
  );
  return [...usual, ...judgeThroughput(sides, thresholds), ...tails].map((row) => ({
    ...row,
    judgedBy: "reference",
    expected: base.result.simulated ? undefined : row.expected,
  }));
}

/** The rounds of a real run are this slow on a busy machine with any lock. */
const NOISE_FLOOR_MS = 5;

/**
 * Finds a lock that is slow only under the jobs' load, which no benchmark of free keys shows. Only the part of the
 * head's p90 that the PINGs beside it cannot explain counts.
 */
export function compareRoundsBesideBenchmarks(
  sides: BaseAndHeadMeasurements,
  thresholds: RegressionThresholds,
): ComparedLockMetric[] {
  return [lockFigures.acquireInRounds, lockFigures.releaseInRounds].flatMap(({ name, label, read }) => {
    const [base, head] = sides.map(read);
    const own = estimateOwnLatency(head, sides[1].arm, 90);
    if (!base?.p90Ms || !head?.p90Ms || !own) return [];
    const usualMs = Math.max(NOISE_FLOOR_MS, base.p90Ms);
    const [least, most] = [Math.max(1, own.provenMs / usualMs), Math.max(1, own.likelyMs / usualMs)];
    const allowed = ["p50", "p90"].map((one) => userThresholdOfMetric(`${name}.${one}`, thresholds) ?? 0);
    const change = { metric: `${name}.p90`, name: `${label} in the rounds p90`, unit: "ms" };
    const row = judgeChange(
      { ...change, base: base.p90Ms, head: head.p90Ms, interval: [Math.min(least, most), most] },
      Math.max(THRESHOLDS.acquire[90], ...allowed),
    );
    return { ...row, rule: "timing", looksWorse: row.verdict === "inconclusive", isImprecise: false };
  });
}

/**
 * Real timings count only if PINGs were timed with them.
 * @param benchmark one without recorded stalls, whose slices serve as rounds
 */
function readCalls(
  { arm, result }: LockMeasurements,
  benchmark: LatencyBenchmark | undefined,
  call: LockCall,
): TimedCalls {
  const slices = benchmark?.slices.map((slice) => ({ ...slice, acquireOutsideFaults: slice.acquire })) ?? arm.rounds;
  const rounds = slices.flatMap((slice): LockAndPingLatencies[] => {
    const { calls, reference } = lockAndPingLatencies(slice, call);
    if (!calls?.count) return [];
    if (result.simulated) return [{ calls, reference: undefined }];
    return reference?.count ? [{ calls, reference }] : [];
  });
  return { rounds, overall: benchmark?.[call] ?? lockAndPingLatencies(arm, call).calls };
}

function readMs(latency: Latency | undefined, percentile: (typeof PERCENTILES)[number]): number | null {
  if (!latency) return null;
  if (percentile !== 10) return latency[`p${percentile}Ms`];
  try {
    return latencyAtPercentiles(latency.hdr, [10])[0]?.valueMs ?? null;
  } catch {
    // Skip p10 if the stored histogram is missing or damaged. The other percentiles are stored separately.
    return null;
  }
}

/** Holds each head round against the base's timing as predicted for that round's PINGs. The median round decides. */
function judgePercentile(
  sides: BaseAndHeadCalls,
  call: LockCall,
  percentile: (typeof PERCENTILES)[number],
  thresholds: RegressionThresholds,
): ComparedLockMetric[] {
  const [base = [], head = []] = sides.map(({ rounds }) =>
    rounds.flatMap(({ calls, reference }) => {
      const ms = readMs(calls, percentile);
      const pingMs = reference ? readMs(reference, percentile) : VIRTUAL_PING_MS;
      return ms && pingMs ? { ms, pingMs, count: Math.min(calls.count, reference?.count ?? calls.count) } : [];
    }),
  );
  const [baseMs, headMs] = sides.map(({ overall }) => readMs(overall, percentile));
  // Use the base's sample count. Otherwise the head could widen its threshold by serving fewer requests.
  const count = sum(base, (round) => round.count);
  if (!baseMs || !headMs || head.length === 0 || !hasEnoughSamples(count, percentile === 50 ? 0.5 : 0.9)) return [];

  const usualLimit = (1 + THRESHOLDS[call][percentile]) ** Math.sqrt(Math.max(1, USUAL_CALL_COUNT / count));
  // The user's threshold for the median also applies to p10.
  const own = userThresholdOfMetric(`${call}.p${Math.max(50, percentile)}`, thresholds) ?? 0;
  const threshold = Math.max(usualLimit - 1, own);
  const typicalMs = medianOf(base.map(({ ms }) => ms));
  const typicalPingMs = medianOf(base.map(({ pingMs }) => pingMs));
  const ratios = head.map(
    ({ ms, pingMs }) => ms / nearestPrediction(ms, predictOnHeadMachineMs(typicalMs, typicalPingMs, pingMs)),
  );
  const ratio = medianOf(ratios);
  const change = {
    metric: `${call}.p${percentile}`,
    name: `${call} p${percentile}`,
    unit: "ms",
    base: baseMs,
    head: headMs,
    expected: headMs / ratio,
  };
  const row: ComparedLockMetric = {
    ...judgeChange({ ...change, interval: [ratio, ratio] }, threshold),
    reference: sides[0].rounds[0]?.reference && {
      base: typicalPingMs,
      head: medianOf(head.map(({ pingMs }) => pingMs)),
    },
    baseRounds: base.map(({ ms }) => ms),
    headRounds: head.map(({ ms }) => ms),
    effect: ratio - 1,
    lo: Math.min(...ratios) - 1,
    hi: Math.max(...ratios) - 1,
    isRange: true,
  };
  // The worst noise between runs of unchanged code is the square root of the usual limit. It does not grow with the
  // user's threshold.
  const isNearLimit = row.verdict === "unchanged" && Math.min(...ratios) * Math.sqrt(usualLimit) > 1 + threshold;
  const note = "slower in every round, but within the threshold";
  return [isNearLimit ? { ...row, verdict: "inconclusive", looksWorse: true, note } : row];
}

/** A tail is never called better, because a shorter one usually means a quieter machine. */
function judgeTail(
  [base, head]: BaseAndHeadCalls,
  call: LockCall,
  percentile: number,
  thresholds: RegressionThresholds,
): ComparedLockMetric[] {
  const tail = compareTailLatency(base.rounds, head.rounds, percentile / 100);
  if (!tail) return [];
  const { baseMs, headMs, expectedAtMostMs, headAtLeastMs } = tail;
  // A raised threshold of another percentile applies here too, because the same slowdown moves the tail.
  const allowed = ["p50", "p90", "p99"].map((name) => userThresholdOfMetric(`${call}.${name}`, thresholds) ?? 0);
  const [least, most] = [Math.max(1, headAtLeastMs / expectedAtMostMs), Math.max(1, headMs / expectedAtMostMs)];
  const change = {
    metric: `${call}.p${percentile}`,
    name: `${call} p${percentile}`,
    unit: "ms",
    base: baseMs,
    head: headMs,
    expected: nearestPrediction(headMs, [baseMs, expectedAtMostMs]),
  };
  const threshold = Math.max(THRESHOLDS.tailAndThroughput, ...allowed);
  const row = { ...judgeChange({ ...change, interval: [least, most] }, threshold), effect: most - 1, isRange: true };
  const note = "beyond the threshold, but not consistently";
  return [row.verdict === "inconclusive" ? { ...row, looksWorse: true, isImprecise: false, note } : row];
}

function judgeThroughput(sides: BaseAndHeadMeasurements, thresholds: RegressionThresholds): ComparedLockMetric[] {
  if (differInWarmUp(sides[0].result, sides[1].result)) return [];
  const threshold = Math.max(THRESHOLDS.tailAndThroughput, thresholds.fullLoad ?? 0);
  return compareRate(lockFigures.fullLoad, sides)
    .filter(({ divisors }) => divisors !== undefined)
    .map((change) => judgeChange(change, threshold))
    .map((row) => ({ ...row, isImprecise: row.verdict === "inconclusive" && !row.looksWorse }));
}

/** Finds a lock's latency benchmark in both compared runs. Empty if either run has too few samples. */
export function findBenchmarks(...sides: readonly [LockResult, ArmResult][]): LatencyBenchmark[] {
  const found = sides.flatMap(
    ([{ latency }, { name }]) =>
      latency?.find(({ arm, acquire }) => arm === name && hasEnoughSamples(acquire.count, 0.5)) ?? [],
  );
  return found.length === sides.length ? found : [];
}

/** Whether both runs measured peak throughput, but only one of them warmed up its workers first. */
export function differInWarmUp(base: LockResult, head: LockResult): boolean {
  return base.fullLoad !== undefined && head.fullLoad !== undefined && base.fullLoadIsCold !== head.fullLoadIsCold;
}
