import type { ScheduleRunResult } from "../../search/observed.ts";
import type { EventBudget } from "../../search/strategy.ts";

/** A process may have this many events at once, beside ten times all those of the run without faults. So it can work off any backlog. */
const LEAST_EVENTS = 10_000;
/** A timer of 1 ms fires this often. Whatever pauses longer is no busy loop, however long it goes on. */
const LEAST_EVENTS_PER_SECOND = 500;

/** The budget of every schedule, from the run without faults. */
export function makeBudget({ events = 0, endMs }: ScheduleRunResult): EventBudget {
  const usualPerSecond = events / Math.max(1, endMs / 1_000);
  return {
    events: LEAST_EVENTS + 10 * events,
    eventsPerSecond: Math.max(LEAST_EVENTS_PER_SECOND, Math.ceil(2 * usualPerSecond)),
  };
}
