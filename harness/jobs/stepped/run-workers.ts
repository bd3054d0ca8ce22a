// Lets the workers run freely, and watches the data until they have nothing left to do.
import { keyPattern } from "../../redis/commands.ts";
import { watchLongLoops } from "../../service/host/long-loops.ts";
import { isOfStalledCheck } from "../../service/queues/bull-keys.ts";
import type { CrashTestbed } from "./crash-testbed.ts";
import { hasFailedAttempt, hasWaitingJob, isCompleted, usesKnownQueue } from "./job-state.ts";
import type { JobRecording } from "./record.ts";
import { createCounter, listChangedData, type Snapshot } from "./snapshot.ts";
import { hasOwnData } from "./stored-job.ts";

/** Polling slows down while the workers are idle, because each poll copies all data. */
const POLL_INTERVAL_MS = { min: 40, max: 1_000 };
/** How long idle workers get to take a job that is ready. */
export const DEQUEUE_TIMEOUT_MS = 15_000;

/**
 * A job that its queue shows as running may sleep longer than it did in the control runs, for example for a random
 * time.
 */
const RUNNING_JOB_IDLE_FACTOR = 3;

/** How long a known queue's worker may take to poll for a waiting job. pg-boss and graphile-worker poll every 2 s. */
const POLL_ALLOWANCE_MS = 2_500;

/** A recorded job, with its timing in a run without a crash. */
export interface TimedJob {
  testbed: CrashTestbed;
  recording: JobRecording;
  /** Workers that have been idle for this long have nothing left to do. */
  idleLimitMs: number;
  /**
   * The same while a known queue has no job that is running or waiting, so that neither the job's sleeps nor a slow
   * start count. For other queues, it equals `idleLimitMs`.
   */
  restLimitMs: number;
  /** How long new workers take to start and to do a job that is ready. */
  jobMs: number;
  /**
   * True once the full waits have confirmed a loss. The run has then failed, so further situations get only the short
   * waits.
   */
  hasConfirmedLoss?: boolean;
  /**
   * The most calls that the job has in flight together. Measured only if a crash repeats an earlier call than the last.
   */
  concurrentCalls?: number;
  /**
   * True once a worker that had done the job before has not passed a situation. Its memory may be why, so no further
   * worker is reused.
   */
  needsNewWorkers?: boolean;
}

/** Lets the workers run until `isDone`, or until they are idle and `mustWait` is false. */
export async function runWorkers(
  job: Omit<TimedJob, "jobMs">,
  until: {
    /** Replaces the job's own idle limits, until a known queue has completed the job. */
    idleLimitMs?: number;
    /** Multiplies the job's own idle limits. */
    patience?: number;
    isDone?(now: Snapshot): boolean;
    mustWait?(now: Snapshot): boolean;
    /** If given, a failed job's backoff may be skipped. Receives the time that was. */
    onSkip?: ((ms: number) => void) | undefined;
  } = {},
): Promise<{ snapshot: Snapshot; elapsedMs: number; longestIdleMs: number; longestRestMs: number }> {
  const { testbed, recording } = job;
  const { patience = 1, isDone, mustWait, onSkip } = until;
  const { waits } = testbed.deployment;
  const isKnown = usesKnownQueue(recording);
  /** The idle limit while a known queue shows that more is to come. */
  function findBusyLimitMs(now: Snapshot): number | undefined {
    if (!isKnown) return undefined;
    const isStarting = testbed.isStarting(now);
    if (testbed.isRunningJob(now)) return RUNNING_JOB_IDLE_FACTOR * job.idleLimitMs;
    if (hasWaitingJob(recording, now)) return job.idleLimitMs + POLL_ALLOWANCE_MS;
    return isStarting ? job.idleLimitMs : undefined;
  }
  /**
   * The first run has shown how long a completed job can still be busy. After a provider's fault that failed no
   * attempt, it may retry on its own.
   */
  function findRestLimitMs(now: Snapshot): number {
    const isAsRecorded = isCompleted(recording, now) && (!testbed.onCall || hasFailedAttempt(recording, now));
    // A task that new workers run at their start could still act on the job's own data.
    const isOver = isAsRecorded && !hasOwnData(recording, now);
    const knownMs = patience === 1 && isOver ? testbed.job?.idleMs : undefined;
    return Math.min(job.restLimitMs, knownMs ?? job.restLimitMs);
  }
  const findIdleLimitMs = (now: Snapshot) =>
    (isCompleted(recording, now) ? undefined : until.idleLimitMs) ??
    patience * (findBusyLimitMs(now) ?? findRestLimitMs(now));
  const startMs = performance.now();
  const measureIdleMs = testbed.createIdleMeter();
  const countChange = createCounter();
  const awaitLongLoops = watchLongLoops(testbed.deployment, recording.longLoops);
  let [idleMs, longestIdleMs, longestRestMs] = [0, 0, 0];
  let snapshot = await testbed.takeSnapshot();
  while (!isDone?.(snapshot) && (idleMs < findIdleLimitMs(snapshot) || mustWait?.(snapshot))) {
    if (hasWaitingJob(recording, snapshot)) waits.offerReadyJobs(snapshot);
    // The worker must have reacted to the end of its last job, or the snapshot could lack what it stores then.
    const skippedMs = idleMs > 0 ? await waits.skipDelay(snapshot, onSkip !== undefined) : 0;
    if (skippedMs > 0) onSkip?.(skippedMs);
    idleMs += await measureIdleMs(Math.min(Math.max(POLL_INTERVAL_MS.min, idleMs / 10), POLL_INTERVAL_MS.max));
    const hasLooped = await awaitLongLoops();
    if (hasLooped) await measureIdleMs(0);
    const [before, wasResting] = [snapshot, findBusyLimitMs(snapshot) === undefined];
    snapshot = await testbed.takeSnapshot();
    const changes = [
      ...listChangedData(before, snapshot).filter((place) => !isOfStalledCheck(place)),
      ...(snapshot.effects.length > before.effects.length ? ["effect"] : []),
    ];
    // Ignore keys and tables that change more often than the job has steps. They hold heartbeats, which are not
    // progress.
    const progress = changes.filter((place) => countChange(keyPattern(place)) <= recording.states.length);
    if (progress.length === 0 && !hasLooped) continue;
    if (wasResting) longestRestMs = Math.max(longestRestMs, idleMs);
    [longestIdleMs, idleMs] = [Math.max(longestIdleMs, idleMs), 0];
  }
  testbed.isAtRest = idleMs >= findRestLimitMs(snapshot) && isCompleted(recording, snapshot);
  return { snapshot, longestIdleMs, longestRestMs, elapsedMs: performance.now() - startMs };
}
