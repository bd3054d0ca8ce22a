// Tells where a crashed job may still be stored, and so whether it is worth waiting for. This module does no I/O.

import { keyPattern } from "../../redis/commands.ts";
import type { CrashStep } from "../../results/app-schema.ts";
import { toKeyTableName } from "../../service/data/outcome.ts";
import { hasJobIn, listBullQueues, OPEN_STATES, READY_STATES } from "../../service/queues/bull-keys.ts";
import { hasRole } from "../../service/queues/queues.ts";
import { quotable } from "../../service/shell.ts";
import { diffFields, listRemoved } from "./fields.ts";
import { findDequeue, type JobRecording } from "./record.ts";
import { isSameItem, listChangedData, type Snapshot } from "./snapshot.ts";

/** Lists the keys and tables that may still hold the job for redelivery. Uncertain ones are included, because that only prolongs the wait. */
export function listJobLocations({ empty, finished, library, heartbeatPlaces }: JobRecording, now: Snapshot): string[] {
  const isBookkeeping = (id: string, place: string) =>
    heartbeatPlaces?.includes(keyPattern(place)) ||
    (library?.owns(place) && (hasRole("noJobs", place) || isSameItem(id, now, finished)));
  const stored = [...now.items].filter(([id, { place }]) => !isSameItem(id, now, empty) && !isBookkeeping(id, place));
  const places = [...new Set(stored.map(([, { place }]) => place))];
  // No sweeper can find a completed job if it left no data of its own, or exactly the data of a successful job.
  const hasNoTrace = [places, listChangedData(finished, now)].some((all) => all.every((place) => library?.owns(place)));
  return isCompletedInBull(now) && hasNoTrace ? [] : places;
}

/** Whether the program uses Bull or BullMQ, and all of its jobs there are completed or removed. */
export const isCompletedInBull = ({ keys }: Snapshot): boolean =>
  listBullQueues(keys).length > 0 && !hasJobIn([...OPEN_STATES, "failed"], keys);

const listWords = (json: string): string[] => json.match(/[\p{L}\d]+/gu) ?? [];

/**
 * Lists the keys and tables that evidently hold the unfinished job, for the report: its queue, and those with a value that the dequeue removed.
 * Heartbeats, locks and the producer's other data do not hold it.
 */
export function listJobHolders(recording: JobRecording, now: Snapshot): string[] {
  const { empty, queued, finished } = recording;
  const dequeue = findDequeue(recording);
  const queues = listChangedData(empty, queued).filter((place) => dequeue?.changed.includes(place));
  const payloads = [...diffFields(queued, dequeue?.snapshot ?? queued).values()]
    .flatMap(({ place, change }) => (queues.includes(place) ? listRemoved(change) : []))
    .filter((json) => !/^(0|null|true|false|"\W*")$/.test(json));
  function hasPayload(place: string): boolean {
    const stored =
      now.tables[place]?.rows ?? now.tables[toKeyTableName(place)]?.rows.find(({ key }) => key === place)?.value;
    const words = listWords(JSON.stringify(stored ?? ""));
    return payloads.some((json) => listWords(json).every((word) => words.includes(word)));
  }
  const [unfinished, written] = [listChangedData(finished, now), listChangedData(queued, now)];
  return listJobLocations(recording, now).filter(
    (place) => unfinished.includes(place) && (queues.includes(place) || (written.includes(place) && hasPayload(place))),
  );
}

/** The keys and tables with temporary data of the crashed worker, such as a lock, that no new worker has changed since. */
export function listCrashLeftovers(
  { empty, finished, heartbeatPlaces }: JobRecording,
  crash: Snapshot,
  now: Snapshot,
): string[] {
  const left = [...crash.items].filter(
    ([id]) => isSameItem(id, crash, now) && !isSameItem(id, crash, finished) && !isSameItem(id, crash, empty),
  );
  return [...new Set(left.map(([, { place }]) => place))].filter(
    (place) => !heartbeatPlaces?.includes(keyPattern(place)),
  );
}

/** Whether the crashed worker's job lies untouched in the data of a library that is documented to redeliver jobs. */
export const isHeldByRedeliveringLibrary = (recording: JobRecording, crash: Snapshot, now: Snapshot): boolean =>
  (listBullQueues(now.keys).length === 0 || hasJobIn(OPEN_STATES, now.keys)) &&
  listCrashLeftovers(recording, crash, now).some(
    (place) => hasRole("deliversAgain", place) && !hasRole("noJobs", place),
  );

/** Whether the queue library is to blame for a lost job: the job is unprotected for just one round trip of the library's own, before any side effect. */
export function isLossCausedByQueueLibrary(
  { states, library }: Pick<JobRecording, "states" | "library">,
  index: number,
  isLost: readonly boolean[],
): boolean {
  const next = states[index + 1];
  if (!library || !next || next === states.at(-1) || isLost[index - 1] || isLost[index + 1]) return false;
  return next.effectsBefore.length === 0 && next.changed.every(library.owns);
}

/** Whether a crash has left data besides the queue library's, such as a lock or a deduplication key. The job's fate may then depend on when it returns. */
export const hasOwnData = (recording: JobRecording, crash: Snapshot): boolean =>
  listJobLocations(recording, crash).some((place) => !recording.library?.owns(place));

/** Reads the hashes of the Bull jobs that have changed since the job was added. */
function listBullJobs({ keys, tables }: Snapshot): Record<string, unknown>[] {
  const queues = listBullQueues(keys);
  return Object.values(tables)
    .flatMap(({ source, rows }) => (source === "reads" ? rows : []))
    .filter(
      ({ key, value }) =>
        queues.some(({ keyStart }) => String(key).startsWith(keyStart)) && "processedOn" in Object(value),
    )
    .map(({ value }) => Object(value));
}

/** A backoff up to this long is waited out, because a clock jump could carry the retry past a lock's expiry, which would hide a loss. */
const MAX_AWAITED_BACKOFF_MS = 10_000;

/** A retry that is this late has nobody to start it. Bull's slowest timer for delayed jobs fires every 5 s. */
const MAX_RETRY_LATENESS_MS = 6_000;
/** Bull shifts a delayed job's time by 12 bits for its score. */
const SCORE_PER_MS = 4_096;

function hasDelayedJobDueSoon({ tables, timeMs }: Snapshot): boolean {
  const sets = Object.values(tables).flatMap(({ rows }) => rows.filter(({ key }) => String(key).endsWith(":delayed")));
  const scores = sets.flatMap(({ value }) => [value].flat().filter((_, index) => index % 2 === 1));
  return scores
    .map((score) => Number(score) / SCORE_PER_MS - timeMs)
    .some((dueInMs) => dueInMs <= MAX_AWAITED_BACKOFF_MS && dueInMs > -MAX_RETRY_LATENESS_MS);
}

/**
 * Whether a Bull job has failed an attempt, and its next attempt is running or due soon.
 * @param isRunning whether a live worker has the job. Bull lists a dead worker's job as active, too
 */
export const isRetryingInBull = (now: Snapshot, isRunning = false): boolean =>
  (isRunning || hasJobIn(READY_STATES, now.keys) || hasDelayedJobDueSoon(now)) &&
  listBullJobs(now).some(({ failedReason, finishedOn }) => failedReason !== undefined && !finishedOn);

/** How the Bull job ended. Undefined if it is still open, has been removed, or belongs to another queue library. */
export function readBullEnding(now: Snapshot): CrashStep["ending"] {
  const jobs = listBullJobs(now);
  if (jobs.length === 0 || hasJobIn(OPEN_STATES, now.keys)) return undefined;
  const reason = jobs.find((job) => "failedReason" in job)?.failedReason;
  if (reason === undefined) return { state: "completed" };
  const error = quotable(typeof reason === "string" ? reason : JSON.stringify(reason));
  return { state: hasJobIn(["failed"], now.keys) ? "failed" : "retried", error };
}
