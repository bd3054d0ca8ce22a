// `--due` in a real run, which must wait for each tick.
import { type AppPlan, findTimetable } from "../../program/plan.ts";
import { findNextTick, listGapsMs } from "../../program/timetable.ts";

export const LONGEST_GAP_MS = 10_000;

/** The longest wait for a tick, in milliseconds. Undefined: a real run can wait for each tick. */
export function findLongGap(plan: AppPlan): number | undefined {
  const timetable = findTimetable(plan);
  if (!timetable) return undefined;
  const nowMs = Date.now();
  const gapMs = Math.max(findNextTick(timetable, nowMs) - nowMs, ...listGapsMs(timetable, nowMs));
  return gapMs > LONGEST_GAP_MS ? gapMs : undefined;
}

/** How long to wait with the start of the workers. A period begins with them, so that `setInterval` and cron both follow it. */
export function findStartDelayMs(plan: AppPlan): number {
  const timetable = findTimetable(plan);
  return timetable && "periodMs" in timetable ? findNextTick(timetable, Date.now()) - Date.now() : 0;
}
