import type { ScheduleRunResult } from "../../search/observed.ts";
import type { EventBudget } from "../../search/strategy.ts";

/**
 * A process counts as stuck in a busy loop once it exceeds its event budget. The budget is this number plus ten times
 * the fault-free run's event count, which leaves room to work off a backlog.
 */
const MIN_EVENTS = 10_000;
/**
 * The minimum rate at which a process's event budget, which detects busy loops, refills. A loop on a 1 ms timer runs
 * 500 times a second, because simulated timers fire 1 ms late. So a loop that sleeps longer never counts as busy.
 */
const MIN_EVENTS_PER_SECOND = 500;

/**
 * Derives the per-process event budget, which detects busy loops, from the event count and duration of the fault-free
 * run.
 */
export function makeBudget({ events = 0, endMs }: ScheduleRunResult): EventBudget {
  const usualPerSecond = events / Math.max(1, endMs / 1_000);
  return {
    events: MIN_EVENTS + 10 * events,
    eventsPerSecond: Math.max(MIN_EVENTS_PER_SECOND, Math.ceil(2 * usualPerSecond)),
  };
}
