import { plural } from "../../reports/format.ts";
import type { SearchProgress } from "../search/pool.ts";
import type { ProgressState } from "./terminal.ts";

/**
 * Builds a search's progress line. A time budget is CPU time across all cores, so it is shown as a percentage beside
 * the elapsed time. The percentage is omitted once the budget is exceeded.
 */
export function toSearchProgressState(
  { phase, schedules, cpuMs, budget, left }: SearchProgress,
  elapsedMs: number,
): ProgressState {
  if (left) return { phase, done: `${plural(schedules, "schedule")}, ${left} left`, elapsedMs };
  const share =
    "timeMs" in budget
      ? Math.min(cpuMs / budget.timeMs, budget.minSchedules ? schedules / budget.minSchedules : 1)
      : schedules / budget.schedules;
  const percent = phase === "searching" && share < 1 ? `, ${Math.floor(100 * share)}%` : "";
  return { phase, done: plural(schedules, "schedule") + percent, elapsedMs };
}
