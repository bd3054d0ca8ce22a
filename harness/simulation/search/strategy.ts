import {
  type CommandFault,
  type CommandFaultName,
  type CommandPlace,
  type CommandTrait,
  type FaultVariant,
  SEARCH_FAULTS,
} from "../../contracts/command-fault.ts";
import { type RandomStream, randomStream } from "../../core/random-stream.ts";
import { remembered } from "../remembered.ts";
import { findStartsBeforeMidnight, type Moment } from "./midnights.ts";

/** A process may have `eventsPerSecond` for any time, and `events` beyond that. */
export interface EventBudget {
  events: number;
  eventsPerSecond: number;
}

export interface FaultSchedule {
  /** Decides the delays of packets, and the random numbers of the code under test. */
  seed: number;
  faults: CommandFault[];
  /** The wall clock at the start, ms since the Unix epoch. Absent: the simulation's own start. */
  startMs?: number | undefined;
  /** Absent: events are only counted, as in the run without faults from which the budget is made. */
  budget?: EventBudget | undefined;
  /** Only a counterexample has it, if `group.fetch` waited for a starting process while another one listened. */
  waitsForStarts?: boolean | undefined;
  /** Only a counterexample has it, if it made an HTTP connection. */
  keepsHttpAlive?: boolean | undefined;
}

/** A command at which a fault could have struck. */
export interface SeenCommand extends Moment {
  at: CommandPlace;
  /** The same for commands that the same line of code sends, in whichever process. */
  kind: string;
  /** The kind, with the command before it and what its script did. It stands in for a branch of the code. */
  branch: string;
  traits?: readonly CommandTrait[] | undefined;
}

/** The times that the code under test has set, ms. */
export interface Times {
  ttlsMs: readonly number[];
  timeoutsMs: readonly number[];
  /** How long faults could strike. A longer fault is healed early. */
  windowMs: number;
}

/** Longer than a round trip, and shorter than any sensible timeout. */
export const SHORT_MS = 30;
const MOST_FAULTS = 3;
const MOST_TARGETS = 2_000;
const MOST_PLACES = 50;
/** After the first pass, one schedule in so many puts a midnight at a further command. */
const MIDNIGHT_EVERY = 15;

/** A short length, one just past each of the shortest TTLs and timeouts, and one that lasts until the faults are healed. */
export function lengthsOf({ ttlsMs, timeoutsMs, windowMs }: Times): number[] {
  const shortest = (timesMs: readonly number[]) =>
    timesMs
      .map((ms) => Math.ceil(1.1 * ms))
      .filter((ms) => ms > SHORT_MS && ms < windowMs)
      .sort((a, b) => a - b)
      .filter((ms, index, all) => index === 0 || ms > 1.2 * all[index - 1]!)
      .slice(0, 2);
  const lengths: number[] = [];
  for (const ms of [...shortest(ttlsMs), Math.ceil(windowMs), SHORT_MS, ...shortest(timeoutsMs)])
    if (ms > 0 && lengths.every((other) => Math.max(ms / other, other / ms) > 1.2)) lengths.push(ms);
  return lengths;
}

/** The faults with each of their lengths. Every name comes once before any comes a second time. */
export function variantsOf(names: readonly CommandFaultName[], lengthsMs: readonly number[]): FaultVariant[] {
  const longestMs = Math.max(...lengthsMs);
  const ofName = (name: CommandFaultName): FaultVariant[] => {
    const { varies } = SEARCH_FAULTS[name];
    if (varies === "side") return [{ name }, { name, isBefore: true }];
    if (varies === "direction") return [longestMs, -longestMs].map((ms) => ({ name, ms }));
    if (varies === "extremes") return [...new Set([longestMs, Math.min(...lengthsMs)])].map((ms) => ({ name, ms }));
    return varies === "length" ? lengthsMs.map((ms) => ({ name, ms })) : [{ name }];
  };
  return inTurns(names.flatMap(ofName), ({ name }) => name).flat();
}

/** Whether a fault means something at this command. */
export function canStrike({ name }: FaultVariant, { traits }: SeenCommand): boolean {
  const { needs } = SEARCH_FAULTS[name];
  return needs === undefined || traits?.includes(needs) === true;
}

/** The first item of each kind, then the second of each kind, and so on. */
function inTurns<Item>(items: readonly Item[], kindOf: (item: Item) => string): Item[][] {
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

/** Changes a count. One that reaches 0 is removed. */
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

/** How much of the run without faults has had each fault. */
export interface Covered {
  faults: CommandFaultName[];
  variants: number;
  commands: number;
  commandsCovered: number;
  kinds: number;
  kindsCovered: number;
  branches: number;
}

/**
 * Chooses the schedules of a search. First midnight comes, and each fault strikes, at one command of each kind. Then two ways take turns: each fault at each
 * further command, and faults at the branches that were tried least. A branch that only a fault reveals, such as a recovery, is a target, too.
 */
export class Strategy {
  private readonly random: RandomStream;
  private readonly variants: readonly FaultVariant[];
  private readonly commands: readonly SeenCommand[];
  private readonly singles: Iterator<FaultSchedule, undefined>;
  /** Schedules without faults that start shortly before midnight: for the first command of each kind, and for the others. */
  private readonly midnights: Record<"first" | "further", Iterator<FaultSchedule, undefined>>;
  /** The command of each single fault that was drawn, and whether it belongs to the first pass. */
  private readonly aims = new WeakMap<FaultSchedule, { command: SeenCommand; isFirst: boolean }>();
  /** How many single faults have still to run at a command, and in the first pass at a kind. Those that had all are not here. */
  private readonly leftAtCommand = new Map<SeenCommand, number>();
  private readonly leftAtKind = new Map<string, number>();
  private readonly kinds: number;
  private readonly firstPass: number;
  private readonly targets = new Map<string, Target>();
  private readonly short = new Set<CommandFaultName>();
  private readonly seed: number;
  private drawn = 0;

  /**
   * @param commands those of the run with this seed and without faults
   * @param movesStart false: the simulation has set its start
   */
  constructor(seed: number, commands: readonly SeenCommand[], variants: readonly FaultVariant[], movesStart = false) {
    this.seed = seed;
    this.random = randomStream(seed, "strategy");
    this.variants = variants;
    this.commands = commands;
    const [first = [], ...further] = inTurns(commands, ({ kind }) => kind);
    this.kinds = first.length;
    this.midnights = {
      first: this.atMidnight(movesStart ? first : []),
      further: this.atMidnight(movesStart ? further.flat() : []),
    };
    const turns = variants.map((variant) =>
      inTurns(
        commands.filter((command) => canStrike(variant, command)),
        ({ kind }) => kind,
      ),
    );
    const firsts = turns.flatMap(([turn = []]) => turn);
    for (const { kind } of firsts) count(this.leftAtKind, kind, 1);
    for (const command of turns.flat(2)) count(this.leftAtCommand, command, 1);
    this.firstPass = firsts.length;
    this.singles = this.eachAtEach(turns);
    this.learn({ seed, faults: [] }, commands);
  }

  next(): FaultSchedule {
    const schedule = this.draw();
    schedule.faults = schedule.faults.map((fault) => (this.short.has(fault.name) ? { ...fault, ms: SHORT_MS } : fault));
    return schedule;
  }

  /** From now on, this fault has only the short length. */
  keepShort(name: CommandFaultName): void {
    this.short.add(name);
  }

  private draw(): FaultSchedule {
    const first = this.midnights.first.next().value;
    if (first) return first;
    const isFirstPass = ++this.drawn <= this.firstPass;
    const further = !isFirstPass && this.drawn % MIDNIGHT_EVERY === 0 && this.midnights.further.next().value;
    if (further) return further;
    const single = isFirstPass || this.drawn % 2 === 0 ? this.singles.next().value : undefined;
    if (single) return single;
    const way = this.random.float();
    if (way < 0.05 || this.firstPass === 0) return { seed: this.random.whole(0, 0x7fff_ffff), faults: [] };
    return way < 0.25 ? this.atRandom() : this.guided();
  }

  /** Takes note of a schedule that has run. @param commands those after its last fault */
  learn(schedule: FaultSchedule, commands: readonly SeenCommand[]): void {
    const aim = this.aims.get(schedule);
    if (aim) count(this.leftAtCommand, aim.command, -1);
    if (aim?.isFirst) count(this.leftAtKind, aim.command.kind, -1);
    const depth = schedule.faults.length + Number(schedule.startMs !== undefined);
    if (depth >= MOST_FAULTS) return;
    for (const command of commands) {
      const { at, branch } = command;
      const isKnown = this.targets.has(branch);
      if (!isKnown && (this.targets.size >= MOST_TARGETS || this.variantsAt(command).length === 0)) continue;
      const target = remembered(this.targets, branch, () => this.newTarget(depth, command));
      if (depth < target.depth) Object.assign(target, { depth, places: [] });
      if (depth === target.depth && target.places.length < MOST_PLACES) target.places.push({ schedule, at });
    }
  }

  get isFirstPassOver(): boolean {
    return this.leftAtKind.size === 0;
  }

  get covered(): Covered {
    const { commands, kinds } = this;
    const variants = this.variants.filter((variant) => commands.some((command) => canStrike(variant, command)));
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
    return this.variants.filter((variant) => canStrike(variant, command));
  }

  /** @param turns for each variant, the commands at which it can strike */
  private *eachAtEach(turns: readonly SeenCommand[][][]): Generator<FaultSchedule, undefined> {
    for (let turn = 0; turns.some(({ length }) => turn < length); turn++) {
      for (const [index, variant] of this.variants.entries()) {
        for (const command of turns[index]![turn] ?? []) {
          const schedule = { seed: this.seed, faults: [{ at: command.at, ...variant }] };
          this.aims.set(schedule, { command, isFirst: turn === 0 });
          yield schedule;
        }
      }
    }
  }

  private *atMidnight(commands: readonly SeenCommand[]): Generator<FaultSchedule, undefined> {
    for (const command of commands)
      for (const startMs of findStartsBeforeMidnight(command)) yield { seed: this.seed, faults: [], startMs };
  }

  private newTarget(depth: number, command: SeenCommand): Target {
    const drawn = this.variantsAt(command).map((variant) => ({ variant, rank: this.random.float() }));
    const variants = drawn.sort((a, b) => a.rank - b.rank).map(({ variant }) => variant);
    return { depth, tries: 0, variants, places: [] };
  }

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

  /** Two faults can do harm together although neither shows a new branch. */
  private atRandom(): FaultSchedule {
    const commands = new Set(Array.from({ length: this.random.whole(2, 3) }, () => this.random.pick(this.commands)));
    const faults = [...commands].flatMap((command) => {
      const variants = this.variantsAt(command);
      return variants.length > 0 ? [{ at: command.at, ...this.random.pick(variants) }] : [];
    });
    return { seed: this.seed, faults };
  }

  /** From a quarter to twice the length. Some times of the code are neither a TTL nor a timeout. */
  private withOtherLength(variant: FaultVariant): FaultVariant {
    if (variant.ms === undefined) return variant;
    return { ...variant, ms: Math.round(variant.ms * 2 ** (3 * this.random.float() - 2)) };
  }
}
