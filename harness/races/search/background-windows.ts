// Detecting whether a request does more work after its response takes a real wait. Most requests do not, so this module
// lets several share one wait.
import type { Profiler } from "./profiler.ts";

/**
 * How many requests are sent back to back before one shared wait for background work. A larger batch saves waiting now,
 * but lengthens each request's later checks.
 */
const ACTIONS_PER_BATCH = 12;
/** Added to a measured wait, because timers fire late on a busy machine. */
const LATE_TIMER_MARGIN_MS = 20;

/**
 * Runs actions back to back, and waits for background work only after the last. If none appears, later checks of each
 * action wait only as long as the batch took.
 */
export async function shortenBackgroundWaits(profilers: readonly Profiler[], isOver: () => boolean): Promise<void> {
  // Do not batch the actions of a service that polls for work: the database reset between two actions would delete
  // pending work before a poll finds it.
  const all = profilers
    .filter(({ outline, idle }) => outline.sharesStart && idle.kinds.length === 0)
    .flatMap((profiler) => profiler.outline.actions.map((action) => ({ profiler, action })));
  while (all.length > 1 && !isOver()) {
    const some = all.splice(0, ACTIONS_PER_BATCH);
    const startMs = performance.now();
    let backgroundWindowMs: number | undefined;
    for (const [index, { profiler, action }] of some.entries()) {
      const isLast = index === some.length - 1;
      const sinceMs = performance.now() - startMs;
      const trial = { scenario: profiler.outline.name, mode: "profiling" as const, actions: [action] };
      const hints = { timings: {}, idleKinds: [], backgroundWindowMs: isLast ? undefined : 0 };
      const { outcome, commands } = await profiler.runner.play({ trial, faults: [] }, hints);
      if (!outcome || outcome.answers[0]!.status === 0) return await profiler.runner.warm!.restart();
      const { answeredMs } = outcome.profiling!;
      if (isLast && commands.every(({ atMs = 0 }) => atMs <= answeredMs))
        backgroundWindowMs = sinceMs + answeredMs + LATE_TIMER_MARGIN_MS;
    }
    for (const { profiler, action } of some) profiler.shortWindowsMs.set(action, backgroundWindowMs);
  }
}
