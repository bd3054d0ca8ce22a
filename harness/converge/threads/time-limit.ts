// Limits how far the test of a `defineReplicas` application may overrun `--time`. Some overrun is unavoidable, because
// one schedule, or one attempt to shrink it, can take seconds.
import { formatDurationMs } from "../../core/config/units.ts";
import { type Warning, warning } from "../../verdict/warnings.ts";
import type { PlanWithDefaults } from "../plan.ts";

const GRACE_SHARE = 1 / 4;
const MIN_GRACE_MS = 1_000;
/**
 * A warning with a breakdown of the time is printed if a run exceeds `--time` by both this factor and this duration.
 */
const ANNOUNCED_OVERRUN = { factor: 1.5, ms: 2_000 };

/**
 * Returns how long running schedules may continue past `--time`. Shrinking gets the same grace period. Undefined
 * without `--time`.
 */
export const graceMsOf = ({ timeMs, waitsForProcessor }: PlanWithDefaults): number | undefined =>
  timeMs === undefined || waitsForProcessor ? undefined : Math.max(MIN_GRACE_MS, GRACE_SHARE * timeMs);

export interface PhaseTimes {
  loadMs: number;
  searchMs: number;
  afterMs: number;
}

export function warnOfOverrun(plan: PlanWithDefaults, { loadMs, searchMs, afterMs }: PhaseTimes): Warning[] {
  const { timeMs = 0 } = plan;
  const totalMs = loadMs + searchMs + afterMs;
  const toleratedMs = Math.max(ANNOUNCED_OVERRUN.factor * timeMs, timeMs + ANNOUNCED_OVERRUN.ms);
  if (graceMsOf(plan) === undefined || totalMs < toleratedMs) return [];
  const [limit, total, load, search, after] = [timeMs, totalMs, loadMs, searchMs, afterMs].map((ms) =>
    formatDurationMs(Math.round(ms)),
  );
  return [
    warning(
      "converge: over its time",
      `--time is ${limit}, but the run took ${total}: ${load} to load the application, ${search} to search, and ${after} to shrink and confirm the result.`,
    ),
  ];
}
