// On warm processes, each action is watched for late work, which takes real time. Most actions have none, and can share one watch.
import type { Profiler } from "./profiler.ts";

/** More actions share a watch better, but make each one's own watch longer. */
const ACTIONS_PER_BATCH = 12;
/** Timers are late on a busy machine. */
const MARGIN_MS = 20;

/**
 * Runs some actions one after the other, and watches only after the last. If nothing comes then, any late work of theirs has come while they ran.
 * So each of them needs a watch of only that length, which its study is told.
 */
export async function shortenBackgroundWindows(profilers: readonly Profiler[], isOver: () => boolean): Promise<void> {
  // A reset would take the work of a poll away before the poll comes.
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
        backgroundWindowMs = sinceMs + answeredMs + MARGIN_MS;
    }
    for (const { profiler, action } of some) profiler.shortWindowsMs.set(action, backgroundWindowMs);
  }
}
