/** The date boundaries to test: an ordinary midnight, the end of a 31-day month before a shorter one, and New Year. */
const NEW_DAYS_MS = [Date.UTC(2026, 0, 15), Date.UTC(2026, 1, 1), Date.UTC(2027, 0, 1)];

/** A time within a run, and the `TZ` of the process that is active at that time. */
export interface ZonedRunTime {
  atMs?: number | undefined;
  timeZone?: string | undefined;
}

/** Lists start times (Unix ms) that put midnight at `atMs` into the run, for both UTC and the process's time zone. */
export function findStartsBeforeMidnight({ atMs, timeZone }: ZonedRunTime): number[] {
  if (atMs === undefined) return [];
  const midnightsMs = NEW_DAYS_MS.flatMap((dayMs) => [dayMs, dayMs - findUtcOffsetMs(timeZone, dayMs)]);
  return [...new Set(midnightsMs)].map((midnightMs) => midnightMs - atMs).filter((startMs) => startMs >= 0);
}

/** A time zone's UTC offset at the given time. An unknown zone counts as UTC, as it does in Node. */
export function findUtcOffsetMs(timeZone: string | undefined, atMs: number): number {
  if (timeZone === undefined) return 0;
  try {
    const text = new Intl.DateTimeFormat("en", { timeZone, timeZoneName: "longOffset" }).format(atMs);
    const [, sign = "+", hours = 0, minutes = 0] = /GMT([+-])(\d+):(\d+)/.exec(text) ?? [];
    return Number(`${sign}1`) * (60 * Number(hours) + Number(minutes)) * 60_000;
  } catch {
    return 0;
  }
}
