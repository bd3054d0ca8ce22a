// On warm processes, each action is watched for late work, which takes real time. Most actions have none, and can share one watch.
import type { Study } from "./study.ts";

/** More actions share a watch better, but make each one's own watch longer. */
const ACTIONS_OF_A_WATCH = 12;
/** Timers are late on a busy machine. */
const MARGIN_MS = 20;

/**
 * Runs some actions one after the other, and watches only after the last. If nothing comes then, any late work of theirs has come while they ran.
 * So each of them needs a watch of only that length, which its study is told.
 */
export async function shortenWatches(studies: readonly Study[], isOver: () => boolean): Promise<void> {
  // A reset would take the work of a poll away before the poll comes.
  const all = studies
    .filter(({ outline, idle }) => outline.sharesStart && idle.kinds.length === 0)
    .flatMap((study) => study.outline.actions.map((action) => ({ study, action })));
  while (all.length > 1 && !isOver()) {
    const some = all.splice(0, ACTIONS_OF_A_WATCH);
    const startMs = performance.now();
    let watchMs: number | undefined;
    for (const [index, { study, action }] of some.entries()) {
      const isLast = index === some.length - 1;
      const sinceMs = performance.now() - startMs;
      const trial = { scenario: study.outline.name, mode: "watched" as const, actions: [action] };
      const hints = { paces: {}, idleKinds: [], watchMs: isLast ? undefined : 0 };
      const { outcome, commands } = await study.runner.play({ trial, faults: [] }, hints);
      if (!outcome || outcome.answers[0]!.status === 0) return await study.runner.warm!.renew();
      const { answeredMs } = outcome.watched!;
      if (isLast && commands.every(({ atMs = 0 }) => atMs <= answeredMs)) watchMs = sinceMs + answeredMs + MARGIN_MS;
    }
    for (const { study, action } of some) study.shortWatches.set(action, watchMs);
  }
}
