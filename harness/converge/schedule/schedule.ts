import { Random } from "../../core/random-stream.ts";
import { type GeneratorRules, rulesOf } from "../generator.ts";
import { FEW_KEYS } from "./pool.ts";

/**
 * A schedule is one Int32Array: a header, then events of four small integers, [kind, a, b, c]. The integers are reduced
 * modulo whatever there is to choose from when the event runs, so that every sub-list of a schedule is a schedule.
 */
export const HEADER = 5;
export const STRIDE = 4;

/** Positions in the header. */
export const HEAD = {
  /** Which keys and elements the schedule uses: number of the pool (see pool.ts). A wide schedule has minus its width here. */
  pool: 0,
  /** Encodings and orders of the final exchange. */
  finish: 1,
  /** If this number is divisible by `DEEP_EVERY`, the schedule runs the slow checks. See also `readOpeningNumber`. */
  deep: 2,
  /** Seed of `context.random`. */
  random: 3,
  /** How many regions it is for. */
  regions: 4,
} as const;

/** Kinds of events, in the order of their numbers. */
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

/** The position of an application's schedule in the opening, or undefined for a random one. Applications have no slow checks, so that field holds it. */
export const readOpeningNumber = (schedule: Int32Array): number | undefined =>
  schedule[HEAD.deep]! < 0 ? ~schedule[HEAD.deep]! : undefined;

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

/** Steps of a wall clock, in ms: mostly small, around the default drift guard of a minute, and far beyond it. */
export const CLOCK_STEPS_MS: readonly number[] = [
  1, -1, 0, 1, 2, 5, 10, -2, -10, 1, 1_000, -1_000, 1, 30_000, -30_000, 2, 59_999, 60_000, 60_001, -60_001, 1, 120_000,
  -120_000, 3_600_000, -3_600_000, 86_400_000, -86_400_000, 3,
];

const DAY_MS = 86_400_000;
/** Where the wall clocks of a counterexample start if its file does not say. */
export const START_IN_1970_MS = 100_000_000;
/** The step of a device whose year is far off. */
export const DECADES_MS = 20_500 * DAY_MS;
/** Where every wall clock starts: 17 February 2026. A time then needs 41 bits and 13 digits, as real ones do. */
export const START_MS = START_IN_1970_MS + DECADES_MS;
/** Steps of a device with a wrong date. Only for types without a hybrid logical clock, which has a limit of its own. */
export const WRONG_DATE_STEPS_MS: readonly number[] = [
  ...[40, -40, 400, -400].map((days) => days * DAY_MS),
  DECADES_MS,
];

export interface GeneratorOptions {
  seed: number;
  /** See `GENERATOR`. Default: the current one. */
  version?: number | undefined;
  minEvents: number;
  maxEvents: number;
  /** How many pools of keys and elements the adapter's fields have. */
  pools: number;
  /** The most keys or elements that a field declares. */
  declaredKeys?: number;
  /** Kinds that this adapter can do. */
  kinds: ReadonlySet<EventKind>;
  /** Numbers of regions, of which each schedule draws one. */
  regions: readonly number[];
  /** The first region is a server. */
  hasServer?: boolean;
  /** How many schedules an application's opening has (see replicas/opening.ts). */
  openingSchedules?: number;
  /** The server writes late. */
  writesLate?: boolean;
  /**
   * Some schedules are very long, and most of their operations are on one field, because some mistakes need hundreds of items. Among the early
   * schedules, one in `everyAtFirst` is long, so that short campaigns have some. Later it is one in `every`. Half of the long schedules have
   * `lateDuplicateEvents` events, and their first message arrives again near the end.
   */
  long?: { everyAtFirst: number; every: number; events: number; lateDuplicateEvents: number } | undefined;
}

/** Every other schedule draws its events from one of these tables, in which some kinds are rare, frequent or left out. */
const TABLES = 32;
const FACTORS: readonly number[] = [0, 0, 0.3, 1, 1, 3];
const EARLY_SCHEDULES = 2_000;
/** During the opening, one schedule in this many is random, so that even a very short search has some. */
const RANDOM_IN_OPENING_EVERY = 4;
/** One of this many schedules is wide. */
const WIDE_EVERY = 12;
/** With this many events for each key, a schedule often writes all keys of a field. */
const EVENTS_PER_KEY = 8;
/** The kinds of events that every schedule needs. */
const NEEDED: ReadonlySet<EventKind> = new Set(["operation", "send", "deliver"]);

/** Makes schedules by index. The same options and index always give the same integers. */
export class Generator {
  private readonly random = new Random();
  private readonly usual: Uint8Array;
  private readonly busy: Uint8Array;
  private readonly steady: Uint8Array;
  private readonly tables: readonly Uint8Array[];
  private readonly buffer: Int32Array;
  private readonly options: GeneratorOptions;
  private readonly rules: GeneratorRules;

  constructor(options: GeneratorOptions) {
    this.options = options;
    this.rules = rulesOf(options.version);
    this.usual = weightTable(options.kinds, () => 1);
    this.busy = weightTable(options.kinds, (kind) => (kind === "operation" ? 6 : 1));
    this.steady = weightTable(options.kinds, (kind) => (kind === "operation" ? 12 : NEEDED.has(kind) ? 1 : 0));
    this.tables = Array.from({ length: TABLES }, (_, number) => unusualTable(options.kinds, number));
    this.buffer = new Int32Array(
      HEADER + STRIDE * Math.max(options.maxEvents, options.long?.events ?? 0, options.long?.lateDuplicateEvents ?? 0),
    );
  }

  /** The schedule with this index. The next call overwrites the array, so copy it to keep it. */
  generate(index: number): Int32Array {
    const schedule = this.generateNarrow(index);
    const openingNumber = index - Math.floor(index / RANDOM_IN_OPENING_EVERY);
    if (openingNumber < (this.options.openingSchedules ?? 0) && (index + 1) % RANDOM_IN_OPENING_EVERY !== 0) {
      schedule[HEAD.deep] = ~openingNumber;
      schedule[HEAD.regions] = this.options.regions[0]!;
    }
    // This draws last, so that the other schedules are those of generator 3.
    return this.rules.hasWideSchedules ? this.widenSome(schedule, index) : schedule;
  }

  /** A wide schedule draws from all keys, arguments and positions. A few of them fill one field with hundreds of rows. */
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
    const choice = random.below(2 * TABLES);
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
    if (choice % READER_EVERY === 0) this.letOneOnlyRead(choice, end);
    if (random.below(ROLLBACK_EVERY) === 0 && this.options.kinds.has("restore")) {
      this.rollBackBeforeDelivery(random.below(buffer[HEAD.regions]!), end);
    }
    if (this.options.writesLate && choice % RESTART_AFTER_ANSWER_EVERY === 1) this.restartAfterAnswer(end);
    // This draws last, so that all else is as in generator 2.
    if (this.rules.repeatsOperations && random.below(REPEATS_EVERY) === 0) this.repeatOperations(end);
    return end === buffer.length ? buffer : buffer.subarray(0, end);
  }

  /** Some operations are the same as the one before, at another region. Many mistakes need two equal concurrent operations. */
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

  /** At the end, the server restarts right after it has answered a write. Earlier in a schedule, a later write hides the loss. */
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

  /** Overwrites the last events, if there are enough. Arguments that are left out stay random. */
  private endWith(end: number, events: readonly (readonly number[])[]): void {
    const start = end - events.length * STRIDE;
    if (start < HEADER) return;
    for (let at = 0; at < events.length; at++) {
      const event = events[at]!;
      for (let part = 0; part < event.length; part++) this.buffer[start + at * STRIDE + part] = event[part]!;
    }
  }

  /**
   * One region only reads. At the end it comes back from an early backup. A region that writes can seldom do that, because the others know its
   * later operations. A server comes back in the middle, so that its clients go on with it.
   */
  private letOneOnlyRead(choice: number, end: number): void {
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
   * The first message arrives again when hundreds of operations have followed it. Some types remember only the last few hundred removals, or ids of
   * messages. The region that gets it does all operations itself, unless it is a server.
   */
  private repeatFirstMessage(end: number): void {
    const { buffer } = this;
    const { hasServer } = this.options;
    const sender = hasServer ? 1 : 0;
    for (let at = HEADER; at < end && !hasServer; at += STRIDE) if (buffer[at] === KIND.operation) buffer[at + 1] = 1;
    buffer.set([KIND.operation, 0, 0, 0, KIND.send, sender, 0, 0, KIND.deliver, 0, 0, 0], HEADER);
    // The message arrives several times, because other operations can hide what it brings back.
    const lastQuarter = end - STRIDE * Math.floor((end - HEADER) / STRIDE / 4);
    for (let at = lastQuarter; at < end; at += LATE_DUPLICATE_EVERY * STRIDE) buffer.set([KIND.again, 0], at);
  }

  /**
   * At the end, a region sends its state to a peer, and is restored from an older backup before the answer arrives. Random events seldom do
   * this late enough: a later write usually hides what is missing.
   */
  private rollBackBeforeDelivery(reader: number, end: number): void {
    const { buffer } = this;
    const regions = buffer[HEAD.regions]!;
    const writer = (reader + 1) % regions;
    // The peers of a region are counted from the one after it.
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

/** As the argument of `deliver`: the message that was sent last. */
export const NEWEST_MESSAGE = -1;
/** As the template of `operation`: what the last operation did. */
export const SAME_OPERATION = -1;
/** In one of this many schedules, operations are repeated. */
const REPEATS_EVERY = 3;
const RESTART_AFTER_ANSWER_EVERY = 4;
/** In one of this many schedules, one region only reads. */
const READER_EVERY = 4;
/** In one of this many schedules, a message reaches a region that has forgotten what the message builds on. */
const ROLLBACK_EVERY = 8;

/** The old message arrives again after this many events. */
const LATE_DUPLICATE_EVERY = 16;

/** A table with changed weights. It does not depend on the seed of the campaign. */
function unusualTable(kinds: ReadonlySet<EventKind>, number: number): Uint8Array {
  const random = new Random().seed(0x5a4d, number);
  return weightTable(kinds, (kind) => {
    const factor = FACTORS[random.below(FACTORS.length)]!;
    return NEEDED.has(kind) ? Math.max(0.3, factor) : factor;
  });
}

/** 256 entries, so that eight random bits choose a kind. */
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
