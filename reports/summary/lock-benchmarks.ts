// How the latency and throughput of a lock run were measured, and what limited them.
import { toSentence } from "../../harness/results/causes.ts";
import type { MeasurementPhase } from "../../harness/results/figures/lock-figure.ts";
import type { LatencyBenchmark, LockResult, PeakThroughput } from "../../harness/results/lock-schema.ts";
import { escapeAndTruncate, formatDuration, formatMs, formatNumber, formatPercent, plural } from "../format.ts";
import { findSaturatedResource } from "./bottleneck.ts";
import { describeInjectedFaults } from "./injected.ts";

/**
 * Describes the conditions of one measurement phase, such as the latency benchmark, as the heading above its metrics.
 */
export function describeMeasurementPhase(phase: MeasurementPhase, result: LockResult): string {
  const { latency = [], faults, plan } = result;
  switch (phase) {
    case "rounds":
      return describeInjectedFaults(result);
    case "latency": {
      const hasJitter = faults.some(
        ({ name, plannedAtMs, plannedForMs = plan.roundMs }) =>
          name === "latency" && plannedAtMs === 0 && plannedForMs >= plan.roundMs,
      );
      const shares = latency.flatMap(({ stalls }) => (stalls?.isFiltered ? stalls.disturbedShare : []));
      const share = `${latency.length > 1 ? "up to " : ""}${formatPercent(Math.max(...shares))}`;
      const setAside = shares.length === 0 ? "" : ` (${share} of calls set aside for machine stalls)`;
      const includesStalls = latency.some(({ stalls }) => stalls?.isFiltered === false);
      const afterMs = latency.find(({ afterLoadMs }) => afterLoadMs)?.afterLoadMs;
      const when = afterMs === undefined ? "" : `, after ${formatDuration(afterMs)} of load`;
      return `Without contention, with ${hasJitter ? "jitter only" : "no faults"}${when}${includesStalls ? " (including machine stalls)" : setAside}`;
    }
    case "pause":
      return `Without contention, with a ${formatDuration(latency.find(({ underPause }) => underPause)?.underPause?.pauseMs)} Redis pause (including time in the backlog)`;
    case "saturation":
      return "At saturation, with empty jobs and no faults";
    case "best case":
      return "One acquire and release at its fastest, without jitter";
    case "long use":
      return "One instance of the lock in long use, in processor time";
    case "virtual time":
      return "In virtual time, the same on any machine";
    case "leaks":
      return "Leaked, by the kind of call that leaks most";
    case "sweep":
      return "Over all steps of the sweep";
  }
}

/**
 * If stalls affected more than this fraction of the latency benchmark, the machine is considered busy with other work.
 */
const MAX_DISTURBED_SHARE = 0.4;

export const wasMachineTooNoisy = ({ latency }: { latency: LatencyBenchmark | undefined }): boolean =>
  latency?.stalls?.isFiltered === false || (latency?.stalls?.disturbedShare ?? 0) > MAX_DISTURBED_SHARE;

export const warnOfStalls = (result: LockResult): string[] =>
  (result.latency ?? [])
    .filter((latency) => latency.acquire.count > 0 && wasMachineTooNoisy({ latency }))
    .map(
      ({ arm, stalls }) =>
        `A busy machine stalled ${formatPercent(stalls?.disturbedShare)} of the calls, so the latency of ${escapeAndTruncate(arm, 60)} ${stalls?.isFiltered ? "is unreliable" : "is overstated"}.`,
    );

export const warnOfFailedCalls = ({ latency = [] }: LockResult): string[] =>
  latency.flatMap(({ arm, failures, lastingFailure }) =>
    failures?.first === undefined || lastingFailure !== undefined
      ? []
      : `In the latency benchmark of ${escapeAndTruncate(arm, 60)}, ${formatNumber(failures.count)} of ${plural(failures.cycles, "attempt")} did not succeed. ${toSentence(`In the first, ${escapeAndTruncate(failures.first, 200)}`)}`,
  );

export const explainMissingPeakThroughput = ({ topology, latency, config }: LockResult): string[] =>
  topology === "external" && latency && !config.allowSaturation
    ? ["Not measured: peak throughput, which saturates your server. Add --allow-saturation to allow that."]
    : [];

export function explainBenchmarks({ latency = [], fullLoad = [] }: LockResult): string[] {
  return [...latency.map(explainLatency), ...latency.flatMap(explainBestCase), ...fullLoad.flatMap(explainThroughput)];
}

function explainLatency({ arm, acquire, perSecond, notGranted = 0 }: LatencyBenchmark): string {
  const missing = notGranted > 0 ? ` In all, ${plural(notGranted, "attempt")} did not get the lock.` : "";
  return `Latency of ${escapeAndTruncate(arm, 60)}: ${plural(acquire.count, "acquire")} of uncontended keys at ${formatNumber(perSecond)}/s, in a separate phase with the same jitter and no other fault.${missing}`;
}

function explainBestCase({ arm, bestCase }: LatencyBenchmark): string[] {
  if (!bestCase) return [];
  const { calls, passes, referenceMs, hasFreshCopies } = bestCase;
  const reused = hasFreshCopies ? "" : " All passes used one instance of the lock, which can hide rare slow calls.";
  return [
    `Best-case cost of ${escapeAndTruncate(arm, 60)}: the best of ${passes} times for each of ${plural(calls, "call")}. Two PINGs took ${formatMs(referenceMs)}. It serves to compare versions; real calls take longer.${reused}`,
  ];
}

function explainThroughput({ arm, slices, sliceMs, machine }: PeakThroughput): string[] {
  if (!slices || sliceMs === undefined || !machine) return [];
  const saturation = findSaturatedResource(machine);
  const limit = saturation
    ? `The ${saturation.what === "machine" ? "machine" : "workers"} limited the throughput: ${saturation.why}.`
    : "Jobs spent their time waiting, so a higher --concurrency may raise throughput.";
  return [
    `Peak throughput of ${escapeAndTruncate(arm, 60)}: measured with empty jobs and no faults, in ${plural(slices.withLock.length, "pair")} of ${formatNumber(sliceMs)} ms intervals with and without the lock. ${limit}`,
  ];
}

/** The caption of the histogram that includes the Redis pause. */
export function describeRedisPauseBenchmark({ perSecond, underPause }: LatencyBenchmark): string | undefined {
  if (!underPause) return undefined;
  return `${formatNumber(perSecond)} requests/s for ${formatDuration(underPause.phaseMs)}, with a ${formatDuration(underPause.pauseMs)} Redis pause in the middle. Each request is timed from when it was due, so the wait for a free worker slot counts.`;
}
