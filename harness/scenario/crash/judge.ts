// Compares the data and side effects after a crash and recovery with those of the same job without a crash. This module does no I/O.
import { JUMPS_MS } from "../../program/clock-jumps.ts";
import { hasRole } from "../../program/queues.ts";
import { type FieldMasks, findDifferences, subtractMultiset } from "../judge/compare.ts";
import { findVolatileFields } from "../judge/noise.ts";
import { type Tables, toKeyTableName } from "../outcome.ts";
import type { JobRecording } from "./record.ts";
import { isSameItem, type JobEffect, listChangedData, type Snapshot } from "./snapshot.ts";

/** The side effects and table writes that a job omitted or repeated after a crash, compared with a run without a crash. */
export interface EffectMismatch {
  missing: string[];
  repeated: string[];
}

const DAY_MS = 86_400_000;
/** Matches a queue's statistics keys. They are updated after a job is acknowledged, so a crash may skip a count without harming the job. */
const STATISTICS_KEY = /(^|:)(stats?|metrics)(:|$)/;

/** Whether a key or table belongs to the queue library. Such data records delivery attempts, so it legitimately differs after a crash. */
function isQueueData({ empty, queued, states, library }: JobRecording, name: string): boolean {
  const produced = listChangedData(empty, queued);
  const claim = states.find(({ changed }) => changed.some((place) => produced.includes(place)));
  return (produced.includes(name) && claim?.changed.includes(name)) || library?.owns(name) === true;
}

/** Lists the Redis keys that hold a finished job's results. Keys that expire during the recovery test are skipped as locks or caches. */
export function listResultKeys(recording: JobRecording, end: Snapshot): string[] {
  return [...end.keys]
    .filter(([id, { ttlMs }]) => (ttlMs < 0 || ttlMs > Math.max(...JUMPS_MS)) && !isSameItem(id, recording.queued, end))
    .map(([, { key }]) => String(key))
    .filter((key) => !isQueueData(recording, key) && !STATISTICS_KEY.test(key));
}

export class RecoveryChecker {
  private readonly recording: JobRecording;
  private readonly masks: FieldMasks;
  private readonly comparedKeyTables: string[];
  /** The Redis keys that a job writes before its side effect, such as a retry counter or fencing token. A retry may legitimately change them again. */
  private readonly attemptKeyTables: string[];
  /** False if the id in the job's side effect changes from run to run, as a generated id does. Side effects are then only counted. */
  private readonly hasStableNames: boolean;

  /** @param control the final state of a second run without a crash. Data that differs between the two runs, such as ids, is not compared */
  constructor(recording: JobRecording, control: Snapshot, ignored: readonly string[]) {
    const { finished, queued, states } = recording;
    // Compare only the Redis keys that both crash-free runs wrote. A key whose name differs between them may belong to a worker, and not to the job.
    const resultKeys = listResultKeys(recording, finished).filter((key) =>
      listResultKeys(recording, control).includes(key),
    );
    const earlyWrites = states.flatMap(({ changed, effectsBefore }) => (effectsBefore.length === 0 ? changed : []));
    this.comparedKeyTables = resultKeys.map(toKeyTableName);
    this.attemptKeyTables = earlyWrites.map(toKeyTableName);
    const [first, second] = [this.selectData(finished), this.selectData(control)];
    const clock = { fromMs: queued.timeMs - DAY_MS, untilMs: control.timeMs + DAY_MS };
    const noise = findVolatileFields([
      [first, second].map(({ tables }) => ({ tables, clock, answers: [], tookMs: 0 })),
    ]);
    const queueTables = Object.keys(finished.tables).filter((name) => isQueueData(recording, name));
    const unstable = findDifferences(second, first, { noise, ignored }).map(({ table }) => table);
    const listNames = ({ effects }: Snapshot) => String(effects.map(({ identity }) => identity).sort());
    this.recording = recording;
    this.masks = { noise, ignored: [...ignored, ...queueTables, ...unstable] };
    this.hasStableNames = listNames(finished) === listNames(control);
  }

  /** Finds what the job omitted or repeated, given its side effects before the crash (`earlier`) and the state after recovery. */
  compare(earlier: readonly JobEffect[], recovered: Snapshot): EffectMismatch {
    const { finished } = this.recording;
    // Drop effects that repeat an earlier idempotency key, because the receiver would ignore them.
    const later = recovered.effects.filter(({ key }) => key === undefined || !earlier.some((one) => one.key === key));
    const describe = (effects: readonly JobEffect[]) =>
      effects.map(({ identity }) => ({ text: this.hasStableNames ? `the effect "${identity}"` : "the effect" }));
    const [seen, expected] = [describe([...earlier, ...later]), describe(finished.effects)];
    const missing = subtractMultiset(expected, seen).map(({ text }) => text);
    const repeated = subtractMultiset(seen, expected).map(({ text }) => text);
    for (const table of this.listDifferentTables(recovered, finished)) {
      if (countRows(this.selectData(finished), table) === 0) continue;
      if (this.isUnfinished(table, recovered)) missing.push(`the write to ${table}`);
      else if (!this.attemptKeyTables.includes(table)) repeated.push(`the write to ${table}`);
    }
    return { missing: [...new Set(missing)], repeated: [...new Set(repeated)] };
  }

  /** Whether the job's writes to a table are incomplete, meaning that the table still matches a snapshot from partway through the job. */
  private isUnfinished(table: string, recovered: Snapshot): boolean {
    return this.recording.states.some(({ snapshot }) => !this.listDifferentTables(recovered, snapshot).includes(table));
  }

  private listDifferentTables(one: Snapshot, other: Snapshot): string[] {
    return [
      ...new Set(findDifferences(this.selectData(one), this.selectData(other), this.masks).map(({ table }) => table)),
    ];
  }

  /** Extracts the rows and Redis values to compare from a snapshot. Key names are dropped, because they may contain the date, which clock jumps change. */
  private selectData(snapshot: Snapshot): { tables: Tables } {
    const tables = { ...snapshot.tables };
    for (const name of this.comparedKeyTables)
      tables[name] = { source: "reads", rows: snapshot.keyTables[name]?.rows.map(({ value }) => ({ value })) ?? [] };
    return { tables };
  }
}

const countRows = ({ tables }: Pick<Snapshot, "tables">, name: string): number =>
  (tables[name]?.rows.length ?? 0) + (tables[name]?.before?.length ?? 0);

/** Lists the keys and tables that may still hold the job for redelivery. Uncertain ones are included, because that only prolongs the wait. */
export function listJobLocations({ empty, finished, library }: JobRecording, now: Snapshot): string[] {
  const isBookkeeping = (id: string, place: string) =>
    library?.owns(place) && (hasRole("noJobs", place) || isSameItem(id, now, finished));
  const stored = [...now.items].filter(([id, { place }]) => !isSameItem(id, now, empty) && !isBookkeeping(id, place));
  return [...new Set(stored.map(([, { place }]) => place))];
}

/** The keys and tables with temporary data of the crashed worker, such as a lock, that no new worker has changed since. */
export function listCrashLeftovers({ empty, finished }: JobRecording, crash: Snapshot, now: Snapshot): string[] {
  const left = [...crash.items].filter(
    ([id]) => isSameItem(id, crash, now) && !isSameItem(id, crash, finished) && !isSameItem(id, crash, empty),
  );
  return [...new Set(left.map(([, { place }]) => place))];
}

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
