// How long a replica stays offline: the lengths that schedules draw, and the shorter ones that the shrinker tries.
import { formatCountWithNoun } from "../../core/words.ts";

const MINUTE_MS = 60_000;
export const HOUR_MS = 60 * MINUTE_MS;
export const DAY_MS = 24 * HOUR_MS;

/**
 * The shortest offline period. Ordinary waits are this long too, so a failure that shrinks to it does not depend on
 * being offline for long.
 */
export const SHORTEST_ABSENCE_MS = MINUTE_MS;

/**
 * The offline durations to draw from. The longest is weighted most, because it exceeds the most data retention periods.
 * The others fall between typical periods.
 */
export const ABSENCE_CHOICES_MS: readonly number[] = [
  3 * HOUR_MS,
  ...[2, 10, 45, 120, 500, 1_830, 1_830, 1_830, 1_830].map((days) => days * DAY_MS),
];

function chooseUnit(ms: number): { name: string; unitMs: number } {
  if (ms > 3 * DAY_MS) return { name: "day", unitMs: DAY_MS };
  return ms > 3 * HOUR_MS ? { name: "hour", unitMs: HOUR_MS } : { name: "minute", unitMs: MINUTE_MS };
}

const roundAbsenceDown = (ms: number): number => ms - (ms % chooseUnit(ms).unitMs);

export function formatAbsence(ms: number): string {
  const { name, unitMs } = chooseUnit(ms);
  return formatCountWithNoun(Math.round(ms / unitMs), name);
}

/**
 * Lists shorter offline durations for the shrinker to try, shortest first. Repeating this finds the shortest failing
 * duration to within a day, hour or minute.
 */
export function listShorterAbsences(ms: number): number[] {
  const lengthsMs = [SHORTEST_ABSENCE_MS, ms / 16, ms / 2, ms * 0.85, ms * 0.97, ms - 1].map(roundAbsenceDown);
  return lengthsMs.filter((lengthMs) => lengthMs >= SHORTEST_ABSENCE_MS && lengthMs < ms);
}
