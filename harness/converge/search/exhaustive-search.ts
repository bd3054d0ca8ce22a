// Runs every schedule up to a given length (`--exhaustive`), as a depth-first search in which each node appends one
// event. Two reductions skip equivalent schedules: partial-order reduction runs only one order of independent events,
// and symmetry reduction runs only one of the schedules that differ by a renaming of regions. The tree is split into
// partitions, which threads search independently.

import type { Awaitable } from "../../contracts/crdt-adapter.ts";
import { invalidOptionsError } from "../../core/errors.ts";
import { Random } from "../../core/random-stream.ts";
import { failureCauseKey } from "../../results/converge-schema.ts";
import { HEAD, HEADER, KIND, STRIDE } from "../schedule/schedule.ts";
import { runTask, type Task, wait } from "../task.ts";
import type { Traits } from "../world/capabilities.ts";
import type { CoverageNumbers } from "../world/coverage.ts";
import { possibleKinds } from "../world/events.ts";
import { HEARTBEAT } from "../world/heartbeat.ts";
import type { PreparedAdapter } from "../world/replica.ts";
import { Runner } from "../world/runner.ts";
import type { Failure, World } from "../world/world.ts";
import {
  type Alphabet,
  type AlphabetSize,
  type CandidateEvent,
  listNetworkEvents,
  listUnconditionalEvents,
  type NetworkSnapshot,
  poolOf,
} from "./alphabet.ts";
import { FAILURES_PER_CAUSE, type FoundFailure } from "./found-failures.ts";

export interface ExhaustiveOptions {
  regions: number;
  /** The search runs every schedule of up to this many events. */
  depth: number;
  /** Whether to run only one of the schedules that differ just in their region names (symmetry reduction). */
  symmetry: boolean;
  alphabet: AlphabetSize;
  /** Whether even the slow checks run after every step (`--oracles all`). */
  allOracles: boolean;
  traits?: Traits | undefined;
}

/** The options for searching one partition of the search space: number `part` of `parts`. */
export interface ExhaustivePart extends ExhaustiveOptions {
  part: number;
  parts: number;
}

export interface ExhaustiveReport {
  /**
   * The number of events with which a schedule can begin. Later positions have more choices, because each sent message
   * can be delivered, duplicated or forwarded.
   */
  rootEvents: number;
  /** The number of schedules that ran, excluding those skipped as equivalent to another. */
  schedules: number;
  /**
   * How many branches were skipped because they only reorder events (`prunedOrders`) or rename regions (`prunedNames`).
   */
  prunedOrders: number;
  prunedNames: number;
  coverage: CoverageNumbers;
  failed: Readonly<Record<string, number>>;
  /** The first few failures of each distinct cause. */
  failures: readonly FoundFailure[];
}

/**
 * The depth at which the search tree's subtrees are divided among the partitions. Every partition runs the shallower
 * nodes.
 */
const PARTITION_DEPTH = 2;

/** A node of the search tree: a schedule that ran, and its branches that have not run yet. */
interface Node {
  readonly past: readonly PathEvent[];
  readonly messagesBefore: number;
  readonly branches: Generator<readonly [CandidateEvent, number], undefined>;
}

export class ExhaustiveSearch {
  private readonly part: ExhaustivePart;
  private readonly runner: Runner;
  /** The events that are possible in every state, such as local operations. Filled in by `prepare`. */
  private own: readonly CandidateEvent[] = [];
  private readonly alphabet: Alphabet;
  /** Shared memory from which the parent thread reads the progress and the current schedule, to report a hang. */
  private readonly heartbeat: Int32Array;
  private readonly buffer: Int32Array;
  private readonly views: readonly Int32Array[];
  private snapshot: NetworkSnapshot | undefined;
  private ordinal = 0;
  schedules = 0;
  private prunedOrders = 0;
  private prunedNames = 0;
  private readonly failed: Record<string, number> = {};
  private readonly failures: FoundFailure[] = [];
  private readonly hooks: { before(event: number): void };

  constructor(
    adapter: PreparedAdapter,
    part: ExhaustivePart,
    heartbeat: Int32Array = new Int32Array(HEARTBEAT.length),
  ) {
    const { regions, depth, allOracles, alphabet, traits } = part;
    this.part = part;
    this.heartbeat = heartbeat;
    this.runner = new Runner(adapter, { regions, maxEvents: depth, allOracles, arguments: "unit", traits, heartbeat });
    const { world } = this.runner;
    if (world.hasServer) {
      throw invalidOptionsError(
        `${adapter.name} has clients and a server, but an exhaustive search requires identical replicas: remove --exhaustive.`,
      );
    }
    const pool = poolOf((number) => world.poolNumber(number), alphabet);
    this.buffer = heartbeat.subarray(HEARTBEAT.schedule, HEARTBEAT.schedule + HEADER + depth * STRIDE).fill(0);
    this.buffer[HEAD.pool] = pool;
    this.alphabet = { size: alphabet, regions, can: possibleKinds(world), coordinates: false };
    this.views = Array.from({ length: depth + 1 }, (_, events) => this.buffer.subarray(0, HEADER + events * STRIDE));
    this.hooks = {
      before: (event) => {
        // Snapshot the network to list the possible next events. A schedule at the maximum depth is never extended, so
        // it needs no snapshot.
        if (event === this.events && event < depth) this.snapshot = snapshotOf(world);
      },
    };
  }
  private events = 0;
  /** The depth-first search's stack, from the root to the current node. Undefined before the search begins. */
  private way: Node[] | undefined;

  /**
   * Lists the events that are always possible. Runs each once first, to detect whether operations access state shared
   * between replicas.
   */
  private *prepare(): Task<void> {
    if (this.own.length > 0) return;
    const { runner, buffer, alphabet } = this;
    const { world } = runner;
    const pool = world.poolNumber(buffer[HEAD.pool]!);
    for (const { event } of listUnconditionalEvents(world.adapter, pool, alphabet)) {
      yield* wait(runner.run(Int32Array.from([...buffer.subarray(0, HEADER), ...event]), false, { skipsFinish: true }));
    }
    world.coverage.reset();
    alphabet.coordinates = world.coordination.wasEverUsed;
    this.own = listUnconditionalEvents(world.adapter, pool, alphabet);
  }

  /**
   * Continues the exhaustive search. Returns true when the search is complete.
   * @param isOver called after every schedule. If it returns true, the search pauses
   */
  advance(isOver: () => boolean = () => false): Awaitable<boolean> {
    return runTask(this.walk(isOver));
  }

  private *walk(isOver: () => boolean): Task<boolean> {
    yield* this.prepare();
    if (this.way === undefined) {
      this.way = [];
      yield* this.enter(this.way, [], 0);
    }
    const { way } = this;
    for (let node = way.at(-1); node !== undefined; node = way.at(-1)) {
      const { done, value } = node.branches.next();
      if (done) {
        way.pop();
        continue;
      }
      const { past, messagesBefore } = node;
      const [candidate, namedAfter] = value;
      if (past.length === PARTITION_DEPTH - 1 && !this.ownsNextSubtree()) continue;
      yield* this.enter(way, [...past, { candidate, messagesBefore }], namedAfter);
      if (isOver()) return way.length === 0;
    }
    return true;
  }

  /** Runs the schedule `past`, and pushes its node on the search stack if the schedule can be extended. */
  private *enter(way: Node[], past: readonly PathEvent[], named: number): Task<void> {
    const { snapshot, isWhole } = yield* this.run(past);
    if (snapshot === undefined || !isWhole || past.length === this.part.depth) return;
    way.push({ past, messagesBefore: snapshot.count, branches: this.next(snapshot, past, named) });
  }

  /** Whether the next subtree belongs to this thread's partition. Subtrees are assigned round-robin. */
  private ownsNextSubtree(): boolean {
    return this.ordinal++ % this.part.parts === this.part.part;
  }

  /**
   * Yields the events that can extend the schedule, skipping equivalent ones. Each comes with the number of distinct
   * regions used so far.
   */
  private *next(
    snapshot: NetworkSnapshot,
    past: readonly PathEvent[],
    named: number,
  ): Generator<readonly [CandidateEvent, number], undefined> {
    const { symmetry } = this.part;
    for (const candidates of [this.own, listNetworkEvents(snapshot, this.alphabet)]) {
      for (const candidate of candidates) {
        const namedAfter = symmetry ? nameRegions(named, candidate) : 0;
        const counts = past.length >= PARTITION_DEPTH || this.part.part === 0 ? 1 : 0;
        if (namedAfter < 0) this.prunedNames += counts;
        else if (!isNormal(past, candidate)) this.prunedOrders += counts;
        else if (symmetry && !isLeast([...past, { candidate, messagesBefore: snapshot.count }], namedAfter))
          this.prunedNames += counts;
        else yield [candidate, namedAfter];
      }
    }
  }

  /**
   * Runs one schedule. `isWhole` is false if it failed, or if its last event had nothing to do. Such a schedule is not
   * extended.
   */
  private *run(past: readonly PathEvent[]): Task<{ snapshot: NetworkSnapshot | undefined; isWhole: boolean }> {
    const { runner, buffer } = this;
    const { coverage } = runner.world;
    this.events = past.length;
    this.snapshot = undefined;
    if (past.length > 0) buffer.set(past.at(-1)!.candidate.event, HEADER + (past.length - 1) * STRIDE);
    this.publishProgress(past.length);
    const skipped = coverage.skipped;
    const failure = yield* wait(runner.run(this.views[past.length]!, this.part.allOracles, this.hooks));
    const { snapshot } = this;
    if (coverage.skipped > skipped) return { snapshot, isWhole: false };
    // Every partition runs the schedules near the tree's root, so count them only in partition 0.
    if (past.length >= PARTITION_DEPTH || this.part.part === 0) this.count(failure, past.length);
    return { snapshot, isWhole: failure === undefined };
  }

  private count(failure: Failure | undefined, events: number): void {
    const { index } = this;
    this.schedules++;
    if (failure === undefined) return;
    const { oracle, about } = failure;
    this.failed[oracle] = (this.failed[oracle] ?? 0) + 1;
    if (this.failures.filter((kept) => failureCauseKey(kept) === failureCauseKey(failure)).length >= FAILURES_PER_CAUSE)
      return;
    this.failures.push({ oracle, about, index, eventsBefore: events, schedule: Array.from(this.views[events]!) });
  }

  /** An index for the current schedule that is unique across all partitions of the search. */
  private get index(): number {
    return this.schedules * this.part.parts + this.part.part;
  }

  private publishProgress(events: number): void {
    const { heartbeat, index } = this;
    heartbeat[HEARTBEAT.events] = events;
    heartbeat[HEARTBEAT.indexLow] = index | 0;
    heartbeat[HEARTBEAT.indexHigh] = Math.floor(index / 2 ** 32);
  }

  /**
   * Follows one random path from the root. Returns the size that the tree would have if all paths branched like it. The
   * mean over many paths estimates the number of schedules. Source: Knuth, "Estimating the efficiency of backtrack
   * programs", 1975.
   */
  *probe(random: Random): Task<number> {
    yield* this.prepare();
    let past: readonly PathEvent[] = [];
    let named = 0;
    let weight = 1;
    let estimate = 1;
    for (let events = 0; events < this.part.depth; events++) {
      const { snapshot, isWhole } = yield* this.run(past);
      if (snapshot === undefined || !isWhole) break;
      const branches = [...this.next(snapshot, past, named)];
      if (branches.length === 0) break;
      weight *= branches.length;
      estimate += weight;
      const [candidate, namedAfter] = branches[random.below(branches.length)]!;
      past = [...past, { candidate, messagesBefore: snapshot.count }];
      named = namedAfter;
    }
    return estimate;
  }

  report(): ExhaustiveReport {
    const { schedules, prunedOrders, prunedNames, failed, failures } = this;
    const coverage = this.runner.world.coverage.numbers();
    return { rootEvents: this.own.length, schedules, prunedOrders, prunedNames, failed, failures, coverage };
  }
}

export interface Estimate {
  /** The estimated number of schedules in the exhaustive search. */
  schedules: number;
  schedulesPerSecond: number;
}

const PROBES = 400;
const LONGEST_MS = 2_000;

/**
 * Estimates the number of schedules in an exhaustive search, by sampling random paths with a fixed seed.
 * @param longestMs the time limit for sampling
 */
export async function estimateSearch(
  adapter: PreparedAdapter,
  options: ExhaustiveOptions,
  longestMs = LONGEST_MS,
  heartbeat?: Int32Array,
): Promise<Estimate> {
  const search = new ExhaustiveSearch(adapter, { ...options, part: 0, parts: 1 }, heartbeat);
  const random = new Random().seed(0xe57, options.depth);
  const startedMs = performance.now();
  let sum = 0;
  let probes = 0;
  do {
    sum += await runTask(search.probe(random));
    probes++;
  } while (
    probes < PROBES &&
    heartbeat?.[HEARTBEAT.stop] !== 1 &&
    (probes < 8 || performance.now() - startedMs < longestMs)
  );
  const seconds = (performance.now() - startedMs) / 1_000;
  return { schedules: Math.round(sum / probes), schedulesPerSecond: search.schedules / seconds };
}

function snapshotOf(world: World): NetworkSnapshot {
  const { mail } = world;
  const { count } = mail;
  return {
    inFlight: Array.from(mail.inFlight.subarray(0, mail.inFlightCount)),
    past: Array.from(mail.past.subarray(0, mail.pastCount)),
    from: Array.from(mail.from.subarray(0, count)),
    to: Array.from(mail.to.subarray(0, count)),
    arrivals: Array.from(mail.arrivals.subarray(0, count)),
    count,
    cuts: world.links.cutCount === 0 ? [] : cutsOf(world),
  };
}

function cutsOf(world: World): (readonly [number, number])[] {
  const { length } = world.regions;
  const cuts: (readonly [number, number])[] = [];
  for (let one = 0; one < length; one++) {
    for (let other = one + 1; other < length; other++) if (!world.reaches(one, other)) cuts.push([one, other]);
  }
  return cuts;
}

/** An event on the current path through the search tree. */
interface PathEvent {
  readonly candidate: CandidateEvent;
  /** The number of messages sent before this event. */
  readonly messagesBefore: number;
}

/**
 * Partial-order reduction: whether the schedule stays in normal form when `next` is appended. Events in different
 * regions are independent, unless one sends the message that the other uses. Of all orders of independent events, the
 * normal form is the one that runs the lowest region first. Source: Anisimov and Knuth, "Inhomogeneous sorting", 1979.
 */
export function isNormal(past: readonly PathEvent[], next: CandidateEvent): boolean {
  if (next.isGlobal) return true;
  let messagesAfter = Number.POSITIVE_INFINITY;
  for (let at = past.length - 1; at >= 0; at--) {
    const { candidate, messagesBefore } = past[at]!;
    const madeTheMessage = next.message >= messagesBefore && next.message < messagesAfter;
    messagesAfter = messagesBefore;
    if (candidate.isGlobal || candidate.region === next.region || madeTheMessage) return true;
    if (candidate.region > next.region) return false;
  }
  return true;
}

/**
 * Symmetry reduction: regions must first appear in index order. Given that `named` regions have appeared, returns their
 * count after this event, or -1 if the schedule is just a renaming of another.
 */
export function nameRegions(named: number, { region, mentions }: CandidateEvent): number {
  if (region > named) return -1;
  const after = Math.max(named, region + 1);
  if (mentions < 0) return after;
  return mentions > after ? -1 : Math.max(after, mentions + 1);
}

/**
 * Symmetry reduction tries all permutations of at most this many regions. With more, some equivalent schedules run
 * repeatedly.
 */
const MAX_PERMUTED_REGIONS = 4;
/** The longest schedule that symmetry reduction handles, because it stores sets of events in 32-bit masks. */
const MAX_EVENTS = 31;

/**
 * Whether a schedule is the lexicographically least of those that differ only in region names and in the order of
 * independent events. Every prefix of a least schedule is least too, so the search can prune all others.
 * @param past the whole schedule, in normal form
 * @param named the number of distinct regions in it
 */
export function isLeast(past: readonly PathEvent[], named: number): boolean {
  if (named < 2 || named > MAX_PERMUTED_REGIONS || past.length > MAX_EVENTS) return true;
  const letters = toCanonicalEvents(past);
  for (const names of renamings(named)) if (isRenamingSmaller(letters, names)) return false;
  return true;
}

/**
 * A schedule event that is identified by its region and its dependencies instead of its position, so that schedules can
 * be compared regardless of the order of independent events.
 */
interface CanonicalEvent {
  readonly candidate: CandidateEvent;
  /** The index of the send event whose message this event uses, or -1 if it uses none. */
  readonly maker: number;
  /** The event's position among the events of its own region. */
  readonly number: number;
}

function toCanonicalEvents(past: readonly PathEvent[]): CanonicalEvent[] {
  const numbers: number[] = [];
  return past.map(({ candidate }) => {
    const number = numbers[candidate.region] ?? 0;
    // Cutting or healing a link involves two regions, so it advances neither region's event count.
    if (!isLink(candidate)) numbers[candidate.region] = number + 1;
    return { candidate, number, maker: candidate.message < 0 ? -1 : makerOf(past, candidate.message) };
  });
}

function makerOf(past: readonly PathEvent[], message: number): number {
  let maker = 0;
  while (maker + 1 < past.length && past[maker + 1]!.messagesBefore <= message) maker++;
  return maker;
}

/**
 * Whether renaming the regions by the permutation `names`, and reordering independent events, gives a lexicographically
 * smaller schedule.
 */
function isRenamingSmaller(letters: readonly CanonicalEvent[], names: readonly number[]): boolean {
  let done = 0;
  for (let place = 0; place < letters.length; place++) {
    const next = earliest(letters, names, done);
    done |= 1 << next;
    const order = compare(letters, names, next, place);
    if (order !== 0) return order < 0;
  }
  return false;
}

/**
 * Picks the next event of a topological sort: among the events whose dependencies are in the bit mask `done`, the one
 * with the lowest renamed region.
 */
function earliest(letters: readonly CanonicalEvent[], names: readonly number[], done: number): number {
  let found = -1;
  for (let at = 0; at < letters.length; at++) {
    if ((done & (1 << at)) !== 0 || !isReady(letters, at, done)) continue;
    if (found < 0 || names[letters[at]!.candidate.region]! < names[letters[found]!.candidate.region]!) found = at;
  }
  return found;
}

function isReady(letters: readonly CanonicalEvent[], at: number, done: number): boolean {
  const { candidate, maker } = letters[at]!;
  for (let earlier = 0; earlier < at; earlier++) {
    if ((done & (1 << earlier)) !== 0) continue;
    const other = letters[earlier]!.candidate;
    if (other.region === candidate.region || earlier === maker || other.isGlobal || candidate.isGlobal) return false;
  }
  return true;
}

/**
 * Compares two events for sorting: the one at index `renamed` with its regions permuted by `names`, and the one at
 * index `plain` unchanged.
 */
function compare(letters: readonly CanonicalEvent[], names: readonly number[], renamed: number, plain: number): number {
  const [a, b] = [letters[renamed]!, letters[plain]!];
  const [first, second] = regionsOf(a.candidate, names);
  const [ownFirst, ownSecond] = regionsOf(b.candidate);
  if (first !== ownFirst) return first - ownFirst;
  if (a.candidate.action !== b.candidate.action) return a.candidate.action - b.candidate.action;
  if (second !== ownSecond) return second - ownSecond;
  if (a.maker < 0 || b.maker < 0) return a.maker - b.maker;
  const [maker, ownMaker] = [letters[a.maker]!, letters[b.maker]!];
  return names[maker.candidate.region]! - ownMaker.candidate.region || maker.number - ownMaker.number;
}

/**
 * Returns the two regions that an event involves, optionally permuted by `names`. A link's ends are sorted, because
 * links are undirected.
 */
function regionsOf(candidate: CandidateEvent, names?: readonly number[]): readonly [number, number] {
  const { region, mentions } = candidate;
  const first = names?.[region] ?? region;
  const second = mentions < 0 ? -1 : (names?.[mentions] ?? mentions);
  return isLink(candidate) && second < first ? [second, first] : [first, second];
}

const isLink = ({ event }: CandidateEvent): boolean => event[0] === KIND.cut || event[0] === KIND.heal;

const renamingsByCount: (readonly (readonly number[])[] | undefined)[] = [];

/** All permutations of this many regions, except the identity. */
function renamings(count: number): readonly (readonly number[])[] {
  renamingsByCount[count] ??= permutations(Array.from({ length: count }, (_, name) => name)).slice(1);
  return renamingsByCount[count];
}

function permutations(names: readonly number[]): number[][] {
  if (names.length === 0) return [[]];
  return names.flatMap((name, at) => permutations(names.toSpliced(at, 1)).map((rest) => [name, ...rest]));
}
