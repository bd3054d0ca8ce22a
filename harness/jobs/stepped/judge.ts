// Compares the data and side effects after a crash and recovery with those of control runs. This module does no I/O.
//
// A write is *repeated* if its field has all of the job's work and more: additional values, or a number that went too
// far. Any other wrong value means that a write is *missing*.

import { TIMESTAMP_SLACK_MS } from "../../races/judge/noise.ts";
import { JUMPS_MS } from "../../service/clock-jumps.ts";
import { toKeyTableName } from "../../service/data/outcome.ts";
import { type Difference, EffectComparer, type Mismatch } from "./compare-effects.ts";
import {
  type Change,
  describeValues,
  diffFields,
  type Field,
  isSameChange,
  listAdded,
  listRemoved,
  maskValues,
  NO_CHANGE,
  subtract,
} from "./fields.ts";
import { compareDelayedJobs } from "./job-state.ts";
import { classifyOutlier, type FieldSample } from "./noise-size.ts";
import { type CrashState, findDequeue, type JobRecording } from "./record.ts";
import type { JobEffect, Snapshot } from "./snapshot.ts";

/** What new workers did after a crash. */
export interface Aftermath {
  /** The data and the new workers' side effects, captured each time the workers have run after a clock jump. */
  snapshots: Snapshot[];
  /** The writes that they sent, without their values. */
  writeKinds: string[];
}

type Crash = Pick<CrashState, "snapshot" | "effectsBefore">;

/**
 * A key with a shorter TTL is never compared, because on a busy machine it can be written and expire between two
 * snapshots.
 */
const MIN_COMPARED_TTL_MS = 15_000;

const REASONS = {
  user: "listed in `ignore`",
  library: "belongs to the queue library",
  expiring: "expires during the clock jumps",
  volatile: "varies without a crash",
  housekeeping: "changes over time without a crash",
  bookkeeping: "also differs after a crash before any work",
};

/**
 * Whether the new workers sent all the writes of one of the job's steps.
 * @param table narrows that to the writes that name it, because the others may rightly change nothing the second time
 */
export function hasResent(aftermath: Aftermath, { writeKinds = [] }: CrashState, table = ""): boolean {
  const named = writeKinds.filter((kind) => kind.includes(table));
  const needed = named.length > 0 ? named : writeKinds;
  return needed.length > 0 && needed.every((kind) => aftermath.writeKinds.includes(kind));
}

/** Lists the job's effects before and after a crash. */
export function listAllEffects({ effectsBefore }: Crash, { snapshots }: Aftermath): JobEffect[] {
  // Effects that are read from the data can disappear again, when the program cleans up old rows.
  const later = snapshots
    .map(({ effects }) => effects)
    .reduce((most, one) => (one.length > most.length ? one : most), []);
  return [...effectsBefore, ...later];
}

export class RecoveryChecker {
  readonly effects: EffectComparer;
  private readonly recording: JobRecording;
  private readonly ignored: readonly string[] | "all data";
  /**
   * Set for a run in which a provider failed a call. It tells what a field is if it has more than one delivery writes.
   */
  private classifySurplus: ((name: string, field: Field) => "repeated" | "additional" | undefined) | undefined;
  private readonly fieldsBySnapshot = new WeakMap<Snapshot, Map<string, Field>>();
  /**
   * The fields whose values vary between control runs, such as ids. How often they were written is still compared, as
   * is the size of a number or time.
   */
  private readonly volatile = new Set<string>();
  /** The fields that a control run has shown to be incomparable, with the reason. */
  private readonly noise = new Map<string, string>();
  /** The data after each further run of the job without a crash. */
  private readonly reruns: Snapshot[] = [];
  /** The finished job's data after clock jumps without a crash. */
  private readonly aged: Snapshot[] = [];
  /** Whether each key pattern's TTL ends within the clock jumps, the last time that the job had such a key. */
  private readonly expires = new Map<string, boolean>();

  constructor(
    recording: JobRecording,
    ignored: readonly string[] | "all data",
    effects = new EffectComparer(ignored === "all data" ? [] : ignored),
  ) {
    this.effects = effects;
    this.recording = recording;
    this.ignored = ignored;
    for (const snapshot of [...recording.states.map(({ snapshot }) => snapshot), recording.finished])
      for (const [table, expires] of readExpiries(snapshot)) this.expires.set(table, expires);
  }

  /** Returns a checker that compares only side effects, for a crash that has no control run for its data. */
  forEffectsOf(recording: JobRecording): RecoveryChecker {
    const isSameJob = recording === this.recording;
    return new RecoveryChecker(recording, "all data", isSameJob ? this.effects : this.effects.withoutContent());
  }

  /**
   * Returns a checker for a run in which a provider failed a call. A write that the job made before that call must not
   * be repeated. Any other surplus comes from its error path, and may be a log of the failure or a refund. Only its
   * author knows.
   * @param beforeCall the data when the call was sent
   */
  forFailedCall(beforeCall?: Snapshot): RecoveryChecker {
    const checker = new RecoveryChecker(this.recording, this.ignored, this.effects);
    const queues = findDequeue(this.recording)?.changed ?? [];
    checker.classifySurplus = (name, { place }) => {
      if (this.noise.has(name) || queues.includes(place)) return undefined;
      const isEarly = beforeCall && this.isWritten(name, beforeCall) && this.isWritten(name, this.recording.finished);
      return isEarly ? "repeated" : "additional";
    };
    for (const rerun of this.reruns.slice(0, 1)) checker.learnFromRerun(rerun);
    return checker;
  }

  /** Whether the job writes any data that is compared. */
  get comparesWrites(): boolean {
    return this.recording.states.some(({ snapshot }) =>
      [...this.readFields(snapshot)].some(
        ([name, field]) =>
          !this.explainIgnored(name, field) && (!this.isExpiring(field, snapshot) || this.outlivesJob(field)),
      ),
    );
  }

  /** Learns what varies from the end of another run of the job without a crash. */
  learnFromRerun(control: Snapshot): void {
    const { finished } = this.recording;
    this.reruns.push(control);
    for (const name of diffFields(finished, control).keys()) {
      this.volatile.add(name);
      if (!this.isSame(name, finished, control)) this.noise.set(name, REASONS.volatile);
    }
    this.effects.learn(this.recording.queued.timeMs, finished, control);
  }

  /** Learns what the workers do to the finished job's data when time passes without a crash. */
  learnFromAging(control: Snapshot): void {
    this.aged.push(control);
    for (const [name, field] of diffFields(this.recording.finished, control)) {
      const written = this.recording.states.flatMap(({ snapshot }) => [...this.readChange(name, snapshot).keys()]);
      const isRefreshed = this.isExpiring(field, control) && listAdded(field.change).length > 0;
      // A column such as `closed_at` is null until housekeeping fills it.
      if (isRefreshed || written.every((value) => value === "null")) this.noise.set(name, REASONS.housekeeping);
    }
  }

  /**
   * Learns the queue's bookkeeping from the end of a run that crashed right after the claim. A write of the job that is
   * absent there is never bookkeeping.
   */
  learnFromClaim(claim: CrashState, aftermath: Aftermath): void {
    const { missing, repeated } = this.compare(claim, aftermath);
    const end = aftermath.snapshots.at(-1)!;
    const claimed = this.readFields(claim.snapshot);
    const isQueueField = (name: string) => {
      const field = this.readFields(this.recording.finished).get(name);
      const isDeletedWithJob = field && claim.changed.includes(field.place) && listAdded(field.change).length === 0;
      return claimed.has(name) || (end.effects.length === 0 ? isDeletedWithJob : !field);
    };
    for (const name of [...listFieldNames(repeated), ...listFieldNames(missing).filter(isQueueField)])
      this.noise.set(name, REASONS.bookkeeping);
    const { queued, finished } = this.recording;
    // A call may contain the queue's bookkeeping too, such as the number of the delivery.
    if (end.effects.length === finished.effects.length && [...missing, ...repeated].every(({ data }) => data))
      this.effects.learn(queued.timeMs, finished, end);
  }

  isVolatile(name: string): boolean {
    return this.volatile.has(name);
  }

  /** Whether two snapshots differ only in values that are not compared. */
  differsOnlyInNoise(one: Snapshot, other: Snapshot): boolean {
    return [...diffFields(one, other)].every(
      ([name, field]) => this.volatile.has(name) || this.explainIgnored(name, field) || this.isExpiring(field, other),
    );
  }

  /** Finds what the job omitted or repeated. */
  compare(crash: Crash, aftermath: Aftermath): Mismatch {
    const { finished } = this.recording;
    const { classifySurplus } = this;
    const hasFailedCall = classifySurplus !== undefined;
    const mismatch = this.effects.compare(listAllEffects(crash, aftermath), finished.effects, hasFailedCall);
    const newestFirst = [crash.snapshot, ...aftermath.snapshots].reverse();
    const last = newestFirst[0]!;
    for (const [name, field] of diffFields(finished, last)) {
      if (this.explainIgnored(name, field)) continue;
      const history = this.isExpiring(field, last) ? this.selectBeforeExpiry(name, field, newestFirst) : newestFirst;
      const [end] = history;
      if (!end) continue;
      if (this.isSame(name, end, finished)) {
        const kind = hasFailedCall ? undefined : this.compareSize(name, history);
        if (kind) mismatch[kind].push(this.describeOutlier(name, field, end));
        continue;
      }
      // Housekeeping may have removed the evidence, so judge the last value that it does not explain.
      const isAged = (one: Snapshot) =>
        !this.isSame(name, one, finished) && this.aged.some((control) => this.isSame(name, one, control));
      const judged = history.find((one) => !isAged(one)) ?? end;
      if (this.isSame(name, judged, finished)) continue;
      const isRepeat = !isAged(judged) && this.isRepeat(name, field, judged, crash.snapshot, aftermath);
      // The job may have finished just before housekeeping ran. Only a field that looks untouched shows no sign of
      // that.
      if (!isRepeat && isAged(end) && this.readChange(name, end).size > 0) continue;
      const isSurplus = hasFailedCall && (isRepeat || !this.isWritten(name, finished));
      const kind = isSurplus ? classifySurplus(name, field) : isRepeat ? "repeated" : "missing";
      if (kind) mismatch[kind].push(this.describe(name, field, judged));
    }
    for (const field of this.compareDelayedJobs(newestFirst).missing)
      mismatch.missing.push({ subject: `the ${field}`, data: { field, text: `${field}: not added` } });
    return mismatch;
  }

  compareDelayedJobs(snapshots: readonly Snapshot[]): ReturnType<typeof compareDelayedJobs> {
    const { ignored } = this;
    if (ignored === "all data") return { missing: [], repeated: [] };
    const { missing, repeated } = compareDelayedJobs(this.recording, snapshots);
    return { missing: missing.filter((name) => !ignored.includes(name)), repeated };
  }

  /** Lists the fields that differ from the run without a crash, but that `compare` does not report. */
  listIgnored(crash: Crash, aftermath: Aftermath): { field: string; reason: string }[] {
    const end = aftermath.snapshots.at(-1)!;
    const reported = listFieldNames(Object.values(this.compare(crash, aftermath)).flat());
    return [...diffFields(this.recording.finished, end)].flatMap(([name, field]) => {
      if (reported.includes(name)) return [];
      const cause = this.isExpiring(field, end) ? "expiring" : this.volatile.has(name) ? "volatile" : "housekeeping";
      return { field: name, reason: this.explainIgnored(name, field) ?? REASONS[cause] };
    });
  }

  /**
   * Selects the snapshots from the crash until a key that the dead worker wrote has expired. Selects none if the key
   * was written anew after that. A key that the dead worker never wrote is like one that has expired, as with a cache.
   */
  private selectBeforeExpiry(name: string, field: Field, newestFirst: readonly Snapshot[]): Snapshot[] {
    const crash = newestFirst.at(-1)!;
    if (!this.outlivesJob(field) || !this.isWritten(name, crash)) return [];
    const written = newestFirst.filter((one) => this.isWritten(name, one));
    return written[0]!.timeMs < crash.timeMs + readTtlMs(field, crash) ? written : [];
  }

  /**
   * Compares the size of a varying value that the dead worker had written. New workers write any other value just as a
   * control run does.
   */
  private compareSize(name: string, newestFirst: readonly Snapshot[]): "missing" | "repeated" | undefined {
    const { queued, finished } = this.recording;
    if (!this.volatile.has(name) || !this.isWritten(name, newestFirst.at(-1)!)) return undefined;
    const sample = (snapshot: Snapshot): FieldSample => ({
      change: this.readExactChange(name, snapshot),
      timeMs: snapshot.timeMs,
    });
    const samples = newestFirst.map(sample);
    // Clock jumps after the value first appeared do not explain it.
    const seen = samples.findLast(({ change }) => isSameChange(change, samples[0]!.change))!;
    const aged = this.aged.filter((one) => this.isSame(name, one, finished) && diffFields(finished, one).has(name));
    const slackMs = TIMESTAMP_SLACK_MS + finished.timeMs - queued.timeMs;
    return classifyOutlier(seen, [finished, ...this.reruns, ...aged].map(sample), slackMs);
  }

  private describeOutlier(name: string, { table }: Field, now: Snapshot): Difference {
    const text = describeValues(
      name,
      this.readExactChange(name, now),
      this.readExactChange(name, this.recording.finished),
    );
    return { subject: `the write to ${table}`, data: { field: name, text }, isOutlier: true };
  }

  private isRepeat(name: string, { table }: Field, now: Snapshot, crash: Snapshot, aftermath: Aftermath): boolean {
    const { states, finished } = this.recording;
    const [seen, expected] = [this.readChange(name, now), this.readChange(name, finished)];
    if (!states.some(({ snapshot }) => this.isSame(name, now, snapshot))) return exceeds(seen, expected);
    // The job passes through this value, so it seems unfinished. But +10, a crash, +10 and -10 also end there, with no
    // write missing.
    const writes = states.filter(
      ({ snapshot }, index) => index > 0 && !this.isSame(name, snapshot, states[index - 1]!.snapshot),
    );
    const [surplus, early] = [subtract(seen, expected), this.readChange(name, crash)];
    const isSurplusEarly =
      isSameChange(surplus, early) || (sumValues(early) !== 0 && sumValues(surplus) === sumValues(early));
    const isAdditive = countValues(surplus) !== 0 || !Number.isNaN(sumValues(surplus));
    return (
      isSurplusEarly && isAdditive && writes.every((state) => !state.isBackground && hasResent(aftermath, state, table))
    );
  }

  private describe(name: string, { table, place }: Field, now: Snapshot): Difference {
    const { finished } = this.recording;
    const countRows = ({ tables }: Snapshot) =>
      (tables[table]?.rows.length ?? 0) - (tables[table]?.before?.length ?? 0);
    const [rows, expectedRows] = [countRows(now), countRows(finished)];
    const text =
      table === place && rows !== expectedRows && Math.min(rows, expectedRows) >= 0
        ? `${table}: ${rows} new ${rows === 1 ? "row" : "rows"}, expected ${expectedRows}`
        : describeValues(name, this.readChange(name, now), this.readChange(name, finished));
    return { subject: `the write to ${table}`, table, data: { field: name, text } };
  }

  private explainIgnored(name: string, { table, place }: Field): string | undefined {
    // The redelivery test has a `value` level in the names of Redis fields, and one `ignore` list serves both tests.
    const names = table === place ? [name] : [name, `${table}.value${name.slice(table.length)}`];
    const isListed = (entry: string) => names.some((one) => `${one}.`.startsWith(`${entry}.`));
    if (this.ignored === "all data" || this.ignored.some(isListed)) return REASONS.user;
    if (this.recording.library?.owns(place)) return REASONS.library;
    return this.noise.get(name);
  }

  /** Whether the clock jumps expire this key. False if it has lost its TTL in the crash. */
  private isExpiring({ table }: Field, now: Snapshot): boolean {
    return this.expires.get(table) !== false && (readExpiries(now).get(table) ?? this.expires.has(table));
  }

  /** Whether the finished job leaves this key behind, unlike a lock. */
  private outlivesJob(field: Field): boolean {
    return readTtlMs(field, this.recording.finished) >= MIN_COMPARED_TTL_MS;
  }

  private isWritten(name: string, snapshot: Snapshot): boolean {
    return listAdded(this.readExactChange(name, snapshot)).length > 0;
  }

  private isSame(name: string, one: Snapshot, other: Snapshot): boolean {
    return isSameChange(this.readChange(name, one), this.readChange(name, other));
  }

  /** How a field has changed since the job was enqueued. */
  private readExactChange(name: string, snapshot: Snapshot): Change {
    return this.readFields(snapshot).get(name)?.change ?? NO_CHANGE;
  }

  /** A field's change, with its new values masked if they vary between control runs. */
  private readChange(name: string, snapshot: Snapshot): Change {
    const change = this.readExactChange(name, snapshot);
    return this.volatile.has(name) ? maskValues(change) : change;
  }

  private readFields(snapshot: Snapshot): Map<string, Field> {
    if (!this.fieldsBySnapshot.has(snapshot))
      this.fieldsBySnapshot.set(snapshot, diffFields(this.recording.queued, snapshot));
    return this.fieldsBySnapshot.get(snapshot)!;
  }
}

export const listFieldNames = (differences: readonly Difference[]): string[] =>
  differences.flatMap(({ data }) => data?.field ?? []);

/** Tells for each key pattern whether all of its keys expire within the clock jumps. */
function readExpiries({ keys }: Snapshot): Map<string, boolean> {
  const expiries = new Map<string, boolean>();
  for (const { key, ttlMs } of keys.values()) {
    const table = toKeyTableName(String(key));
    expiries.set(table, expiries.get(table) !== false && ttlMs >= 0 && ttlMs <= Math.max(...JUMPS_MS));
  }
  return expiries;
}

/** The shortest TTL among a field's keys: Infinity if none has a TTL, and 0 if there is no key. */
function readTtlMs({ table }: Field, { keys }: Snapshot): number {
  const own = [...keys.values()].filter(({ key }) => toKeyTableName(String(key)) === table);
  return own.length > 0 ? Math.min(...own.map(({ ttlMs }) => (ttlMs < 0 ? Infinity : ttlMs))) : 0;
}

const countValues = (change: Change): number => [...change.values()].reduce((sum, count) => sum + count, 0);

/** NaN if a value is not a number. Long numbers are stored as strings. */
const sumValues = (change: Change): number =>
  [...change].reduce(
    (sum, [value, count]) => sum + count * (value === "null" ? 0 : Number(value.replaceAll('"', ""))),
    0,
  );

/** Whether a field has all of the expected change, and more. */
function exceeds(seen: Change, expected: Change): boolean {
  const surplus = subtract(seen, expected);
  const [extra, lacking] = [listAdded(surplus), listRemoved(surplus)];
  if (extra.length < lacking.length) return countValues(expected) < 0;
  if (lacking.length === 0) return countValues(expected) >= 0;
  if (!Number.isNaN(sumValues(surplus))) {
    const share = sumValues(seen) / sumValues(expected);
    return !(share >= 0 && share < 1);
  }
  const isAppendedTo = (value: string) =>
    value.startsWith('"') && extra.some((one) => one.startsWith(value.slice(0, -1)) && one.endsWith(value.slice(-2)));
  return expected.size === 0 || lacking.every((value) => value === "null" || isAppendedTo(value));
}
