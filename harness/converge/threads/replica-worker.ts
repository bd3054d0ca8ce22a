import { closeSync, openSync } from "node:fs";
import type { Awaitable } from "../../contracts/crdt-adapter.ts";
import { withRealFileSystem } from "../../core/disk.ts";
import { invalidOptionsError, messageOf, UsageError } from "../../core/errors.ts";
import { nowWithoutCpuWaitMs } from "../../core/process-state.ts";
import { withStorageErrors, writeAllBytes } from "../../core/storage-error.ts";
import { loadAdapter, loadWithSeparateModules } from "../adapter/load-adapter.ts";
import { prepareAdapter } from "../adapter/prepare-adapter.ts";
import { NOTHING_PROBED, narrowAdapter, type Probed, probeAdapter, probeWarnings } from "../adapter/probe-adapter.ts";
import { type Integers, recordIntegers } from "../format-1.ts";
import { rulesOf } from "../generator.ts";
import type { CrdtRef, DecidedPlan } from "../plan.ts";
import { offeredProperties } from "../properties.ts";
import { summarizeAppForReport } from "../replicas/facts.ts";
import { ruleOutMissingApis } from "../replicas/missing-apis.ts";
import { countOpeningSchedules } from "../replicas/opening.ts";
import { profileApplication } from "../replicas/profile.ts";
import { listEventKinds } from "../replicas/step-generator.ts";
import { countDeclaredKeys, POOLS } from "../schedule/pool.ts";
import { EVENT_KINDS, eventCount, Generator, HEAD, HEADER, STRIDE } from "../schedule/schedule.ts";
import {
  type Counterexample,
  describeSchedule,
  failingOracle,
  replayRecording,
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
import { countFailures, type FailureCounts, type FoundFailure } from "../search/found-failures.ts";
import type { IsOver } from "../search/shrink.ts";
import { isPromise, runTask, type Task, wait } from "../task.ts";
import type { Traits } from "../world/capabilities.ts";
import { Coverage, type CoverageNumbers, SOMETIMES_KEYS, type SometimesKey } from "../world/coverage.ts";
import { possibleKinds } from "../world/events.ts";
import { absoluteNowMs, HEARTBEAT } from "../world/heartbeat.ts";
import type { Recording } from "../world/recorded-steps.ts";
import type { PreparedAdapter } from "../world/replica.ts";
import { type RunHooks, Runner } from "../world/runner.ts";
import type { World } from "../world/world.ts";
import { graceMsOf } from "./time-limit.ts";

/** What the main thread needs to know about an adapter that only another thread has loaded. */
export interface AdapterFacts {
  /** The situations that can occur with this adapter. */
  sometimes: readonly SometimesKey[];
  broken: { wrongThought: string; caughtBy: readonly string[] } | undefined;
  /** The regions that a write waits for. Undefined: writes do not wait. */
  writesWaitFor: string | undefined;
  /** The declarations because of which something is not tested, such as `survivesOldBackups: false`. */
  untested: readonly string[];
  /** The options that would test more of it, and are off. */
  switchedOff: readonly ("copies" | "overlap")[];
  /** The names of its properties. */
  offers: readonly string[];
  writesLate: boolean;
  /** What the probes found, and what else looks wrong. */
  warnings: readonly string[];
  /** The kinds of operations of which a warning says that they are refused. */
  knownRefusals: readonly string[];
  /** Only for an application: the names of its actions, the ids of its replicas, and what it gives no way to test. */
  actions?: readonly string[];
  regionIds?: readonly string[];
  leftOut?: readonly string[];
}

/**
 * The functions that a thread offers to its parent. It has one adapter open at a time. Each `untilMs` is a time of `absoluteNowMs`. Undefined
 * means no limit.
 */
export class ReplicaWorker {
  private readonly heartbeat: Int32Array;
  private readonly clockReads: () => number;
  private readonly ownsThread: boolean;
  private adapter: PreparedAdapter | undefined;
  private probed = NOTHING_PROBED;
  private plan: DecidedPlan | undefined;
  private chunks: ChunkRunner | undefined;
  private journal: Journal | undefined;
  private search: Search | undefined;
  /** When this thread stops shrinking an application's failures, as a time of `nowWithoutCpuWaitMs`. */
  private shrinkBudgetEndsMs: number | undefined;
  private shrinkGraceEndsMs: number | undefined;

  /** @param clockReads how often the code of this thread has asked for the time of the machine so far */
  constructor(heartbeat: Int32Array, clockReads: () => number = () => 0, ownsThread = false) {
    this.ownsThread = ownsThread;
    this.heartbeat = heartbeat;
    this.clockReads = clockReads;
  }

  /**
   * Loads an adapter and makes its first replicas.
   * @throws HarnessError when it cannot be used
   */
  async open(ref: CrdtRef, plan: DecidedPlan, probed = NOTHING_PROBED): Promise<AdapterFacts> {
    this.close();
    const loaded = await loadAdapter(ref, this.ownsThread, plan.index !== undefined);
    if (loaded.application) {
      if (plan.mode !== "fuzz")
        throw invalidOptionsError(
          `--${plan.mode} needs an adapter with fields, and ${ref.name} uses defineReplicas. Remove the option.`,
        );
      this.adapter = loaded as PreparedAdapter;
      loaded.application.profile = await profileApplication(this.adapter, this.heartbeat, plan.generator);
    } else this.adapter = await prepareAdapter(loaded).catch((error: unknown) => refuseAdapter(ref, error));
    this.plan = plan;
    if (plan.journal !== undefined) this.journal = new Journal(plan.journal);
    return this.narrow(probed);
  }

  /** From now on, each replica has its own copy of the application's modules, and optionally of its packages. Returns false if that does not apply. */
  async separateModules(ref: CrdtRef, separatesPackages: boolean): Promise<boolean> {
    const { profile, definition } = this.adapter!.application ?? {};
    // Devices replace globals, which the caller's thread has not asked for.
    if (!profile || definition!.environment || !this.ownsThread) return false;
    const loaded = await loadWithSeparateModules(ref, separatesPackages);
    // With the same profile, each number gives the same schedule.
    loaded.application!.profile = profile;
    this.close();
    this.adapter = loaded as PreparedAdapter;
    return true;
  }

  /** After `separateModules`: the packages that the replicas still share, although devices would not. */
  listSharedPackages(): string[] {
    return [...(this.adapter!.application?.environment?.sharedPackages ?? [])];
  }

  probe(): Promise<Probed> {
    return this.adapter!.application ? Promise.resolve(NOTHING_PROBED) : probeAdapter(this.adapter!, this.heartbeat);
  }

  /** From now on, schedules leave out what the type does not support. */
  narrow(probed: Probed): AdapterFacts {
    this.probed = probed;
    this.chunks = undefined;
    const { world } = this.opened.runner;
    const { broken, writesWaitFor, hlc } = world.adapter;
    return {
      sometimes: possibleSometimes(world),
      broken: broken && { wrongThought: broken.wrongThought, caughtBy: [...broken.caughtBy] },
      writesWaitFor,
      untested: untestedBy(world.adapter),
      switchedOff: [
        ...(world.capabilities.sendsState && !this.plan!.copies ? (["copies"] as const) : []),
        ...(probed.isAsync && !this.plan!.overlap ? (["overlap"] as const) : []),
      ],
      offers: offeredProperties(world),
      writesLate: world.capabilities.writesLate,
      warnings: [...probeWarnings(probed), ...(hlc !== undefined && !world.capabilities.hasStamps ? [NO_STAMP] : [])],
      knownRefusals: probed.unsupported.filter(({ isRefused }) => isRefused).map(({ kind }) => kind),
      ...(world.adapter.application && summarizeAppForReport(world)),
    };
  }

  async runChunk(chunk: Chunk): Promise<ChunkReport> {
    const before = this.clockReads();
    const report = await this.opened.run({ ...chunk, graceMs: this.graceMs }, this.beat, this.journal);
    // Shrinking would print the same logs hundreds of times.
    this.adapter!.application?.environment?.hideLogs();
    return { ...report, readsClock: this.clockReads() > before };
  }

  /** If the schedule does not fail by its oracle any more, the result has another `oracle`. */
  shrink(failure: FoundFailure, untilMs: number | undefined, minRuns: number): Awaitable<Counterexample> {
    const { index, generator } = this.plan!;
    if (this.adapter!.application && index === undefined && rulesOf(generator).limitsShrinking)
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
      isBroken ? unfinished(runner, schedule, deep, eventsBefore - 1, about) : describeSchedule(runner, schedule, deep),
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
   * Searches a part of an exhaustive search until `untilMs`. The report covers all slices of this part so far.
   * @param goesOn true: continue after the last slice. False: begin a new part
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
    if (!goesOn || this.search === undefined) this.search = new Search(adapter, { ...part, traits }, this.heartbeat);
    const isDone = await this.search.advance(() => this.isOver(untilMs));
    return { ...this.search.report(), isDone };
  }

  recordIntegers(file: Integers): Awaitable<Recording> {
    return runTask(recordIntegers(this.adapter!, file, this.heartbeat));
  }

  replayRecording(recording: Recording): Awaitable<Counterexample> {
    return replayRecording(this.adapter!, recording, { heartbeat: this.heartbeat, generator: this.plan!.generator });
  }

  /** Confirms a counterexample. @throws UsageError if it may fail only because devices lack a browser API */
  async failingOracle(recording: Recording): Promise<string> {
    const { generator } = this.plan!;
    let oracle = "";
    await ruleOutMissingApis(this.adapter!.application, async () => {
      oracle = await failingOracle(this.adapter!, recording, { heartbeat: this.heartbeat, generator });
      return oracle !== "" && rulesOf(generator).rulesOutMissingApis;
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
   * Shrinking ends at `untilMs`, but the first `minRuns` attempts get extra time. Otherwise the size of a counterexample would depend on how
   * busy the machine is.
   */
  private shrinkLimit(untilMs: number | undefined, minRuns: number): IsOver {
    let extraEndsMs: number | undefined;
    return (runs) => {
      if (!this.isOver(untilMs) && !this.hasSpentShrinkBudget()) return false;
      if (runs >= minRuns || this.heartbeat[HEARTBEAT.stop] === 1) return true;
      // With `--time`, all of an application's failures share one grace period.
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

/** An application may run only a few schedules per second, so its shrinking has a limit even with `--schedules`. `--index` has none. */
const APPLICATION_SHRINK_BUDGET_MS = 15_000;
/** The extra time for the first `minRuns` attempts. An attempt of a slow type, with thousands of steps, can take 0.1 s. */
const MIN_RUNS_WITHIN_MS = 10_000;

/** A part of a campaign: the schedules number `first`, `first + stride`, ..., `count` of them. */
export interface Chunk {
  first: number;
  stride: number;
  count: number;
  /** Stop at this time, in ms of `absoluteNowMs`. */
  untilMs?: number | undefined;
  /** Abandon a schedule that is still running this long after `untilMs`. */
  graceMs?: number | undefined;
  /** Stop at the first failure by one of these oracles. */
  stopAt?: readonly string[] | undefined;
}

export interface ChunkReport {
  /** How many schedules ran; fewer than asked when it stopped early. */
  ran: number;
  elapsedMs: number;
  coverage: CoverageNumbers;
  found: FailureCounts;
  /** True: the type asked for the time of the machine, and not for that of its region. */
  readsClock?: boolean;
}

/** Called before each schedule. */
type OnSchedule = (index: number, schedule: Int32Array) => void;

/** Reading the clock takes time. So it is read only after schedules that took longer than this, in ms, or after many schedules. */
const SLOW_MS = 0.5;

/** What decides the schedules of a campaign, and how they are judged. */
type SchedulePlan = Pick<DecidedPlan, "seed" | "regions" | "ops" | "oracles" | "mode" | "copies" | "generator">;

/** Runs parts of a campaign in this thread. */
export class ChunkRunner {
  /** The runner for the most frequent number of regions. */
  readonly runner: Runner;
  /** By number of regions, for schedules of the usual length and for long ones. */
  private readonly runners = new Map<string, Runner>();
  private readonly maxEvents: number;
  private readonly generator: Generator;
  private readonly deepEvery: number;
  private readonly heartbeat: Int32Array | undefined;
  /** Time in this thread so far, and how much of it long schedules took. */
  private elapsedMs = 0;
  private longMs = 0;

  /** @param heartbeat see Runner */
  constructor(
    adapter: PreparedAdapter,
    { seed, regions, ops, oracles, mode, copies, generator }: SchedulePlan,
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
      generator,
    });
    const kinds = adapter.application ? listEventKinds(adapter.application) : possibleKinds(this.runner.world, copies);
    const { times, ...often } = LONG[adapter.style];
    const events = Math.min(LONGEST, maxEvents * times);
    const long = { ...often, events, lateDuplicateEvents: Math.min(LONGEST, maxEvents * LATE_DUPLICATE_LENGTH_FACTOR) };
    this.generator = new Generator({
      seed,
      version: generator,
      minEvents,
      maxEvents,
      pools: POOLS,
      declaredKeys: countDeclaredKeys(adapter),
      kinds,
      openingSchedules:
        adapter.application && this.runner.world.rules.hasOpening
          ? countOpeningSchedules(adapter.application, this.runner.world.rules)
          : 0,
      regions: regions === undefined ? VARIED_REGIONS : [regions],
      hasServer: this.runner.world.hasServer,
      writesLate: this.runner.world.capabilities.writesLate,
      long: long.events > maxEvents ? long : undefined,
    });
    // In the zoo the deep oracles are asked every time.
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
      // Asking for the time at every schedule would cost more than some schedules do.
      if (untilMs !== undefined && (isSlow || ran % 8 === 7)) {
        const nowMs = performance.now();
        isSlow = nowMs - startedMs > (ran + 1) * SLOW_MS;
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
   * In a run with a limit of time, long schedules take a third of the time at most. Otherwise a type whose time grows
   * with the square of its operations would have no time left for short schedules.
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
    const runner = this.runners.get(key) ?? this.runner.withSize(regions, isLong ? LONGEST : this.maxEvents);
    this.runners.set(key, runner);
    return runner;
  }

  schedule(index: number): Int32Array {
    return this.generator.generate(index).slice();
  }

  isDeep(schedule: Int32Array): boolean {
    return schedule[HEAD.deep]! % this.deepEvery === 0;
  }

  /** The schedule of a failure, and how it ran. */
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

/** The numbers of regions if the user asked for none. Some mistakes show only with two regions, others only with five. */
const DEFAULT_REGIONS = 3;
const VARIED_REGIONS: readonly number[] = [3, 3, 3, 3, 2, 2, 4, 5];
export const MAX_REGIONS = Math.max(...VARIED_REGIONS);

/** How rare long schedules are, and how many times longer they are. */
const LONG = {
  immutable: { everyAtFirst: 128, every: 4_096, times: 20 },
  mutable: { everyAtFirst: 256, every: 1_024, times: 4 },
} as const;
/** A schedule with a late duplicate is this many times longer. With fewer events, a type that forgets the first of 200 removals is not found. */
const LATE_DUPLICATE_LENGTH_FACTOR = 8;
const LONGEST = 1_600;
/** Each long schedule gets at least this much time. */
const MIN_LONG_MS = 1_000;

/** `--ops N` gives schedules of two to four thirds of N events: longer ones show rare faults, shorter ones are quicker. */
function eventRange(ops: number): { minEvents: number; maxEvents: number } {
  return { minEvents: Math.max(1, Math.round((ops * 2) / 3)), maxEvents: Math.max(1, Math.round((ops * 4) / 3)) };
}

const ELSEWHERE = "another file with --journal";

/**
 * A journal for crashes that end the whole process, as in native code. Each schedule and each step is written before it runs. So the last
 * lines show what crashed.
 * @throws StorageError where it cannot be written
 */
export class Journal implements RunHooks {
  private readonly path: string;
  private readonly file: number;
  private schedule: Int32Array = new Int32Array(HEADER);

  /** @param path is appended to */
  constructor(path: string) {
    this.path = path;
    this.file = withStorageErrors(path, () => withRealFileSystem(() => openSync(path, "a")), ELSEWHERE);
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
    withStorageErrors(this.path, () => writeAllBytes(this.file, `${JSON.stringify(line)}\n`), ELSEWHERE);
  }
}

/**
 * The situations that can occur with this adapter. For example, a type without sets has no remove that meets an add. Refused operations are
 * expected only of types with bounded counters or unique keys.
 */
export function possibleSometimes(world: World): SometimesKey[] {
  const { adapter, regions } = world;
  const { encodings, causal, fifo, sendsState, collects } = world.capabilities;
  const has = (...types: readonly string[]) => adapter.fields.some(({ type }) => types.includes(type));
  const onlyWhole = encodings.every(({ kind }) => kind === "full");
  const losesPending = adapter.persistsPending === false || (adapter.survives ?? []).includes("buffer");
  const hasClock = world.capabilities.hasStamps;
  const possible: Readonly<Record<SometimesKey, boolean>> = {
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
  };
  return SOMETIMES_KEYS.filter((key) => possible[key]);
}
