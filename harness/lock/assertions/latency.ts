// Reads a latency for a limit. One measurement gives the precise figure: the benchmark, or the rounds if there is none.
// Beside a benchmark, the rounds are too noisy to confirm a limit, but they can prove a miss.

import { formatCountWithNoun, formatMilliseconds } from "../../core/words.ts";
import { isWithinLimit } from "../../results/figures/assertion.ts";
import { countNeededSamples, PERCENTILES } from "../../results/figures/figure.ts";
import type { Reading } from "../../results/figures/judged-assertion.ts";
import { lockFigures } from "../../results/figures/lock.ts";
import type { LockFigureSource, LockLatency } from "../../results/figures/lock-figure.ts";
import {
  estimateOwnLatency,
  FALSE_ALARM_RATE,
  latencyAtMs,
  MAX_MACHINE_FACTOR,
  measurePingDelay,
} from "../../results/figures/machine-delay.ts";
import type { Latency, LatencyBenchmark } from "../../results/lock-schema.ts";
import { countExpectedAtMost } from "../../statistics/intervals.ts";
import { hasEnoughSamples } from "../../statistics/quantiles.ts";
import type { LockAssertion } from "./assertion.ts";

/** If stalls disturbed at most this share of the latency benchmark, the machine was quiet and explains no miss. */
const QUIET_SHARE = 0.15;

export const QUIETER = "Run it again on a quieter machine.";

export const isQuiet = ({ stalls }: LatencyBenchmark): boolean =>
  stalls === undefined || (stalls.isFiltered && stalls.disturbedShare <= QUIET_SHARE);

const percentileOf = ({ aggregates: [{ percentile = "max" }] }: LockAssertion): number =>
  PERCENTILES[percentile].percentile;

interface Calls {
  shown: Latency;
  /** The same calls, with those that were set aside for the machine's stalls. */
  unfiltered?: Latency | undefined;
  /** Plain PINGs that were sent at the same time. Absent if the machine was known to be quiet. */
  control?: Latency | undefined;
  failed?: number | undefined;
  /** The mean time that the lock itself sleeps in a call. */
  sleepMs?: number | undefined;
}

function collectCalls(figure: LockLatency, from: LockFigureSource): Calls {
  const { lock, latency, costs } = from;
  const shown = figure.read(from)!;
  const isRelease = figure.name === lockFigures.release.name;
  const isCall = isRelease || figure.name === lockFigures.acquire.name;
  const beside = isRelease ? "besideRelease" : "besideAcquire";
  const sleepMs = isCall ? costs?.[isRelease ? "release" : "acquire"].sleepMs : undefined;
  if (figure.phase === "rounds" || !latency) {
    const failed = isCall && !isRelease ? lock?.figures?.failedCalls : 0;
    return { shown, control: lock?.reference?.[beside], failed, sleepMs };
  }
  const { stalls, reference, notGranted = 0, failures } = latency;
  const control = isQuiet(latency) ? undefined : reference[beside];
  if (!isCall) return { shown, control };
  return isRelease
    ? {
        shown,
        unfiltered: stalls?.unfilteredRelease,
        control,
        failed: failures && failures.count - notGranted,
        sleepMs,
      }
    : { shown, unfiltered: stalls?.unfiltered, control, failed: notGranted, sleepMs };
}

/** Reads the measurement that must confirm a limit. */
export function readPreciseLatency(assertion: LockAssertion, figure: LockLatency, from: LockFigureSource): Reading {
  const calls = collectCalls(figure, from);
  const { shown, unfiltered = shown, failed = 0 } = calls;
  const percentile = percentileOf(assertion);
  const value = latencyAtMs(shown, percentile);
  const needed = countNeededSamples(assertion.aggregates[0].percentile);
  // With too few samples, only a miss of a lower percentile proves that the asked one misses too.
  const supported =
    shown.count >= needed ? percentile : [99, 90, 50].find((lower) => hasEnoughSamples(shown.count, lower / 100));
  if (supported !== undefined && !isWithinLimit(assertion, latencyAtMs(shown, supported)))
    return { value, doubt: doubtMiss(assertion, calls, supported) };
  if (shown.count < needed) {
    const advice = figure.phase === "rounds" ? "a longer --duration or a lower percentile" : "a lower percentile";
    return { value, doubt: `It rests on only ${shown.count} calls, and needs ${needed}. Use ${advice}.` };
  }
  if (failed > unfiltered.count * (1 - percentile / 100)) return { value, doubt: describeFailed(failed, unfiltered) };
  const withAllMs = latencyAtMs(unfiltered, percentile);
  if (isWithinLimit(assertion, withAllMs)) return { value };
  const doubt = `With the calls that were set aside for the machine's stalls, it is ${formatMilliseconds(withAllMs)}. ${QUIETER}`;
  return { value, doubt };
}

/** A call that timed out would have taken longer, so a short timeout must not make a slow lock pass. */
const describeFailed = (failed: number, { count }: Latency): string =>
  `But ${failed} of ${formatCountWithNoun(count, "call")} failed or were refused, and might have taken longer to succeed. Look for a timeout in the lock.`;

/** Says if the delays that plain PINGs suffered at the same time are large enough to explain a miss. */
function doubtMiss(assertion: LockAssertion, { shown, control, sleepMs = 0 }: Calls, percentile: number) {
  if (!control?.count) return undefined;
  const fastCallMs = latencyAtMs(shown, 10);
  // A lock is slow on any machine if its fastest calls are far above the limit, or if it sleeps for that long.
  if (!isWithinLimit(assertion, fastCallMs - MAX_MACHINE_FACTOR * latencyAtMs(control, 10))) return undefined;
  if (!isWithinLimit(assertion, Math.min(fastCallMs, sleepMs))) return undefined;
  const { slowPingMs, delayMs, roundTrips } = measurePingDelay(shown, control, percentile);
  const withoutDelaysMs = latencyAtMs(shown, percentile) - Math.max(2, roundTrips) * delayMs;
  return isWithinLimit(assertion, withoutDelaysMs) ? describeSlowPings(slowPingMs) : undefined;
}

const describeSlowPings = (slowPingMs: number): string =>
  `Plain PINGs took up to ${formatMilliseconds(slowPingMs)} at the same time, so the machine could be the cause. ${QUIETER}`;

/** If the rounds exceed a limit by this factor after the delay of the PINGs, the limit does not pass. */
const UNEXCUSED_FACTOR = 2;

/** Reads what noisy rounds prove. Undefined if they keep the limit, or if chance and the machine excuse their miss. */
export function readMissInRounds(
  assertion: LockAssertion,
  figure: LockLatency,
  from: LockFigureSource,
  falseAlarmRate = FALSE_ALARM_RATE,
): Reading | undefined {
  const { shown, control, failed = 0 } = collectCalls(figure, from);
  const percentile = percentileOf(assertion);
  const value = latencyAtMs(shown, percentile);
  const own = estimateOwnLatency(shown, from.arm, percentile, falseAlarmRate);
  if (own && !isWithinLimit(assertion, own.provenMs)) return { value };
  if (own && control && !isWithinLimit(assertion, own.likelyMs / UNEXCUSED_FACTOR))
    return { value, doubt: describeSlowPings(measurePingDelay(shown, control, percentile).slowPingMs) };
  const allowed = percentile === 100 ? 0 : countExpectedAtMost(shown.count, 1 - percentile / 100, falseAlarmRate);
  return failed > allowed ? { value, doubt: describeFailed(failed, shown) } : undefined;
}
