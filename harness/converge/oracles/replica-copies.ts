import type { ReplicaContext } from "../../contracts/crdt-adapter.ts";
import { type Task, wait } from "../task.ts";
import { roundTripThroughCodec } from "../world/messages.ts";
import type { PreparedReplica } from "../world/replica.ts";
import type { World } from "../world/world.ts";
import type { LawViolation, Oracle } from "./oracle.ts";

/**
 * Provides disposable copies of the replicas, so that merge laws such as idempotence and commutativity can be checked
 * without changing the originals.
 */
export class ReplicaCopies {
  readonly ids: readonly string[];
  readonly encodings: readonly string[];
  readonly survivesDuplicates: boolean;
  private readonly world: World;
  private readonly contexts: (ReplicaContext | undefined)[] = [];
  /**
   * Replica copies available for reuse: `unused` are unchanged, and `unusedAfter` have received exactly one message.
   */
  private readonly unused: (PreparedReplica | undefined)[] = [];
  private readonly unusedAfter: { region: number; message: unknown; replica: PreparedReplica }[] = [];
  // Cached saves and exported messages. They stay valid, because the original replicas do not change while the merge
  // laws are checked.
  private readonly saved: ({ of: unknown } | undefined)[] = [];
  private readonly fullStates: ({ of: unknown } | undefined)[] = [];
  private readonly messages: { encoding: string; from: number; to: number; message: unknown }[] = [];

  private readonly onAllRegions: boolean;

  /** @param onAllRegions whether to check the merge laws on every region, instead of a random sample */
  constructor(world: World, onAllRegions: boolean) {
    this.onAllRegions = onAllRegions;
    this.world = world;
    this.ids = world.regions.map(({ id }) => id);
    this.encodings = this.sampleEncodings(world.capabilities.encodings.map(({ name }) => name));
    this.survivesDuplicates = world.capabilities.survivesDuplicates;
  }

  /**
   * Picks two of the adapter's message encodings at random, to limit the cost of checking the merge laws. With
   * `onAllRegions`, returns all of them.
   */
  private sampleEncodings(names: readonly string[]): readonly string[] {
    if (this.onAllRegions || names.length <= 2) return names;
    const first = (this.world.finishBits >>> 6) % names.length;
    return [names[first]!, names[(first + 1) % names.length]!];
  }

  /** Returns the regions on which to check a single-replica law: one at random, or all with `onAllRegions`. */
  regions(): readonly number[] {
    return this.sampleRegions((first) => first);
  }

  pairs(): readonly (readonly [number, number])[] {
    const { length } = this.ids;
    const distance = 1 + (this.world.finishBits % (length - 1));
    return this.sampleRegions((first) => [first, (first + distance) % length] as const);
  }

  triples(): readonly (readonly [number, number, number])[] {
    const { length } = this.ids;
    if (length < 3) return [];
    return this.sampleRegions((first) => [first, (first + 1) % length, (first + 2) % length] as const);
  }

  /** Builds a tuple of regions from one randomly chosen first region, or from every region with `onAllRegions`. */
  private sampleRegions<Group>(group: (first: number) => Group): readonly Group[] {
    const { length } = this.ids;
    if (!this.onAllRegions) return [group((this.world.finishBits >>> 3) % length)];
    return Array.from({ length }, (_, first) => group(first));
  }

  /**
   * Whether a region has applied every operation that it may have received, so that none is waiting for a causal
   * predecessor.
   */
  isSettled(region: number): boolean {
    const { truth } = this.world;
    const { buffered, partial } = this.world.capabilities;
    if (partial) return truth.isCertain(region);
    if (!truth.covers(region, truth.possible, region * truth.words)) return false;
    return !buffered || truth.covers(region, truth.received, region * truth.words);
  }

  /**
   * Whether the replica's `save()` must include every operation that it has received. It need not if the replica is a
   * server that persists asynchronously, or if it has buffered operations that it does not persist.
   */
  savesAll(region: number): boolean {
    if (this.world.capabilities.writesLate && region === 0) return false;
    return this.world.adapter.persistsPending !== false || this.isSettled(region);
  }

  *copy(region: number): Task<PreparedReplica> {
    const { replica } = this.world.regions[region]!;
    const unused = this.unused[region];
    this.unused[region] = undefined;
    return unused ?? (yield* wait(replica.fork?.(this.context(region)))) ?? (yield* this.reload(region));
  }

  /**
   * Returns a copy of a region's replica that has received `message`. Returns undefined if there is no message, or it
   * was rejected.
   */
  *copyAfter(region: number, message: unknown): Task<PreparedReplica | undefined> {
    if (message === undefined) return undefined;
    const place = this.unusedAfter.findIndex((spare) => spare.region === region && spare.message === message);
    if (place >= 0) return this.unusedAfter.splice(place, 1)[0]!.replica;
    const replica = yield* this.copy(region);
    return (yield* wait(replica.receive(message))) === undefined ? replica : undefined;
  }

  /**
   * Puts a replica copy back into the pool for reuse. The copy must be unchanged, or must have received only `message`.
   */
  giveBack(region: number, replica: PreparedReplica, message?: unknown): void {
    // Do not pool copies of a replica that implements `fork()`, because forking a new one is cheap.
    if (this.world.regions[region]!.replica.fork !== undefined) return;
    if (message === undefined) this.unused[region] = replica;
    else this.unusedAfter.push({ region, message, replica });
  }

  /** Copies a region's replica through `save()` and `load()`. */
  *reload(region: number): Task<PreparedReplica> {
    this.saved[region] ??= { of: yield* wait(this.world.regions[region]!.replica.save()) };
    return yield* wait(this.world.adapter.load(this.saved[region].of, this.context(region), undefined));
  }

  private context(region: number): ReplicaContext {
    this.contexts[region] ??= this.world.regions[region]!.contextForCopies(this.world);
    return this.contexts[region];
  }

  original(region: number): PreparedReplica {
    return this.world.regions[region]!.replica;
  }

  /** Exports a replica's entire state as a message. Returns undefined if no encoding supports that. */
  *full(replica: PreparedReplica): Task<unknown> {
    const region = this.world.regions.findIndex((each) => each.replica === replica);
    if (region < 0) return yield* this.exportFull(replica);
    this.fullStates[region] ??= { of: yield* this.exportFull(replica) };
    return this.fullStates[region].of;
  }

  private *exportFull(replica: PreparedReplica): Task<unknown> {
    const { encodings } = this.world.capabilities;
    const encoding = encodings.find(({ kind }) => kind === "full") ?? encodings.find(({ kind }) => kind === "delta");
    return encoding && (yield* wait(replica.export(encoding.name, { peer: "", since: undefined, from: 0, to: 0 })));
  }

  /**
   * Exports the changes that region `to` lacks from region `from`. Returns undefined if there are none, or if the
   * encoding carries only the sender's own operations and those are not enough.
   */
  *message(encoding: string, from: number, to: number): Task<unknown> {
    const known = this.messages.find((each) => each.encoding === encoding && each.from === from && each.to === to);
    if (known !== undefined) return known.message;
    const message = yield* this.exportMessage(encoding, from, to);
    this.messages.push({ encoding, from, to, message });
    return message;
  }

  private *exportMessage(encoding: string, from: number, to: number): Task<unknown> {
    const { regions } = this.world;
    const { encodings } = this.world.capabilities;
    const { kind } = encodings.find(({ name }) => name === encoding)!;
    const { replica } = regions[from]!;
    const peer = regions[to]!;
    const request = { peer: peer.id, since: peer.replica.version?.(), from: 0, to: 0 };
    if (kind !== "operations") return yield* wait(replica.export(encoding, request));
    const range = this.findMissingOwnRange(from, to);
    return range && (yield* wait(replica.export(encoding, { ...request, peer: "", since: undefined, ...range })));
  }

  /**
   * Returns the index range of the sender's own operations that the receiver lacks. Returns undefined if it lacks none,
   * or also lacks operations of other replicas.
   */
  private findMissingOwnRange(from: number, to: number): { from: number; to: number } | undefined {
    const { truth, regions } = this.world;
    const { own, ownCount } = regions[from]!;
    const lacking: number[] = [];
    for (let operation = 0; operation < truth.count; operation++) {
      if (truth.knows(from, operation) && !truth.knows(to, operation)) lacking.push(operation);
    }
    const first = ownCount - lacking.length;
    if (lacking.length === 0 || first < 0) return undefined;
    for (let at = first; at < ownCount; at++) if (!lacking.includes(own[at]!)) return undefined;
    const needed = (operation: number) =>
      Array.from({ length: truth.count }, (_, cause) => cause).every(
        (cause) => !truth.saw(operation, cause) || truth.knows(to, cause) || lacking.includes(cause),
      );
    return lacking.every(needed) ? { from: first, to: ownCount } : undefined;
  }

  /** Returns the message after a round trip through the adapter's codec, or undefined if the adapter has no codec. */
  throughCodec(message: unknown): Task<unknown> {
    return roundTripThroughCodec(this.world.adapter, message);
  }
}

/** Checks a merge law, such as commutativity, on copies of the replicas taken before the final exchange. */
export interface LawOracle extends Oracle {
  judge(copies: ReplicaCopies): Task<LawViolation | undefined>;
}
