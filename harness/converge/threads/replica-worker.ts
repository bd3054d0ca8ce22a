// The code that runs inside each worker thread. `ReplicaWorker` is the RPC interface through which the main thread
// loads an adapter, runs schedules and shrinks failures. `ChunkRunner` generates and runs a batch of schedules, and
// `Journal` logs each step for `--journal`.

import { closeSync, openSync } from "node:fs";
import type { Awaitable } from "../../contracts/crdt-adapter.ts";
import { withRealFileSystem } from "../../core/disk.ts";
import { invalidOptionsError, messageOf, UsageError } from "../../core/errors.ts";
import { nowWithoutCpuWaitMs } from "../../core/process-state.ts";
import { withStorageErrors, writeAllBytes } from "../../core/storage-error.ts";
import type { Warning } from "../../verdict/warnings.ts";
import { loadAdapter } from "../adapter/load-adapter.ts";
import { prepareAdapter } from "../adapter/prepare-adapter.ts";
import {
  NOTHING_PROBED,
  narrowAdapter,
  type ProbeResult,
  probeAdapter,
  probeAssumptions,
  probeWarnings,
} from "../adapter/probe-adapter.ts";
import { type LongRunOutcome, measureCosts } from "../costs/long-run.ts";
import { testVolume, type VolumeOutcome } from "../costs/volume-run.ts";
import { type Integers, recordIntegers } from "../format-1.ts";
import type { CrdtRef, PlanWithDefaults } from "../plan.ts";
import { offeredProperties } from "../properties.ts";
import { summarizeAppForReport } from "../replicas/app-summary.ts";
import { ruleOutMissingApis } from "../replicas/missing-apis.ts";
import { countOpeningSchedules } from "../replicas/opening.ts";
import { profileApplication } from "../replicas/profile.ts";
import { listEventKinds } from "../replicas/step-generator.ts";
import { countDeclaredKeys, POOL_COUNT } from "../schedule/key-pool.ts";
import {
  type ClosingSchedule,
  EVENT_KINDS,
  eventCount,
  Generator,
  HEAD,
  HEADER,
  STRIDE,
} from "../schedule/schedule.ts";
import {
  type Counterexample,
  describeHungSchedule,
  describeSchedule,
  failingOracle,
  replayRecording,
  shrinkAndDescribe,
} from "../search/counterexample.ts";
import {
  type Estimate,
  type ExhaustiveOptions,
  type ExhaustivePart,
  type ExhaustiveReport,
  ExhaustiveSearch,
  estimateSearch,
} from "../search/exhaustive-search.ts";
import { countFailures, type FailureCounts, type FoundFailure } from "../search/found-failures.ts";
import type { IsOver } from "../search/shrink.ts";
import { isPromise, runTask, type Task, wait } from "../task.ts";
import type { Traits } from "../world/capabilities.ts";
import { Coverage, type CoverageNumbers, SITUATION_KEYS, type SituationKey } from "../world/coverage.ts";
import { possibleKinds } from "../world/events.ts";
import { absoluteNowMs, HEARTBEAT } from "../world/heartbeat.ts";
import type { Recording } from "../world/recorded-steps.ts";
import { type PreparedAdapter, withOverrides } from "../world/replica.ts";
import { type RunHooks, Runner } from "../world/runner.ts";
import { World } from "../world/world.ts";
import { graceMsOf } from "./time-limit.ts";

/** What the main thread needs to know about an adapter that only another thread has loaded. */
export interface AdapterFacts {
  /** The coverage situations, such as concurrent writes or a late duplicate, that can occur with this adapter. */
  sometimes: readonly SituationKey[];
  broken: { wrongThought: string; caughtBy: readonly string[] } | undefined;
  /** Describes the regions that must be reachable for a write to complete. Undefined if writes need no coordination. */
  writesWaitFor: string | undefined;
  /** The adapter's declarations that disable a fault, such as `survivesOldBackups: false`. */
  untested: readonly string[];
  /** The opt-in tests (`--copies`, `--overlap`) that apply to this adapter, but are not enabled. */
  switchedOff: readonly ("copies" | "overlap")[];
  /** The names of the correctness properties that apply to this CRDT, such as "convergence". */
  offers: readonly string[];
  writesLate: boolean;
  /** Warnings about the adapter for the report, such as values that it does not support. */
  warnings: readonly Warning[];
  /** The conditions that a pass would rest on, each with the line that declares it. */
  assumptions: readonly string[];
  /** True if a field resolves its conflicts by timestamps, so that clock skew must be tested. */
  dependsOnClocks: boolean;
  /** The operation kinds whose rejection `assumptions` already mentions, so that it is not reported twice. */
  knownRefusals: readonly string[];
  /**
   * For a `defineReplicas` application: its action names, its replica ids, and the features that its definition leaves
   * untestable.
   */
  actions?: readonly string[];
  /**
   * The actions whose effect the search need not see: the profile has seen it, or the definition says that there is
   * none.
   */
  settledActions?: readonly string[];
  regionIds?: readonly string[];
  leftOut?: readonly string[];
  /** The scripted schedules with which a passing search should end. */
  closingSchedules?: readonly ClosingSchedule[];
  /** True if `maxBacklog` is 0, which also rules out the long run. */
  forbidsBacklog?: boolean;
}

/**
 * The methods that the main thread calls on a worker thread, which has one adapter loaded at a time. Each `untilMs` is
 * a deadline on the `absoluteNowMs` clock, or undefined for none.
 */
export class ReplicaWorker {
  private readonly heartbeat: Int32Array;
  private readonly clockReads: () => number;
  private readonly ownsThread: boolean;
  private adapter: PreparedAdapter | undefined;
  private probed = NOTHING_PROBED;
  private plan: PlanWithDefaults | undefined;
  private chunks: ChunkRunner | undefined;
  private journal: Journal | undefined;
  private search: ExhaustiveSearch | undefined;
  /** The deadline for shrinking an application's failures in this thread, on the `nowWithoutCpuWaitMs` clock. */
  private shrinkBudgetEndsMs: number | undefined;
  private shrinkGraceEndsMs: number | undefined;

  /** @param clockReads returns how often this thread has called the real `Date.now` */
  constructor(heartbeat: Int32Array, clockReads: () => number = () => 0, ownsThread = false) {
    this.ownsThread = ownsThread;
    this.heartbeat = heartbeat;
    this.clockReads = clockReads;
  }

  /**
   * Loads an adapter, and creates its first replicas.
   * @throws HarnessError if the adapter cannot be used
   */
  async open(ref: CrdtRef, plan: PlanWithDefaults, probed = NOTHING_PROBED): Promise<AdapterFacts> {
    this.close();
    const loaded = await loadAdapter(ref, this.ownsThread, plan.index !== undefined);
    if (loaded.application) {
      if (plan.mode !== "fuzz")
        throw invalidOptionsError(
          `--${plan.mode} needs an adapter with fields, and ${ref.name} uses defineReplicas. Remove the option.`,
        );
      this.adapter = loaded as PreparedAdapter;
      loaded.application.profile = await profileApplication(this.adapter, this.heartbeat);
    } else this.adapter = await prepareAdapter(loaded).catch((error: unknown) => refuseAdapter(ref, error));
    this.plan = plan;
    if (plan.journal !== undefined) this.journal = new Journal(plan.journal);
    return this.narrow(probed);
  }

  /**
   * Whether these failed schedules pass if the replicas share their modules, so that a module-level variable is
   * involved.
   */
  async passesWithSharedModules(indexes: readonly number[]): Promise<boolean> {
    const { withSharedModules, profile } = this.adapter!.application!;
    if (!withSharedModules) return false;
    // The same profile makes each index generate the same steps as in the search.
    const shared = withOverrides(this.adapter!, { application: { ...withSharedModules, profile: profile! } });
    const chunks = new ChunkRunner(shared, this.plan!, this.heartbeat);
    for (const first of indexes) {
      if ((await chunks.run({ first, stride: 1, count: 1 })).found.best.length > 0) return false;
    }
    return true;
  }

  probe(): Promise<ProbeResult> {
    return this.adapter!.application ? Promise.resolve(NOTHING_PROBED) : probeAdapter(this.adapter!, this.heartbeat);
  }

  /**
   * Excludes the values and operations that probing found unsupported from later schedules, and returns a summary of
   * the adapter.
   */
  narrow(probed: ProbeResult): AdapterFacts {
    this.probed = probed;
    this.chunks = undefined;
    const { world } = this.opened.runner;
    const { broken, writesWaitFor, hlc, fields } = world.adapter;
    return {
      sometimes: listPossibleSituations(world),
      broken: broken && { wrongThought: broken.wrongThought, caughtBy: [...broken.caughtBy] },
      writesWaitFor,
      untested: untestedBy(world.adapter),
      switchedOff: [
        ...(world.capabilities.sendsState && !this.plan!.copies ? (["copies"] as const) : []),
        ...(probed.isAsync && !this.plan!.overlap ? (["overlap"] as const) : []),
      ],
      offers: offeredProperties(world),
      writesLate: world.capabilities.writesLate,
      warnings: probeWarnings(probed),
      assumptions: [
        ...probeAssumptions(probed),
        ...(hlc !== undefined && !world.capabilities.hasStamps ? [NO_STAMP] : []),
      ],
      dependsOnClocks: hlc !== undefined || fields.some((field) => "conflict" in field && field.conflict === "lww"),
      knownRefusals: probed.unsupported.filter(({ isRefused }) => isRefused).map(({ kind }) => kind),
      ...(world.adapter.application && summarizeAppForReport(world)),
    };
  }

  async runChunk(chunk: Chunk): Promise<ChunkReport> {
    const before = this.clockReads();
    const report = await this.opened.run({ graceMs: this.graceMs, ...chunk }, this.beat, this.journal);
    // Silence the application's `console` from here on, because shrinking would repeat its logs hundreds of times.
    this.adapter!.application?.environment?.hideLogs();
    return { ...report, readsClock: this.clockReads() > before };
  }

  /** @param limitMs the processor time after which the long run is abandoned */
  async measureCosts(limitMs: number | undefined): Promise<LongRunOutcome & { coverage: CoverageNumbers }> {
    const world = this.createWorldForLongRun();
    return { ...(await measureCosts(world, limitMs)), coverage: world.coverage.numbers() };
  }

  /** @param limitMs the processor time after which the volume run is abandoned */
  async testVolume(limitMs: number | undefined): Promise<VolumeOutcome & { coverage: CoverageNumbers }> {
    const world = this.createWorldForLongRun();
    return { ...(await testVolume(world, limitMs)), coverage: world.coverage.numbers() };
  }

  private createWorldForLongRun(): World {
    const { adapter, options } = this.opened.runner.world;
    const { regions, traits } = options;
    adapter.application?.environment?.hideLogs();
    return new World(adapter, { regions, traits, maxEvents: 1, arguments: "unit", heartbeat: this.heartbeat });
  }

  /** Shrinks and describes a failure. If it is not reproducible, the result's `oracle` differs from the failure's. */
  shrink(failure: FoundFailure, untilMs: number | undefined, minRuns: number): Awaitable<Counterexample> {
    const { index } = this.plan!;
    if (this.adapter!.application && index === undefined)
      this.shrinkBudgetEndsMs ??= nowWithoutCpuWaitMs() + APPLICATION_SHRINK_BUDGET_MS;
    return this.opened.shrinkAndDescribe(failure, this.shrinkLimit(untilMs, minRuns));
  }

  hasSpentShrinkBudget(): boolean {
    return this.shrinkBudgetEndsMs !== undefined && nowWithoutCpuWaitMs() >= this.shrinkBudgetEndsMs;
  }

  /** Describes a failure without shrinking. */
  describe(failure: FoundFailure): Awaitable<Counterexample> {
    const { runner, schedule, deep } = this.opened.runOf(failure);
    const { isBroken, eventsBefore, about = "" } = failure;
    return runTask(
      isBroken
        ? describeHungSchedule(runner, schedule, deep, eventsBefore - 1, about)
        : describeSchedule(runner, schedule, deep),
    );
  }

  estimateSearch(options: ExhaustiveOptions, longestMs: number | undefined): Promise<Estimate> {
    const {
      adapter,
      options: { traits },
    } = this.opened.runner.world;
    return estimateSearch(adapter, { ...options, traits }, longestMs, this.heartbeat);
  }

  /**
   * Runs one partition of an exhaustive search until `untilMs`. The report is cumulative for that partition.
   * @param goesOn true to resume the previous call's partition, false to start a new one
   */
  async searchSlice(
    part: ExhaustivePart,
    goesOn: boolean,
    untilMs: number,
  ): Promise<ExhaustiveReport & { isDone: boolean }> {
    const {
      adapter,
      options: { traits },
    } = this.opened.runner.world;
    if (!goesOn || this.search === undefined)
      this.search = new ExhaustiveSearch(adapter, { ...part, traits }, this.heartbeat);
    const isDone = await this.search.advance(() => this.isOver(untilMs));
    return { ...this.search.report(), isDone };
  }

  recordIntegers(file: Integers): Awaitable<Recording> {
    return runTask(recordIntegers(this.adapter!, file, this.heartbeat));
  }

  replayRecording(recording: Recording): Awaitable<Counterexample> {
    return replayRecording(this.adapter!, recording, { heartbeat: this.heartbeat });
  }

  /**
   * Replays a counterexample, and returns the name of the failing check, or "".
   * @throws UsageError if the failure may be caused by a browser API that the simulation lacks
   */
  async failingOracle(recording: Recording): Promise<string> {
    let oracle = "";
    await ruleOutMissingApis(this.adapter!.application, async () => {
      oracle = await failingOracle(this.adapter!, recording, { heartbeat: this.heartbeat });
      return oracle !== "";
    });
    return oracle;
  }

  close(): void {
    this.journal?.close();
    this.journal = undefined;
    this.chunks = undefined;
    this.search = undefined;
  }

  private get graceMs(): number | undefined {
    return this.adapter!.application && graceMsOf(this.plan!);
  }

  private get opened(): ChunkRunner {
    const { unsupported: _, isAsync, ...seen } = this.probed;
    const traits: Traits = { ...seen, overlaps: (isAsync && this.plan!.overlap) || undefined };
    this.chunks ??= new ChunkRunner(narrowAdapter(this.adapter!, this.probed), this.plan!, this.heartbeat, traits);
    return this.chunks;
  }

  /**
   * Returns the shrinker's stop condition. Shrinking ends at `untilMs`, but the first `minRuns` attempts get extra
   * time, so that a counterexample's size does not depend on how busy the machine is.
   */
  private shrinkLimit(untilMs: number | undefined, minRuns: number): IsOver {
    let extraEndsMs: number | undefined;
    return (runs) => {
      if (!this.isOver(untilMs) && !this.hasSpentShrinkBudget()) return false;
      if (runs >= minRuns || this.heartbeat[HEARTBEAT.stop] === 1) return true;
      // With `--time`, all of an application's failures share one grace period for shrinking, which limits how far the
      // run exceeds `--time`.
      if (this.graceMs !== undefined && this.isOver(untilMs)) {
        this.shrinkGraceEndsMs ??= nowWithoutCpuWaitMs() + this.graceMs;
        if (nowWithoutCpuWaitMs() >= this.shrinkGraceEndsMs) return true;
      }
      extraEndsMs ??= nowWithoutCpuWaitMs() + MIN_RUNS_WITHIN_MS;
      return nowWithoutCpuWaitMs() >= extraEndsMs;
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

const NO_STAMP =
  "`hlc` is declared, but the replicas have no stamp(). Add stamp(), so that the hybrid logical clock and its drift limit are tested.";

function refuseAdapter({ name, argument }: CrdtRef, cause: unknown): never {
  const message = `${argument ?? name}: a replica could not be created: ${messageOf(cause)}`;
  throw new UsageError(message, { code: "BAD_ADAPTER", cause });
}

function untestedBy({ survivesOldBackups, network = {} }: PreparedAdapter): string[] {
  const { order = "none", survivesLoss, survivesDuplicates } = network;
  return [
    ...(survivesOldBackups === false ? ["survivesOldBackups: false"] : []),
    ...(order === "none" ? [] : [`order: "${order}"`]),
    ...(survivesLoss === false ? ["survivesLoss: false"] : []),
    ...(survivesDuplicates === false ? ["survivesDuplicates: false"] : []),
  ];
}

/**
 * The time limit for shrinking an application's failures, which may run only a few schedules per second. It applies
 * even with `--schedules`, but not with `--index`.
 */
const APPLICATION_SHRINK_BUDGET_MS = 15_000;
/**
 * How long the guaranteed minimum of shrinking attempts may run past the deadline. One attempt on a slow CRDT with
 * thousands of steps can take 0.1 s.
 */
const MIN_RUNS_WITHIN_MS = 10_000;

/** A batch of `count` schedules for one worker, with the indexes `first`, `first + stride`, and so on. */
export interface Chunk {
  first: number;
  stride: number;
  count: number;
  /** The deadline after which no further schedule starts, on the `absoluteNowMs` clock. */
  untilMs?: number | undefined;
  /** Abandon a schedule that is still running this long after `untilMs`. */
  graceMs?: number | undefined;
  /** Stops the batch as soon as one of these checks fails. */
  stopAt?: readonly string[] | undefined;
}

export interface ChunkReport {
  /** The number of schedules that ran. It is below the requested count if the batch stopped early. */
  ran: number;
  elapsedMs: number;
  coverage: CoverageNumbers;
  found: FailureCounts;
  /** True if the CRDT called the real `Date.now` instead of its region's simulated clock. */
  readsClock?: boolean;
}

/** Called before each schedule. */
type OnSchedule = (index: number, schedule: Int32Array) => void;

/**
 * If schedules take longer than this on average, the deadline is checked after each one. Faster ones check it less
 * often, because reading the clock is costly.
 */
const SLOW_SCHEDULE_MS = 0.5;

/** The plan options that determine which schedules are generated, and which checks run. */
type SchedulePlan = Pick<PlanWithDefaults, "seed" | "regions" | "ops" | "oracles" | "mode" | "copies">;

/** Generates and runs batches of random schedules in the current thread. */
export class ChunkRunner {
  /** The runner for normal-length schedules with the requested or default number of regions. */
  readonly runner: Runner;
  /**
   * Caches a runner for each other combination of region count and length (normal or extra-long), because runners
   * preallocate their arrays.
   */
  private readonly runners = new Map<string, Runner>();
  private readonly maxEvents: number;
  private readonly generator: Generator;
  private readonly deepEvery: number;
  private readonly heartbeat: Int32Array | undefined;
  /** The total time spent running schedules in this thread, and the part of it spent on extra-long schedules. */
  private elapsedMs = 0;
  private longMs = 0;

  /** @param heartbeat shared memory in which progress is published for the parent thread's watchdog */
  constructor(
    adapter: PreparedAdapter,
    { seed, regions, ops, oracles, mode, copies }: SchedulePlan,
    heartbeat?: Int32Array,
    traits?: Traits,
  ) {
    const { minEvents, maxEvents } = eventRange(ops);
    this.heartbeat = heartbeat;
    this.maxEvents = maxEvents;
    this.runner = new Runner(adapter, {
      regions: regions ?? DEFAULT_REGIONS,
      maxEvents,
      allOracles: oracles === "all",
      heartbeat,
      traits,
      coverage: new Coverage(),
    });
    const kinds = adapter.application ? listEventKinds(adapter.application) : possibleKinds(this.runner.world, copies);
    const { times, ...often } = LONG_SCHEDULES[adapter.style];
    const events = Math.min(MAX_SCHEDULE_EVENTS, maxEvents * times);
    const long = {
      ...often,
      events,
      lateDuplicateEvents: Math.min(MAX_SCHEDULE_EVENTS, maxEvents * LATE_DUPLICATE_LENGTH_FACTOR),
    };
    this.generator = new Generator({
      seed,
      minEvents,
      maxEvents,
      pools: POOL_COUNT,
      declaredKeys: countDeclaredKeys(adapter),
      kinds,
      openingSchedules: adapter.application && countOpeningSchedules(adapter.application),
      regions: regions === undefined ? VARIED_REGIONS : [regions],
      hasServer: this.runner.world.hasServer,
      writesLate: this.runner.world.capabilities.writesLate,
      long: long.events > maxEvents ? long : undefined,
    });
    // With `--zoo` (deliberately broken CRDTs), run the slow checks in every schedule instead of a sample.
    this.deepEvery = mode === "zoo" ? 1 : DEEP_EVERY[adapter.style];
  }

  run(chunk: Chunk, onSchedule?: OnSchedule, hooks?: RunHooks): Awaitable<ChunkReport> {
    return runTask(this.runAll(chunk, onSchedule, hooks));
  }

  private *runAll(
    { first, stride, count, untilMs, graceMs, stopAt }: Chunk,
    onSchedule?: OnSchedule,
    hooks?: RunHooks,
  ): Task<ChunkReport> {
    const { generator } = this;
    const { coverage } = this.runner.world;
    const found: FoundFailure[] = [];
    const startedMs = performance.now();
    coverage.reset();
    let ran = 0;
    let isSlow = true;
    const abandonMs = untilMs && graceMs && untilMs + graceMs - performance.timeOrigin;
    for (; ran < count; ran++) {
      const index = first + ran * stride;
      const schedule = generator.generate(index);
      onSchedule?.(index, schedule);
      const runner = this.runnerOf(schedule);
      const isLong = untilMs !== undefined && eventCount(schedule) > this.maxEvents;
      const beforeMs = isLong ? performance.now() : 0;
      const endMs = isLong
        ? Math.min(beforeMs + this.longTimeLeftMs(beforeMs - startedMs), abandonMs ?? Number.POSITIVE_INFINITY)
        : abandonMs;
      let failure = runner.run(schedule, this.isDeep(schedule), hooks, endMs);
      if (isPromise(failure)) failure = yield* wait(failure);
      if (isLong) this.longMs += performance.now() - beforeMs;
      if (failure !== undefined) {
        const { oracle, about, event, lacks } = failure;
        found.push({
          oracle,
          about,
          index,
          ...(lacks && { lacks }),
          eventsBefore: failure.performedSteps ?? Math.min(event + 1, eventCount(schedule)),
        });
        if (stopAt?.includes(failure.oracle)) {
          ran++;
          break;
        }
      }
      // Check the deadline only every eighth schedule unless they are slow, because reading the clock costs more than
      // the fastest schedules.
      if (untilMs !== undefined && (isSlow || ran % 8 === 7)) {
        const nowMs = performance.now();
        isSlow = nowMs - startedMs > (ran + 1) * SLOW_SCHEDULE_MS;
        if (performance.timeOrigin + nowMs >= untilMs) {
          ran++;
          break;
        }
      }
      if (this.heartbeat?.[HEARTBEAT.stop] === 1) {
        ran++;
        break;
      }
    }
    const elapsedMs = performance.now() - startedMs;
    this.elapsedMs += elapsedMs;
    return { ran, elapsedMs, coverage: coverage.numbers(), found: countFailures(found) };
  }

  /**
   * Returns the time available for the next extra-long schedule. They get a third of a time-limited search, so that a
   * CRDT with quadratic cost still has time for short ones.
   */
  private longTimeLeftMs(elapsedMs: number): number {
    return Math.max(MIN_LONG_MS, (this.elapsedMs + elapsedMs) / 3 - this.longMs);
  }

  runnerOf(schedule: Int32Array): Runner {
    const { world } = this.runner;
    const regions = schedule[HEAD.regions]!;
    const isLong = eventCount(schedule) > this.maxEvents;
    if (regions === world.regions.length && !isLong) return this.runner;
    const key = `${regions}/${isLong}`;
    const runner =
      this.runners.get(key) ?? this.runner.withSize(regions, isLong ? MAX_SCHEDULE_EVENTS : this.maxEvents);
    this.runners.set(key, runner);
    return runner;
  }

  schedule(index: number): Int32Array {
    return this.generator.generate(index).slice();
  }

  isDeep(schedule: Int32Array): boolean {
    return schedule[HEAD.deep]! % this.deepEvery === 0;
  }

  /** Returns what is needed to rerun a failure: its schedule, a matching runner, and whether the slow checks ran. */
  runOf({ index, schedule: searched }: Pick<FoundFailure, "index" | "schedule">) {
    if (searched === undefined) {
      const schedule = this.schedule(index);
      return { runner: this.runnerOf(schedule), schedule, deep: this.isDeep(schedule) };
    }
    const { world, allOracles } = this.runner;
    const schedule = Int32Array.from(searched);
    const size = { regions: world.regions.length, maxEvents: Math.max(1, eventCount(schedule)) };
    const runner = new Runner(world.adapter, {
      ...size,
      traits: world.options.traits,
      arguments: "unit",
      allOracles,
      heartbeat: this.heartbeat,
    });
    return { runner, schedule, deep: allOracles };
  }

  shrinkAndDescribe(failure: FoundFailure, isOver?: IsOver): Awaitable<Counterexample> {
    const { runner, schedule, deep } = this.runOf(failure);
    return runTask(shrinkAndDescribe(runner, schedule, failure.oracle, deep, isOver));
  }
}

export const DEEP_EVERY = { immutable: 16, mutable: 24 } as const;

const DEFAULT_REGIONS = 3;
/**
 * The region counts to draw from without `--regions`. Some bugs appear only with two regions, and others only with
 * five.
 */
const VARIED_REGIONS: readonly number[] = [3, 3, 3, 3, 2, 2, 4, 5];
export const MAX_REGIONS = Math.max(...VARIED_REGIONS);

/**
 * The frequency of extra-long schedules (one in N, early and later in the search) and their length multiplier, by
 * adapter style.
 */
const LONG_SCHEDULES = {
  immutable: { everyAtFirst: 128, every: 4_096, times: 20 },
  mutable: { everyAtFirst: 256, every: 1_024, times: 4 },
} as const;
/**
 * The length multiplier for schedules that redeliver a very old message. Shorter ones miss a CRDT that keeps only its
 * last 200 tombstones.
 */
const LATE_DUPLICATE_LENGTH_FACTOR = 8;
const MAX_SCHEDULE_EVENTS = 1_600;
/** The minimum time that an extra-long schedule may run before it is abandoned. */
const MIN_LONG_MS = 1_000;

/**
 * Returns the range of schedule lengths for `--ops N`: from 2N/3 to 4N/3 events. Longer schedules find rarer bugs, and
 * shorter ones run faster.
 */
function eventRange(ops: number): { minEvents: number; maxEvents: number } {
  return { minEvents: Math.max(1, Math.round((ops * 2) / 3)), maxEvents: Math.max(1, Math.round((ops * 4) / 3)) };
}

const JOURNAL_PATH_ADVICE = "another file with --journal";

/**
 * Logs each schedule and step to a file before it runs (`--journal`). If the whole process crashes, as it can in native
 * code, the last lines show the cause.
 * @throws StorageError if the file cannot be written
 */
export class Journal implements RunHooks {
  private readonly path: string;
  private readonly file: number;
  private schedule: Int32Array = new Int32Array(HEADER);

  /** @param path the journal file, which is opened for appending */
  constructor(path: string) {
    this.path = path;
    this.file = withStorageErrors(path, () => withRealFileSystem(() => openSync(path, "a")), JOURNAL_PATH_ADVICE);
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
    withStorageErrors(this.path, () => writeAllBytes(this.file, `${JSON.stringify(line)}\n`), JOURNAL_PATH_ADVICE);
  }
}

/**
 * Lists the coverage situations that can occur with this adapter. For example, a concurrent add and remove needs a set,
 * and a rejected operation needs a bounded counter or unique keys.
 */
export function listPossibleSituations(world: World): SituationKey[] {
  const { adapter, regions } = world;
  const { encodings, causal, fifo, sendsState, collects } = world.capabilities;
  const has = (...types: readonly string[]) => adapter.fields.some(({ type }) => types.includes(type));
  const onlyWhole = encodings.every(({ kind }) => kind === "full");
  const losesPending = adapter.persistsPending === false || (adapter.survives ?? []).includes("buffer");
  const hasClock = world.capabilities.hasStamps;
  const possible: Readonly<Record<SituationKey, boolean>> = {
    vanished: false,
    duplicateLate: world.capabilities.survivesDuplicates,
    outOfOrder: !causal && !fifo,
    toFormerLife: sendsState && !world.hasServer,
    gap: !onlyWhole && !causal,
    concurrentWrites: has("register", "map"),
    tie: has("register", "map") && hasClock,
    concurrentRemove: has("set"),
    rolledBack: world.capabilities.restores,
    restartBetween: has("set"),
    pendingLost: losesPending,
    forgotten: sendsState,
    driftRefusal: adapter.hlc !== undefined,
    otherRefusal: false,
    operationRefused: has("bounded-counter", "unique"),
    clockBack: hasClock,
    collectedInPartition: collects,
    collectedSome: collects,
    forwardedAgain: !causal && !fifo && !world.hasServer && regions.length > 2,
    restartAfterAnswer: world.hasServer,
  };
  return SITUATION_KEYS.filter((key) => possible[key]);
}
