// Chooses which scheduled runs (ticks) of a cron job to test across an hour, a day, a week and a month. That finds lock
// keys with only part of the time, such as the minute, which block a later run. Times are ms since the Unix epoch.

import type { Timetable } from "../../service/plan.ts";
import { findNextTick, findPreviousTick } from "../../service/timetable.ts";

const HOUR_MS = 3_600_000;
const DAY_MS = 24 * HOUR_MS;
const WEEK_MS = 7 * DAY_MS;
/** Simulations start on January 1, so the same day of the month recurs after 31 days. */
const MONTH_MS = 31 * DAY_MS;
/**
 * How many hours, days or weeks to search for a cron run at the same time as the first. Any period of up to 60 minutes
 * realigns within 60 hours.
 */
const MAX_PERIODS_SEARCHED = 60;
/**
 * How many consecutive cron runs to simulate: up to an hour's worth for a frequent job, or a week's worth for a rare
 * one.
 */
const CONSECUTIVE_CRON_RUN_LIMITS = { frequent: { ms: HOUR_MS, ticks: 60 }, rare: { ms: WEEK_MS, ticks: 28 } };
/**
 * After start-up, restarted workers get this long to elect a leader and to catch up on skipped cron runs, before they
 * are checked again.
 */
const WORKER_WARM_UP_MS = 65_000;

/** Counts the cron runs to simulate consecutively after the first, before the test starts skipping ahead. */
export function countConsecutiveCronRuns(timetable: Timetable, firstMs: number): number {
  const most =
    findNextTick(timetable, firstMs) - firstMs < HOUR_MS
      ? CONSECUTIVE_CRON_RUN_LIMITS.frequent
      : CONSECUTIVE_CRON_RUN_LIMITS.rare;
  let ticks = 0;
  for (let atMs = firstMs; atMs < firstMs + most.ms && ticks < most.ticks; atMs = findNextTick(timetable, atMs))
    ticks += 1;
  return ticks;
}

/**
 * Lists the later cron runs that share the first run's minute, 12-hour time, time of day, weekday or day of the month.
 * A lock key may collide at these.
 */
export function listCronRunsAtSameClockTime(timetable: Timetable, firstMs: number): number[] {
  function findRecurrence(spanMs: number): number {
    const lastMs = firstMs + Math.min(MAX_PERIODS_SEARCHED * spanMs, 2 * MONTH_MS - 1);
    for (let atMs = firstMs + spanMs; atMs <= lastMs; atMs += spanMs)
      if (findNextTick(timetable, atMs - 1) === atMs) return atMs;
    return findNextTick(timetable, firstMs + spanMs);
  }
  return [...new Set([HOUR_MS, DAY_MS / 2, DAY_MS, WEEK_MS, MONTH_MS].map(findRecurrence))].sort((a, b) => a - b);
}

/**
 * Lists the unchecked cron runs that let restarted workers warm up before `tickMs`. There are at least two, as a
 * catch-up run may hold its lock past the next.
 */
export function listWarmUpCronRuns(timetable: Timetable, tickMs: number, startWithinMs: number): number[] {
  const ticks = [findPreviousTick(timetable, tickMs)];
  while (ticks.length < 2 || tickMs - ticks[0]! < startWithinMs + WORKER_WARM_UP_MS)
    ticks.unshift(findPreviousTick(timetable, ticks[0]!));
  return ticks;
}
