// Limits how far a number or time may differ, if it also varies between control runs. This module does no I/O.
import { parseTimestampMs } from "../../races/judge/noise.ts";
import { JITTER_TOLERANCE_FACTOR } from "../../races/judge/times.ts";
import { type Change, listAdded, listRemoved } from "./fields.ts";

/** How one run changed a field, and when that was observed, by the servers' clock. */
export interface FieldSample {
  change: Change;
  timeMs: number;
}

/** Reads the numbers and times (in ms) among JSON values, in ascending order. Long numbers are stored as strings. */
function readQuantities(values: readonly string[]): { size: number; isTime: boolean }[] {
  const quantities = values.flatMap((json) => {
    const value: unknown = /^"-?[\d.]+"$/.test(json) ? Number(JSON.parse(json)) : JSON.parse(json);
    const timeMs = parseTimestampMs(value);
    if (timeMs !== undefined) return { size: timeMs, isTime: true };
    return Number.isFinite(value) ? { size: Number(value), isTime: false } : [];
  });
  return quantities.sort((a, b) => a.size - b.size);
}

/**
 * Tells whether a value went further than in the control runs (`repeated`) or less far (`missing`), by more than their
 * spread explains. A time may also have followed the clock. Returns undefined for noise, and for values without a size,
 * such as tokens.
 * @param slackMs how long before a snapshot the job may have read the clock
 */
export function classifyOutlier(
  seen: FieldSample,
  controls: readonly FieldSample[],
  slackMs: number,
): "missing" | "repeated" | undefined {
  const own = readQuantities(listAdded(seen.change));
  const others = controls.map(({ change }) => readQuantities(listAdded(change)));
  if (others.some(({ length }) => length !== own.length)) return undefined;
  for (const [index, { size, isTime }] of own.entries()) {
    const recorded = others.map((quantities) => quantities[index]!.size);
    const shifted = recorded.map((one, run) => (isTime ? one + seen.timeMs - controls[run]!.timeMs : one));
    const spread = Math.max(...shifted) - Math.min(...shifted);
    const tolerance = JITTER_TOLERANCE_FACTOR * spread + (isTime ? slackMs : 0);
    const isAbove = size > Math.max(...shifted) + tolerance;
    if (!isAbove && size >= Math.min(...recorded, ...shifted) - tolerance) continue;
    const initial = readQuantities(listRemoved(seen.change))[index]?.size ?? 0;
    const doesJobRaise = recorded[0]! > initial;
    return isAbove === doesJobRaise ? "repeated" : "missing";
  }
  return undefined;
}
