// Guesses which locks belong to periodic work. If nobody acquires such a lock after a fault, that work has not recovered.
import { groupBy } from "../../core/collections.ts";
import type { Guess, UserAssumptions } from "./guess.ts";
import type { SeenHold } from "./locks.ts";

/** A lock counts as periodic only after this many grants in the baseline. */
const MIN_GRANTS = 3;

const nameGuess = (key: string): string => `periodic-lock=${key}`;

/** The locks that the baseline acquired repeatedly. A key with a longer number in it may belong to one minute, or to one job. */
export function guessPeriodicLocks(holds: readonly SeenHold[], stated: UserAssumptions): string[] {
  const isPeriodic = (key: string, grants: number) =>
    stated?.[nameGuess(key)] ?? (grants >= MIN_GRANTS && !/\d\d/.test(key));
  return [...groupBy(holds, ({ key }) => key)].flatMap(([key, { length }]) => (isPeriodic(key, length) ? key : []));
}

export const isDeniedPeriodic = (key: string, stated: UserAssumptions): boolean => stated?.[nameGuess(key)] === false;

export const describePeriodicGuess = (key: string): Guess => ({
  name: nameGuess(key),
  isAssumed: true,
  evidence: `${key} was treated as the lock of periodic work, because it was acquired repeatedly without faults.`,
});
