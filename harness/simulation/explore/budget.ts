import type { ScheduleRunResult } from "../../search/observed.ts";
import type { EventBudget } from "../../search/strategy.ts";

/**
 * The base of a process's event budget, which detects busy loops. Ten times the fault-free run's event count is added, so that a
 * process can work off a backlog.
 */
const MIN_EVENTS = 10_000;
/** The minimum refill rate of the event budget: the rate at which a 1 ms timer fires. A loop that sleeps longer never counts as busy. */
const MIN_EVENTS_PER_SECOND = 500;

/** Derives the per-process event budget, which detects busy loops, from the event count and duration of the fault-free run. */
export function makeBudget({ events = 0, endMs }: ScheduleRunResult): EventBudget {
  const usualPerSecond = events / Math.max(1, endMs / 1_000);
  return {
    events: MIN_EVENTS + 10 * events,
    eventsPerSecond: Math.max(MIN_EVENTS_PER_SECOND, Math.ceil(2 * usualPerSecond)),
  };
}
