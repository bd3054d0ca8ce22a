// `--due` in a real run. It waits for ticks that are close together, and moves the clocks to all others.
import { messageOf, UnavailableError } from "../../core/errors.ts";
import type { Supervisor } from "../../core/supervisor/parent.ts";
import { MovedClock } from "../../program/moved-clock.ts";
import { type AppPlan, findTimetable, type Timetable } from "../../program/plan.ts";
import { findNextTick, findPreviousTick, listGapsMs } from "../../program/timetable.ts";
import { prepareFaketime } from "../../redis/faketime.ts";
import type { RedisInstallation } from "../../redis/find-system.ts";

const MAX_GAP_MS = 10_000;
/** How far back a moved clock begins. A whole run needs about 30 ticks. */
const CLOCK_REWIND = { ticks: 100, longestMs: 40 * 365 * 86_400_000 };

/** This remedy works with every program, server and system, because it needs no moved clock. */
export const SHORT_TICKS_REMEDY = "let the job run every 10s or more often in the test, and give that period to --due";

export const describeFixedClock = (why: string): string =>
  `--due: a real run cannot move the clocks to the next tick, because ${why}.`;

/** The longest wait for a tick, in milliseconds. Undefined if a real run can wait for each tick. */
export function findLongGap(plan: AppPlan): number | undefined {
  const timetable = findTimetable(plan);
  if (!timetable) return undefined;
  const nowMs = Date.now();
  const gapMs = Math.max(findNextTick(timetable, nowMs) - nowMs, ...listGapsMs(timetable, nowMs));
  return gapMs > MAX_GAP_MS ? gapMs : undefined;
}

/** The clock of one set of servers. Undefined without libfaketime. @throws UnavailableError if `--due` needs it */
export async function openMovedClock(
  plan: AppPlan,
  supervisor: Supervisor,
  onProgress: (line: string) => void,
): Promise<MovedClock | undefined> {
  const skipsTicks = findLongGap(plan) !== undefined;
  try {
    const clock = new MovedClock(await prepareFaketime({ supervisor, onProgress }));
    if (skipsTicks) clock.set(chooseClockStartMs(findTimetable(plan)!, Date.now()));
    return clock;
  } catch (error) {
    if (!skipsTicks) return undefined;
    throw makeUnavailable(`libfaketime is missing: ${messageOf(error)}`, "Install the package libfaketime");
  }
}

/**
 * The run plays ticks of the past, because files keep their true times. To a clock that is ahead, a new file looks old, and gunicorn
 * kills each worker for a stale heartbeat.
 */
export function chooseClockStartMs(timetable: Timetable, nowMs: number): number {
  let startMs = nowMs;
  for (let ticks = 0; ticks < CLOCK_REWIND.ticks && nowMs - startMs < CLOCK_REWIND.longestMs; ticks++)
    startMs = findPreviousTick(timetable, startMs);
  return startMs;
}

/** The environment in which Redis follows the clock. @throws UnavailableError if it cannot */
export async function makeRedisFollow(clock: MovedClock, redis: RedisInstallation): Promise<Record<string, string>> {
  return await clock.makeRedisEnvironment(redis).catch((error: unknown) => {
    throw makeUnavailable(messageOf(error), "Name another Redis with --redis-bin");
  });
}

const makeUnavailable = (why: string, remedy: string): UnavailableError =>
  new UnavailableError(`${describeFixedClock(why)} ${remedy}, or ${SHORT_TICKS_REMEDY}.`, { code: "NO_FAKETIME" });

/** Delays the workers' start until a period boundary, so that `setInterval` and cron schedules line up with it. */
export function findStartDelayMs(plan: AppPlan): number {
  const timetable = findTimetable(plan);
  return timetable && "periodMs" in timetable ? findNextTick(timetable, Date.now()) - Date.now() : 0;
}
