// Judges the limits of `--assert`. A missed limit is violated, unless the machine could explain the miss. It is then
// not tested.
import { formatNanoseconds } from "../../core/words.ts";
import { describeLimit, formatAssertedValue } from "../../results/lock-assertions.ts";
import {
  collectLockMeasurements,
  type LatencyMetric,
  type LockMeasurements,
  lockMetrics,
} from "../../results/lock-metrics.ts";
import type { AssertionResult, Latency, LatencyBenchmark, LockResult } from "../../results/lock-schema.ts";
import { latencyAtPercentiles } from "../../statistics/histogram.ts";
import { hasEnoughSamples, quantileConfidenceBounds } from "../../statistics/quantiles.ts";
import { decidePassedOrUntested } from "../../verdict/evidence.ts";
import type { Property } from "../../verdict/property.ts";
import { verdictOf } from "../../verdict/verdict.ts";
import { MAIN_BASELINE } from "../plan/plain-handler.ts";
import { type Assertion, countNeededSamples, isWithinLimit } from "./assertion.ts";

/** What was measured for a limit. */
interface Reading {
  value: number | undefined;
  /** Why the value cannot decide the limit, as a sentence. */
  doubt?: string | undefined;
}

/** If stalls disturbed at most this share of the latency benchmark, the machine was quiet and explains no miss. */
const QUIET_SHARE = 0.15;
/** The most by which a busy machine multiplies a processor time, and the most round trips that a call has. */
const MAX_MACHINE_FACTOR = 4;

const QUIETER = "Run it again on a quieter machine.";

export function judgeAssertion(assertion: Assertion, arm: string, from: LockMeasurements): AssertionResult {
  return describeReading(assertion, arm, read(assertion, from));
}

export function describeReading(assertion: Assertion, arm: string, { value, doubt }: Reading): AssertionResult {
  const { text, figure, operator, limit, unit } = assertion;
  const row = { arm, text, figure, operator, limit, unit, value: value ?? null };
  const label = labelOf(assertion);
  if (value === undefined)
    return { ...row, state: "not tested", message: `${label} was not measured.${doubt ? ` ${doubt}` : ""}` };
  const isKept = isWithinLimit(assertion, value);
  const fact = `${label} is ${formatAssertedValue(row)}, ${describeLimit(row, isKept)}.`;
  if (doubt !== undefined) return { ...row, state: "not tested", message: `${fact} ${doubt}` };
  return { ...row, state: isKept ? "held" : "violated", message: fact };
}

function labelOf({ metric, percentile }: Assertion): string {
  if (metric.kind === "count") return `The count of ${metric.label.toLowerCase()}`;
  if (percentile === undefined) return metric.label;
  return `${metric.label} ${percentile === 100 ? "max" : `p${percentile}`}`;
}

function read(assertion: Assertion, from: LockMeasurements): Reading {
  const { metric, unit } = assertion;
  if (metric.kind === "latency") return readLatency(assertion, findDistributions(metric, from));
  if (metric.kind === "count") {
    const counted = metric.read(from);
    if (!counted?.n) return { value: undefined };
    const inUnit = (seen: number): number => (unit === "share" ? seen / counted.n : seen);
    const withoutStalls = inUnit(counted.seen - (metric.readStalled?.(from) ?? 0));
    const isExplained = !isWithinLimit(assertion, inUnit(counted.seen)) && isWithinLimit(assertion, withoutStalls);
    const doubt = isExplained ? `The machine's stalls could explain that. ${QUIETER}` : undefined;
    return { value: inUnit(counted.seen), doubt };
  }
  const value = metric.read(from);
  if (value === undefined || metric.kind === "exact" || isWithinLimit(assertion, value)) return { value };
  if (metric === lockMetrics.rate) return { value, doubt: doubtRate(assertion, from) };
  const onQuietMachine = metric.kind === "rate" ? value * MAX_MACHINE_FACTOR : value / MAX_MACHINE_FACTOR;
  const isExplained = from.latency !== undefined && !isQuiet(from.latency) && isWithinLimit(assertion, onQuietMachine);
  return { value, doubt: isExplained ? `The machine was busy, which could explain that. ${QUIETER}` : undefined };
}

/** The baseline is the control for a rate: if it misses the limit too, the lock is not the cause. */
function doubtRate(assertion: Assertion, { result }: LockMeasurements): string | undefined {
  const baseline = result.arms.find(({ name }) => name === MAIN_BASELINE);
  const withoutLock = baseline && lockMetrics.rate.read(collectLockMeasurements(result, baseline));
  return withoutLock === undefined || isWithinLimit(assertion, withoutLock)
    ? undefined
    : "The workers missed it without a lock too. Use more --workers, a higher --concurrency, or a faster machine.";
}

const isQuiet = ({ stalls }: LatencyBenchmark): boolean =>
  stalls === undefined || (stalls.isFiltered && stalls.disturbedShare <= QUIET_SHARE);

interface Distributions {
  shown: Latency | undefined;
  /** The same calls, with those that were set aside for the machine's stalls. */
  unfiltered?: Latency | undefined;
  /** Plain PINGs that were sent at the same time. Absent if the machine was known to be quiet. */
  control?: Latency | undefined;
}

function findDistributions(metric: LatencyMetric, from: LockMeasurements): Distributions {
  const { lock, latency } = from;
  const call = metric === lockMetrics.release ? "release" : "acquire";
  const beside = call === "release" ? "besideRelease" : "besideAcquire";
  const isCall = metric === lockMetrics[call];
  if (latency && metric.phase !== "rounds") {
    const { stalls, reference } = latency;
    const unfiltered = call === "release" ? stalls?.unfilteredRelease : stalls?.unfiltered;
    return {
      shown: metric === lockMetrics.unfilteredAcquire ? unfiltered : metric.read(from),
      unfiltered: isCall ? unfiltered : undefined,
      control: isQuiet(latency) ? undefined : reference[beside],
    };
  }
  const control = lock?.reference?.[beside];
  // Rounds without faults are a benchmark themselves, and the screen shows their calls.
  if (isCall) return { shown: from.result.faults.length === 0 ? lock?.[call] : undefined, control };
  return {
    shown: metric === lockMetrics.acquireOutsideFaults ? lock?.acquireOutsideFaults : metric.read(from),
    control,
  };
}

const valueAt = ({ hdr }: Latency, percentile: number): number => latencyAtPercentiles(hdr, [percentile])[0]!.valueMs;

function readLatency(assertion: Assertion, { shown, unfiltered, control }: Distributions): Reading {
  const { percentile = 100 } = assertion;
  if (!shown?.count) return { value: undefined };
  const value = valueAt(shown, percentile);
  const needed = countNeededSamples(assertion);
  // With too few samples, only a miss of a lower percentile proves that the asked one misses too.
  const supported =
    shown.count >= needed ? percentile : [99, 90, 50].find((lower) => hasEnoughSamples(shown.count, lower / 100));
  if (supported !== undefined && !isWithinLimit(assertion, valueAt(shown, supported)))
    return { value, doubt: control?.count ? doubtMiss(assertion, shown, control, supported) : undefined };
  if (shown.count < needed)
    return { value, doubt: `It rests on only ${shown.count} calls, and needs ${needed}. Use a lower percentile.` };
  const withAllMs = unfiltered?.count ? valueAt(unfiltered, percentile) : value;
  if (isWithinLimit(assertion, withAllMs)) return { value };
  const doubt = `With the calls that were set aside for the machine's stalls, it is ${formatNanoseconds(withAllMs * 1e6)}. ${QUIETER}`;
  return { value, doubt };
}

/** Says if the delays that plain PINGs suffered at the same time are large enough to explain a miss. */
function doubtMiss(assertion: Assertion, calls: Latency, pings: Latency, percentile: number): string | undefined {
  const [fastCallMs, fastPingMs] = [valueAt(calls, 10), valueAt(pings, 10)];
  // A lock whose fastest calls are far above the limit is slow on any machine.
  if (!isWithinLimit(assertion, fastCallMs - MAX_MACHINE_FACTOR * fastPingMs)) return undefined;
  const [, upperShare] = quantileConfidenceBounds(pings.count, percentile / 100);
  const slowPingMs = valueAt(pings, 100 * upperShare);
  const roundTrips = Math.min(MAX_MACHINE_FACTOR, Math.max(1, fastCallMs / fastPingMs));
  const withoutDelaysMs = valueAt(calls, percentile) - roundTrips * (slowPingMs - fastPingMs);
  return isWithinLimit(assertion, withoutDelaysMs)
    ? `Plain PINGs took up to ${formatNanoseconds(slowPingMs * 1e6)} at the same time, so the machine could be the cause. ${QUIETER}`
    : undefined;
}

/** Judges each limit for each lock of a run that is no sweep. */
export function judgeAssertions(result: LockResult, assertions: readonly Assertion[]): AssertionResult[] {
  return result.arms
    .filter(({ role }) => role === "lock")
    .flatMap((arm) => assertions.map((one) => judgeAssertion(one, arm.name, collectLockMeasurements(result, arm))));
}

/** Adds judged limits to a result as properties, and decides its status again. */
export function withAssertionResults(result: LockResult, assertions: readonly AssertionResult[]): LockResult {
  if (assertions.length === 0) return result;
  const rows = assertions.map(({ arm, text: name, state, message }): Property => {
    if (state !== "held") return { arm, name, state, message };
    return decidePassedOrUntested({ arm, name }, { claim: "lock: limit", evidence: { measured: true } });
  });
  const properties = [...result.properties, ...rows];
  // Limits alone cannot make a run pass, and an interrupted run has no verdict yet.
  const mayChange = result.status === "passed" || (result.status === "unknown" && verdictOf(rows) === "failed");
  const status = mayChange ? verdictOf(properties) : result.status;
  if (status === result.status) return { ...result, assertions: [...assertions], properties };
  const deciding = assertions.filter(({ state }) => state === (status === "failed" ? "violated" : "not tested"));
  const hasSeveralLocks = new Set(assertions.map(({ arm }) => arm)).size > 1;
  const statusReason = deciding.map(({ arm, message }) => (hasSeveralLocks ? `${arm}: ${message}` : message)).join(" ");
  return { ...result, assertions: [...assertions], properties, status, statusReason };
}

const MAX_ATTEMPTS = 3;

/**
 * Repeats a measurement that did not keep its limits. A miss counts only at the second attempt, because no meter sees
 * every stall of the machine. One that the machine could explain gets a third.
 */
export async function measureUntilSettled(
  measure: () => Promise<void>,
  judge: () => readonly AssertionResult[],
  signal: AbortSignal,
): Promise<void> {
  for (let attempt = 1; attempt <= MAX_ATTEMPTS && !signal.aborted; attempt += 1) {
    await measure();
    const missed = judge().filter(({ state, value }) => state !== "held" && value !== null);
    if (missed.length === 0 || (attempt > 1 && missed.some(({ state }) => state === "violated"))) return;
  }
}
