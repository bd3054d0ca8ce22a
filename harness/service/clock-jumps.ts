// How a run moves time forward to see whether a queue gives back a dead worker's job.

/**
 * The times after a crash at which new workers start. The last is more than a day, so that a timeout of 24 hours has
 * passed.
 */
export const JUMPS_MS: readonly number[] = [120_000, 1_200_000, 7_200_000, 90_000_000];
/**
 * A timer inside a worker ignores clock jumps. This real wait outlasts a sweeper that runs every two minutes, as
 * pg-boss's does.
 */
export const SWEEPER_WAIT_MS = 125_000;
/** A sweeper may only schedule a retry, so one more jump follows the wait for it. */
export const RETRY_JUMP_MS = 3_600_000;
/** Where clocks can jump, a longer `--recover-within` is not waited out in real time. */
export const MAX_REAL_WAIT_MS = 900_000;

/** A period in which workers run, in ms after the crash by the moved clock. They run at least until they are idle. */
export interface RecoveryPeriod {
  fromMs: number;
  untilMs: number;
}

/**
 * Plans the periods in order. Workers also run just before each TTL ends, because a job that returns while a lock or a
 * deduplication key still exists may behave differently from one that returns later.
 * @param leadMs how long new workers need to start and to finish a job
 */
export function planRecovery(jumpsMs: readonly number[], ttlsMs: readonly number[], leadMs: number): RecoveryPeriod[] {
  const expiries = ttlsMs
    .filter((ttlMs) => ttlMs > 0 && ttlMs < Math.max(...jumpsMs))
    .sort((a, b) => a - b)
    .filter((ttlMs, index, all) => index === 0 || ttlMs - all[index - 1]! > leadMs);
  return [
    ...jumpsMs.map((ms) => ({ fromMs: ms, untilMs: ms })),
    ...expiries.map((ttlMs) => ({ fromMs: ttlMs - leadMs, untilMs: ttlMs })),
  ].sort((a, b) => a.untilMs - b.untilMs);
}
