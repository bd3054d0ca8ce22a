// Turns a parsed fault plan into concrete faults, in two steps. `resolveEntries` expands profiles, and validates names,
// parameters and targets. `expandFaults` then unrolls repetitions for one round, makes the seeded random choices, and
// rejects overlaps.

import {
  type FaultDescription,
  type FaultParameters,
  type FaultTrigger,
  type PlannedFault,
  type Sides,
  type TopologyName,
  TRIGGER_EVENTS,
} from "../../contracts/fault.ts";
import { didYouMean } from "../../core/config/nearest.ts";
import { flagName } from "../../core/config/option.ts";
import { formatDurationMs, parseDurationMs, parseInteger, UnitError } from "../../core/config/units.ts";
import { invalidOptionsError, UsageError } from "../../core/errors.ts";
import type { RandomStream } from "../../core/random-stream.ts";
import {
  DEFAULT_SIZES,
  extraPauseMs,
  type FaultProfile,
  type FaultSizes,
  faultProfiles,
  SIZE_NAMES,
  sizedFaults,
} from "../profiles.ts";
import {
  defaultOf,
  defaultTargets,
  type FaultEntry,
  findFault,
  linksBetween,
  parseEntries,
  planError,
  readParameter,
  readSide,
  readTargets,
  readToken,
  type Source,
  type TargetCounts,
  type TargetTerm,
  type Token,
  unquote,
} from "./parse.ts";
import { drawFault, type RandomFaults, readRandomFaults } from "./random.ts";

/** The properties of a run against which a fault plan is validated and expanded. */
export interface PlanContext {
  faults: readonly FaultDescription[];
  counts: TargetCounts;
  topology: TopologyName;
  /** Length of a round's load, ms. */
  roundMs: number;
  rounds: number;
  /** Set for external Redis servers, to reject faults that would harm their other clients. */
  refusesHarmfulFaults?: boolean;
  /** Whether the workers are the user's own program, rather than Holdfast's built-in worker. */
  hasForeignWorkers?: boolean;
  /**
   * Whether the lock is written in another language, and runs in a separate process. Profiles then skip the faults
   * that act inside a worker.
   */
  hasBridgedLock?: boolean;
  /**
   * How long workers need to fetch the jobs that arrived during a Redis pause. The default profile delays its
   * worker pause by this time.
   */
  catchUpMs?: number;
  /** The user's overrides for a fault profile's jitter, pause and clock offset, in ms. 0 disables that fault. */
  sizes?: { readonly [Name in keyof FaultSizes]?: number | undefined };
}

/**
 * A validated fault plan whose random choices and repetitions are not yet resolved. `expandFaults` resolves them for
 * each round.
 */
export interface FaultPlan {
  specs: readonly (FaultSpec | RandomFaults)[];
  /** The name of the profile, if the plan consists of a single profile. */
  profile?: string | undefined;
}

/** One entry of a fault plan, with its parameters converted to canonical units such as ms and bytes. */
interface FaultSpec {
  fault: FaultDescription;
  parameters: FaultParameters;
  sides: Sides | undefined;
  timing: { kind: "at"; atMs: number; everyMs: number | undefined } | EventTrigger;
  /** The fault's duration. Undefined if the fault is instantaneous, or lasts until the end of the round. */
  forMs: number | undefined;
  terms: readonly TargetTerm[];
  /** The source positions of the entry's timing and target, for error messages. */
  tokens: { timing: Token; target: Token };
  /** Marks a disabled fault. It stays in the list, because each entry's index seeds its random targets. */
  isOff?: boolean;
}

type EventTrigger = Extract<FaultTrigger, { kind: "on" }>;

/** Parses a plan in the fault plan language, whose entries may be faults or profile names. Throws `UsageError`. */
export function readFaultPlan(source: Source, context: PlanContext): FaultPlan {
  return resolveEntries(parseEntries(source), context);
}

/** Resolves a plan's entries to faults and profiles, and validates them. Throws `UsageError`. */
export function resolveEntries(entries: readonly FaultEntry[], context: PlanContext): FaultPlan {
  refuseNoneBesideOthers(entries);
  const isPossible = (fault: FaultDescription) => whyImpossible(fault, context) === undefined;
  const specs = entries.flatMap((entry): FaultPlan["specs"] => {
    if (entry.name.text === "random") return [readRandomFaults(entry, context.faults.filter(isPossible))];
    const profile = entry.arguments.length === 0 ? profileOf(entry) : undefined;
    if (profile) return profileSpecs(profile, context);
    const fault = findFault(entry.name, context.faults, ["random", ...faultProfiles.map(({ name }) => name)]);
    const reason = whyImpossible(fault, context);
    if (reason !== undefined) throw planError(entry.name, reason);
    return [resolveEntry(entry, fault, context.counts)];
  });
  refuseUnusedSizes(entries, context);
  const [only, ...others] = entries;
  const profile = only && others.length === 0 ? profileOf(only) : undefined;
  return { specs, profile: profile?.storedName ?? profile?.name };
}

function refuseNoneBesideOthers(entries: readonly FaultEntry[]): void {
  const none = entries.find(({ name }) => name.text === "none");
  const other = entries.find(({ name }) => name.text !== "none");
  if (none && other) {
    throw planError(none.name, `"none" cannot be combined with the fault ${other.name.text}: remove one of them.`);
  }
}

function refuseUnusedSizes(entries: readonly FaultEntry[], { sizes = {}, hasBridgedLock }: PlanContext): void {
  if (hasBridgedLock && sizes.clockOffset)
    throw invalidOptionsError("--clock-offset cannot move the clock of a lock in another language: remove it.");
  for (const name of SIZE_NAMES) {
    const ms = sizes[name];
    if (ms === undefined || entries.some((entry) => profileOf(entry)?.sizes?.includes(name))) continue;
    const flag = `--${flagName(name)}`;
    const profiles = faultProfiles
      .filter((profile) => profile.sizes?.includes(name) && profile.name !== profile.storedName)
      .map((profile) => profile.name);
    const way = ms === 0 ? "name only the faults that you want" : `write ${sizedFaults[name].write(ms)}`;
    throw invalidOptionsError(
      `${flag} changes only the fault profile ${profiles.join(" or ")}, and this run has other faults. ` +
        `Use --faults ${profiles[0]}, or remove ${flag} and ${way} in --faults.`,
    );
  }
}

/** Returns the reason why this run cannot inject the fault, or undefined if it can. */
function whyImpossible(
  { name, topologies, needsOwnServer, needsOwnWorker }: FaultDescription,
  context: PlanContext,
): string | undefined {
  if (topologies && !topologies.includes(context.topology)) {
    return `${name} does not work with the topology ${context.topology}. It needs ${topologies.join(" or ")}.`;
  }
  if (needsOwnWorker && (context.hasForeignWorkers || context.hasBridgedLock)) {
    return `${name} needs code inside the worker, so it cannot be applied to this program. To pause the whole process, use worker-stop.`;
  }
  if (
    needsOwnServer &&
    context.topology === "external" &&
    (needsOwnServer === "always" || context.refusesHarmfulFaults)
  ) {
    const allow = needsOwnServer === "always" ? "" : " --allow-faults-on-external permits it.";
    return (
      `${name} would affect other clients of an external Redis server. Use network or worker faults, which affect only ` +
      `this run, such as partition(for=2s). Or remove --redis, so that the run starts its own servers.${allow}`
    );
  }
  return undefined;
}

const profileOf = (entry: FaultEntry): FaultProfile | undefined =>
  faultProfiles.find((profile) => profile.name === entry.name.text);

function profileSpecs(profile: FaultProfile, context: PlanContext): FaultPlan["specs"] {
  const { sizes: chosen = {}, ...plain } = context;
  const { sizes: changeable = [] } = profile;
  const sizes = { ...DEFAULT_SIZES };
  for (const name of changeable) sizes[name] = chosen[name] || sizes[name];
  const fullRoundMs = profile.minRoundMs + extraPauseMs(sizes.pause);
  const minRoundMs = chosen.pause ? fullRoundMs : (profile.shrinksToMs ?? fullRoundMs);
  if (context.roundMs < minRoundMs) {
    const least = formatDurationMs(minRoundMs * context.rounds);
    throw new UsageError(
      `The faults need rounds of at least ${formatDurationMs(minRoundMs)}, but this run's rounds last ` +
        `${formatDurationMs(context.roundMs)}. The shortest --duration that fits ${roundsText(context.rounds)} is ${least}.`,
      { code: "FAULT_DOES_NOT_FIT" },
    );
  }
  const text = profile.text(context.roundMs, sizes, context.catchUpMs);
  // On an external server, replace pauses with partitions, which look the same to the workers and do not affect other
  // clients.
  const gentle = context.topology === "external" ? text.replaceAll("redis-pause(", "partition(") : text;
  const source = { name: `profile ${profile.name}`, text: gentle };
  const off = changeable.flatMap((name) => (chosen[name] === 0 ? sizedFaults[name].names : []));
  const specs = readFaultPlan(source, { ...plain, hasBridgedLock: false }).specs.map((spec) =>
    "fault" in spec && off.includes(spec.fault.name) ? { ...spec, isOff: true } : spec,
  );
  return context.hasBridgedLock ? specs.filter((spec) => !("fault" in spec && spec.fault.needsOwnWorker)) : specs;
}

const roundsText = (rounds: number): string => (rounds === 1 ? "one round" : `${rounds} rounds`);

/** The timing and target parameters that every fault accepts. */
const commonParameters = ["at", "every", "for", "on", "nth", "after", "target"] as const;
type CommonParameters = Partial<Record<(typeof commonParameters)[number], Token>>;

function resolveEntry(entry: FaultEntry, fault: FaultDescription, counts: TargetCounts): FaultSpec {
  const common: CommonParameters = {};
  const given = new Map<string, Token>();
  for (const { name, value } of entry.arguments) {
    if (given.has(name.text)) throw planError(name, `${name.text} is given twice.`);
    given.set(name.text, value);
    // A fault's own parameter takes precedence over a common parameter of the same name, as `nth` does for
    // reset-after-apply.
    if (Object.hasOwn(fault.parameters, name.text)) continue;
    const known = commonParameters.find((candidate) => candidate === name.text);
    if (!known) {
      const names = [...Object.keys(fault.parameters), ...commonParameters];
      throw planError(name, `${fault.name} has no parameter "${name.text}".${didYouMean(name.text, names)}`);
    }
    common[known] = value;
  }
  if (common.for && !fault.lasts) {
    throw planError(common.for, `${fault.name} is instantaneous and takes no for=.`);
  }
  const { parameters, sides } = readParameters(entry, fault, given, counts);
  return {
    fault,
    parameters,
    sides,
    timing: readTiming(common),
    forMs: common.for && readPositiveMs(common.for),
    terms: resolveTargets(fault, sides, common.target, counts),
    tokens: {
      timing: common.at ?? common.every ?? common.on ?? common.for ?? entry.name,
      target: common.target ?? entry.name,
    },
  };
}

function resolveTargets(
  fault: FaultDescription,
  sides: Sides | undefined,
  target: Token | undefined,
  counts: TargetCounts,
): TargetTerm[] {
  if (target && sides) throw planError(target, "a= and b= already select the targets: remove target=.");
  if (target) return readTargets(target, fault, counts);
  return sides ? linksBetween(sides) : defaultTargets(fault, counts);
}

/** Parses a plan entry's fault-specific parameters, as opposed to its timing and target. */
function readParameters(
  entry: FaultEntry,
  fault: FaultDescription,
  given: ReadonlyMap<string, Token>,
  counts: TargetCounts,
): Pick<FaultSpec, "parameters" | "sides"> {
  const sides: string[][] = [];
  const values: Record<string, number | string> = {};
  for (const [name, parameter] of Object.entries(fault.parameters)) {
    const token = given.get(name);
    if (token && parameter.needs !== undefined && !given.has(parameter.needs)) {
      throw planError(token, `${name}= also needs ${parameter.needs}=.`);
    }
    if (token && parameter.excludes !== undefined && given.has(parameter.excludes)) {
      throw planError(token, `${name}= and ${parameter.excludes}= are mutually exclusive: remove one of them.`);
    }
    const byDefault = defaultOf(parameter);
    if (token && parameter.type === "endpoints") {
      const side = readSide(token, counts);
      sides.push(side);
      values[name] = side.join("+");
    } else if (token) values[name] = readToken(token, (text) => readParameter(parameter, text));
    else if (byDefault !== undefined) values[name] = byDefault;
    else if (parameter.required) {
      throw planError(entry.name, `${fault.name} needs ${name}=: ${parameter.summary}.`);
    }
  }
  for (const [name, { atLeast }] of Object.entries(fault.parameters)) {
    const token = given.get(name);
    if (!token || atLeast === undefined || Number(values[name]) >= Number(values[atLeast] ?? 0)) continue;
    throw planError(token, `${name}= must not be less than ${atLeast}=, which is ${given.get(atLeast)?.text}.`);
  }
  const [a, b] = sides;
  return { parameters: values, sides: a && b && { a, b } };
}

function readTiming({ at, every, on, nth, after }: CommonParameters): FaultSpec["timing"] {
  if (on) {
    const clash = at ?? every;
    if (clash) {
      throw planError(clash, "a fault starts at a time or on an event, not both: remove at=, every= or on=.");
    }
    const trigger = readEvent(on);
    if (nth) trigger.nth = readToken(nth, parseCount);
    if (after) trigger.afterMs = readToken(after, parseDurationMs);
    return trigger;
  }
  const stray = nth ?? after;
  if (stray) throw planError(stray, "nth= and after= require a trigger event: add on=grant or another event.");
  const everyMs = every && readPositiveMs(every);
  return { kind: "at", atMs: at ? readToken(at, (text) => parseDurationMs(text)) : (everyMs ?? 0), everyMs };
}

/**
 * Parses the value of `on=`: `grant`, `command(SET, "lock:*")`, or `grant#3` for the third grant. `#3` is for faults
 * that use `nth` for something else.
 */
function readEvent(token: Token): EventTrigger {
  const [, name = "", inner, count = "1"] = /^([a-z]+)\s*(?:\((.*)\))?(?:#(\d+))?$/is.exec(token.text) ?? [];
  const nth = readToken(token, () => parseCount(count));
  const event = TRIGGER_EVENTS.find((candidate) => candidate === name.toLowerCase());
  if (!event)
    throw planError(token, `there is no event "${token.text}".${didYouMean(name || token.text, TRIGGER_EVENTS)}`);
  const trigger: EventTrigger = { kind: "on", event, nth, afterMs: 0 };
  if (event !== "command") {
    if (inner !== undefined) throw planError(token, `the event ${event} takes no arguments: remove the parentheses.`);
    return trigger;
  }
  const [command = "", ...rest] = (inner ?? "").split(",");
  if (command.trim() === "") {
    throw planError(token, 'which command? Write on=command(SET) or on=command(SET, "lock:*").');
  }
  trigger.command = command.trim().toUpperCase();
  const keyPattern = unquote(rest.join(","));
  if (keyPattern !== "") trigger.keyPattern = keyPattern;
  return trigger;
}

function readPositiveMs(token: Token): number {
  const ms = readToken(token, (text) => parseDurationMs(text));
  if (ms <= 0) throw planError(token, "it must be longer than 0.");
  return ms;
}

function parseCount(text: string): number {
  const count = parseInteger(text);
  if (count < 1) throw new UnitError(`${count} is too small: counting starts at 1.`);
  return count;
}

/** A single injection of a possibly repeating fault. Its random targets have not been chosen yet. */
interface Occurrence extends Omit<FaultSpec, "timing"> {
  /** The index of the plan entry that this occurrence came from. */
  entry: number;
  trigger: FaultTrigger;
  /**
   * Whether `random(...)` generated the fault. A random server or worker fault must not overlap another fault of its
   * group on the same target.
   */
  isRandom: boolean;
}

/**
 * Builds the concrete faults of one round. It unrolls repetitions, generates random faults, and resolves every target
 * to a name.
 * @param streamOf returns the random number generator for a plan entry, given the entry's index
 * @throws UsageError if a fault does not fit into the round, or if the same fault hits the same target twice at the
 * same time
 */
export function expandFaults(
  plan: FaultPlan,
  context: PlanContext,
  streamOf: (index: number) => RandomStream,
): PlannedFault[] {
  const schedule = new TargetSchedule();
  const placed: (Occurrence & { targets: readonly string[] })[] = [];
  const place = (occurrence: Occurrence, random: RandomStream) =>
    placed.push({ targets: schedule.reserve(occurrence, random), ...occurrence });

  const occurrences = plan.specs.flatMap((spec, index) => ("kind" in spec ? [] : occurrencesOf(spec, index, context)));
  const hasDrawnTarget = ({ terms }: Occurrence) => terms.some(({ isDrawn }) => isDrawn);
  // Place the faults with fixed targets first, so that random targets can avoid them.
  for (const occurrence of occurrences) {
    if (!hasDrawnTarget(occurrence)) place(occurrence, streamOf(occurrence.entry));
  }
  for (const [index, spec] of plan.specs.entries()) {
    const random = streamOf(index);
    if ("kind" in spec) {
      for (let count = 0; count < spec.count; count++) {
        place(drawOccurrence(spec, index, context, random, schedule), random);
      }
    } else {
      for (const one of occurrences) if (one.entry === index && hasDrawnTarget(one)) place(one, random);
    }
  }

  return placed.sort(byStart).map(({ fault, targets, parameters, sides, trigger, forMs }, position) => {
    const planned: PlannedFault = { id: `f${position + 1}`, name: fault.name, targets, parameters, trigger };
    if (forMs !== undefined) planned.forMs = forMs;
    if (sides) planned.sides = sides;
    return planned;
  });
}

/** Orders faults by start time. Event-triggered faults come last, in plan order. */
function byStart(a: Occurrence, b: Occurrence): number {
  const startMs = ({ trigger }: Occurrence) => (trigger.kind === "at" ? trigger.atMs : Number.MAX_VALUE);
  return startMs(a) - startMs(b) || a.entry - b.entry;
}

function occurrencesOf(spec: FaultSpec, entry: number, context: PlanContext): Occurrence[] {
  if (spec.isOff) return [];
  const { fault, timing } = spec;
  const { roundMs } = context;
  const startMs = timing.kind === "at" ? timing.atMs : timing.afterMs;
  const lastsMs = fault.lasts ? (spec.forMs ?? roundMs - startMs) : 0;
  if (startMs + lastsMs > roundMs || startMs >= roundMs) throw tooLong(spec, startMs, lastsMs, context);
  const occurrence = (trigger: FaultTrigger, forMs: number): Occurrence => ({
    ...spec,
    entry,
    trigger,
    forMs: fault.lasts ? forMs : undefined,
    isRandom: false,
  });
  if (timing.kind === "on") return [occurrence(timing, lastsMs)];
  const { everyMs } = timing;
  if (everyMs === undefined) return [occurrence({ kind: "at", atMs: startMs }, lastsMs)];
  if ((roundMs - startMs) / everyMs > MAX_REPEATS) throw tooFrequent(spec, roundMs);
  const repeated: Occurrence[] = [];
  const eachLastsMs = spec.forMs ?? (fault.lasts ? everyMs : 0);
  for (
    let atMs = startMs;
    atMs < roundMs && atMs + eachLastsMs <= roundMs;
    atMs = startMs + repeated.length * everyMs
  ) {
    repeated.push(occurrence({ kind: "at", atMs }, eachLastsMs));
  }
  return repeated;
}

/** Each repeat is planned, stored and reported, so a round must have a bounded number. */
const MAX_REPEATS = 10_000;

function tooFrequent({ fault, tokens }: FaultSpec, roundMs: number) {
  const shortest = formatDurationMs(Math.ceil((1_000 * roundMs) / MAX_REPEATS) / 1_000);
  return planError(
    tokens.timing,
    `${fault.name} may repeat at most ${MAX_REPEATS.toLocaleString("en-US")} times in a round of ${formatDurationMs(roundMs)}. Use every=${shortest} or more.`,
  );
}

function tooLong({ fault, tokens }: FaultSpec, startMs: number, lastsMs: number, { roundMs, rounds }: PlanContext) {
  // For the error message, compute the round length that the fault needs: at least 1 ms past its start, even if it has
  // no duration.
  const neededMs = Math.ceil(Math.max(startMs + Math.max(lastsMs, 0), startMs + 1));
  return planError(
    tokens.timing,
    `${fault.name} does not fit into a round of ${formatDurationMs(roundMs)}: it needs ${formatDurationMs(neededMs)}. ` +
      `The shortest --duration that fits ${roundsText(rounds)} is ${formatDurationMs(neededMs * rounds)}.`,
  );
}

/** Generates random faults until one has a target that is free at its time. */
function drawOccurrence(
  spec: RandomFaults,
  entry: number,
  context: PlanContext,
  random: RandomStream,
  schedule: TargetSchedule,
): Occurrence {
  if (spec.of.length === 0)
    throw planError(spec.name, "no fault can be chosen at random, because none applies to this run.");
  for (let attempt = 0; attempt < 200; attempt += 1) {
    const { fault, parameters, atMs, forMs } = drawFault(spec, context.roundMs, random);
    const terms = defaultTargets(fault, context.counts);
    const occurrence: Occurrence = {
      entry,
      fault,
      parameters,
      sides: undefined,
      trigger: { kind: "at", atMs },
      forMs,
      // Choose a random target only if the fault declares no default target. For example, a failover cannot target just
      // any node.
      terms: fault.defaultTarget === undefined ? terms.map(({ names }) => ({ names, isDrawn: true })) : terms,
      tokens: { timing: spec.name, target: spec.name },
      isRandom: true,
    };
    if (schedule.hasRoom(occurrence)) return occurrence;
  }
  throw planError(
    spec.name,
    `${spec.count} random faults do not fit in a round; lower the count, or raise --duration.`,
  );
}

/** Records when each fault is active on each target, and rejects overlapping faults. */
class TargetSchedule {
  /** The reserved time windows, keyed both by fault name plus target and by fault group plus target. */
  private readonly windows = new Map<string, { fromMs: number; toMs: number }[]>();
  private readonly events = new Set<string>();

  /** Chooses a fault's random targets, and reserves all its targets for its duration. */
  reserve(occurrence: Occurrence, random: RandomStream): string[] {
    const { fault, terms, tokens } = occurrence;
    const reserved: string[] = [];
    const isTaken = (target: string) => reserved.includes(target) || this.isTaken(occurrence, target);
    for (const { names, isDrawn } of terms) {
      if (names.length === 0) {
        throw planError(tokens.target, `this run has no matching target for ${fault.name}.`);
      }
      if (isDrawn) {
        const free = names.filter((target) => !isTaken(target));
        if (free.length === 0) throw overlap(occurrence, tokens.target, "every possible target");
        reserved.push(random.pick(free));
      } else {
        const taken = names.find(isTaken);
        if (taken) throw overlap(occurrence, tokens.timing, taken);
        reserved.push(...names);
      }
    }
    for (const target of reserved) this.add(occurrence, target);
    return reserved;
  }

  hasRoom(occurrence: Occurrence): boolean {
    return occurrence.terms.every(({ names }) => names.some((target) => !this.isTaken(occurrence, target)));
  }

  private isTaken(occurrence: Occurrence, target: string): boolean {
    const { fault, trigger, forMs = 0, isRandom } = occurrence;
    if (trigger.kind === "on") return this.events.has(eventKey(occurrence, target));
    const { atMs } = trigger;
    if (isRandom && fault.group !== "network") {
      const others = this.windows.get(`${fault.group} ${target}`) ?? [];
      const isNear = others.some(({ fromMs, toMs }) => atMs < toMs + recoveryMs && fromMs < atMs + forMs + recoveryMs);
      if (isNear) return true;
    }
    // Time windows are half-open. Instantaneous faults overlap only if they start at the same time.
    return (this.windows.get(`${fault.name} ${target}`) ?? []).some(({ fromMs, toMs }) =>
      forMs === 0 ? atMs === fromMs : atMs < toMs && fromMs < atMs + forMs,
    );
  }

  private add(occurrence: Occurrence, target: string): void {
    const { fault, trigger, forMs = 0 } = occurrence;
    if (trigger.kind === "on") {
      this.events.add(eventKey(occurrence, target));
      return;
    }
    for (const key of [`${fault.name} ${target}`, `${fault.group} ${target}`]) {
      this.windows.getOrInsertComputed(key, () => []).push({ fromMs: trigger.atMs, toMs: trigger.atMs + forMs });
    }
  }
}

/**
 * The minimum gap between a random fault and other faults on the same server or worker, so that the target can recover
 * from a kill.
 */
const recoveryMs = 500;

const eventKey = ({ fault, trigger }: Occurrence, target: string): string =>
  `${fault.name} ${target} ${JSON.stringify(trigger)}`;

function overlap({ fault, trigger, forMs = 0 }: Occurrence, token: Token, target: string) {
  if (trigger.kind === "on")
    return planError(token, `${target} already has the fault ${fault.name} on the same trigger.`);
  const [from, to] = [formatDurationMs(trigger.atMs), formatDurationMs(trigger.atMs + forMs)];
  const when = forMs === 0 ? `at ${from}` : `between ${from} and ${to}`;
  return planError(token, `${fault.name} overlaps another ${fault.name}, which already affects ${target} ${when}.`);
}
