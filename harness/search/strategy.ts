import type { z } from "zod";
import { type CommandPlace, type FaultVariant, writeFault } from "../contracts/command-fault.ts";
import { type CommandFaultName, type CommandTrait, SEARCH_FAULTS } from "../contracts/search-faults.ts";
import { type RandomStream, randomStream } from "../core/random-stream.ts";
import type { Autocommit } from "../postgres/held-commit.ts";
import type { Shard } from "../results/shards.ts";
import type { faultScheduleSchema } from "../results/simulation-schema.ts";
import { findStartsBeforeMidnight, type ZonedRunTime } from "./midnights.ts";
import { drawReorderingDelays } from "./overtaking.ts";
import { RepeatedFaultQueue } from "./repeats.ts";
import { SINGLE_SHARD, selectForShard } from "./split.ts";

/** A token bucket for a process's events: a sustained rate of `eventsPerSecond`, and a burst of `events`. */
export interface EventBudget {
  events: number;
  eventsPerSecond: number;
}

export type FaultSchedule = z.infer<typeof faultScheduleSchema>;

/** A command observed in a run, at which a fault can be injected. */
export interface SeenCommand extends ZonedRunTime {
  at: CommandPlace;
  /** Groups the commands that the same line of code sends, in any process. */
  kind: string;
  /**
   * Approximates a code branch, for coverage guidance: the command's kind, the preceding command, and what its Lua
   * script did.
   */
  branch: string;
  /**
   * True if the command's process only adds jobs. Such a command may be held for an ordinary event, but no fault hits
   * it.
   */
  isOfProducer?: boolean | undefined;
  traits?: readonly CommandTrait[] | undefined;
  /**
   * The text of an SQL statement. For a Redis command, `words` has the arguments instead. Both are recorded only for
   * race condition scenarios.
   */
  sql?: string | undefined;
  words?: readonly string[] | undefined;
  /** Whether a transaction is still open after this command. Known on real processes only. */
  isInTransaction?: boolean | undefined;
  /** Whether the command's transaction was explicitly made serializable. Known only on real processes. */
  isSerializable?: boolean | undefined;
  /** For an SQL statement outside a transaction: whether a race condition test can pause it before it commits. */
  autocommit?: Autocommit | undefined;
  /**
   * How many rows an SQL statement wrote, according to PostgreSQL's command tag. Recorded only for race condition
   * scenarios.
   */
  rowCount?: number | undefined;
}

/** The TTLs and timeouts that the code under test has set, from which fault durations are derived. */
export interface ObservedTimeouts {
  ttlsMs: readonly number[];
  timeoutsMs: readonly number[];
  /** The length of the fault injection window. A longer fault is healed when the window ends. */
  windowMs: number;
}

/** The length of a short fault: more than a round trip, and less than any sensible timeout. */
export const SHORT_FAULT_MS = 30;
const MAX_FAULTS = 5;
const MAX_REMEMBERED = 50_000;
/** How often to redraw a random schedule that has already run. */
const MAX_DRAWS = 100;
const MAX_TARGETS = 2_000;
const MAX_PLACES = 50;
/**
 * Once each fault has been tried at each kind of command, every Nth schedule tests a date change, by setting the clock
 * so that midnight falls on a command.
 */
const MIDNIGHT_EVERY = 15;

/**
 * The fault durations to try: a short one, one just above each of the shortest TTLs and timeouts, and the whole
 * injection window.
 */
export function chooseFaultDurationsMs({ ttlsMs, timeoutsMs, windowMs }: ObservedTimeouts): number[] {
  const shortest = (timesMs: readonly number[]) =>
    timesMs
      .map((ms) => Math.ceil(1.1 * ms))
      .filter((ms) => ms > SHORT_FAULT_MS && ms < windowMs)
      .sort((a, b) => a - b)
      .filter((ms, index, all) => index === 0 || ms > 1.2 * all[index - 1]!)
      .slice(0, 2);
  const lengths: number[] = [];
  for (const ms of [...shortest(ttlsMs), Math.ceil(windowMs), SHORT_FAULT_MS, ...shortest(timeoutsMs)])
    if (ms > 0 && lengths.every((other) => Math.max(ms / other, other / ms) > 1.2)) lengths.push(ms);
  return lengths;
}

/**
 * Expands faults into their variants, such as durations, ordered so that every fault appears once before any repeats.
 */
export function listFaultVariants(names: readonly CommandFaultName[], lengthsMs: readonly number[]): FaultVariant[] {
  const longestMs = Math.max(...lengthsMs);
  const ofName = (name: CommandFaultName): FaultVariant[] => {
    const { varies } = SEARCH_FAULTS[name];
    if (varies === "side") return [{ name }, { name, isBefore: true }];
    if (varies === "direction") return [longestMs, -longestMs].map((ms) => ({ name, ms }));
    const more = name === "postgres-restart" && { closesPort: true };
    if (varies === "extremes")
      return [...new Set([longestMs, Math.min(...lengthsMs)])].map((ms) => ({ name, ms, ...more }));
    return varies === "length" ? lengthsMs.map((ms) => ({ name, ms })) : [{ name }];
  };
  return groupByOccurrence(names.flatMap(ofName), ({ name }) => name).flat();
}

/** Whether a fault applies to this command. */
export function faultAppliesTo({ name }: FaultVariant, { traits = [] }: Pick<SeenCommand, "traits">): boolean {
  const { needs, spares } = SEARCH_FAULTS[name];
  return (needs === undefined || traits.includes(needs)) && !(spares && traits.includes(spares));
}

/** The first item of each kind, then the second of each kind, and so on. */
export function groupByOccurrence<Item>(items: readonly Item[], kindOf: (item: Item) => string): Item[][] {
  const turns: Item[][] = [];
  const counts = new Map<string, number>();
  for (const item of items) {
    const turn = counts.get(kindOf(item)) ?? 0;
    counts.set(kindOf(item), turn + 1);
    turns[turn] ??= [];
    turns[turn].push(item);
  }
  return turns;
}

/** Adds `change` to a counter in the map, and deletes the counter when it reaches 0. */
function count<Key>(counts: Map<Key, number>, key: Key, change: number): void {
  const sum = (counts.get(key) ?? 0) + change;
  if (sum > 0) counts.set(key, sum);
  else counts.delete(key);
}

/** A branch of the code, and the schedules that reach it with the fewest faults. */
interface Target {
  depth: number;
  tries: number;
  variants: FaultVariant[];
  places: { schedule: FaultSchedule; at: CommandPlace }[];
}

/**
 * Fault coverage: how many of the fault-free run's commands, and kinds of commands, have been tested with every fault.
 */
export interface FaultCoverage {
  faults: CommandFaultName[];
  variants: number;
  commands: number;
  commandsCovered: number;
  kinds: number;
  kindsCovered: number;
  branches: number;
}

/** A systematically generated schedule, and the command that it targets. */
interface SystematicSchedule {
  schedule: FaultSchedule;
  command: SeenCommand;
}

/**
 * Chooses the schedules of a search. The first pass injects each fault at one command of each kind. After it, the
 * remaining single faults alternate with combinations.
 */
export class FaultSearchStrategy {
  private readonly random: RandomStream;
  private readonly variants: readonly FaultVariant[];
  private readonly commands: readonly SeenCommand[];
  private readonly firstPass: Iterator<SystematicSchedule, undefined>;
  private readonly singles: Iterator<SystematicSchedule, undefined>;
  private readonly midnights: Iterator<SystematicSchedule, undefined>;
  /**
   * The command that each non-random schedule targets. `isFirst` marks the initial schedules, which try each fault at
   * each kind of command.
   */
  private readonly aims = new WeakMap<FaultSchedule, { command: SeenCommand; isFirst: boolean }>();
  /**
   * How many single-fault schedules have yet to run for each command. `leftAtKind` counts the initial schedules for
   * each kind of command. Entries are removed at zero.
   */
  private readonly leftAtCommand = new Map<SeenCommand, number>();
  private readonly leftAtKind = new Map<string, number>();
  private readonly kinds: number;
  private readonly targets = new Map<string, Target>();
  private readonly repeats = new RepeatedFaultQueue<FaultSchedule>();
  /** Maps a process and a command name to the command's kind, which groups the commands that one line of code sends. */
  private readonly kindAt = new Map<string, string>();
  private readonly short = new Set<CommandFaultName>();
  private readonly known = new Set<string>();
  private readonly longestMs: number;
  private readonly seed: number;
  private drawn = 0;
  /**
   * True once the initial schedules, which try each fault at each kind of command, have all been handed out. Some may
   * still be running.
   */
  isFirstPassDrawn = false;

  /**
   * @param commands the commands of the fault-free run with this seed
   * @param movesStart whether schedules may change the start time; false if the simulation fixes it
   * @param shard selects a subset of the systematic schedules, and a separate random stream for fault combinations
   */
  constructor(
    seed: number,
    commands: readonly SeenCommand[],
    variants: readonly FaultVariant[],
    movesStart = false,
    shard: Shard = SINGLE_SHARD,
  ) {
    this.seed = seed;
    this.random = shard.index === 0 ? randomStream(seed, "strategy") : randomStream(seed, "strategy", shard.index);
    this.variants = variants;
    this.commands = commands;
    this.longestMs = Math.max(SHORT_FAULT_MS, ...variants.map(({ ms = 0 }) => ms));
    const [first = [], ...further] = groupByOccurrence(commands, ({ kind }) => kind);
    this.kinds = first.length;
    this.midnights = selectForShard(shard, this.atMidnight(movesStart ? further.flat() : []));
    const aimed = variants.map((variant) => ({
      variant,
      turns: groupByOccurrence(
        commands.filter((command) => faultAppliesTo(variant, command)),
        ({ kind }) => kind,
      ),
    }));
    // Faults that apply to every command find the most bugs, so they run first.
    const general = aimed.filter(({ variant }) => SEARCH_FAULTS[variant.name].needs === undefined);
    const special = aimed.filter((one) => !general.includes(one));
    // Some faults apply only to certain commands. Try each of them once early, so that its later schedules can be
    // shortened if it sends the program into a busy loop.
    const [scouts = [], ...others] = groupByOccurrence(
      [...selectForShard(shard, this.eachAtEach(special, 0, 1))],
      ({ schedule }) => writeFault(schedule.faults[0]!),
    );
    const firstPass = [
      ...selectForShard(shard, this.eachAtEach(general, 0, 1)),
      ...scouts,
      ...selectForShard(shard, this.atMidnight(movesStart ? first : [])),
      ...others.flat(),
    ];
    for (const { command } of firstPass) count(this.leftAtKind, command.kind, 1);
    this.firstPass = firstPass.values();
    const listSingles = () =>
      selectForShard(shard, inSequence(this.eachAtEach(general, 1), this.eachAtEach(special, 1)));
    this.singles = listSingles();
    for (const { command, schedule } of inSequence(firstPass, listSingles()))
      if (schedule.faults.length > 0) count(this.leftAtCommand, command, 1);
    this.learn({ seed, faults: [] }, commands);
  }

  next(): FaultSchedule {
    const schedule = this.draw();
    schedule.faults = schedule.faults.map((fault) =>
      this.short.has(fault.name) ? { ...fault, ms: SHORT_FAULT_MS } : fault,
    );
    return schedule;
  }

  /** Limits this fault to `SHORT_FAULT_MS` in all later schedules. */
  keepShort(name: CommandFaultName): void {
    this.short.add(name);
  }

  /**
   * Updates coverage after a schedule has run, and remembers the code branches that it reached as places for further
   * faults.
   * @param commands the commands sent after its last fault
   */
  learn(schedule: FaultSchedule, commands: readonly SeenCommand[]): void {
    const aim = this.aims.get(schedule);
    const last = schedule.faults.at(-1);
    if (aim && last) count(this.leftAtCommand, aim.command, -1);
    if (aim?.isFirst) count(this.leftAtKind, aim.command.kind, -1);
    const depth = schedule.faults.length + Number(schedule.startMs !== undefined);
    if (depth >= MAX_FAULTS) return;
    for (const command of commands) {
      const { at, branch, kind } = command;
      if (this.kindAt.size < MAX_REMEMBERED) this.kindAt.set(`${at.process} ${at.command}`, kind);
      const isKnown = this.targets.has(branch);
      if (!isKnown && (this.targets.size >= MAX_TARGETS || this.variantsAt(command).length === 0)) continue;
      const target = this.targets.getOrInsertComputed(branch, () => this.newTarget(depth, command));
      if (depth < target.depth) Object.assign(target, { depth, places: [] });
      if (depth === target.depth && target.places.length < MAX_PLACES) target.places.push({ schedule, at });
    }
    const kind = last && this.kindAt.get(`${last.at.process} ${last.at.command}`);
    if (last && kind !== undefined) {
      const open = commands.filter((command) => faultAppliesTo(last, command));
      this.repeats.learn(schedule, kind, open);
    }
  }

  get isFirstPassOver(): boolean {
    return this.leftAtKind.size === 0;
  }

  /** How many more schedules must run before each fault has been tried at each kind of command. */
  get leftOfFirstPass(): number {
    return [...this.leftAtKind.values()].reduce((total, left) => total + left, 0);
  }

  /** The indexes of the command kinds and commands that still have systematic schedules pending. */
  get left(): { kindsLeft: number[]; commandsLeft: number[] } {
    const kinds = [...new Set(this.commands.map(({ kind }) => kind))];
    return {
      kindsLeft: kinds.flatMap((kind, index) => (this.leftAtKind.has(kind) ? [index] : [])),
      commandsLeft: this.commands.flatMap((command, index) => (this.leftAtCommand.has(command) ? [index] : [])),
    };
  }

  get covered(): FaultCoverage {
    const { commands, kinds } = this;
    const variants = this.variants.filter((variant) => commands.some((command) => faultAppliesTo(variant, command)));
    return {
      faults: [...new Set(variants.map(({ name }) => name))],
      variants: variants.length,
      commands: commands.length,
      commandsCovered: commands.length - this.leftAtCommand.size,
      kinds,
      kindsCovered: kinds - this.leftAtKind.size,
      branches: this.targets.size,
    };
  }

  private variantsAt(command: SeenCommand): FaultVariant[] {
    return this.variants.filter((variant) => faultAppliesTo(variant, command));
  }

  private draw(): FaultSchedule {
    const first = this.firstPass.next().value;
    this.isFirstPassDrawn = !first;
    const single = first ?? (++this.drawn % 2 === 0 ? this.singles.next().value : undefined);
    if (single) {
      this.aims.set(single.schedule, { command: single.command, isFirst: single === first });
      this.isNew(single.schedule);
      return single.schedule;
    }
    const midnight = this.drawn % MIDNIGHT_EVERY === 0 && this.midnights.next().value;
    if (midnight) return midnight.schedule;
    for (let tries = 0; tries < MAX_DRAWS && this.targets.size > 0; tries++) {
      const schedule = this.combine();
      if (schedule && this.isNew(schedule)) return schedule;
    }
    return { seed: this.drawSeed(), faults: [] };
  }

  /**
   * Remembers a schedule, and returns false if it was generated before. Schedules are deterministic, so repeating one
   * would add nothing.
   */
  private isNew(schedule: FaultSchedule): boolean {
    const text = JSON.stringify(schedule);
    if (this.known.has(text)) return false;
    if (this.known.size < MAX_REMEMBERED) this.known.add(text);
    return true;
  }

  /**
   * Picks a strategy for combining faults at random, with weights measured by `npm run soak -- depth`. An exhausted
   * strategy yields to the others.
   */
  private combine(): FaultSchedule | undefined {
    const way = this.random.float();
    if (way < 0.3) return this.repeats.next();
    if (way < 0.65) return this.guided();
    if (way < 0.8) return this.withOtherSeed();
    return way < 0.9 ? this.overtaking() : this.swarm();
  }

  /**
   * Yields a single-fault schedule per fault variant and command, for occurrences `from` to `until` of each kind of
   * command (0 is the first).
   */
  private *eachAtEach(
    aimed: readonly { variant: FaultVariant; turns: SeenCommand[][] }[],
    from: number,
    until = Number.POSITIVE_INFINITY,
  ): Generator<SystematicSchedule, undefined> {
    for (let turn = from; turn < until && aimed.some(({ turns }) => turn < turns.length); turn++)
      for (const { variant, turns } of aimed)
        for (const command of turns[turn] ?? [])
          yield { command, schedule: { seed: this.seed, faults: [{ at: command.at, ...variant }] } };
  }

  private *atMidnight(commands: readonly SeenCommand[]): Generator<SystematicSchedule, undefined> {
    for (const command of commands)
      for (const startMs of findStartsBeforeMidnight(command))
        yield { command, schedule: { seed: this.seed, faults: [], startMs } };
  }

  private newTarget(depth: number, command: SeenCommand): Target {
    const drawn = this.variantsAt(command).map((variant) => ({ variant, rank: this.random.float() }));
    const shuffled = drawn.sort((a, b) => a.rank - b.rank).map(({ variant }) => variant);
    return { depth, tries: 0, variants: groupByOccurrence(shuffled, ({ name }) => name).flat(), places: [] };
  }

  /**
   * Coverage-guided step: adds a fault at the least-tried code branch, including branches that only a fault reaches,
   * such as recovery code.
   */
  private guided(): FaultSchedule {
    const cost = ({ tries, depth }: Target) => tries * (1 + depth);
    let target: Target | undefined;
    for (const one of this.targets.values()) if (!target || cost(one) < cost(target)) target = one;
    const { places, variants, tries } = target!;
    target!.tries += 1;
    const { schedule, at } = this.random.pick(places);
    const variant = variants[tries % variants.length]!;
    const fault = { at, ...(tries < variants.length ? variant : this.withOtherLength(variant)) };
    return { ...schedule, faults: [...schedule.faults, fault] };
  }

  /** Picks an earlier schedule that reached a known code branch, and gives it a different random seed. */
  private withOtherSeed(): FaultSchedule {
    const { places } = this.random.pick([...this.targets.values()]);
    return { ...this.random.pick(places).schedule, seed: this.drawSeed() };
  }

  private overtaking(): FaultSchedule | undefined {
    if (!this.variants.some(({ name }) => name === "delay-request") || this.commands.length === 0) return undefined;
    const faults = drawReorderingDelays(this.commands, this.random.whole(1, MAX_FAULTS), this.random);
    return faults.length > 0 ? { seed: this.seed, faults } : undefined;
  }

  /** Swarm testing: combines many faults of a few kinds, to find failures that no single fault hints at. */
  private swarm(): FaultSchedule | undefined {
    const { random } = this;
    if (this.commands.length === 0) return undefined;
    const names = Array.from({ length: random.whole(1, 3) }, () => random.pick(this.variants).name);
    const commands = new Set(Array.from({ length: random.whole(2, MAX_FAULTS) }, () => random.pick(this.commands)));
    const faults = [...commands].flatMap((command) => {
      const variants = this.variantsAt(command).filter(({ name }) => names.includes(name));
      return variants.length > 0 ? [{ at: command.at, ...this.withOtherLength(random.pick(variants)) }] : [];
    });
    return { seed: random.float() < 0.5 ? this.seed : this.drawSeed(), faults };
  }

  private drawSeed(): number {
    return this.random.whole(0, 0x7fff_ffff);
  }

  /** Draws a log-uniform fault length, to hit time limits in the code that were not seen as a TTL or timeout. */
  private withOtherLength(variant: FaultVariant): FaultVariant {
    if (variant.ms === undefined) return variant;
    const leastMs = SHORT_FAULT_MS / 3;
    const ms = Math.round(leastMs * (this.longestMs / leastMs) ** this.random.float());
    return { ...variant, ms: Math.sign(variant.ms) * ms };
  }
}

function* inSequence<Item>(...parts: Iterable<Item>[]): Generator<Item, undefined> {
  for (const part of parts) yield* part;
}
