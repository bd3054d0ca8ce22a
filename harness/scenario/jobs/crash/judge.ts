// Compares the data and effects after a recovery with those of the undisturbed job. Pure functions of snapshots.
import { hasRole } from "../../../program/queues.ts";
import { type FieldMasks, findDifferences, subtract } from "../../judge/compare.ts";
import { findVolatileFields } from "../../judge/noise.ts";
import type { JobRecording } from "./record.ts";
import { isSameItem, type JobEffect, listChangedData, type Snapshot } from "./snapshot.ts";

/** The effects and tables in which a recovered job did less, or more, than the undisturbed one. */
export interface EffectMismatch {
  missing: string[];
  repeated: string[];
}

const DAY_MS = 86_400_000;

export class CrashJudge {
  private readonly recording: JobRecording;
  private readonly masks: FieldMasks;
  /** False if an effect's name changes from run to run, as a generated id does. Effects are then only counted. */
  private readonly hasStableNames: boolean;

  /** @param control the end of a second undisturbed run. What differs between the two runs is not compared */
  constructor(recording: JobRecording, control: Snapshot, ignored: readonly string[]) {
    const { empty, finished, queued, library, states } = recording;
    const clock = { fromMs: queued.timeMs - DAY_MS, untilMs: control.timeMs + DAY_MS };
    const noise = findVolatileFields([
      [finished, control].map(({ tables }) => ({ tables, clock, answers: [], tookMs: 0 })),
    ]);
    // Exclude the queue's own tables from the comparison. They count attempts, so they legitimately differ after a crash.
    const produced = listChangedData(empty, queued);
    const claim = states.find(({ changed }) => changed.some((place) => produced.includes(place)));
    const queueTables = Object.keys(finished.tables).filter(
      (name) => (produced.includes(name) && claim?.changed.includes(name)) || library?.owns(name),
    );
    const unstable = findDifferences(control, finished, { noise, ignored }).map(({ table }) => table);
    const listNames = ({ effects }: Snapshot) => String(effects.map(({ identity }) => identity).sort());
    this.recording = recording;
    this.masks = { noise, ignored: [...ignored, ...queueTables, ...unstable] };
    this.hasStableNames = listNames(finished) === listNames(control);
  }

  /** @param earlier the effects from before the crash */
  compare(earlier: readonly JobEffect[], recovered: Snapshot): EffectMismatch {
    const { finished } = this.recording;
    // Drop effects that repeat an earlier idempotency key, because the receiver would ignore them.
    const later = recovered.effects.filter(({ key }) => key === undefined || !earlier.some((one) => one.key === key));
    const describe = (effects: readonly JobEffect[]) =>
      effects.map(({ identity }) => ({ text: this.hasStableNames ? `the effect "${identity}"` : "the effect" }));
    const [seen, expected] = [describe([...earlier, ...later]), describe(finished.effects)];
    const missing = subtract(expected, seen).map(({ text }) => text);
    const repeated = subtract(seen, expected).map(({ text }) => text);
    for (const table of this.listDifferentTables(recovered, finished).filter((name) => countRows(finished, name) > 0))
      (this.isUnfinished(table, recovered) ? missing : repeated).push(`the write to ${table}`);
    return { missing: [...new Set(missing)], repeated: [...new Set(repeated)] };
  }

  /** A table is unfinished if it still looks as it did at some earlier step of the job. */
  private isUnfinished(table: string, recovered: Snapshot): boolean {
    return this.recording.states.some(({ snapshot }) => !this.listDifferentTables(recovered, snapshot).includes(table));
  }

  private listDifferentTables(one: Snapshot, other: Snapshot): string[] {
    return [...new Set(findDifferences(one, other, this.masks).map(({ table }) => table))];
  }
}

const countRows = ({ tables }: Snapshot, name: string): number =>
  (tables[name]?.rows.length ?? 0) + (tables[name]?.before?.length ?? 0);

/** The keys and tables from which the job could still come back. Doubtful ones are included, because that only prolongs the wait. */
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

/** Whether a job loss is the queue library's fault: the crash falls between the library's own commands, before the job has had any effect. */
export function isLostByLibrary(
  { states, library }: Pick<JobRecording, "states" | "library">,
  index: number,
  isLost: readonly boolean[],
): boolean {
  const safeIndex = isLost.indexOf(false, index);
  const safe = states[safeIndex];
  if (!library || !safe || safeIndex === states.length - 1 || safe.effectsBefore.length > 0) return false;
  return states.slice(index + 1, safeIndex + 1).every(({ changed }) => changed.every(library.owns));
}
