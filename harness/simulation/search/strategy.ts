import {
  type CommandFault,
  type CommandFaultName,
  type CommandPlace,
  type FaultVariant,
  SEARCH_FAULTS,
} from "../../contracts/command-fault.ts";
import { type RandomStream, randomStream } from "../../core/random-stream.ts";
import { remembered } from "../remembered.ts";

export interface FaultSchedule {
  /** Decides the delays of packets, and the random numbers of the code under test. */
  seed: number;
  faults: CommandFault[];
  /** Only a counterexample has it, if `group.fetch` waited for a starting process while another one listened. */
  waitsForStarts?: boolean | undefined;
  /** Only a counterexample has it, if it made an HTTP connection. */
  keepsHttpAlive?: boolean | undefined;
}

/** A command at which a fault could have struck. */
export interface SeenCommand {
  at: CommandPlace;
  /** The same for commands that the same line of code sends, in whichever process. */
  kind: string;
  /** The kind, with the command before it and what its script did. It stands in for a branch of the code. */
  branch: string;
}

/** The times that the code under test has set, ms. */
export interface Times {
  ttlsMs: readonly number[];
  timeoutsMs: readonly number[];
  /** How long faults could strike. A longer fault is healed early. */
  windowMs: number;
}

/** Longer than a round trip, and shorter than any sensible timeout. */
const SHORT_MS = 30;
const MOST_FAULTS = 3;
const MOST_TARGETS = 2_000;
const MOST_PLACES = 50;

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
    return varies === "length" ? lengthsMs.map((ms) => ({ name, ms })) : [{ name }];
  };
  return inTurns(names.flatMap(ofName), ({ name }) => name).flat();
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
 * Chooses the schedules of a search. First each fault strikes at one command of each kind. Then two ways take turns: each fault at each
 * further command, and faults at the branches that were tried least. A branch that only a fault reveals, such as a recovery, is a target, too.
 */
export class Strategy {
  private readonly random: RandomStream;
  private readonly variants: readonly FaultVariant[];
  private readonly commands: readonly SeenCommand[];
  private readonly kinds: number;
  private readonly singles: Iterator<FaultSchedule, undefined>;
  /** For each single fault that was drawn: how many commands have had every fault once it has run. */
  private readonly completes = new WeakMap<FaultSchedule, number>();
  private readonly targets = new Map<string, Target>();
  private readonly seed: number;
  private drawn = 0;
  private commandsCovered = 0;

  /** @param commands those of the run with this seed and without faults */
  constructor(seed: number, commands: readonly SeenCommand[], variants: readonly FaultVariant[]) {
    this.seed = seed;
    this.random = randomStream(seed, "strategy");
    this.variants = variants;
    this.commands = commands;
    const turns = inTurns(commands, ({ kind }) => kind);
    this.kinds = turns[0]?.length ?? 0;
    this.singles = this.eachAtEach(turns);
    this.learn({ seed, faults: [] }, commands);
  }

  next(): FaultSchedule {
    const isTurnOfSingles = ++this.drawn <= this.kinds * this.variants.length || this.drawn % 2 === 0;
    const single = isTurnOfSingles ? this.singles.next().value : undefined;
    if (single) return single;
    const way = this.random.float();
    if (way < 0.05 || this.variants.length === 0 || this.commands.length === 0)
      return { seed: this.random.whole(0, 0x7fff_ffff), faults: [] };
    return way < 0.25 ? this.atRandom() : this.guided();
  }

  /** Takes note of a schedule that has run. @param commands those after its last fault */
  learn(schedule: FaultSchedule, commands: readonly SeenCommand[]): void {
    this.commandsCovered = this.completes.get(schedule) ?? this.commandsCovered;
    const depth = schedule.faults.length;
    if (depth >= MOST_FAULTS) return;
    for (const { at, branch } of commands) {
      if (this.targets.size >= MOST_TARGETS && !this.targets.has(branch)) continue;
      const target = remembered(this.targets, branch, () => this.newTarget(depth));
      if (depth < target.depth) Object.assign(target, { depth, places: [] });
      if (depth === target.depth && target.places.length < MOST_PLACES) target.places.push({ schedule, at });
    }
  }

  get covered(): Covered {
    const { commandsCovered, kinds } = this;
    return {
      faults: [...new Set(this.variants.map(({ name }) => name))],
      variants: this.variants.length,
      commands: this.commands.length,
      commandsCovered,
      kinds,
      kindsCovered: Math.min(kinds, commandsCovered),
      branches: this.targets.size,
    };
  }

  private *eachAtEach(turns: readonly SeenCommand[][]): Generator<FaultSchedule, undefined> {
    let complete = 0;
    for (const turn of turns) {
      for (const variant of this.variants) {
        for (const { at } of turn) {
          const schedule = { seed: this.seed, faults: [{ at, ...variant }] };
          if (variant === this.variants.at(-1)) this.completes.set(schedule, ++complete);
          yield schedule;
        }
      }
    }
  }

  private newTarget(depth: number): Target {
    const drawn = this.variants.map((variant) => ({ variant, rank: this.random.float() }));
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
    return { seed: schedule.seed, faults: [...schedule.faults, fault] };
  }

  /** Two faults can do harm together although neither shows a new branch. */
  private atRandom(): FaultSchedule {
    const commands = new Set(Array.from({ length: this.random.whole(2, 3) }, () => this.random.pick(this.commands)));
    const faults = [...commands].map(({ at }) => ({ at, ...this.random.pick(this.variants) }));
    return { seed: this.seed, faults };
  }

  /** From a quarter to twice the length. Some times of the code are neither a TTL nor a timeout. */
  private withOtherLength(variant: FaultVariant): FaultVariant {
    if (variant.ms === undefined) return variant;
    return { ...variant, ms: Math.round(variant.ms * 2 ** (3 * this.random.float() - 2)) };
  }
}
