// Schedules for race conditions that need no fault: a lock call interleaves with a call of another worker, or of another job in its process.
import { type Fault, nthCommand } from "./faults.ts";
import { type FirstLockHolder, MAX_GAP_WITHIN_CALL_MS, numberCommandOccurrences } from "./faults-at-commands.ts";
import { jobAt, MAX_WORKERS, type Schedule, sortJobsByArrival } from "./schedule.ts";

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

/** How long after the first job's command the second job arrives, and how much later the held reply follows. */
const OVERTAKE_MS = 20;

/**
 * Holds each reply of a job, while another job of the same process requests the same lock or another one. This exposes state that the
 * jobs share, such as a token or a renewal timer.
 */
export function* sameProcessSchedules(holder: FirstLockHolder, usual: Schedule): Generator<Schedule> {
  const first = usual.jobs[0]!;
  for (const { command, nth, atMs } of numberCommandOccurrences(holder)) {
    const fromMs = Math.max(0, atMs - MAX_GAP_WITHIN_CALL_MS);
    const missed = holder.commands.filter(({ name, atMs: sentMs }) => name === command && sentMs < fromMs).length;
    const replyMs = atMs + 2 * OVERTAKE_MS;
    const hold: Fault = {
      name: "pause-between",
      worker: 1,
      command: nthCommand(nth - missed, command, fromMs),
      forMs: replyMs - fromMs,
    };
    for (const key of [first.key, "k2"]) {
      // The later jobs show whether the second job still excludes others, and whether either job left its key behind.
      const later = [...new Set([first.key, key])].map((one) => jobAt(replyMs + first.forMs + 100, HOLD_MS, one));
      const jobs = [first, jobAt(atMs + OVERTAKE_MS, first.forMs, key), jobAt(replyMs + 100, HOLD_MS, key), ...later];
      yield { ...usual, workers: 1, concurrency: 3, jobs: sortJobsByArrival(jobs), faults: [hold] };
    }
  }
}
