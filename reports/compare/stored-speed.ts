// The speed of a lock in two stored results. They may come from different machines, so a time alone says little.
import type { ComparedMetric } from "../../harness/results/compare-schema.ts";
import type { ArmResult, Latency, LockResult } from "../../harness/results/lock-schema.ts";
import { latencyAtPercentiles } from "../../harness/statistics/histogram.ts";
import { medianOf, SAMPLES_FOR } from "../../harness/statistics/significance.ts";
import { sum } from "../../harness/statistics/sums.ts";
import { callsWithReference, type LockCall } from "../summary/reference.ts";
import { type CompareOptions, ownThresholdOf } from "./judge.ts";
import { findGroup } from "./losses.ts";
import { hasSameNetwork } from "./seeds.ts";
import { comparedArms } from "./series.ts";

/** A round, or a pair of slices at full load. For a throughput, the times are those for each job. */
interface Reading {
  ms: number;
  /** The same for the plain round trips, or for the slice without the lock. */
  referenceMs: number;
  /** The number of values behind the less certain of the two times. */
  count: number;
}

/** A figure that is judged against a reference of its own run. */
interface ReferencedFigure {
  metric: string;
  name: string;
  isThroughput: boolean;
  /** As a factor, about the square of the worst that pairs of unchanged code showed in `npm run soak -- compare`. */
  threshold: number;
  /** The base needs this many values in all its rounds. */
  leastCount: number;
  read(arm: ArmResult, result: LockResult): Reading[];
  /** The figure of the whole run, as its own report gives it. */
  overall(arm: ArmResult, result: LockResult): number | null;
}

/** A default run has about this many calls outside pauses. With fewer, the thresholds grow as the noise does. */
const MEASURED_COUNT = 150;

type Percentile = "p10" | "p50" | "p90";

function readMs(latency: Latency | undefined, percentile: Percentile): number | null {
  if (!latency) return null;
  if (percentile !== "p10") return latency[`${percentile}Ms`];
  try {
    return latencyAtPercentiles(latency.hdr, [10])[0]?.valueMs ?? null;
  } catch {
    // The stored histogram may be missing or damaged. The percentiles beside it are still judged.
    return null;
  }
}

const latencyFigure = (call: LockCall, percentile: Percentile, threshold: number): ReferencedFigure => ({
  metric: `${call}.${percentile}`,
  name: `${call} ${percentile.toUpperCase()}`,
  isThroughput: false,
  threshold,
  leastCount: 2 * SAMPLES_FOR[percentile === "p90" ? "p90" : "p50"],
  read: ({ rounds }, { simulated }) =>
    rounds.flatMap((round) => {
      const { calls, reference } = callsWithReference(round, call);
      const ms = readMs(calls, percentile);
      // Virtual time is the same machine everywhere. So its reference is a constant, and too small to explain anything.
      const referenceMs = simulated ? VIRTUAL_REFERENCE_MS : readMs(reference, percentile);
      if (!calls || !ms || !referenceMs) return [];
      return { ms, referenceMs, count: Math.min(calls.count, reference?.count ?? calls.count) };
    }),
  overall: (arm) => readMs(callsWithReference(arm, call).calls, percentile),
});

const VIRTUAL_REFERENCE_MS = 0.1;

/** Other processes only ever add time to a call. So the fastest tenth is the least disturbed, and shows a cost of each call best. */
const FIGURES: readonly ReferencedFigure[] = [
  latencyFigure("acquire", "p10", 0.5),
  latencyFigure("release", "p10", 0.6),
  latencyFigure("acquire", "p50", 1.5),
  latencyFigure("release", "p50", 1.5),
  latencyFigure("acquire", "p90", 4),
  latencyFigure("release", "p90", 9),
  {
    metric: "fullLoad",
    name: "throughput at full load",
    isThroughput: true,
    threshold: 1.5,
    leastCount: 0,
    overall: ({ name }, { fullLoad }) => fullLoad?.find(({ arm }) => arm === name)?.jobsPerSecond ?? null,
    read({ name }, { fullLoad }) {
      const { withLock = [], withoutLock = [] } = fullLoad?.find(({ arm }) => arm === name)?.slices ?? {};
      return withoutLock.flatMap((without, pair) =>
        // A slice without a done job counts as one job a second, so that its time is finite.
        without > 0
          ? { ms: 1_000 / Math.max(withLock[pair] ?? 0, 1), referenceMs: 1_000 / without, count: MEASURED_COUNT }
          : [],
      );
    },
  },
];

/**
 * Judges the speed of two stored runs of locks. Where both have references, these decide. Otherwise only a slowdown fails that no machine explains.
 * @param metrics the metrics as they are judged by their own values
 */
export function judgeStoredSpeed(
  metrics: readonly ComparedMetric[],
  base: LockResult,
  head: LockResult,
  options: CompareOptions,
): ComparedMetric[] {
  const referenced = comparedArms(base).flatMap((arm) => {
    const other = head.arms.find(({ name }) => name === findGroup(arm.name, base, head));
    if (!other || arm.role !== "lock" || !canUseReference(base, head)) return [];
    const name = arm.name === other.name ? arm.name : `${arm.name} → ${other.name}`;
    const judged = FIGURES.flatMap((figure) => {
      const metric = judgeFigure(figure, figure.read(arm, base), figure.read(other, head), options);
      if (!metric) return [];
      const isPart = figure.metric.startsWith("acquire") && arm.acquireOutsideFaults.count < arm.acquire.count;
      const reference = base.simulated ? undefined : metric.reference;
      return {
        ...metric,
        reference,
        base: figure.overall(arm, base),
        head: figure.overall(other, head),
        group: arm.name,
        name: `${name}: ${figure.name}${isPart ? " outside pauses" : ""}`,
      };
    });
    return judged.some(({ metric }) => metric === "acquire.p50") ? judged : [];
  });
  const isSame = (one: ComparedMetric, other: ComparedMetric) =>
    one.group === other.group && one.metric.replace("OutsideFaults", "") === other.metric;
  // With --gate-unpaired, the user vouches for the machine. So what the plain values prove still counts.
  const proven = metrics.filter(({ verdict }) => verdict === "regressed");
  const standing = referenced.filter(
    (one) => one.verdict === "regressed" || !proven.some((other) => isSame(other, one)),
  );
  const others = metrics
    .filter((one) => !standing.some((other) => isSame(one, other)))
    .map((one) =>
      referenced.some(({ group }) => group === one.group) ? besideReferences(one) : byFactor(one, base, head),
    );
  return [...standing, ...others];
}

/**
 * Saturated workers slow their round trips as much as their lock does, so those of `--rate max` would hide a slower lock. The steps of
 * a sweep lead up to such a load.
 */
function canUseReference(base: LockResult, head: LockResult): boolean {
  if (![base, head].every(hasSteadyLoad) || base.simulated !== head.simulated) return false;
  return !base.simulated || hasSameNetwork(base, head);
}

/** Whether jobs arrive at one given rate. Only then are two stored runs judged by their references. */
export const hasSteadyLoad = ({ sweep, arms }: LockResult): boolean =>
  sweep === undefined && arms.every(({ cyclesPerSecond }) => cyclesPerSecond === null);

type JudgedFigure = Omit<ComparedMetric, "group" | "name" | "base" | "head">;

function judgeFigure(
  figure: ReferencedFigure,
  base: readonly Reading[],
  head: readonly Reading[],
  { thresholds }: CompareOptions,
): JudgedFigure | undefined {
  const { metric, isThroughput } = figure;
  // The base alone decides. Otherwise a head could widen its threshold by serving fewer requests.
  const count = sum(base, (reading) => reading.count);
  if (base.length === 0 || head.length === 0 || count < figure.leastCount) return undefined;
  const measured = (1 + figure.threshold) ** Math.sqrt(Math.max(1, MEASURED_COUNT / count)) - 1;
  // Who allows a slower median allows it for the fastest calls, too.
  const threshold = Math.max(measured, ownThresholdOf(metric.replace("p10", "p50"), thresholds) ?? 0);
  const expectedAt = expectation(base, isThroughput);
  const harms = head.map(({ ms, referenceMs }) => harmOf(ms, expectedAt(referenceMs)));
  const harm = medianOf(harms);
  const limit = Math.log1p(threshold);
  // Unchanged code has reached half of the limit only in its worst pair. A head that is beyond that in each round is not the same.
  const looksWorse = harm <= limit && Math.min(...harms) > limit / 2;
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
    note: looksWorse ? "slower in each round, but within the threshold" : null,
  };
}

/** The times that the code of the base may take on another machine. */
interface Expected {
  leastMs: number;
  mostMs: number;
}

/**
 * Gives a function that says what the base would take beside another reference. A part of its time grows with the reference, as a round
 * trip does. Another part may be fixed, as a sleep is. One run cannot tell them apart, so the result spans both. A call has at least one
 * round trip. A throughput may hang on a fixed time alone.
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

/** The logarithm of the factor by which a time lies outside of what is expected. Below zero, it is shorter. */
const harmOf = (ms: number, { leastMs, mostMs }: Expected): number =>
  Math.log(ms / Math.min(Math.max(ms, leastMs), mostMs));

/** A metric without a reference, of a lock whose other metrics have one. */
function besideReferences(metric: ComparedMetric): ComparedMetric {
  const { verdict, gated, effect, threshold, better } = metric;
  if (verdict === "regressed") return metric;
  // Counts need no reference. Under faults they differ a little from round to round, so their middle decides whether they stayed.
  if (metric.metric === "commands" || metric.metric === "achieved") {
    const harm = (better === "lower" ? 1 : -1) * Math.log1p(effect ?? 0);
    const hasStayed = gated && verdict === "inconclusive" && harm < Math.log1p(threshold);
    return hasStayed ? { ...metric, verdict: "unchanged", note: null } : metric;
  }
  const { requests: _, ...rest } = metric;
  return { ...rest, gated: false, verdict: "inconclusive", looksWorse: false, note: "not judged: it has no reference" };
}

/** Without a reference, each round of the head must be this many times as slow as each of the base. A latency must also grow by `ms`. */
export const BEYOND_ANY_MACHINE = { factor: 20, ms: 10 } as const;

const BY_FACTOR = /^(acquire(OutsideFaults)?\.p50|release\.p50|cycles)$/;

function byFactor(metric: ComparedMetric, base: LockResult, head: LockResult): ComparedMetric {
  const { baseRounds, headRounds, better, verdict } = metric;
  // The median of all calls may lie in a pause on one side, and outside of it on the other.
  const mayBePause =
    metric.metric === "acquire.p50" && [base, head].some(hasPausedCalls) && !outlastsEveryGap(base, head);
  const isCopy = metric.metric === "acquireOutsideFaults.p50" && ![base, head].some(hasPausedCalls);
  if (!BY_FACTOR.test(metric.metric) || mayBePause || isCopy || verdict === "regressed") return metric;
  const { ms } = BEYOND_ANY_MACHINE;
  const factor = Math.max(BEYOND_ANY_MACHINE.factor, 1 + metric.threshold);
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
    note: "more than any machine explains",
  };
}

const hasPausedCalls = ({ arms }: LockResult): boolean =>
  arms.some(({ acquire, acquireOutsideFaults }) => acquireOutsideFaults.count < acquire.count);

/** A lock may be so slow that each of its calls meets a pause. It must not escape by having no call to judge. */
const outlastsEveryGap = (base: LockResult, head: LockResult): boolean =>
  hasSameNetwork(base, head) && comparedArms(head).some(({ acquireOutsideFaults }) => acquireOutsideFaults.count === 0);
