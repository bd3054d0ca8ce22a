// The load and the values of `--sweep ttl`. Both follow from the job times, so that jobs of minutes cost no more than
// jobs of seconds.
import { formatDurationMs } from "../../core/config/units.ts";
import { DEFAULT_SIZES, WORKER_PAUSE_MS } from "../../faults/profiles.ts";
import type { SweepPoint } from "../../results/lock-schema.ts";
import { adviseTtlForStepMs, adviseTtlMs, findShortestSafeTtlMs, roundTtlUpMs } from "../../results/ttl.ts";
import type { LockOptionValues } from "../options.ts";
import { countParallelKeys } from "../plan/keys.ts";

const JOBS_A_STEP = 150;
/**
 * The share of the workers' slots that the jobs would fill if all took the longest time. The rest absorbs crashes and
 * pauses.
 */
const SLOT_SHARE = 0.6;
/** The queue redelivers the longest job about this often. Each redelivery tests whether the lease still lasts. */
const REDELIVERIES = 20;
/** A step has room for six crashes, however short the jobs are. */
const SHORTEST_STEP_MS = 30_000;

/** The option defaults of a TTL sweep, in command-line syntax. */
export function chooseTtlSweepDefaults(
  { workers, concurrency, keys, rate, visibility, pause = 0 }: LockOptionValues,
  longestJobMs: number,
  isRateChosen: boolean,
): { rate: string; duration: string; visibility: string } {
  const slots = Math.min(workers * concurrency, countParallelKeys(keys));
  const usualPerMinute = rate === "max" ? 1 : rate.perMinute;
  const fittingPerMinute = Math.min(
    (60_000 * SLOT_SHARE * slots) / longestJobMs,
    60_000 * (JOBS_A_STEP / SHORTEST_STEP_MS),
  );
  const perMinute = isRateChosen ? usualPerMinute : Number(fittingPerMinute.toPrecision(2));
  const stepMs = Math.max((60_000 * JOBS_A_STEP) / perMinute, SHORTEST_STEP_MS + pause);
  return {
    rate: `${perMinute}/min`,
    duration: formatDurationMs(roundTtlUpMs(stepMs)),
    visibility: formatDurationMs(Math.max(visibility, roundTtlUpMs(longestJobMs / REDELIVERIES))),
  };
}

const CANDIDATES = 6;
/**
 * The shortest TTL is at least the longest job divided by this. A shorter one would need too many renewals to simulate.
 */
const MOST_LEASES_A_JOB = 60;

/**
 * Lists the TTLs to try, in equal ratios: from one that a pause outlasts, to one that covers the longest job and both
 * pauses.
 */
export function listCandidateTtlsMs(values: LockOptionValues, longestJobMs: number): number[] {
  const { pause = DEFAULT_SIZES.pause, renewEvery = 0, commandTimeout = 0 } = values;
  const floorMs = Math.max(renewEvery, commandTimeout);
  const longestMs = adviseTtlMs(Math.max(longestJobMs, floorMs) + pause + WORKER_PAUSE_MS);
  const shortestMs = Math.max(Math.min(pause + WORKER_PAUSE_MS, longestMs / 4), longestJobMs / MOST_LEASES_A_JOB);
  const shorter = Array.from({ length: CANDIDATES - 1 }, (_, at) =>
    roundTtlUpMs(shortestMs * (longestMs / shortestMs) ** (at / (CANDIDATES - 1))),
  );
  return [...new Set([...shorter, longestMs])].filter((ttlMs) => ttlMs > floorMs);
}

/**
 * A longer TTL to try if the longest candidate left too little room, as happens with a slow lock or the user's own
 * faults.
 */
export function nextLongerTtlMs(points: readonly SweepPoint[]): number | undefined {
  if (points.length > CANDIDATES || findShortestSafeTtlMs(points) !== undefined) return undefined;
  const advisedMs = adviseTtlForStepMs(points.at(-1)!);
  return advisedMs !== undefined && advisedMs > points.at(-1)!.value ? advisedMs : undefined;
}
