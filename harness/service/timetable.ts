// When the work of `--due` is due. Times are ms since the Unix epoch.
import { CronExpressionParser } from "cron-parser";
import { parseDurationMs } from "../core/config/units.ts";
import { findUtcOffsetMs } from "../search/midnights.ts";
import type { Timetable } from "./plan.ts";

const MINUTE_MS = 60_000;
const HOUR_MS = 60 * MINUTE_MS;
const WEEK_MS = 7 * 24 * HOUR_MS;
const MIN_PERIOD_MS = 1_000;
/** An effect may come this much before its tick, from a server whose clock is ahead. */
const MAX_EARLY_MS = 10_000;
const MAX_SKEW_MS = 2_000;
/** The gaps between this many ticks stand for all. A minute has at most 60 ticks, so they reach into the next one. */
const SAMPLED_TICKS = 61;

/**
 * Reads `10m`, `51 0 * * *` or `CRON_TZ=Europe/Berlin 51 0 * * *`.
 * @param programZone the program's `TZ`. Undefined if that of this process
 * @throws Error with the reason
 */
export function parseTimetable(written: string, programZone: string | undefined): Timetable {
  const [, zone = programZone, cron = ""] = /^(?:(?:CRON_)?TZ=(\S+)\s+)?(.*)$/s.exec(written.trim())!;
  const { timeZone = "UTC" } = new Intl.DateTimeFormat("en", { timeZone: zone || undefined }).resolvedOptions();
  if (/^\d\S*$/.test(cron)) {
    const periodMs = parseDurationMs(cron);
    if (periodMs < MIN_PERIOD_MS) throw new Error("the shortest period is 1s");
    return { periodMs, timeZone };
  }
  // The parser would fill up missing fields, and so read a slip as another timetable.
  const fields = cron.split(/\s+/).length;
  if (!cron.startsWith("@") && fields !== 5 && fields !== 6)
    throw new Error(`a cron expression needs five fields, or six with seconds, but this one has ${fields}`);
  findNextTick({ cron, timeZone }, Date.now());
  return { cron, timeZone };
}

/** Each schedule asks for the same ticks, and the parser takes milliseconds for one. */
const nextTicks = new Map<string, number>();
const formats = new Map<string, Intl.DateTimeFormat>();

/** Without a seed of its own, the parser would draw a random number of the simulation. */
const parseCron = (cron: string, tz: string, atMs: number) =>
  CronExpressionParser.parse(cron, { tz, currentDate: atMs, hashSeed: cron });

export function findNextTick(timetable: Timetable, afterMs: number): number {
  if ("periodMs" in timetable) return (Math.floor(afterMs / timetable.periodMs) + 1) * timetable.periodMs;
  const { cron, timeZone } = timetable;
  const find = () => parseCron(cron, timeZone, afterMs).next().getTime();
  return nextTicks.getOrInsertComputed(`${cron} ${timeZone} ${afterMs}`, find);
}

export function findPreviousTick(timetable: Timetable, beforeMs: number): number {
  if ("periodMs" in timetable) return (Math.ceil(beforeMs / timetable.periodMs) - 1) * timetable.periodMs;
  return parseCron(timetable.cron, timetable.timeZone, beforeMs).prev().getTime();
}

/** The times between the ticks that come next. */
export function listGapsMs(timetable: Timetable, afterMs: number, gaps = SAMPLED_TICKS): number[] {
  const ticks = [findNextTick(timetable, afterMs)];
  while (ticks.length <= gaps) ticks.push(findNextTick(timetable, ticks.at(-1)!));
  return ticks.slice(1).map((tickMs, index) => tickMs - ticks[index]!);
}

const earlyTimes = new Map<string, number>();

/** From how long before a tick an effect belongs to it. @param gapMs the time since the tick before it */
export function findEarlyMs({ timeZone }: Timetable, tickMs: number, gapMs: number): number {
  return earlyTimes.getOrInsertComputed(`${timeZone} ${tickMs} ${gapMs}`, () => {
    // Schedulers disagree on when 02:30 is in a night that has it twice or never. Any one time will do.
    const isAmbiguous =
      gapMs > 2 * HOUR_MS && findUtcOffsetMs(timeZone, tickMs - HOUR_MS) !== findUtcOffsetMs(timeZone, tickMs);
    return Math.min(MAX_EARLY_MS, gapMs / 4) + (isAmbiguous ? HOUR_MS : 0);
  });
}

/** By how much a test lets clocks differ. It is less than `findEarlyMs`, so that each effect stays with its tick. */
export const chooseSkewMs = (gapMs: number): number => Math.min(MAX_SKEW_MS, Math.floor(gapMs / 5));

/** The moments of the next year at which the zone changes its clocks. */
export function listClockChanges(timeZone: string, afterMs: number): { atMs: number; isForward: boolean }[] {
  const weeks = Array.from({ length: 52 }, (_, week) => afterMs + week * WEEK_MS);
  return weeks.flatMap((startMs) => {
    let [lowMs, highMs] = [startMs, startMs + WEEK_MS];
    const [before, after] = [findUtcOffsetMs(timeZone, lowMs), findUtcOffsetMs(timeZone, highMs)];
    if (before === after) return [];
    while (highMs - lowMs > 1) {
      const middleMs = Math.floor((lowMs + highMs) / 2);
      if (findUtcOffsetMs(timeZone, middleMs) === before) lowMs = middleMs;
      else highMs = middleMs;
    }
    return { atMs: highMs, isForward: after > before };
  });
}

/** `2026-03-29 03:30:00 GMT+2` */
export function formatTime({ timeZone }: Timetable, atMs: number): string {
  const date = { year: "numeric", month: "2-digit", day: "2-digit" } as const;
  const time = { hour: "2-digit", minute: "2-digit", second: "2-digit", hourCycle: "h23" } as const;
  const make = () => new Intl.DateTimeFormat("en", { timeZone, timeZoneName: "short", ...date, ...time });
  return formats
    .getOrInsertComputed(timeZone, make)
    .format(atMs)
    .replace(/^(\d+)\/(\d+)\/(\d+),/, "$3-$1-$2");
}
