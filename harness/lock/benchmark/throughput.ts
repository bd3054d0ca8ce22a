import type { QueueProducer } from "../../contracts/queue.ts";
import { sleepUnlessAborted } from "../../core/waiting.ts";
import { formatMilliseconds } from "../../core/words.ts";
import type { PeakThroughput, PeakThroughputSamples } from "../../results/lock-schema.ts";
import { ratioMargin95 } from "../../statistics/intervals.ts";
import { mean } from "../../statistics/quantiles.ts";
import { sum } from "../../statistics/sums.ts";
import { lockName } from "../plan/lock-name.ts";
import { watchCpuUtilization } from "../run/processors.ts";
import type { BenchmarkPhase } from "./phase.ts";
import {
  type JobTimeSpan,
  type TimedJobs,
  type TimeSliceSchedule,
  timeSliceIndexAt,
  timeSliceUsesLock,
} from "./time-jobs.ts";

/** The warm-up is not shortened for short runs, because cold workers reach only half of their peak throughput. */
const WARM_UP_MS = 2_000;
/**
 * The throughput benchmark stops once the 95% confidence interval of its lock/no-lock ratio is this narrow on each
 * side, subject to a minimum and a maximum duration.
 */
const TARGET_MARGIN = 0.05;
const MIN_MEASURE_MS = 3_000;
const MAX_MEASURE_MS = 6_000;
const BLOCK_MS = 1_000;
const MIN_SLICE_MS = 60;
const MAX_SLICE_MS = 1_000;
const MIN_PAIRS = 4;
/** The fraction of each time slice to discard at its start, while jobs from the previous slice are still running. */
const HANDOVER_SHARE = 0.25;
const TOP_UP_EVERY_MS = 10;
/** The target queue depth: more jobs than the workers can finish between two top-ups. */
const BACKLOG = 2_000;

/**
 * Measures jobs per second with a queue that is never empty and jobs that take no time. The same workers alternate
 * between short slices with and without the lock, so anything that slows the machine slows both.
 *
 * A second set of workers for the slices without the lock would compete for the same cores. That lowers both rates, and
 * a lock that leaks timers would still slow it down. `compare` detects such a lock by its CPU time and its leaks
 * instead.
 */
export async function measureThroughput(
  phase: BenchmarkPhase,
  queue: QueueProducer,
): Promise<Omit<PeakThroughput, "arm">> {
  const over = new AbortController();
  await queue.setup();
  await phase.workers.takeJobs(() => []);
  const [measured] = await Promise.all([
    measureSlices(phase).finally(() => over.abort()),
    keepFilled(queue, AbortSignal.any([phase.signal, over.signal])),
  ]);
  return { ...measured, audit: await phase.finishAudit?.() };
}

async function keepFilled(queue: QueueProducer, signal: AbortSignal): Promise<void> {
  let added = 0;
  const add = (): Promise<void> => queue.add({ job: `j${++added}`, key: lockName(`j${added}`), durationUs: 0 });
  while (!signal.aborted) {
    const { waiting } = await queue.depth();
    queue.beginBatch?.();
    await Promise.all(Array.from({ length: Math.max(0, BACKLOG - waiting) }, add));
    await sleepUnlessAborted(TOP_UP_EVERY_MS, signal);
  }
}

async function measureSlices({ workers, scale, nextStartNs }: BenchmarkPhase): Promise<Omit<PeakThroughput, "arm">> {
  const plan = (sliceMs: number, forMs: number): TimeSliceSchedule => ({
    startNs: nextStartNs(),
    sliceNs: sliceMs * 1e6,
    pairs: Math.max(MIN_PAIRS, Math.round(forMs / sliceMs / 2)),
  });
  let schedule = plan(MIN_SLICE_MS, WARM_UP_MS);
  let timed = await workers.timeJobs(schedule);
  const slices: PeakThroughputSamples = { withLock: [], withoutLock: [] };
  let workerCpuMs = 0;
  const readBusyShare = watchCpuUtilization();
  let measuredMs = 0;
  do {
    // Jobs get faster as V8 optimizes them, so shorten the time slices to get more comparisons with and without the
    // lock.
    schedule = plan(chooseTimeSliceMs(spansOf(timed), schedule), BLOCK_MS * scale);
    timed = await workers.timeJobs(schedule);
    const rates = throughputByTimeSlice(spansOf(timed), schedule);
    slices.withLock.push(...rates.withLock);
    slices.withoutLock.push(...rates.withoutLock);
    workerCpuMs += sum(timed, ({ cpuMs }) => cpuMs);
    measuredMs += (2 * schedule.pairs * schedule.sliceNs) / 1e6;
  } while (needsMoreThroughputSamples(slices, measuredMs / scale));
  assertJobsFitTimeSlices(spansOf(timed), schedule);
  const machine = {
    busyShare: readBusyShare(),
    workerBusyShare: Math.max(...timed.map(({ busyShare }) => busyShare)),
    workerCpuMs,
  };
  const sliceMs = measuredMs / (2 * slices.withLock.length);
  return { jobsPerSecond: mean(slices.withLock) ?? 0, slices, sliceMs, machine };
}

export function needsMoreThroughputSamples(
  { withLock, withoutLock }: PeakThroughputSamples,
  measuredMs: number,
): boolean {
  const isPrecise = (ratioMargin95(withLock, withoutLock) ?? 1) <= TARGET_MARGIN;
  return measuredMs + BLOCK_MS / 2 < (isPrecise ? MIN_MEASURE_MS : MAX_MEASURE_MS);
}

const spansOf = (timed: readonly TimedJobs[]): JobTimeSpan[] => timed.flatMap(({ spans }) => spans);

/**
 * Chooses how often the throughput benchmark switches between lock and no lock. The start of each period is discarded,
 * and must be long enough for an average locked job from the previous period to finish.
 */
export function chooseTimeSliceMs(spans: readonly JobTimeSpan[], previous: TimeSliceSchedule): number {
  const jobMs = meanLockedJobMs(spans, previous) ?? MAX_SLICE_MS;
  return Math.round(Math.min(MAX_SLICE_MS, Math.max(MIN_SLICE_MS, jobMs / HANDOVER_SHARE)));
}

/**
 * @throws Error if jobs with the lock are so slow that they fill the no-lock time slices too, which would distort both
 * throughputs
 */
export function assertJobsFitTimeSlices(spans: readonly JobTimeSpan[], schedule: TimeSliceSchedule): void {
  const jobMs = meanLockedJobMs(spans, schedule);
  if (jobMs === null) throw new Error("at saturation, jobs with the lock stopped finishing.");
  if (jobMs > MAX_SLICE_MS)
    throw new Error(
      `at saturation, an empty job with the lock took ${formatMilliseconds(jobMs)}, and the limit is ${formatMilliseconds(MAX_SLICE_MS)}. Use a lower --concurrency, or --rate max.`,
    );
}

/**
 * The mean duration of jobs that used the lock. Only the later half counts, because the workers may still have been
 * warming up.
 */
function meanLockedJobMs(spans: readonly JobTimeSpan[], schedule: TimeSliceSchedule): number | null {
  const locked = spans
    .filter(([startNs]) => timeSliceUsesLock(timeSliceIndexAt(schedule, startNs)))
    .sort(([a], [b]) => a - b);
  return mean(locked.slice(Math.floor(locked.length / 2)).map(([startNs, endNs]) => (endNs - startNs) / 1e6));
}

/**
 * Computes jobs per second in each of the alternating time slices with and without the lock. Jobs finish in batches, so
 * one that crosses a slice's edge counts proportionally.
 */
export function throughputByTimeSlice(
  spans: readonly JobTimeSpan[],
  { startNs, sliceNs, pairs }: TimeSliceSchedule,
): PeakThroughputSamples {
  const slices: PeakThroughputSamples = { withLock: [], withoutLock: [] };
  for (let slice = 0; slice < 2 * pairs; slice += 1) {
    const fromNs = startNs + (slice + HANDOVER_SHARE) * sliceNs;
    const toNs = startNs + (slice + 1) * sliceNs;
    const jobs = sum(spans, ([beganNs, endedNs]) => {
      const overlapNs = Math.min(endedNs, toNs) - Math.max(beganNs, fromNs);
      return overlapNs > 0 ? overlapNs / (endedNs - beganNs) : 0;
    });
    slices[timeSliceUsesLock(slice) ? "withLock" : "withoutLock"].push((jobs * 1e9) / (toNs - fromNs));
  }
  return slices;
}
