// Supports cron jobs (`--due`) on real processes. Frequent jobs are awaited in real time, and a fake clock skips ahead
// to infrequent ones.
import { messageOf, UnavailableError } from "../../core/errors.ts";
import type { Supervisor } from "../../core/supervisor/parent.ts";
import { prepareFaketime } from "../../redis/faketime.ts";
import type { RedisInstallation } from "../../redis/find-system.ts";
import { MovedClock } from "../../service/moved-clock.ts";
import { type AppPlan, findTimetable, type Timetable } from "../../service/plan.ts";
import { findNextTick, findPreviousTick, listGapsMs } from "../../service/timetable.ts";

const MAX_CRON_INTERVAL_ON_REAL_CLOCK_MS = 10_000;
/**
 * The fake clock starts this many cron runs in the past, at most `longestMs`, so that it never passes the real time. A
 * whole test needs about 30 runs.
 */
const MAX_CLOCK_REWIND = { ticks: 100, longestMs: 40 * 365 * 86_400_000 };

/**
 * The advice for users whose program cannot run on a fake clock: make the cron job frequent enough to test in real
 * time.
 */
export const SHORTEN_CRON_PERIOD_HINT =
  "schedule the job every 10s or more often for the test, and pass that interval to --due";

export const describeClockError = (why: string): string =>
  `--due: a real run cannot advance the clocks to the next cron tick, because ${why}.`;

/**
 * Returns the longest interval between two cron runs in ms, or undefined if all intervals are short enough to wait for
 * in real time.
 */
export function findLongCronIntervalMs(plan: AppPlan): number | undefined {
  const timetable = findTimetable(plan);
  if (!timetable) return undefined;
  const nowMs = Date.now();
  const gapMs = Math.max(findNextTick(timetable, nowMs) - nowMs, ...listGapsMs(timetable, nowMs));
  return gapMs > MAX_CRON_INTERVAL_ON_REAL_CLOCK_MS ? gapMs : undefined;
}

/**
 * Creates the fake clock for one set of servers. Resolves with undefined if libfaketime is missing.
 * @throws UnavailableError if `--due` needs it
 */
export async function openMovedClock(
  plan: AppPlan,
  supervisor: Supervisor,
  onProgress: (line: string) => void,
): Promise<MovedClock | undefined> {
  const skipsTicks = findLongCronIntervalMs(plan) !== undefined;
  try {
    const clock = new MovedClock(await prepareFaketime({ supervisor, onProgress }));
    if (skipsTicks) clock.set(chooseClockStartMs(findTimetable(plan)!, Date.now()));
    return clock;
  } catch (error) {
    if (!skipsTicks) return undefined;
    throw noFakeClockError(`libfaketime is missing: ${messageOf(error)}`, "Install the package libfaketime");
  }
}

/**
 * Chooses a start time in the past for the fake clock. File times stay real, so with a future clock new files would
 * look old, and gunicorn would kill workers for stale heartbeats.
 */
export function chooseClockStartMs(timetable: Timetable, nowMs: number): number {
  let startMs = nowMs;
  for (let ticks = 0; ticks < MAX_CLOCK_REWIND.ticks && nowMs - startMs < MAX_CLOCK_REWIND.longestMs; ticks++)
    startMs = findPreviousTick(timetable, startMs);
  return startMs;
}

/**
 * Returns the environment variables that put Redis on the fake clock.
 * @throws UnavailableError if this Redis cannot use it
 */
export async function makeRedisClockEnv(clock: MovedClock, redis: RedisInstallation): Promise<Record<string, string>> {
  return await clock.makeRedisEnvironment(redis).catch((error: unknown) => {
    throw noFakeClockError(messageOf(error), "Name another Redis with --redis-bin");
  });
}

const noFakeClockError = (why: string, remedy: string): UnavailableError =>
  new UnavailableError(`${describeClockError(why)} ${remedy}, or ${SHORTEN_CRON_PERIOD_HINT}.`, {
    code: "NO_FAKETIME",
  });

/**
 * Returns how long to delay the workers' start, so that a job on a `setInterval` of 10 s, for example, runs at :00, :10
 * and :20, as a cron job would.
 */
export function findStartDelayMs(plan: AppPlan): number {
  const timetable = findTimetable(plan);
  return timetable && "periodMs" in timetable ? findNextTick(timetable, Date.now()) - Date.now() : 0;
}
