import { plural } from "../../reports/format.ts";
import type { SearchProgress } from "../search/pool.ts";
import type { ProgressState } from "./terminal.ts";

/**
 * A budget of time counts the processor time of all cores. So it is shown as a share, beside the time of the clock.
 * A search that needs more than its budget shows no share.
 */
export function searchLine(
  { phase, schedules, cpuMs, budget, left }: SearchProgress,
  elapsedMs: number,
): ProgressState {
  if (left) return { phase, done: `${plural(schedules, "schedule")}, ${left} left`, elapsedMs };
  const share = "timeMs" in budget ? cpuMs / budget.timeMs : schedules / budget.schedules;
  const percent = phase === "searching" && share < 1 ? `, ${Math.floor(100 * share)}%` : "";
  return { phase, done: plural(schedules, "schedule") + percent, elapsedMs };
}
