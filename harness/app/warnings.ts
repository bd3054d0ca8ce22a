import type { ArmRound } from "../contracts/check.ts";
import { who } from "./evidence.ts";
import type { SeenLock } from "./locks.ts";
import type { Usage } from "./machine.ts";
import type { ReadTrial } from "./read-record.ts";

/** What did no harm in this run, and may in production. */
export function findWarnings(
  armRounds: readonly ArmRound[],
  trials: readonly ReadTrial[],
  locks: readonly SeenLock[],
): string[] {
  const events = armRounds.flatMap((round) => round.events.filter(({ op }) => op === "round" || op === "worker"));
  const unguarded = locks.filter((lock) => lock.ofJobs && lock.unguarded).map(({ name }) => name);
  return [
    ...findLeaks(trials),
    ...new Set(events.flatMap(({ outcome, detail }) => (outcome === "warning" ? `${detail?.text}` : []))),
    events.some(({ detail }) => detail?.ignoredSigterm === true) &&
      "The program, or a process that it started, did not end within 10 s after SIGTERM, and was killed. In a deployment, this interrupts its jobs too.",
    unguarded.length > 0 &&
      `The program deletes the lock ${unguarded.join(", ")} without looking whose it is. If the lock has run out, this deletes the lock of another worker. Compare the token and delete the key in one script.`,
  ].filter((warning) => warning !== false);
}

/** A pool or a heap grows by itself. So a figure must double, and grow by this much. */
const LEAKS = [
  { of: "connections", least: 10, unit: "connections to Redis", advice: "Close a client before you replace it." },
  { of: "memoryMb", least: 100, unit: "MB of memory", advice: "Look for commands or clients that pile up." },
] as const;

/** The greatest growth of each kind that stayed after a probe. */
function findLeaks(trials: readonly ReadTrial[]): string[] {
  const pairs = trials.flatMap((trial) => {
    const { before = [], after = [] } = (trial.events.marks("usage")[0]?.detail ?? {}) as Record<string, Usage[]>;
    return before.flatMap((one, index) => {
      const later = after[index];
      return later?.incarnation === one.incarnation ? { trial, worker: index + 1, one, later } : [];
    });
  });
  return LEAKS.flatMap(({ of, least, unit, advice }) =>
    pairs
      .filter(({ one, later }) => one[of] > 0 && later[of] >= Math.max(2 * one[of], one[of] + least))
      .sort((a, b) => b.later[of] - a.later[of])
      .slice(0, 1)
      .map(
        ({ trial, worker, one, later }) =>
          `A leak: with ${trial.fault}, ${who(trial.events.named(worker))} went from ${one[of]} to ${later[of]} ${unit}, and kept them after the probe. ${advice}`,
      ),
  );
}
