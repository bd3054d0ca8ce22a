// How the latency and throughput of a lock run were measured, and what limited them.
import type { ArmResult, FullLoad, LatencyBenchmark, LockResult } from "../../harness/results/lock-schema.ts";
import { formatDuration, formatNumber, plural, visible } from "../format.ts";
import { findSaturation } from "./bottleneck.ts";

export const findLatency = ({ latency }: LockResult, { name }: ArmResult): LatencyBenchmark | undefined =>
  latency?.find(({ arm }) => arm === name);

export const findFullLoad = ({ fullLoad }: LockResult, { name }: ArmResult): FullLoad | undefined =>
  fullLoad?.find(({ arm }) => arm === name);

export function explainBenchmarks({ latency = [], fullLoad = [] }: LockResult): string[] {
  return [...latency.map(explainLatency), ...fullLoad.flatMap(explainThroughput)];
}

function explainLatency({ arm, acquire, perSecond, notGranted = 0 }: LatencyBenchmark): string {
  const missing = notGranted > 0 ? ` Another ${formatNumber(notGranted)} attempts did not get the lock.` : "";
  return `Latency of ${visible(arm, 60)}: ${plural(acquire.count, "acquire")} of free keys at ${formatNumber(perSecond)}/s, in a separate phase with the same jitter and no other fault.${missing}`;
}

function explainThroughput({ arm, slices, sliceMs, machine }: FullLoad): string[] {
  if (!slices || sliceMs === undefined || !machine) return [];
  const saturation = findSaturation(machine);
  const limit = saturation
    ? `The ${saturation.what === "machine" ? "machine" : "workers"} limited the throughput: ${saturation.why}.`
    : "Jobs spent their time waiting, so a higher --concurrency may raise throughput.";
  return [
    `Peak throughput of ${visible(arm, 60)}: measured with empty jobs and no faults, in ${plural(slices.withLock.length, "pair")} of ${formatNumber(sliceMs)} ms intervals with and without the lock. ${limit}`,
  ];
}

/** The caption of the histogram that includes the Redis pause. */
export function explainPause({ perSecond, underPause }: LatencyBenchmark): string | undefined {
  if (!underPause) return undefined;
  return `${formatNumber(perSecond)} requests/s for ${formatDuration(underPause.phaseMs)}, with a ${formatDuration(underPause.pauseMs)} Redis pause in the middle. Each request is timed from when it was due, so the wait for a free worker slot counts.`;
}
