import { availableParallelism, loadavg } from "node:os";

/** The time of a run, real or virtual. */
export interface Clock {
  nowMs(): number;
  /** Rejects if the run is interrupted. */
  sleep(ms: number): Promise<void>;
  /** The time until the next poll of a condition that has been false for `waitedMs`. */
  pollAfterMs(waitedMs: number): number;
  /** For how long the machine has given the run no time so far. */
  stalledMs(): number;
  /** The factor for time limits on a busy machine, from 1 to 2. */
  slowdown(): number;
}

/** The factor for time limits on a busy machine, from 1 to 2. */
export const measureSlowdown = (): number => Math.min(2, Math.max(1, (loadavg()[0] ?? 0) / availableParallelism()));

/** Waits until the condition holds. Resolves with false if the time is over first. */
export async function waitUntil(
  clock: Pick<Clock, "nowMs" | "sleep" | "pollAfterMs">,
  holds: () => unknown,
  limitMs = Number.POSITIVE_INFINITY,
): Promise<boolean> {
  const startMs = clock.nowMs();
  while (!(await holds())) {
    const waitedMs = clock.nowMs() - startMs;
    if (waitedMs >= limitMs) return false;
    await clock.sleep(Math.ceil(Math.min(clock.pollAfterMs(waitedMs), limitMs - waitedMs)));
  }
  return true;
}
