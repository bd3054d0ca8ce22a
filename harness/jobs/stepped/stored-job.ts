// Tells where a crashed job may still be stored, and so whether it is worth waiting for. This module does no I/O.

import { keyPattern } from "../../redis/commands.ts";
import { toKeyTableName } from "../../service/data/outcome.ts";
import { hasRole } from "../../service/queues/queues.ts";
import { diffFields, listRemoved } from "./fields.ts";
import { hasOpenJob, usesKnownQueue } from "./job-state.ts";
import { findDequeue, type JobRecording } from "./record.ts";
import { isSameItem, listChangedData, type Snapshot } from "./snapshot.ts";

/**
 * Lists the keys and tables that may still hold the job for redelivery. Uncertain ones are included, because that only
 * prolongs the wait.
 */
export function listJobLocations(recording: JobRecording, now: Snapshot): string[] {
  const { empty, finished, library, heartbeatPlaces } = recording;
  const isBookkeeping = (id: string, place: string) =>
    heartbeatPlaces?.includes(keyPattern(place)) ||
    (library?.owns(place) && (hasRole("noJobs", place) || isSameItem(id, now, finished)));
  const stored = [...now.items].filter(([id, { place }]) => !isSameItem(id, now, empty) && !isBookkeeping(id, place));
  const places = [...new Set(stored.map(([, { place }]) => place))];
  // No sweeper can find a job that has ended if it left no data of its own, or exactly the data of a successful job.
  const hasNoTrace = [places, listChangedData(finished, now)].some((all) => all.every((place) => library?.owns(place)));
  return usesKnownQueue(recording) && !hasOpenJob(recording, now) && hasNoTrace ? [] : places;
}

const listWords = (json: string): string[] => json.match(/[\p{L}\d]+/gu) ?? [];

/**
 * Lists the keys and tables that evidently hold the unfinished job, for the report: its queue, and those with a value
 * that the dequeue removed. Heartbeats, locks and the producer's other data do not hold it.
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

/**
 * The keys and tables with temporary data of the crashed worker, such as a lock, that no new worker has changed since.
 */
export function listCrashLeftovers(recording: JobRecording, crash: Snapshot, now: Snapshot): string[] {
  const { empty, finished, library, heartbeatPlaces } = recording;
  const left = [...crash.items].filter(
    ([id]) => isSameItem(id, crash, now) && !isSameItem(id, crash, finished) && !isSameItem(id, crash, empty),
  );
  // What a known queue keeps of ended jobs differs from run to run, but starts no work.
  const hasQueueEnded = usesKnownQueue(recording) && !hasOpenJob(recording, now);
  return [...new Set(left.map(([, { place }]) => place))].filter(
    (place) => !heartbeatPlaces?.includes(keyPattern(place)) && !(hasQueueEnded && library?.owns(place)),
  );
}

/** Whether the crashed worker's job lies untouched in the data of a library that is documented to redeliver jobs. */
export const isHeldByRedeliveringLibrary = (recording: JobRecording, crash: Snapshot, now: Snapshot): boolean =>
  listCrashLeftovers(recording, crash, now).some(
    (place) => hasRole("deliversAgain", place) && !hasRole("noJobs", place),
  );

/**
 * Whether the queue library is to blame for a lost job: it takes the job with one command and reserves it with the
 * next, and none of the job's own code runs in between.
 */
export function isLossCausedByQueueLibrary(
  recording: JobRecording,
  index: number,
  isLost: readonly boolean[],
): boolean {
  const { states, library } = recording;
  const [state, next] = [states[index]!, states[index + 1]];
  if (!library || !next || next === states.at(-1) || isLost[index - 1] || isLost[index + 1]) return false;
  // A known queue claims a job atomically. The job's own code writes its keys too, as with BullMQ's `updateData`.
  if (usesKnownQueue(recording)) return false;
  const isOfQueue = state === findDequeue(recording) || state.isBackground || state.changed.every(library.owns);
  return isOfQueue && next.effectsBefore.length === 0 && next.changed.every(library.owns);
}

/**
 * Whether a crash has left data besides the queue library's, such as a lock or a deduplication key. The job's fate may
 * then depend on when it returns.
 */
export const hasOwnData = (recording: JobRecording, crash: Snapshot): boolean =>
  listJobLocations(recording, crash).some((place) => !recording.library?.owns(place));

/**
 * Whether a job that never returned has left a record: it is stored as before or in a new place, or new workers have
 * written to its own data or to a place that neither attempt has used, such as a table of failures.
 * @param ownData the tables and key patterns in which the job leaves its data
 */
export function hasFailureRecord(
  recording: JobRecording,
  crash: Snapshot,
  now: Snapshot,
  ownData: readonly string[],
): boolean {
  const { empty, queued, states, heartbeatPlaces = [] } = recording;
  const used = [...states.flatMap(({ changed }) => changed), ...listChangedData(queued, crash)];
  const usual = new Set([...used.map(keyPattern), ...heartbeatPlaces]);
  const own = [...ownData, ...listChangedData(empty, queued)];
  const isRecord = (place: string) =>
    !usual.has(keyPattern(place)) || own.includes(place) || own.includes(toKeyTableName(place));
  // A counter of attempts also names the job, so it is not enough that some holder remains.
  const [held, holders] = [listJobHolders(recording, crash), listJobHolders(recording, now)];
  return (
    (held.length > 0 && held.every((place) => holders.includes(place))) ||
    holders.some((place) => !held.includes(place)) ||
    [...now.items].some(([id, { place }]) => !isSameItem(id, now, crash) && isRecord(place))
  );
}
