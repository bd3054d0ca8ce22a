// Schedules for race conditions that need no fault: a lock call interleaves with a call of another worker, or of
// another job in its process.
import { type Fault, type FaultTargetCommand, nthCommand } from "./faults.ts";
import { type FirstLockHolder, MAX_GAP_WITHIN_CALL_MS, numberCommandOccurrences } from "./faults-at-commands.ts";
import { jobAt, MAX_WORKERS, ROUND_MS, type Schedule, sortJobsByArrival } from "./schedule.ts";

const HOLD_MS = 20;
/**
 * The step by which an acquire is shifted against a release. It is shorter than a round trip, so that the release falls
 * between every two commands of the acquire.
 */
const STEP_MS = 0.1;
const STEPS = 20;
/**
 * How many seeds to try for simultaneous acquires. A seed determines packet delays and the lock's own random choices.
 */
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
 * Holds each reply of a job, while another job of the same process requests the same lock or another one. This exposes
 * state that the jobs share, such as a token or a renewal timer.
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
      meanwhile: "another of its jobs ran",
    };
    for (const key of [first.key, "k2"]) {
      // The later jobs show whether the second job still excludes others, and whether either job left its key behind.
      const later = [...new Set([first.key, key])].map((one) => jobAt(replyMs + first.forMs + 100, HOLD_MS, one));
      const jobs = [first, jobAt(atMs + OVERTAKE_MS, first.forMs, key), jobAt(replyMs + 100, HOLD_MS, key), ...later];
      yield { ...usual, workers: 1, concurrency: 3, jobs: sortJobsByArrival(jobs), faults: [hold] };
    }
  }
}

/** The time between two events of a hand-over. It is long enough to keep their order on real processes. */
const HAND_OVER_STEP_MS = 50;
/** A lock that retries without a pause sends many commands, but they repeat. */
const MAX_RIVAL_STEPS = 4;
/**
 * A redelivered job would wake a waiter that missed the release, so redelivery waits for longer than an acquire may
 * take.
 */
const LATE_REDELIVERY_MS = 10_000;

/**
 * Holds each reply to a worker that finds the lock taken, while the holder releases it. This exposes a missed
 * notification. A second schedule also holds the next reply while a third worker acquires, which exposes a decision
 * that rests on the lock being free.
 */
export function* handOverSchedules({ rival }: FirstLockHolder, usual: Schedule): Generator<Schedule> {
  if (!rival) return;
  const hold = (command: FaultTargetCommand, forMs: number, meanwhile: string): Fault => ({
    name: "pause-between",
    worker: rival.worker,
    command,
    forMs,
    meanwhile,
  });
  // The rival asks at step 1, and the holder releases at step 2. The rival continues at step 3, and the third worker
  // asks at step 4.
  const jobs = [jobAt(0, 2 * HAND_OVER_STEP_MS), jobAt(HAND_OVER_STEP_MS, HOLD_MS)];
  const continuesMs = 3 * HAND_OVER_STEP_MS;
  const third = jobAt(4 * HAND_OVER_STEP_MS, 4 * HAND_OVER_STEP_MS);
  const lateRedelivery = { visibilityMs: LATE_REDELIVERY_MS, roundMs: LATE_REDELIVERY_MS + ROUND_MS };
  for (const { command, nth, next } of numberCommandOccurrences(rival).slice(0, MAX_RIVAL_STEPS)) {
    const release = hold(nthCommand(nth, command), continuesMs, "the holder released the lock");
    yield { ...usual, ...lateRedelivery, jobs, faults: [release] };
    if (next === undefined) return;
    const acquire = hold(nthCommand(1, next, continuesMs), 2 * HAND_OVER_STEP_MS, "another worker asked for the lock");
    yield { ...usual, jobs: [...jobs, third], faults: [release, acquire] };
  }
}
