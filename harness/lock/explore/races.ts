// An acquire of several commands can interleave with another worker's acquire or release, without any fault.
import type { FirstLockHolder } from "./faults-at-commands.ts";
import { jobAt, MAX_WORKERS, type Schedule } from "./schedule.ts";

const HOLD_MS = 20;
/**
 * The step by which an acquire is shifted against a release. It is shorter than a round trip, so that the release falls between
 * every two commands of the acquire.
 */
const STEP_MS = 0.1;
const STEPS = 20;
/** How many seeds to try for simultaneous acquires. A seed determines packet delays and the lock's own random choices. */
const SEEDS = 12;

/** Short schedules in which workers ask for the lock at the same moment, or just as it is released. */
export function* raceSchedules({ acquiresInSteps }: FirstLockHolder, usual: Schedule): Generator<Schedule> {
  if (!acquiresInSteps) return;
  for (let step = 0; step < STEPS; step++)
    yield { ...usual, workers: 2, jobs: [jobAt(0, HOLD_MS), jobAt(HOLD_MS + step * STEP_MS, HOLD_MS)] };
  const jobs = Array.from({ length: MAX_WORKERS }, () => jobAt(0, 100));
  for (let seed = 1; seed <= SEEDS; seed++) yield { ...usual, jobs, seed };
}
