// Chooses the workers on which a situation is staged. Those that are already running save a start, which takes many
// programs seconds.
import type { TimedJob } from "./run-workers.ts";

/** One run of the job in a situation. */
export interface Staging {
  job: TimedJob;
  /** Whether the workers have done the job before, and may remember it. */
  isReused: boolean;
}

interface StagingOptions<Outcome> {
  /**
   * Whether a reused worker's memory cannot have caused this outcome. A worker that remembers the job skips or changes
   * an effect.
   */
  isConclusive(outcome: Outcome): boolean;
  /** Whether the workers' commands are paused at first. */
  isPaused?: boolean;
  /** The earliest time on the clock of new workers. By default, the time at which the job was added. */
  timeMs?: number;
}

/**
 * Restores the waiting job, and stages a situation on the running workers. If that is inconclusive, it is staged again
 * on new workers.
 */
export async function stageOnWorkers<Outcome>(
  job: TimedJob,
  stage: (staging: Staging) => Promise<Outcome>,
  { isConclusive, isPaused = false, timeMs }: StagingOptions<Outcome>,
): Promise<Outcome> {
  const { testbed, recording } = job;
  const { queued } = recording;
  // A line that such a worker prints could not be taken back.
  if (testbed.isAtRest && !job.needsNewWorkers && !testbed.deployment.options.plan.never?.length) {
    await testbed.reuseWorkers(queued, isPaused);
    const outcome = await stage({ job, isReused: true });
    if (isConclusive(outcome)) return outcome;
    job.needsNewWorkers = true;
  }
  await testbed.restartAt(timeMs ?? queued.timeMs, { snapshot: queued, isPaused });
  return await stage({ job, isReused: false });
}
