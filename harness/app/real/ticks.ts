// `--due` in a real run, which must wait for each tick.
import { impossible } from "../../core/errors.ts";
import { duration } from "../../core/words.ts";
import { type AppPlan, findTimetable } from "../plan.ts";
import { findNextTick, listGapsMs } from "../program/timetable.ts";
import { msToNs } from "../trial/testbed.ts";

const LONGEST_GAP_MS = 10_000;

/** @throws UsageError */
export function refuseLongGaps(plan: AppPlan): void {
  const timetable = findTimetable(plan);
  if (!timetable) return;
  const nowMs = Date.now();
  const gapMs = Math.max(findNextTick(timetable, nowMs) - nowMs, ...listGapsMs(timetable, nowMs));
  if (gapMs > LONGEST_GAP_MS)
    throw impossible(
      `--due: a real run would wait ${duration(msToNs(gapMs))} for a tick. Add --virtual, or let the job run every ${duration(msToNs(LONGEST_GAP_MS))} or more often in the test.`,
    );
}

/** How long to wait with the start of the workers. A period begins with them, so that `setInterval` and cron both follow it. */
export function findStartDelayMs(plan: AppPlan): number {
  const timetable = findTimetable(plan);
  return timetable && "periodMs" in timetable ? findNextTick(timetable, Date.now()) - Date.now() : 0;
}
