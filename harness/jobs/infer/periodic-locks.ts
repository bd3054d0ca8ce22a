// Guesses which locks belong to periodic work. If nobody acquires such a lock after a fault, that work has not
// recovered.
import type { Guess, UserAssumptions } from "./guess.ts";
import type { LockHold } from "./locks.ts";

/** A lock belongs to a periodic task only if the same key was acquired at least this often in the fault-free run. */
const MIN_ACQUIRES_OF_PERIODIC_LOCK = 3;

const formatAssumeFlag = (key: string): string => `periodic-lock=${key}`;

/**
 * Finds the locks of periodic tasks, which are acquired repeatedly. Keys with a long number, such as `lock:1205`, are
 * skipped, as that key may never be used again.
 */
export function guessPeriodicLocks(holds: readonly LockHold[], stated: UserAssumptions): string[] {
  const isPeriodic = (key: string, grants: number) =>
    stated?.[formatAssumeFlag(key)] ?? (grants >= MIN_ACQUIRES_OF_PERIODIC_LOCK && !/\d\d/.test(key));
  return [...Map.groupBy(holds, ({ key }) => key)].flatMap(([key, { length }]) => (isPeriodic(key, length) ? key : []));
}

export const isDeclaredNotPeriodic = (key: string, stated: UserAssumptions): boolean =>
  stated?.[formatAssumeFlag(key)] === false;

export const makePeriodicLockAssumption = (key: string): Guess => ({
  name: formatAssumeFlag(key),
  isAssumed: true,
  evidence: `${key} was treated as a periodic task's lock, because it was acquired repeatedly in the run without faults.`,
});
