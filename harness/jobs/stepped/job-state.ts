// Tells the state of the recorded job in a known queue. With any other queue, these functions find nothing. This module
// does no I/O.
import type { CrashStep } from "../../results/app-schema.ts";
import { identifyJob, type KnownJob } from "../../service/queues/known-job.ts";
import {
  isBrieflyDelayed,
  isLongDelayed,
  isOpen,
  isRetryDue,
  listKnownJobs,
  nameDelayedJob,
} from "../../service/queues/known-jobs.ts";
import { quotable } from "../../service/shell.ts";
import type { Snapshot } from "./snapshot.ts";

interface Recording {
  queued: Snapshot;
  finished: Snapshot;
  states: readonly { snapshot: Snapshot }[];
}

export const usesKnownQueue = ({ states }: Recording): boolean =>
  states.some(({ snapshot }) => listKnownJobs(snapshot).length > 0);

/**
 * The follow-up jobs that outlast the recorded job: those with a long delay, and those for workers outside this run.
 */
const listLeftJobs = ({ finished }: Pick<Recording, "finished">): KnownJob[] => listKnownJobs(finished).filter(isOpen);

/**
 * Whether the recorded job adds a follow-up job after a crash point and before any further call, and the workers that
 * recovered from that crash added none.
 */
export function omitsFollowUp({ states }: Recording, crash: Snapshot, recovered: readonly Snapshot[]): boolean {
  const crashAt = states.findIndex(({ snapshot }) => snapshot === crash);
  if (crashAt < 0) return false;
  const snapshots = states.map(({ snapshot }) => snapshot);
  const earlier = new Set(snapshots.slice(0, crashAt + 1).flatMap((one) => listKnownJobs(one).map(identifyJob)));
  const hasNewJob = (one: Snapshot) => listKnownJobs(one).some((job) => !earlier.has(identifyJob(job)));
  const countCalls = ({ effects }: Snapshot) => effects.filter(({ call }) => call).length;
  const added = snapshots.slice(crashAt + 1).find(hasNewJob);
  return added !== undefined && countCalls(added) === countCalls(crash) && !recovered.some(hasNewJob);
}

/** Whether a job is like one that outlasts the recorded job. Its id may differ between runs. */
export function isLeftJob(recording: Recording, job: KnownJob): boolean {
  const isOrigin = listKnownJobs(recording.queued).some(({ queue, id }) => queue === job.queue && id === job.id);
  return (
    listLeftJobs(recording).some(
      ({ queue, name, state, id }) =>
        queue === job.queue && name === job.name && state === job.state && (!isOrigin || id === job.id),
    ) && job.error === undefined
  );
}

/**
 * Compares the delayed jobs that a run has added with those of the recorded job, and names the ones that it lacks or
 * has too often.
 * @param snapshots the run's snapshots, in order. A job counts even if it has run and was removed since
 */
export function compareDelayedJobs(
  recording: Recording,
  snapshots: readonly Snapshot[],
): { missing: string[]; repeated: string[] } {
  const origins = listKnownJobs(recording.queued).map(identifyJob);
  const listAdded = (now: Snapshot) => listKnownJobs(now).filter((job) => !origins.includes(identifyJob(job)));
  const expected = Map.groupBy(listAdded(recording.finished).filter(isLongDelayed), nameDelayedJob);
  const count = (name: string, now: Snapshot) => listAdded(now).filter((job) => nameDelayedJob(job) === name).length;
  const findSurplus = (name: string) =>
    Math.max(...snapshots.map((now) => count(name, now))) - count(name, recording.finished);
  const names = [...expected.keys()];
  return {
    missing: names.filter((name) => findSurplus(name) < 0),
    repeated: names.filter((name) => findSurplus(name) > 0),
  };
}

/** Names the follow-up jobs that never run in this test, for the list of what is not covered. */
export function describeDelayedJobs(recording: Recording): string[] {
  const delayed = listLeftJobs(recording).filter(({ state }) => state === "delayed");
  const names = delayed.map(({ queue, name }) => `"${name}"${name === queue ? "" : ` in the queue "${queue}"`}`);
  return [...new Set(names)].map((name) => `the work of the delayed job ${name} (test it as a job of its own)`);
}

const listOwnJobs = (recording: Recording, now: Snapshot): KnownJob[] =>
  listKnownJobs(now).filter((job) => !isLeftJob(recording, job));

export const hasOpenJob = (recording: Recording, now: Snapshot): boolean => listOwnJobs(recording, now).some(isOpen);

/** Whether the queue has completed or removed the job, and the follow-up jobs that belong to it. */
export const isCompleted = (recording: Recording, now: Snapshot): boolean =>
  usesKnownQueue(recording) && listOwnJobs(recording, now).every(({ state }) => state === "completed");

export const hasFailedAttempt = (recording: Recording, now: Snapshot): boolean =>
  listOwnJobs(recording, now).some(({ error }) => error !== undefined);

/** Whether a job only waits for a worker to take it, or for a short delay. */
export const hasWaitingJob = (recording: Recording, now: Snapshot): boolean =>
  listOwnJobs(recording, now).some((job) => job.state === "ready" || isBrieflyDelayed(job, now.timeMs));

/**
 * Whether a job has failed an attempt, and its next attempt is running or due soon.
 * @param isRunning whether a live worker has the job. A queue lists a dead worker's job as running, too
 */
export const isRetrying = (now: Snapshot, isRunning = false): boolean =>
  listKnownJobs(now).some(
    (job) => isRetryDue(job, now.timeMs) || (isRunning && job.state === "running" && job.error !== undefined),
  );

/** How the job ended, by the last snapshot in which its queue still kept it. Undefined if it was open there. */
export function readEnding(recording: Recording, snapshots: readonly Snapshot[]): CrashStep["ending"] {
  const jobs = snapshots.map((now) => listOwnJobs(recording, now)).findLast((own) => own.length > 0) ?? [];
  if (jobs.length === 0 || jobs.some(isOpen)) return undefined;
  const failed = jobs.find(({ state }) => state === "failed");
  const { error } = failed ?? jobs.find((job) => job.error !== undefined) ?? {};
  if (error === undefined && !failed) return { state: "completed" };
  return { state: failed ? "failed" : "retried", error: quotable(error ?? "") };
}
