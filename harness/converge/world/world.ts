import type { AsyncReplica, Awaitable, Loss, OracleFacts, ReplicaContext } from "../../contracts/crdt-adapter.ts";
import type { Field, Operation } from "../../contracts/crdt-fields.ts";
import { nearestName } from "../../core/config/nearest.ts";
import type { Random } from "../../core/random-stream.ts";
import { type KeyPool, makePool, type OperationTemplate, POOL_COUNT } from "../schedule/key-pool.ts";
import { START_MS } from "../schedule/schedule.ts";
import { isPromise, resume } from "../task.ts";
import { same } from "../values.ts";
import { Capabilities, type Traits } from "./capabilities.ts";
import { Coverage } from "./coverage.ts";
import { HEARTBEAT } from "./heartbeat.ts";
import { Mailbox } from "./mailbox.ts";
import { ListOrder, ReferenceModel } from "./reference-model.ts";
import { listRegionIds, Region, type ScheduleEnvironment } from "./region.ts";
import { assertSynchronous, checkReplica, type PreparedAdapter, type PreparedReplica } from "./replica.ts";
import { CheckMode, Coordination, FinalExchange, Links, OperationLog, PeerVersions } from "./schedule-state.ts";

export interface WorldOptions {
  regions: number;
  /** The number of events in the longest schedule, used to preallocate arrays. */
  maxEvents: number;
  /** False for a control run that tests whether a browser's HTTP cache causes a failure. */
  hasHttpCache?: boolean;
  /**
   * True for a control run that tests whether equal timestamps cause a failure: the wall clocks advance 1 ms before
   * each action.
   */
  separatesActions?: boolean;
  /**
   * With `unit`, every increment is +1 or -1 and every written value is unique, which keeps the exhaustive search
   * small.
   */
  arguments?: "any" | "unit";
  /** The names of the message encodings to use, in order. Default: all of the adapter's encodings. */
  encodings?: readonly string[];
  /** The counters to which coverage statistics are added. Default: a new `Coverage`. */
  coverage?: Coverage;
  /** Shared memory in which progress is published, so that the parent thread can detect a hang (see HEARTBEAT). */
  heartbeat?: Int32Array | undefined;
  traits?: Traits | undefined;
}

/**
 * The number of sync rounds that end a schedule with a server: in the first, clients learn what the server lacks, in
 * the second they resend it, and in the third they receive the complete state.
 */
export const SERVER_ROUNDS = 3;
/**
 * The maximum number of final exchange rounds in which a server that persists asynchronously must flush and distribute
 * all writes.
 */
export const MAX_LATE_ROUNDS = 20;
/**
 * The limit on sync rounds with pagination. At worst, each operation takes one round to reach the server, and one to
 * come back.
 */
export const maxPaginatedRounds = (operations: number): number => 2 * operations + SERVER_ROUNDS;

/** A schedule's initial configuration: its keys, random seeds and start time. */
export interface ScheduleSetup {
  pool: KeyPool;
  /** Random bits that choose the encodings and the order of the final exchange. */
  finishBits: number;
  /** The seed of the random numbers that replicas get from `context.random`. */
  randomSeed: number;
  /**
   * An extra random number generator, set only for "wide" schedules, which draw from all declared keys and arguments.
   * The 8-bit integers stored in each event are too small to select among so many.
   */
  wide?: Random | undefined;
  /** The initial time of every region's wall clock. */
  startMs: number;
}

/**
 * The complete state of the simulation during one schedule: the replicas (`regions`), the network (`mail`, `links`),
 * the reference model (`truth`), and the first failure. To avoid allocations, all schedules reuse one instance: `begin`
 * resets it, events.ts advances it, and final-exchange.ts runs the final checks.
 */
export class World implements ScheduleEnvironment {
  // Configuration and statistics that persist across schedules.
  readonly adapter: PreparedAdapter;
  readonly options: WorldOptions;
  readonly capabilities: Capabilities;
  /** Region 0 is a server, and the others are its clients. */
  readonly hasServer: boolean;
  readonly coverage: Coverage;
  readonly heartbeat: Int32Array;
  private readonly pools: (KeyPool | undefined)[] = [];

  // The simulated system: the replicas, and the network between them.
  readonly regions: readonly Region[];
  readonly mail: Mailbox;
  readonly links: Links;
  readonly peerVersions: PeerVersions;
  readonly coordination = new Coordination();
  readonly finalExchange: FinalExchange;

  // The reference model and operation history, from which the checks compute expected values.
  truth: ReferenceModel;
  readonly lists: ListOrder | undefined;
  readonly operationLog = new OperationLog();
  readonly checks = new CheckMode();

  // The current schedule's configuration, which `begin` copies from its `ScheduleSetup`.
  pool!: KeyPool;
  wide: Random | undefined;
  randomSeed = 0;
  finishBits = 0;
  startMs = START_MS;

  // The schedule's progress and outcome.
  event = 0;
  readonly action = new Action();
  /**
   * The argument object for a replica's `export()`. All calls reuse it, which is safe because adapters must not keep
   * it.
   */
  readonly request: { peer: string; since: unknown; from: number; to: number } = {
    peer: "",
    since: undefined,
    from: 0,
    to: 0,
  };
  /** The latest time that any wall clock has shown. */
  latestMs = START_MS;
  /** The number of garbage collections so far. */
  collections = 0;
  private replicaNumber = 0;
  /** True once an operation has changed its replica's value. */
  hasChanged = false;
  /**
   * The hash of a replica's initial value. For an adapter that declares no fields, it reveals whether any operation had
   * an effect.
   */
  initialValueHash: number | undefined;
  failure: Failure | undefined;

  constructor(adapter: PreparedAdapter, options: WorldOptions) {
    this.adapter = adapter;
    this.options = options;
    this.hasServer = adapter.server === true;
    this.coverage = options.coverage ?? new Coverage();
    this.heartbeat = options.heartbeat ?? new Int32Array(HEARTBEAT.length);
    const { regions, maxEvents } = options;
    const maxWords = Math.max(1, Math.ceil(maxEvents / 32));
    let cells = 0;
    for (let number = 0; number < POOL_COUNT; number++) cells = Math.max(cells, makePool(adapter, number).cells.length);
    const ids = listRegionIds(adapter).slice(0, regions);
    const genesis = adapter.genesis?.();
    this.regions = ids.map((_, index) => new Region(index, ids, genesis, maxWords * 32, adapter.fields.length));
    // Reserve one extra cell and field in the reference model for the adapter's custom operations.
    this.truth = new ReferenceModel(regions, maxEvents, cells + 1, adapter.fields.length + 1);
    this.mail = new Mailbox(maxEvents + 4 * regions * regions, maxWords);
    this.lists = adapter.fields.some(({ type }) => type === "list") ? new ListOrder(maxEvents) : undefined;
    this.links = new Links(regions);
    this.peerVersions = new PeerVersions(regions, maxWords);
    this.finalExchange = new FinalExchange(regions);
    const sample = adapter.application ? {} : (adapter.sample ?? this.probe());
    this.capabilities = new Capabilities(adapter, sample, options.encodings, options.traits);
  }

  /** Creates a sample replica, to detect which optional methods it implements. */
  private probe(): AsyncReplica {
    const region = this.regions[0]!;
    region.begin(START_MS);
    return checkReplica(this.adapter.create(region.renew(1, this)));
  }

  poolNumber(number: number): KeyPool {
    const at = number % POOL_COUNT;
    this.pools[at] ??= makePool(this.adapter, at);
    return this.pools[at];
  }

  /**
   * Resets the simulation for a new schedule. The caller creates the replicas afterwards.
   * @param operations an upper bound on the schedule's operations
   */
  begin({ pool, finishBits, randomSeed, startMs, wide }: ScheduleSetup, operations: number, deep: boolean): void {
    this.pool = pool;
    this.wide = wide;
    this.hasChanged = false;
    this.initialValueHash = undefined;
    if (pool.cells.length >= this.truth.cells)
      this.truth = new ReferenceModel(
        this.regions.length,
        this.options.maxEvents,
        pool.cells.length + 1,
        this.truth.fields,
      );
    this.finishBits = finishBits;
    this.randomSeed = randomSeed;
    this.startMs = startMs;
    this.latestMs = startMs;
    this.failure = undefined;
    this.event = 0;
    this.truth.begin(operations, this.pool.cellFields);
    this.mail.begin(this.truth.words);
    this.lists?.begin(this.truth.words, operations);
    this.links.healAll();
    this.peerVersions.begin(this.capabilities.usesVersions);
    this.operationLog.begin();
    this.checks.begin(deep);
    this.coordination.begin();
    this.finalExchange.begin();
    this.collections = 0;
    this.replicaNumber = 0;
    for (const region of this.regions) region.begin(startMs);
  }

  /**
   * Picks an index below `count`, from an event's random `bits`. Those few bits cannot reach high indexes, so schedules
   * that must cover all keys and list positions use a separate random number generator (`wide`).
   */
  choose(bits: number, count: number): number {
    return this.wide === undefined ? bits % count : this.wide.below(count);
  }

  /** Creates an empty replica for a region, with the region's current replica id. */
  create(region: Region): Awaitable<void> {
    const replica = this.adapter.create(this.renew(region));
    return isPromise(replica) ? resume(replica, created, this, region) : created(replica, this, region);
  }

  /** Assigns the next replica number, and returns the context with which to create or load the region's new replica. */
  renew(region: Region): ReplicaContext {
    return region.renew(++this.replicaNumber, this);
  }

  /**
   * Records the schedule's failure, unless it already has one.
   * @param about the wrong field or the exception, used to group failures by cause
   */
  fail(oracle: string, region: number, expected: string, actual: string, about?: string): void {
    if (this.checks.isHypothetical || this.failure !== undefined) return;
    this.failure = { oracle, event: this.event, region, expected, actual, about, thrown: false };
    const undeclared = about && undeclaredField(this.regions[region]!.view, about, this.adapter);
    if (!undeclared) return;
    this.failure.oracle = "CRASH";
    this.failure.expected = `value() shows the field ${about}`;
    this.failure.actual = `the undeclared field ${undeclared}. Did you mean ${about}?`;
  }

  /** Whether `shown` is a valid value for a register that is unset. */
  isDefault(field: Field, shown: unknown): boolean {
    if ("default" in field) return same(field.default, shown);
    return shown === undefined && (this.options.traits?.undefinedFields?.includes(field.name) ?? false);
  }

  /** Whether the topology connects two regions, ignoring partitions. Clients connect only to their server. */
  isLinked(region: number, other: number): boolean {
    return !this.hasServer || region === 0 || other === 0;
  }

  reaches(region: number, other: number): boolean {
    return this.links.cut[region * this.regions.length + other] === 0;
  }

  learned(region: number, other: number): void {
    if (other < 0 || other >= this.regions.length) throw new RangeError(`learned(${other}): there is no such region`);
    this.coordination.noteRead(region, other);
  }

  get sharedService(): Map<string, unknown> {
    return this.coordination.useService();
  }

  /** Builds the input for the adapter's custom checks, such as each replica's value and applied operations. */
  buildOracleFacts(touched: number | undefined): OracleFacts {
    const { truth } = this;
    const { operations } = this.operationLog;
    const knows = (region: number) => () =>
      Array.from({ length: truth.count }, (_, operation) => operation).filter((operation) =>
        truth.knows(region, operation),
      );
    return {
      replicas: this.regions.map(({ id, view, index, replica }) => ({
        id,
        value: view ?? replica.value(),
        knows: knows(index),
      })),
      touched,
      operations: Array.from({ length: truth.count }, (_, number) => ({
        operation: operations[number]!,
        region: truth.region[number]!,
      })),
    };
  }
}

function created(replica: PreparedReplica, { adapter }: World, region: Region): void {
  region.replica = replica;
  const stamp = adapter.hlc && assertSynchronous(replica.stamp?.(), "stamp", adapter);
  if (stamp === undefined) return;
  region.stampL = stamp.l;
  region.stampC = stamp.c;
}

/**
 * If a replica's `value()` lacks a declared field, returns the undeclared property that is probably a misspelling of
 * it.
 */
function undeclaredField(view: unknown, field: string, { fields }: PreparedAdapter): string | undefined {
  const shown = Object.keys(view ?? {});
  const strange = shown.filter((name) => !fields.some((declared) => declared.name === name));
  if (shown.includes(field) || !fields.some(({ name }) => name === field)) return undefined;
  return strange.length === shown.length ? strange[0] : strange.find((name) => nearestName(name, [field]));
}

/** A failed check. The first failure ends its schedule. */
export interface Failure {
  /** The name of the failed check: one of ORACLE_NAMES, or an adapter's custom check. */
  oracle: string;
  /** The index of the event that failed, or the number of events if the failure came after the last one. */
  event: number;
  /** The index of the region in which the failure was detected. */
  region: number;
  /**
   * For a divergence in which neither value is wrong by itself, the index of the region that disagrees with `region`.
   */
  comparedWith?: number | undefined;
  expected: string;
  actual: string;
  /**
   * The wrong field's name, or the exception's location or text. Failures of one check are grouped by it, because they
   * may be different bugs.
   */
  about: string | undefined;
  /** True if the code under test threw an exception. */
  thrown: boolean;
  /** The file and line of the exception. */
  place?: string | undefined;
  /**
   * The application's actions and faults that did not occur in this schedule, and so cannot have caused the failure.
   */
  lacks?: string[];
  /**
   * The number of steps that an application actually ran. A scripted schedule runs far fewer steps than it has
   * generated events.
   */
  performedSteps?: number;
  /** If an application's replica showed the wrong data, samples of the data that it should have shown. */
  expectedViews?: readonly unknown[];
}

/**
 * The arguments and the outcome of the running event. All events reuse this object, and each kind of event reads only
 * the properties that apply to it.
 */
class Action {
  /** The index of the region in which the event happens. */
  region = 0;
  /** The receiver of a message, or the other end of a link. */
  peer = 0;
  /** The number of the message that the event sends, delivers or drops. */
  message = -1;
  /** For a `forward` event, the number of the message being forwarded. */
  original = -1;
  /** The encoding of the message to send, as an index into `Capabilities.encodings`. */
  encoding = 0;
  throughCodec = false;
  /** For a broadcast, how many of the region's unsent operations to include. */
  operations = 0;
  stepMs = 0;
  template: OperationTemplate | undefined;
  operation: Operation | undefined;
  /** The region that performed the latest operation. Unlike `region`, other event kinds do not overwrite it. */
  author = 0;
  overlap: Overlap | undefined;
  /** For a restart, the part of its state that the replica loses, if any. */
  lost: Loss | undefined;
  /** For total data loss, whether the new, empty replica reuses the old id. */
  sameId = false;

  /** The error code with which the replica rejected the operation or message. Undefined if it was accepted. */
  refusal: string | undefined;
  /** The number of messages that a send event produced. A broadcast produces one per peer. */
  sent = 0;
}

/** A message delivery that runs concurrently with another call on the same replica (`--overlap`). */
export interface Overlap {
  /** The number of the message whose `receive()` overlaps the replica's other call. */
  message: number;
  /** True if the message's `receive()` starts before the other call. */
  isFirst: boolean;
  /**
   * The delay before the second call starts. Values up to 3 count microtasks, and each one above that is a turn of the
   * event loop.
   */
  turns: number;
}
