// Defines the compact integer encoding of a schedule (one test case of operations, messages and faults), and generates
// schedules from a seed and an index. Most events are random. Some schedules also get a scripted pattern that chance
// rarely produces, such as a very late duplicate.

import { Random } from "../../core/random-stream.ts";
import { FEW_KEYS } from "./key-pool.ts";

/**
 * A schedule is an Int32Array: HEADER integers, then STRIDE integers per event, [kind, a, b, c]. Each argument is taken
 * modulo the number of choices available when the event runs, so removing events always leaves a valid schedule.
 */
export const HEADER = 5;
export const STRIDE = 4;

/** The index of each header field in a schedule's integer array. */
export const HEAD = {
  /**
   * The number of the key subset that the schedule uses (see key-pool.ts). A negative value -n means a random subset
   * with up to n keys.
   */
  pool: 0,
  /** Random bits that select the message encoding and delivery order of the final exchange. */
  finish: 1,
  /**
   * Samples the schedules that run the slow checks, such as the merge laws: those in which this header field is
   * divisible by `DEEP_EVERY`. `defineReplicas` applications use the field differently (see `readOpeningNumber`).
   */
  deep: 2,
  /** The seed of the random numbers that replicas get from `context.random`. */
  random: 3,
  /** The number of regions (replicas) in the schedule. */
  regions: 4,
} as const;

/** All event kinds. A schedule stores each event's kind as an index into this list. */
export const EVENT_KINDS = [
  "operation",
  "clock",
  "send",
  "deliver",
  "again",
  "lose",
  "cut",
  "heal",
  "restart",
  "amnesia",
  "collect",
  "forward",
  "backup",
  "restore",
  "copy",
] as const;

export type EventKind = (typeof EVENT_KINDS)[number];

export const KIND = Object.fromEntries(EVENT_KINDS.map((kind, number) => [kind, number])) as Readonly<
  Record<EventKind, number>
>;

export const eventCount = (schedule: Int32Array): number => (schedule.length - HEADER) / STRIDE;

/**
 * Returns which of an application's systematic schedules this is, or undefined for a random one. The number is stored
 * bitwise negated in the `deep` header field, which applications do not otherwise use.
 */
export const readOpeningNumber = (schedule: Int32Array): number | undefined =>
  schedule[HEAD.deep]! < 0 ? ~schedule[HEAD.deep]! : undefined;

/** The scripted schedules with which an application's passing search ends. */
const CLOSING_SCHEDULES = ["backlog", "removals", "wrong clock"] as const;
export type ClosingSchedule = (typeof CLOSING_SCHEDULES)[number];
/** The index of the first closing schedule, which no search reaches by counting, and its opening number. */
const FIRST_CLOSING = { index: 4_000_000_000, opening: 2 ** 20 };

/** The index with which `--index` selects the long run, which measures costs. */
export const LONG_RUN_INDEX = 4_000_000_100;
/** The index with which `--index` selects the volume run, which repeats each action many times. */
export const VOLUME_RUN_INDEX = 4_000_000_101;

export const indexOfClosingSchedule = (name: ClosingSchedule): number =>
  FIRST_CLOSING.index + CLOSING_SCHEDULES.indexOf(name);

export const readClosingSchedule = (schedule: Int32Array): ClosingSchedule | undefined =>
  CLOSING_SCHEDULES[~schedule[HEAD.deep]! - FIRST_CLOSING.opening];

/** The relative frequency of each kind of event. Half of the schedules use these weights unchanged. */
const EVENT_WEIGHTS: Readonly<Record<EventKind, number>> = {
  operation: 80,
  clock: 22,
  send: 52,
  deliver: 62,
  again: 12,
  lose: 5,
  cut: 4,
  heal: 8,
  restart: 5,
  amnesia: 4,
  collect: 8,
  forward: 6,
  backup: 5,
  restore: 5,
  copy: 8,
};

/**
 * The wall clock jumps to draw from. Most are small, some are near the default drift limit of one minute, and some are
 * far beyond it.
 */
export const CLOCK_STEPS_MS: readonly number[] = [
  1, -1, 0, 1, 2, 5, 10, -2, -10, 1, 1_000, -1_000, 1, 30_000, -30_000, 2, 59_999, 60_000, 60_001, -60_001, 1, 120_000,
  -120_000, 3_600_000, -3_600_000, 86_400_000, -86_400_000, 3,
];

const DAY_MS = 86_400_000;
/** The initial wall clock time for old counterexample files, which have no `startMs`. */
export const START_IN_1970_MS = 100_000_000;
/** A clock jump of about 56 years, to simulate a device whose year is wrong. */
export const DECADES_MS = 20_500 * DAY_MS;
/**
 * The initial time of every simulated wall clock: 17 February 2026. Timestamps then have a realistic size of 41 bits,
 * or 13 digits.
 */
export const START_MS = START_IN_1970_MS + DECADES_MS;
/**
 * Clock jumps that simulate a wrong date. They are not used for CRDTs with a hybrid logical clock, which declare their
 * own drift limit.
 */
export const WRONG_DATE_STEPS_MS: readonly number[] = [
  ...[40, -40, 400, -400].map((days) => days * DAY_MS),
  DECADES_MS,
];

export interface GeneratorOptions {
  seed: number;
  minEvents: number;
  maxEvents: number;
  /** The number of key subsets that a schedule can choose from (see key-pool.ts). */
  pools: number;
  /** The largest number of keys or set elements that any of the CRDT's fields declares. */
  declaredKeys?: number;
  /** The event kinds that the CRDT supports. Only these are generated. */
  kinds: ReadonlySet<EventKind>;
  /** The region counts from which each schedule draws its own. */
  regions: readonly number[];
  /** True if region 0 is a server, and the other regions are its clients. */
  hasServer?: boolean;
  /**
   * The number of systematic schedules with which an application's search starts (see replicas/opening.ts). Absent for
   * an adapter.
   */
  openingSchedules?: number | undefined;
  /** True if the server persists writes asynchronously, so that a restart can lose them. */
  writesLate?: boolean;
  /**
   * Settings for extra-long schedules, which mostly write to one field to find bugs that need hundreds of items.
   * - `everyAtFirst`: one in this many schedules is long early in a search, so that short searches include some.
   * - `every`: one in this many is long later in the search.
   * - `lateDuplicateEvents`: the length of half of the long schedules. These redeliver their first message near the
   *   end.
   */
  long?: { everyAtFirst: number; every: number; events: number; lateDuplicateEvents: number } | undefined;
}

/**
 * The number of alternative event distributions, in which some event kinds are rarer, more frequent or disabled. Half
 * of all schedules use one (swarm testing).
 */
const SWARM_TABLE_COUNT = 32;
const WEIGHT_FACTORS: readonly number[] = [0, 0, 0.3, 1, 1, 3];
const EARLY_SCHEDULES = 2_000;
/**
 * A search starts with systematic schedules, but every Nth schedule is random even then, so that a very short search
 * has both kinds.
 */
const RANDOM_IN_OPENING_EVERY = 4;
/** On average, one in N schedules uses all of the CRDT's declared keys and arguments, instead of a small subset. */
const WIDE_EVERY = 12;
/** A schedule that fills one field has this many events per declared key, which is often enough to write every key. */
const EVENTS_PER_KEY = 8;
/** The event kinds that are never disabled, because nothing replicates without them. */
const REQUIRED_KINDS: ReadonlySet<EventKind> = new Set(["operation", "send", "deliver"]);

/** Generates schedules deterministically: the same options and index always produce the same schedule. */
export class Generator {
  private readonly random = new Random();
  private readonly usual: Uint8Array;
  private readonly busy: Uint8Array;
  private readonly steady: Uint8Array;
  private readonly tables: readonly Uint8Array[];
  private readonly buffer: Int32Array;
  private readonly options: GeneratorOptions;

  constructor(options: GeneratorOptions) {
    this.options = options;
    this.usual = weightTable(options.kinds, () => 1);
    this.busy = weightTable(options.kinds, (kind) => (kind === "operation" ? 6 : 1));
    this.steady = weightTable(options.kinds, (kind) => (kind === "operation" ? 12 : REQUIRED_KINDS.has(kind) ? 1 : 0));
    this.tables = Array.from({ length: SWARM_TABLE_COUNT }, (_, number) => buildSwarmTable(options.kinds, number));
    this.buffer = new Int32Array(
      HEADER + STRIDE * Math.max(options.maxEvents, options.long?.events ?? 0, options.long?.lateDuplicateEvents ?? 0),
    );
  }

  /**
   * Generates the schedule with this index. The next call overwrites the returned array, so callers that keep it must
   * copy it.
   */
  generate(index: number): Int32Array {
    const schedule = this.generateNarrow(index);
    const openingNumber = index - Math.floor(index / RANDOM_IN_OPENING_EVERY);
    const { openingSchedules } = this.options;
    const closingNumber = index - FIRST_CLOSING.index;
    const isClosing = closingNumber in CLOSING_SCHEDULES && openingSchedules !== undefined;
    if (isClosing || (openingNumber < (openingSchedules ?? 0) && (index + 1) % RANDOM_IN_OPENING_EVERY !== 0)) {
      schedule[HEAD.deep] = ~(isClosing ? FIRST_CLOSING.opening + closingNumber : openingNumber);
      schedule[HEAD.regions] = this.options.regions[0]!;
    }
    return this.widenSome(schedule, index);
  }

  /**
   * Occasionally makes a schedule "wide", so that it draws from all keys, arguments and list positions. A few wide
   * schedules fill one field with hundreds of rows.
   */
  private widenSome(schedule: Int32Array, index: number): Int32Array {
    const { random, buffer } = this;
    const { long, declaredKeys = 0, maxEvents } = this.options;
    if (
      long &&
      declaredKeys > FEW_KEYS &&
      random.below(2 * (index < EARLY_SCHEDULES ? long.everyAtFirst : long.every)) === 0
    ) {
      const events = Math.min(long.lateDuplicateEvents, Math.max(maxEvents + 1, EVENTS_PER_KEY * declaredKeys));
      buffer[HEAD.pool] = -Math.max(FEW_KEYS + 1, events);
      return buffer.subarray(0, this.drawEvents(this.steady, events));
    }
    if (random.below(WIDE_EVERY) === 0) buffer[HEAD.pool] = -(1 + random.below(FEW_KEYS));
    return schedule;
  }

  /** Fills the buffer with random events, and returns where they end. */
  private drawEvents(table: Uint8Array, events: number): number {
    const { random, buffer } = this;
    const end = HEADER + STRIDE * events;
    for (let at = HEADER; at < end; at += STRIDE) {
      const bits = random.next();
      buffer[at] = table[bits & 0xff]!;
      buffer[at + 1] = (bits >>> 8) & 0xff;
      buffer[at + 2] = (bits >>> 16) & 0xff;
      buffer[at + 3] = bits >>> 24;
    }
    return end;
  }

  private generateNarrow(index: number): Int32Array {
    const { random, buffer, tables } = this;
    const { seed, minEvents, maxEvents, pools, regions, long } = this.options;
    random.seed(seed, index);
    buffer[HEAD.pool] = random.below(pools);
    buffer[HEAD.finish] = random.next() & 0xffff;
    buffer[HEAD.deep] = random.next() & 0xffff;
    buffer[HEAD.random] = random.next() & 0xffff;
    buffer[HEAD.regions] = regions[random.below(regions.length)]!;
    const choice = random.below(2 * SWARM_TABLE_COUNT);
    const isLong = long !== undefined && random.below(index < EARLY_SCHEDULES ? long.everyAtFirst : long.every) === 0;
    const hasLateDuplicate = isLong && choice % 2 === 1 && this.options.kinds.has("again");
    const table = hasLateDuplicate ? this.steady : isLong ? this.busy : (tables[choice] ?? this.usual);
    const events = hasLateDuplicate
      ? long.lateDuplicateEvents
      : isLong
        ? long.events
        : minEvents + random.below(maxEvents - minEvents + 1);
    if (isLong) buffer[HEAD.pool] = pools - 1 - random.below(Math.ceil(pools / 4));
    const end = this.drawEvents(table, events);
    if (hasLateDuplicate) {
      this.repeatFirstMessage(end);
      return end === buffer.length ? buffer : buffer.subarray(0, end);
    }
    if (choice % READER_EVERY === 0) this.makeOneRegionReadOnly(choice, end);
    if (random.below(ROLLBACK_EVERY) === 0 && this.options.kinds.has("restore")) {
      this.rollBackBeforeDelivery(random.below(buffer[HEAD.regions]!), end);
    }
    if (this.options.writesLate && choice % RESTART_AFTER_ANSWER_EVERY === 1) this.restartAfterAnswer(end);
    if (random.below(REPEATS_EVERY) === 0) this.repeatOperations(end);
    return end === buffer.length ? buffer : buffer.subarray(0, end);
  }

  /**
   * Makes some operations repeat the previous one on another region, because many bugs need two identical concurrent
   * operations.
   */
  private repeatOperations(end: number): void {
    const { buffer, random } = this;
    let canRepeat = false;
    for (let at = HEADER; at < end; at += STRIDE) {
      if (buffer[at] !== KIND.operation) continue;
      const repeats: boolean = canRepeat && random.below(2) === 0;
      if (repeats) buffer[at + 2] = SAME_OPERATION;
      canRepeat = !repeats;
    }
  }

  /**
   * Ends the schedule with a server restart right after it acknowledges a write. Placed earlier, a later write could
   * mask the loss.
   */
  private restartAfterAnswer(end: number): void {
    const client = this.random.below(this.buffer[HEAD.regions]! - 1);
    this.endWith(end, [
      [KIND.operation, client],
      [KIND.send, 1 + client],
      [KIND.deliver, NEWEST_MESSAGE],
      [KIND.send, 0, client],
      [KIND.deliver, NEWEST_MESSAGE],
      [KIND.restart, 0],
    ]);
  }

  /**
   * Replaces the schedule's last events with `events`, if it is long enough. Omitted arguments keep their random
   * values.
   */
  private endWith(end: number, events: readonly (readonly number[])[]): void {
    const start = end - events.length * STRIDE;
    if (start < HEADER) return;
    for (let at = 0; at < events.length; at++) {
      const event = events[at]!;
      for (let part = 0; part < event.length; part++) this.buffer[start + at * STRIDE + part] = event[part]!;
    }
  }

  /**
   * Makes one region read-only, and restores it from an early backup. A region that writes can rarely be restored,
   * because its peers already have its newer operations. A peer is restored at the end of the schedule. A server is
   * restored midway, so that its clients keep using it afterwards.
   */
  private makeOneRegionReadOnly(choice: number, end: number): void {
    const { buffer } = this;
    const regions = buffer[HEAD.regions]!;
    const { hasServer, kinds } = this.options;
    const reader = hasServer ? 0 : (choice >>> 2) % regions;
    for (let at = HEADER; at < end; at += STRIDE) {
      const isWrite = buffer[at] === KIND.operation || buffer[at] === KIND.backup;
      if (isWrite && buffer[at + 1]! % regions === reader) buffer[at + 1]!++;
    }
    if (!kinds.has("restore")) return;
    const quarter = STRIDE * Math.floor((end - HEADER) / STRIDE / 4);
    const backup = HEADER + quarter;
    const restore = hasServer ? backup + quarter : end - STRIDE;
    buffer[backup] = KIND.backup;
    buffer[backup + 1] = reader;
    buffer[restore] = KIND.restore;
    buffer[restore + 1] = reader;
  }

  /**
   * Redelivers the schedule's first message after hundreds of operations, to catch CRDTs that keep only recent
   * tombstones or message ids. The message's receiver performs those operations, unless it is a server.
   */
  private repeatFirstMessage(end: number): void {
    const { buffer } = this;
    const { hasServer } = this.options;
    const sender = hasServer ? 1 : 0;
    for (let at = HEADER; at < end && !hasServer; at += STRIDE) if (buffer[at] === KIND.operation) buffer[at + 1] = 1;
    buffer.set([KIND.operation, 0, 0, 0, KIND.send, sender, 0, 0, KIND.deliver, 0, 0, 0], HEADER);
    // Redeliver the message several times, because later operations can hide data that one redelivery resurrects.
    const lastQuarter = end - STRIDE * Math.floor((end - HEADER) / STRIDE / 4);
    for (let at = lastQuarter; at < end; at += LATE_DUPLICATE_EVERY * STRIDE) buffer.set([KIND.again, 0], at);
  }

  /**
   * Ends the schedule by restoring `reader` from a backup while a peer's delta is in flight to it, so that it lacks the
   * delta's base. Random events rarely do this so late, and a later write usually hides the missing data.
   */
  private rollBackBeforeDelivery(reader: number, end: number): void {
    const { buffer } = this;
    const regions = buffer[HEAD.regions]!;
    const writer = (reader + 1) % regions;
    // A send event numbers its receivers from the region after the sender, so 0 is the next region and `regions - 2`
    // the previous one.
    const toReader = [KIND.send, writer, regions - 2];
    const toWriter = [KIND.send, reader, 0];
    const events = [
      [KIND.backup, reader],
      [KIND.operation, writer],
      toReader,
      [KIND.deliver],
      [KIND.deliver],
      toWriter,
      [KIND.deliver],
      [KIND.deliver],
      [KIND.operation, writer],
      toReader,
      [KIND.restore, reader],
      [KIND.deliver],
      [KIND.deliver],
    ];
    this.endWith(end, events);
  }
}

/** A special argument of a `deliver` event that selects the most recently sent message. */
export const NEWEST_MESSAGE = -1;
/** A special argument of an `operation` event that repeats the previous operation on another region. */
export const SAME_OPERATION = -1;
/** One in N schedules repeats some operations on a second region. */
const REPEATS_EVERY = 3;
const RESTART_AFTER_ANSWER_EVERY = 4;
/** One in N schedules makes one region read-only, so that the region can be restored from a backup. */
const READER_EVERY = 4;
/** One in N schedules delivers a delta to a region that has lost the delta's base by being restored from a backup. */
const ROLLBACK_EVERY = 8;

/** The number of events between redeliveries of a long schedule's first message. */
const LATE_DUPLICATE_EVERY = 16;

/**
 * Builds an event distribution with randomly scaled weights. It depends only on `number`, and not on the run's seed.
 */
function buildSwarmTable(kinds: ReadonlySet<EventKind>, number: number): Uint8Array {
  const random = new Random().seed(0x5a4d, number);
  return weightTable(kinds, (kind) => {
    const factor = WEIGHT_FACTORS[random.below(WEIGHT_FACTORS.length)]!;
    return REQUIRED_KINDS.has(kind) ? Math.max(0.3, factor) : factor;
  });
}

/**
 * Builds a 256-entry lookup table in which each event kind appears in proportion to its weight, so that one random byte
 * selects a kind.
 */
function weightTable(kinds: ReadonlySet<EventKind>, factorOf: (kind: EventKind) => number): Uint8Array {
  const possible = EVENT_KINDS.filter((kind) => kinds.has(kind));
  const weights = new Map(possible.map((kind) => [kind, EVENT_WEIGHTS[kind] * factorOf(kind)]));
  const sum = [...weights.values()].reduce((total, each) => total + each, 0);
  const table = new Uint8Array(256);
  let filled = 0;
  let weight = 0;
  for (const kind of possible) {
    weight += weights.get(kind)!;
    const end = Math.round((256 * weight) / sum);
    table.fill(EVENT_KINDS.indexOf(kind), filled, end);
    filled = end;
  }
  return table;
}
