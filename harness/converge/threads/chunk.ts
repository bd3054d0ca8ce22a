import type { CrdtAdapter } from "../../contracts/crdt-adapter.ts";
import type { DecidedPlan } from "../options.ts";
import { POOLS } from "../schedule/pool.ts";
import { eventCount, Generator, HEAD } from "../schedule/schedule.ts";
import { FailureCounts, type FailureNumbers } from "../search/best-failures.ts";
import { type Counterexample, shrinkAndDescribe } from "../search/counterexample.ts";
import type { IsOver } from "../search/shrink.ts";
import { Coverage, type CoverageNumbers } from "../world/coverage.ts";
import { possibleKinds } from "../world/events.ts";
import { HEARTBEAT } from "../world/heartbeat.ts";
import { Runner, type Watcher } from "../world/runner.ts";

/** A part of a campaign: the schedules number `first`, `first + stride`, ..., `count` of them. */
export interface Chunk {
  first: number;
  stride: number;
  count: number;
  /** Stop at this time, in ms of `absoluteNowMs`. */
  untilMs?: number | undefined;
  /** Stop at the first failure by one of these oracles. */
  stopAt?: readonly string[] | undefined;
}

export interface ChunkReport {
  /** How many schedules ran; fewer than asked when it stopped early. */
  ran: number;
  elapsedMs: number;
  coverage: CoverageNumbers;
  found: FailureNumbers;
  /** True: the type asked for the time of the machine, and not for that of its region. */
  readsClock?: boolean;
}

/** Called before each schedule. */
type OnSchedule = (index: number, schedule: Int32Array) => void;

/** Reading the clock takes time. So it is read only after schedules that took longer than this, in ms, or after many schedules. */
const SLOW_MS = 0.5;

/** What decides the schedules of a campaign, and how they are judged. */
type SchedulePlan = Pick<DecidedPlan, "seed" | "regions" | "ops" | "oracles" | "mode">;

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
  constructor(adapter: CrdtAdapter, { seed, regions, ops, oracles, mode }: SchedulePlan, heartbeat?: Int32Array) {
    const { minEvents, maxEvents } = eventRange(ops);
    this.heartbeat = heartbeat;
    this.maxEvents = maxEvents;
    this.runner = new Runner(adapter, {
      regions: regions ?? DEFAULT_REGIONS,
      maxEvents,
      allOracles: oracles === "all",
      heartbeat,
      coverage: new Coverage(),
    });
    const kinds = possibleKinds(this.runner.world);
    const { times, ...often } = LONG[adapter.style];
    const events = Math.min(LONGEST, maxEvents * times);
    const long = { ...often, events, lateDuplicateEvents: Math.min(LONGEST, maxEvents * LATE_DUPLICATE_LENGTH_FACTOR) };
    this.generator = new Generator({
      seed,
      minEvents,
      maxEvents,
      pools: POOLS,
      kinds,
      regions: regions === undefined ? VARIED_REGIONS : [regions],
      hasServer: this.runner.world.hasServer,
      long: long.events > maxEvents ? long : undefined,
    });
    // In the zoo the deep oracles are asked every time.
    this.deepEvery = mode === "zoo" ? 1 : DEEP_EVERY[adapter.style];
  }

  run({ first, stride, count, untilMs, stopAt }: Chunk, onSchedule?: OnSchedule, watcher?: Watcher): ChunkReport {
    const { generator } = this;
    const { coverage } = this.runner.world;
    const found = new FailureCounts();
    const startedMs = performance.now();
    coverage.reset();
    let ran = 0;
    let isSlow = true;
    for (; ran < count; ran++) {
      const index = first + ran * stride;
      const schedule = generator.generate(index);
      onSchedule?.(index, schedule);
      const runner = this.runnerOf(schedule);
      const isLong = untilMs !== undefined && eventCount(schedule) > this.maxEvents;
      const beforeMs = isLong ? performance.now() : 0;
      const endMs = isLong ? beforeMs + this.longTimeLeftMs(beforeMs - startedMs) : undefined;
      const failure = runner.run(schedule, this.isDeep(schedule), watcher, endMs);
      if (isLong) this.longMs += performance.now() - beforeMs;
      if (failure !== undefined) {
        const { oracle, about, event } = failure;
        found.add({ oracle, about, index, eventsBefore: Math.min(event + 1, eventCount(schedule)) });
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
    return { ran, elapsedMs, coverage: coverage.numbers(), found: found.numbers() };
  }

  /**
   * In a run with a limit of time, long schedules take a third of the time at most. Otherwise a type whose time grows with the square of its
   * operations would get no others.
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

  /** Shrinks the failure of a schedule by an oracle, and describes it. */
  shrinkAndDescribe(index: number, oracle: string, isOver?: IsOver): Counterexample | undefined {
    const schedule = this.schedule(index);
    return shrinkAndDescribe(this.runnerOf(schedule), schedule, oracle, this.isDeep(schedule), isOver);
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
