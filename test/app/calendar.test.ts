import { expect, test } from "vitest";
import { countConsecutiveCronRuns, listCronRunsAtSameClockTime } from "../../harness/jobs/virtual/calendar.ts";
import { findNextTick, parseTimetable } from "../../harness/service/timetable.ts";

test.each([
  ["1s", 60, [1, 12, 24, 168, 744]],
  ["10m", 6, [1, 12, 24, 168, 744]],
  ["7m", 9, [7, 84, 168, 744]],
  ["@hourly", 28, [1, 12, 24, 168, 744]],
  ["0 9 * * 1-5", 5, [24, 168, 768]],
  ["@weekly", 1, [168, 840]],
])(
  "a cron job with the schedule %s is tested at %i consecutive due times, and again at the same clock time after %j hours",
  (due, ticks, hours) => {
    const timetable = parseTimetable(due, "UTC");
    const firstMs = findNextTick(timetable, Date.UTC(2026, 0, 1));
    expect(countConsecutiveCronRuns(timetable, firstMs)).toBe(ticks);
    expect(
      listCronRunsAtSameClockTime(timetable, firstMs).map((atMs) => Math.floor((atMs - firstMs) / 3_600_000)),
    ).toEqual(hours);
  },
);
