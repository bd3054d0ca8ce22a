// Splits a long run into parts. A history has about 5.5 kB for each job and lock, and 72 hours have five million jobs.
// So each part is an ordinary run with its own seed, which is judged when it ends, and of which only figures are kept.
import { getHeapStatistics } from "node:v8";
import type { LockPlan } from "../../contracts/lock-plan.ts";
import { formatDurationMs, formatRate, MAX_DURATION_MS } from "../../core/config/units.ts";
import { invalidOptionsError } from "../../core/errors.ts";
import type { FaultPlan, PlanContext } from "../../faults/plan-language/fault-plan.ts";
import type { LockOptionValues } from "../options.ts";
import type { RecordedRound } from "../plan/recording.ts";
import { findStages } from "../plan/stages.ts";

export interface LongRunPlan {
  count: number;
  /** Plans the second or a later part. The first part uses the run's main plan. */
  planOf(part: number): LockPlan;
}

/** A run with more jobs than this is split. */
const MAX_JOBS_IN_ONE_PART = 36_000;
/** A real run of this length is split at any rate, so that it has a verdict and a report before it ends. */
const LONG_REAL_RUN_MS = 120_000;
/** The faults and the benchmarks need several seconds, even at a high rate. */
export const SHORTEST_PART_MS = 15_000;
const JOBS_PER_SIMULATED_PART = 3_000;
/** A real part takes a few more seconds to drain its queue. Longer parts waste less time, but a kill loses more. */
const REAL_PART = { ms: 30_000, maxJobs: 5_000, minJobTimes: 5 } as const;
/** `--rate max` may journal up to 100,000 calls per second: with shared keys, or with the user's own checks. */
const SATURATED_PART_MS = 5_000;

/**
 * How many parts a run has, if its faults fit into them. The rounds that a user chose, a sweep's steps and runs with
 * remote workers are not split.
 */
export function countLongRunParts(
  { virtual, rate, duration, rounds, sweep, remoteWorkers }: LockOptionValues,
  { hasChosenRounds, longestJobMs }: { hasChosenRounds: boolean; longestJobMs: number },
): number {
  if (sweep || hasChosenRounds || remoteWorkers > 0) return 1;
  const jobs = rate === "max" ? 0 : (rate.perMinute * duration) / 60_000;
  const isLong = jobs > MAX_JOBS_IN_ONE_PART || (!virtual && duration >= LONG_REAL_RUN_MS);
  if (!isLong) return 1;
  // A cut within the stages could drop a backlog, so each part plays all of them once.
  if (findStages(rate)) return rounds;
  if (rate === "max") return Math.floor(duration / SATURATED_PART_MS);
  const wanted = virtual
    ? jobs / JOBS_PER_SIMULATED_PART
    : Math.min(
        Math.max(duration / REAL_PART.ms, jobs / REAL_PART.maxJobs),
        duration / (REAL_PART.minJobTimes * longestJobMs),
      );
  return Math.max(1, Math.floor(Math.min(wanted, duration / SHORTEST_PART_MS)));
}

/** A real part is one round, so that it is judged soon. */
export const countRoundsOfPart = ({ virtual, rounds, rate, arrivals }: LockOptionValues, parts: number): number =>
  parts > 1 && (!virtual || findStages(rate) || typeof arrivals !== "string") ? 1 : rounds;

/** Whether every fault ends within a round, and none would come sooner in the next round than its `every=` says. */
export function fitsInRound({ specs }: FaultPlan, { roundMs }: PlanContext): boolean {
  return specs.every((spec) => {
    if (!("fault" in spec)) return true;
    const { timing, forMs = 1 } = spec;
    if (timing.kind === "on") return timing.afterMs + forMs <= roundMs;
    return Math.max(timing.atMs + forMs, timing.everyMs ?? 0) <= roundMs;
  });
}

/** The memory that the checks need for one execution of a job. 72,000 executions took just over 500 MB. */
const BYTES_PER_EXECUTION = 8_000;
/** Each job runs twice without a lock, besides once with each lock. */
const BASELINES = 2;

const countJudgeableJobs = ({ lock }: LockOptionValues): number =>
  getHeapStatistics().heap_size_limit / BYTES_PER_EXECUTION / (lock.length + BASELINES);

/** @throws UsageError if a part of a recording has too many jobs to be judged in Node's heap, or is too long */
export function refuseOversizedRecording(values: LockOptionValues, parts: readonly RecordedRound[]): void {
  const maxJobs = Math.floor(countJudgeableJobs(values) / countRoundsOfPart(values, parts.length));
  if (parts.every(({ jobs, roundMs }) => jobs <= maxJobs && roundMs <= MAX_DURATION_MS)) return;
  throw invalidOptionsError(
    `The recording could not be cut into rounds of at most ${maxJobs} jobs and ${formatDurationMs(MAX_DURATION_MS)}. ` +
      "It is cut only where no job waits, and never with --rounds. Use a shorter file, or raise --workers or --concurrency.",
  );
}

/** @throws UsageError if one part is too long for a timer, or has too many jobs to be judged in Node's heap */
export function refuseOversizedParts(values: LockOptionValues, parts: number, hasChosenRounds: boolean): void {
  const { rate, duration } = values;
  if (duration / parts > MAX_DURATION_MS)
    throw invalidOptionsError(
      `--duration ${formatDurationMs(duration)} is too long for a run that is not split into short rounds. ` +
        `Use at most ${formatDurationMs(MAX_DURATION_MS)}, or remove --rounds, --sweep and --remote-workers.`,
    );
  if (rate === "max") return;
  const maxJobs = countJudgeableJobs(values);
  const maxPerMinute = (partMs: number): number => Math.floor((maxJobs * 60_000) / partMs);
  if (rate.perMinute <= maxPerMinute(duration / parts)) return;
  if (findStages(rate) && !hasChosenRounds)
    throw invalidOptionsError(
      `The stages of --rate have more jobs than Node's heap can judge at once. Shorten them to at most ${Math.floor(maxJobs)} jobs. ` +
        "A longer --duration repeats them.",
    );
  const canSplit = hasChosenRounds && !values.sweep && rate.perMinute <= maxPerMinute(2 * SHORTEST_PART_MS);
  throw invalidOptionsError(
    `--rate ${formatRate(rate)} for ${formatDurationMs(Math.floor(duration / parts))} gives more jobs than Node's heap can judge at once. ` +
      (canSplit
        ? "Remove --rounds. The run is then judged in short rounds, and can have any length."
        : `Use --rate ${Math.max(1, maxPerMinute(duration / parts))} or less, or --rate max to measure only performance.`),
  );
}
