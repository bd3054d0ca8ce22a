import { closeSync, openSync } from "node:fs";
import type { CrdtAdapter } from "../../contracts/crdt-adapter.ts";
import { messageOf, UsageError } from "../../core/errors.ts";
import { unhinderedNowMs } from "../../core/process-state.ts";
import { writeWhole, writing } from "../../core/storage-error.ts";
import { loadAdapter } from "../adapter/load-adapter.ts";
import type { DecidedPlan } from "../options.ts";
import type { CrdtRef } from "../plan.ts";
import { EVENT_KINDS, HEADER, STRIDE } from "../schedule/schedule.ts";
import {
  type Counterexample,
  describeSchedule,
  failingOracle,
  replayRecording,
  runnerFor,
  type ScheduleRequest,
  shrinkAndDescribe,
  unfinished,
} from "../search/counterexample.ts";
import {
  type Estimate,
  type ExhaustiveOptions,
  type ExhaustivePart,
  type ExhaustiveReport,
  estimateSearch,
  Search,
} from "../search/exhaustive-search.ts";
import type { IsOver } from "../search/shrink.ts";
import { possibleSometimes, type SometimesKey } from "../world/coverage.ts";
import { absoluteNowMs, HEARTBEAT } from "../world/heartbeat.ts";
import type { Recording } from "../world/recorded-steps.ts";
import { AsyncAdapterError } from "../world/region.ts";
import type { Watcher } from "../world/runner.ts";
import { type Chunk, type ChunkReport, ChunkRunner } from "./chunk.ts";
import type { BrokenSchedule } from "./report-failures.ts";

/** What the main thread needs to know about an adapter that only another thread has loaded. */
export interface AdapterFacts {
  name: string;
  /** The situations that can occur with this adapter. */
  sometimes: readonly SometimesKey[];
  broken: { wrongThought: string; caughtBy: readonly string[] } | undefined;
  /** Whom a write waits for; undefined: nobody. */
  writesWaitFor: string | undefined;
  /** The declarations because of which something is not tested, such as `survivesOldBackups: false`. */
  untested: readonly string[];
}

/**
 * The functions that a thread offers to its parent. It has one adapter open at a time. Each `untilMs` is a time of `absoluteNowMs`. Undefined
 * means no limit.
 */
export class ReplicaWorker {
  private readonly heartbeat: Int32Array;
  private readonly clockReads: () => number;
  private adapter: CrdtAdapter | undefined;
  private plan: DecidedPlan | undefined;
  private chunks: ChunkRunner | undefined;
  private journal: Journal | undefined;
  private search: Search | undefined;

  /** @param clockReads how often the code of this thread has asked for the time of the machine so far */
  constructor(heartbeat: Int32Array, clockReads: () => number = () => 0) {
    this.heartbeat = heartbeat;
    this.clockReads = clockReads;
  }

  /**
   * Loads an adapter and makes its first replicas.
   * @throws HarnessError when it cannot be used
   */
  async open(ref: CrdtRef, plan: DecidedPlan): Promise<AdapterFacts> {
    this.close();
    this.adapter = await loadAdapter(ref);
    this.plan = plan;
    if (plan.journal !== undefined) this.journal = new Journal(plan.journal);
    const { name, broken, writesWaitFor } = this.adapter;
    return {
      name,
      sometimes: possibleSometimes(this.firstOpened(ref).runner.world),
      broken: broken && { wrongThought: broken.wrongThought, caughtBy: [...broken.caughtBy] },
      writesWaitFor,
      untested: untestedBy(this.adapter),
    };
  }

  runChunk(chunk: Chunk): ChunkReport {
    const before = this.clockReads();
    const report = this.opened.run(chunk, this.beat, this.journal);
    return { ...report, readsClock: this.clockReads() > before };
  }

  /** Shrinks the schedule with this index. Undefined: it does not fail by this oracle any more. */
  shrinkIndex(index: number, oracle: string, untilMs: number | undefined, minRuns: number): Counterexample | undefined {
    return this.opened.shrinkAndDescribe(index, oracle, this.shrinkLimit(untilMs, minRuns));
  }

  /** Describes the schedule with this index, without shrinking. */
  describeIndex(index: number): Counterexample {
    const schedule = this.opened.schedule(index);
    return describeSchedule(this.opened.runnerOf(schedule), schedule, this.opened.isDeep(schedule));
  }

  /** Describes a schedule in which an event hung or ended the thread. */
  describeUnfinished({ index, event, reason, request }: BrokenSchedule): Counterexample {
    if (request !== undefined) {
      const runner = runnerFor(this.adapter!, request, this.heartbeat);
      return unfinished(runner, Int32Array.from(request.schedule), request.deep, event, reason);
    }
    const schedule = this.opened.schedule(index);
    return unfinished(this.opened.runnerOf(schedule), schedule, this.opened.isDeep(schedule), event, reason);
  }

  estimateSearch(options: ExhaustiveOptions, longestMs: number | undefined): Estimate {
    return estimateSearch(this.adapter!, options, longestMs, this.heartbeat);
  }

  /**
   * Searches a part of an exhaustive search until `untilMs`. The report covers all slices of this part so far.
   * @param goesOn true: continue after the last slice. False: begin a new part
   */
  searchSlice(part: ExhaustivePart, goesOn: boolean, untilMs: number): ExhaustiveReport & { isDone: boolean } {
    if (!goesOn || this.search === undefined) this.search = new Search(this.adapter!, part, this.heartbeat);
    const isDone = this.search.advance(() => this.isOver(untilMs));
    return { ...this.search.report(), isDone };
  }

  /** Shrinks the given schedule. Undefined: it does not fail by this oracle any more. */
  shrinkSchedule(
    request: ScheduleRequest,
    oracle: string,
    untilMs: number | undefined,
    minRuns: number,
  ): Counterexample | undefined {
    const schedule = Int32Array.from(request.schedule);
    const runner = runnerFor(this.adapter!, request, this.heartbeat);
    return shrinkAndDescribe(runner, schedule, oracle, request.deep, this.shrinkLimit(untilMs, minRuns));
  }

  /** Describes the given schedule, without shrinking. */
  describeSchedule(request: ScheduleRequest): Counterexample {
    const runner = runnerFor(this.adapter!, request, this.heartbeat);
    return describeSchedule(runner, Int32Array.from(request.schedule), request.deep);
  }

  replayRecording(recording: Recording): Counterexample {
    return replayRecording(this.adapter!, recording, this.heartbeat);
  }

  failingOracle(recording: Recording): string {
    return failingOracle(this.adapter!, recording, this.heartbeat);
  }

  close(): void {
    this.journal?.close();
    this.journal = undefined;
    this.chunks = undefined;
    this.search = undefined;
  }

  /** Makes the first replica. An error here means that the adapter cannot be used. */
  private firstOpened({ name, argument }: CrdtRef): ChunkRunner {
    try {
      return this.opened;
    } catch (error) {
      if (error instanceof AsyncAdapterError) throw error;
      throw new UsageError(`${argument ?? name}: a replica could not be made: ${messageOf(error)}`, {
        code: "BAD_ADAPTER",
        cause: error,
      });
    }
  }

  private get opened(): ChunkRunner {
    this.chunks ??= new ChunkRunner(this.adapter!, this.plan!, this.heartbeat);
    return this.chunks;
  }

  /**
   * Shrinking ends at `untilMs`, but the first `minRuns` attempts get extra time. Otherwise the size of a counterexample would depend on how
   * busy the machine is.
   */
  private shrinkLimit(untilMs: number | undefined, minRuns: number): IsOver {
    let extraEndsMs: number | undefined;
    return (runs) => {
      if (!this.isOver(untilMs)) return false;
      if (runs >= minRuns || this.heartbeat[HEARTBEAT.stop] === 1) return true;
      extraEndsMs ??= unhinderedNowMs() + MIN_RUNS_WITHIN_MS;
      return unhinderedNowMs() >= extraEndsMs;
    };
  }

  private isOver(untilMs: number | undefined): boolean {
    if (this.heartbeat[HEARTBEAT.stop] === 1) return true;
    return untilMs !== undefined && absoluteNowMs() >= untilMs;
  }

  private readonly beat = (index: number, schedule: Int32Array): void => {
    this.heartbeat[HEARTBEAT.indexLow] = index | 0;
    this.heartbeat[HEARTBEAT.indexHigh] = Math.floor(index / 2 ** 32);
    this.journal?.begin(index, schedule);
  };
}

function untestedBy({ survivesOldBackups, network = {} }: CrdtAdapter): string[] {
  const { order = "none", survivesLoss, survivesDuplicates } = network;
  return [
    ...(survivesOldBackups === false ? ["survivesOldBackups: false"] : []),
    ...(order === "none" ? [] : [`order: "${order}"`]),
    ...(survivesLoss === false ? ["survivesLoss: false"] : []),
    ...(survivesDuplicates === false ? ["survivesDuplicates: false"] : []),
  ];
}

/** The extra time for the first `minRuns` attempts. An attempt of a slow type, with thousands of steps, can take 0.1 s. */
const MIN_RUNS_WITHIN_MS = 10_000;

const ELSEWHERE = "another file with --journal";

/**
 * A journal for crashes that end the whole process, as in native code. Each schedule and each step is written before it runs. So the last
 * lines show what crashed.
 * @throws StorageError where it cannot be written
 */
export class Journal implements Watcher {
  private readonly path: string;
  private readonly file: number;
  private schedule: Int32Array = new Int32Array(HEADER);

  /** @param path is appended to */
  constructor(path: string) {
    this.path = path;
    this.file = writing(path, () => openSync(path, "a"), ELSEWHERE);
  }

  begin(index: number, schedule: Int32Array): void {
    this.schedule = schedule;
    this.write({ index, schedule: Array.from(schedule) });
  }

  before(event: number): void {
    const at = HEADER + event * STRIDE;
    const kind = EVENT_KINDS[this.schedule[at] ?? -1] ?? "the final exchange";
    this.write({ event, kind, arguments: Array.from(this.schedule.subarray(at + 1, at + STRIDE)) });
  }

  close(): void {
    closeSync(this.file);
  }

  private write(line: unknown): void {
    writing(this.path, () => writeWhole(this.file, `${JSON.stringify(line)}\n`), ELSEWHERE);
  }
}
