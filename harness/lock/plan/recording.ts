// A load of recorded jobs: its option, and where a long recording may be cut into rounds.
import TinyQueue from "tinyqueue";
import type { JobTime } from "../../contracts/lock-plan.ts";
import { oneOf } from "../../core/config/option.ts";
import { UnitError } from "../../core/config/units.ts";
import type { JobLog } from "./job-log.ts";

/** A parsed `--arrivals` value. */
export type ArrivalsOption = "poisson" | "constant" | { file: string };

/** A day at 1,200 jobs per minute has about 100 MB as CSV, and 170 MB as JSON lines. */
export const MAX_RECORDING_BYTES = 400e6;

/** Throws `UnitError`. */
export function parseArrivals(text: string): ArrivalsOption {
  const [, inner] = /^\s*recorded\s*\((.*)\)\s*$/s.exec(text) ?? [];
  if (inner === undefined && !/[.(]|^recorded/.test(text)) return oneOf("poisson", "constant").parse(text);
  const file = inner?.trim().replace(/^(["'])(.*)\1$/, "$2");
  if (!file) throw new UnitError(`"${text}" is not valid; write poisson, constant or recorded(jobs.csv).`);
  return { file };
}

/** A job of a recording. What the log lacks is drawn from the seed. */
export interface RecordedJob {
  atUs: number;
  key: number | undefined;
  durationUs: number | undefined;
}

/** The jobs of a round, whose times count from its start. */
export interface RecordedRound {
  roundMs: number;
  jobs: number;
  listJobs(): RecordedJob[];
}

const SHORTEST_ROUND_MS = 1_000;
/** A plan stores this many of the job times, from which the run derives its timeouts. */
const STORED_JOB_TIMES = 200;

export class Recording {
  readonly count: number;
  readonly durationMs: number;
  /** The number of keys. Undefined if no two jobs share one. */
  readonly sharedKeys: number | undefined;
  readonly jobTime: JobTime | undefined;
  /** These jobs get a duration that is drawn from `jobTime`. */
  readonly jobsWithoutDuration: number;
  /** True if the log has only whole seconds. The jobs of each second are then spread over it. */
  readonly isSpread: boolean;
  private readonly log: JobLog;

  constructor({ timesMs, keys, durationsMs }: JobLog) {
    const order = Uint32Array.from(timesMs.keys()).sort((a, b) => timesMs[a]! - timesMs[b]! || a - b);
    const inOrder = <Value>(column: Value[]): Value[] =>
      column.length === 0 ? [] : Array.from(order, (at) => column[at]!);
    const offsetsMs = inOrder(timesMs).map((ms) => ms - timesMs[order[0]!]!);
    const keyCount = keys.reduce((most, key) => Math.max(most, key), 0);
    this.count = timesMs.length;
    this.sharedKeys = keyCount > 0 && keyCount < this.count ? keyCount : undefined;
    this.isSpread = timesMs.every((ms) => ms % 1_000 === 0) && offsetsMs.some((ms, at) => ms === offsetsMs[at - 1]);
    this.log = {
      timesMs: this.isSpread ? spreadOverSeconds(offsetsMs) : offsetsMs,
      keys: this.sharedKeys ? inOrder(keys) : [],
      durationsMs: inOrder(durationsMs),
    };
    this.durationMs = 1_000 * (Math.floor(offsetsMs.at(-1)! / 1_000) + 1);
    const knownMs = durationsMs.filter((ms) => ms !== undefined);
    this.jobTime = knownMs.length === 0 ? undefined : { kind: "recorded", valuesMs: sampleEvenly(knownMs) };
    this.jobsWithoutDuration = this.count - knownMs.length;
  }

  /**
   * Cuts the recording into about this many rounds with equal numbers of jobs. A cut lies in the longest gap nearby at
   * which no job would wait for a key or a slot if locks took no time.
   */
  cut(wanted: number, { slots, shortestMs }: { slots: number; shortestMs: number }): RecordedRound[] {
    const { timesMs } = this.log;
    const starts = [0];
    const mayCut = wanted > 1 ? this.findEmptyBacklogs(slots) : [];
    const jobsPerRound = this.count / wanted;
    let best: number | undefined;
    const gapMs = (at: number): number => timesMs[at]! - timesMs[at - 1]!;
    for (let at = 1; at < mayCut.length; at += 1) {
      if (best !== undefined && at - starts.at(-1)! > 1.25 * jobsPerRound) {
        starts.push(best);
        best = undefined;
      }
      const start = starts.at(-1)!;
      const hasRoom = Math.min(timesMs[at]! - timesMs[start]!, this.durationMs - timesMs[at]!) >= shortestMs;
      const hasJobs = at - start >= 0.75 * jobsPerRound && this.count - at >= 0.5 * jobsPerRound;
      if (mayCut[at] && hasRoom && hasJobs && (best === undefined || gapMs(at) > gapMs(best))) best = at;
    }
    if (best !== undefined) starts.push(best);
    return starts.map((start, index) => {
      const end = starts[index + 1] ?? this.count;
      const roundMs = Math.max(SHORTEST_ROUND_MS, Math.ceil((timesMs[end] ?? this.durationMs) - timesMs[start]!));
      return { roundMs, jobs: end - start, listJobs: () => this.listJobs(start, end) };
    });
  }

  private listJobs(start: number, end: number): RecordedJob[] {
    const { timesMs, keys, durationsMs } = this.log;
    return timesMs.slice(start, end).map((ms, index) => {
      const durationMs = durationsMs[start + index];
      return {
        atUs: Math.round(1_000 * (ms - timesMs[start]!)),
        key: keys[start + index],
        durationUs: durationMs === undefined ? undefined : Math.round(1_000 * durationMs),
      };
    });
  }

  /** Says for each job whether all earlier ones would have begun when it arrives. */
  private findEmptyBacklogs(slots: number): boolean[] {
    const { timesMs, keys, durationsMs } = this.log;
    const slotsFreeAtMs = new TinyQueue<number>();
    const keysFreeAtMs = new Float64Array((this.sharedKeys ?? 0) + 1);
    let latestBeginMs = Number.NEGATIVE_INFINITY;
    return timesMs.map((atMs, index) => {
      const isEmpty = latestBeginMs < atMs;
      const key = keys[index];
      const slotMs = slotsFreeAtMs.length < slots ? 0 : slotsFreeAtMs.pop()!;
      const beginMs = Math.max(atMs, slotMs, key === undefined ? 0 : keysFreeAtMs[key]!);
      const endMs = beginMs + (durationsMs[index] ?? 0);
      slotsFreeAtMs.push(endMs);
      if (key !== undefined) keysFreeAtMs[key] = endMs;
      latestBeginMs = Math.max(latestBeginMs, beginMs);
      return isEmpty;
    });
  }
}

/** Jobs that were logged in the same second did not arrive in the same instant. */
const spreadOverSeconds = (timesMs: readonly number[]): number[] =>
  [...Map.groupBy(timesMs, (ms) => ms).values()].flatMap((same) =>
    same.map((ms, at) => ms + (1_000 * at) / same.length),
  );

/** Evenly spaced quantiles, from the shortest to the longest. */
function sampleEvenly(values: readonly number[]): number[] {
  const sorted = Float64Array.from(values).sort();
  const length = Math.min(STORED_JOB_TIMES, sorted.length);
  return Array.from({ length }, (_, at) => sorted[Math.round((at * (sorted.length - 1)) / Math.max(1, length - 1))]!);
}
