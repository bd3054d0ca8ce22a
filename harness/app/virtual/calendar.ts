// Chooses the ticks that test a cron job across an hour, a day, a week and a month. That finds lock keys with only part of the time, such as
// the minute, which block a later tick. Times are ms since the Unix epoch.

import type { Timetable } from "../../program/plan.ts";
import { findNextTick, findPreviousTick } from "../../program/timetable.ts";

const HOUR_MS = 3_600_000;
const DAY_MS = 24 * HOUR_MS;
const WEEK_MS = 7 * DAY_MS;
/** Virtual time begins on the first of January, so the day of the month comes again after 31 days. */
const MONTH_MS = 31 * DAY_MS;
/** How many multiples of an hour, day or week are searched for a tick. Any period of up to 60 minutes recurs within 60 hours. */
const MAX_PERIODS_SEARCHED = 60;
/** How many consecutive ticks are played: an hour's worth of frequent ticks, or up to a week's worth of rare ones. */
const CONSECUTIVE_TICK_LIMITS = { frequent: { ms: HOUR_MS, ticks: 60 }, rare: { ms: WEEK_MS, ticks: 28 } };
/** New workers get this long, in addition to their start, to elect a leader and to make up for skipped ticks. */
const WARM_UP_MS = 65_000;

/** How many ticks after the first are run consecutively, before the test starts skipping ahead. */
export function countConsecutiveTicks(timetable: Timetable, firstMs: number): number {
  const most =
    findNextTick(timetable, firstMs) - firstMs < HOUR_MS
      ? CONSECUTIVE_TICK_LIMITS.frequent
      : CONSECUTIVE_TICK_LIMITS.rare;
  let ticks = 0;
  for (let atMs = firstMs; atMs < firstMs + most.ms && ticks < most.ticks; atMs = findNextTick(timetable, atMs))
    ticks += 1;
  return ticks;
}

/** Lists the later ticks that repeat the first tick's minute, 12-hour time, time of day, weekday or day of the month, in order. */
export function listSameTimeTicks(timetable: Timetable, firstMs: number): number[] {
  function findRecurrence(spanMs: number): number {
    const lastMs = firstMs + Math.min(MAX_PERIODS_SEARCHED * spanMs, 2 * MONTH_MS - 1);
    for (let atMs = firstMs + spanMs; atMs <= lastMs; atMs += spanMs)
      if (findNextTick(timetable, atMs - 1) === atMs) return atMs;
    return findNextTick(timetable, firstMs + spanMs);
  }
  return [...new Set([HOUR_MS, DAY_MS / 2, DAY_MS, WEEK_MS, MONTH_MS].map(findRecurrence))].sort((a, b) => a - b);
}

/**
 * Lists the unchecked ticks during which restarted workers warm up before `tickMs`. There are at least two, because a catch-up run may hold
 * its lock past the next tick.
 */
export function listWarmUpTicks(timetable: Timetable, tickMs: number, startWithinMs: number): number[] {
  const ticks = [findPreviousTick(timetable, tickMs)];
  while (ticks.length < 2 || tickMs - ticks[0]! < startWithinMs + WARM_UP_MS)
    ticks.unshift(findPreviousTick(timetable, ticks[0]!));
  return ticks;
}
