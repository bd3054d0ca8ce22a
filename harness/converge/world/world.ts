import type {
  AsyncReplica,
  Awaitable,
  Encoding,
  Loss,
  OracleFacts,
  ReplicaContext,
} from "../../contracts/crdt-adapter.ts";
import type { Field, Operation } from "../../contracts/crdt-fields.ts";
import { nearestName } from "../../core/config/nearest.ts";
import { UsageError } from "../../core/errors.ts";
import type { Random } from "../../core/random-stream.ts";
import { type GeneratorRules, rulesOf } from "../generator.ts";
import { type Cell, makePool, type OperationTemplate, POOLS, type Pool } from "../schedule/pool.ts";
import { START_MS } from "../schedule/schedule.ts";
import { isPromise, resume, type Task } from "../task.ts";
import { same } from "../values.ts";
import { Coverage } from "./coverage.ts";
import { HEARTBEAT } from "./heartbeat.ts";
import { Mailbox } from "./mailbox.ts";
import { listRegionIds, Region, type ScheduleEnvironment } from "./region.ts";
import { checkReplica, type PreparedAdapter, type PreparedReplica, refusePromise } from "./replica.ts";
import { ListOrder, Truth } from "./truth.ts";

export interface WorldOptions {
  regions: number;
  /** The longest schedule that will run. */
  maxEvents: number;
  /** `unit`: every increment is +1, or -1, every value is fresh. For the exhaustive search. */
  arguments?: "any" | "unit";
  /** Names of the encodings that are used, in this order. Default: all of the adapter. */
  encodings?: readonly string[];
  /** Counts the events and situations. Default: a new `Coverage`. */
  coverage?: Coverage;
  /**
   * Memory in which another thread sees progress. The first word grows with each schedule and each message that arrives, and the second is the
   * event that runs.
   */
  heartbeat?: Int32Array | undefined;
  traits?: Traits | undefined;
  /** See `GENERATOR`. Default: the current one. */
  generator?: number | undefined;
}

/** What a type was seen to do before the search, although it does not declare it. Counterexamples keep this, to be judged the same way again. */
export interface Traits {
  /** See `CrdtAdapter.writesLate`. */
  writesLate?: true | undefined;
  /** A message between a client and its server may have only a part of what the other lacks. */
  sendsInParts?: true | undefined;
  /** Its calls return promises, and `--overlap` lets them overlap. */
  overlaps?: true | undefined;
  /** The registers that show `undefined` while they have no value. */
  undefinedFields?: string[] | undefined;
}

/** The rounds of the final exchange with a server: clients learn what the server lacks, send it again, and get the complete state. */
export const SERVER_ROUNDS = 3;
/** A server that writes late gets up to this many rounds to write and pass on everything. */
export const MAX_LATE_ROUNDS = 20;
/** Each operation may need a round of its own to the server, and another one back. */
export const mostRoundsInParts = (operations: number): number => 2 * operations + SERVER_ROUNDS;

/** Everything in a schedule except its events. */
export interface ScheduleSetup {
  pool: Pool;
  /** Random bits that choose the encodings and the order of the final exchange. */
  finishBits: number;
  /** Seed of `context.random`. */
  randomSeed: number;
  /** Only for a wide schedule: see `World.choose`. */
  wide?: Random | undefined;
  /** Where the wall clocks start. */
  startMs: number;
}

/**
 * The state of a running schedule: replicas, ground truth, messages and links. All schedules reuse one world. events.ts
 * changes it, and finish.ts judges it.
 */
export class World implements ScheduleEnvironment {
  readonly adapter: PreparedAdapter;
  readonly options: WorldOptions;
  readonly rules: GeneratorRules;
  readonly regions: readonly Region[];
  truth: Truth;
  readonly mail: Mailbox;
  readonly lists: ListOrder | undefined;
  readonly coverage: Coverage;
  readonly heartbeat: Int32Array;
  private readonly pools: (Pool | undefined)[] = [];

  readonly encodings: readonly Encoding[];
  /** Properties of the adapter. They are read once, because the runner needs them at every step. */
  readonly immutable: boolean;
  /** `underGaps` is `buffered`: an operation waits until its causes are there. */
  readonly buffered: boolean;
  /** `underGaps` is `partial`: what a replica shows while causes are missing is not known. */
  readonly partial: boolean;
  /** A message can arrive before its causes. */
  readonly hasGaps: boolean;
  readonly usesVersions: boolean;
  readonly sendsState: boolean;
  readonly survivesLoss: boolean;
  readonly survivesDuplicates: boolean;
  readonly causal: boolean;
  readonly fifo: boolean;
  /** The adapter declares `hlc`, and its replicas have `stamp`. */
  readonly hasStamps: boolean;
  readonly collects: boolean;
  readonly countsTombstones: boolean;
  /** Region 0 is a server, and the others are its clients. */
  readonly hasServer: boolean;
  /** What the server has received is only possible, until the final exchange: it may forget a write that it has not acknowledged. */
  readonly writesLate: boolean;
  /** See `Traits`. */
  readonly sendsInParts: boolean;
  readonly overlaps: boolean;
  /** Two calls of a replica have just overlapped, so it is not known which of them changed its clock or its state. */
  isOverlapping = false;
  /** In the last rounds of the final exchange, clients have seen what their server lacks, and have sent it again. */
  isServerComplete = false;
  /** A region may come back from an old backup. */
  readonly restores: boolean;
  /** The adapter has bounded counters whose rights can be transferred, and its replicas have `rights`. */
  readonly reportsRights: boolean;
  /** Indexes of the encodings that carry state, full or delta. */
  readonly stateEncodings: readonly number[];
  readonly ownOracles: boolean;

  pool!: Pool;
  /** The random numbers of a wide schedule. */
  wide: Random | undefined;
  /** An operation of this schedule has changed what its replica shows. */
  hasChanged = false;
  /** The final exchange has needed more than its usual rounds. */
  wasProlonged = false;
  /** The fingerprint of a value before the first operation, for a type whose values no field describes. */
  blankValue: number | undefined;
  /** This schedule also runs the slow checks: fingerprints of messages, and the laws of a merge. */
  deep = false;
  /** True: the value is checked after each message. In the final exchange it is checked once, after all messages. */
  judgesEachMessage = true;
  /** A message is compared with its fingerprint when it arrives. */
  checksFingerprints = false;
  /** Each message also carries the version of its sender. In the final exchange this is often not needed. */
  remembersVersions = true;
  /** `--oracles all`: every oracle is asked after every step, and laws are tried on all regions. */
  allOracles = false;
  failure: Failure | undefined;
  /** True while a value is compared with one of several possible truths. A difference is no failure then. */
  supposes = false;
  event = 0;
  startMs = START_MS;
  /** The latest time that any wall clock has shown. */
  latestMs = START_MS;
  finalExchangeHooks: FinalExchangeHooks | undefined;
  /** The request for `export`. It is used again each time, because an adapter must not keep it. */
  readonly request: { peer: string; since: unknown; from: number; to: number } = {
    peer: "",
    since: undefined,
    from: 0,
    to: 0,
  };
  /** By pair of regions: the link is cut. */
  readonly cut: Uint8Array;
  cuts = 0;
  /** For each pair [region, peer]: the newest version of the peer that the region knows, and the operations in it. */
  readonly peerVersion: unknown[];
  readonly peerSequence: Int32Array;
  readonly peerKnown: Int32Array;
  /** By operation of the truth: what it wrote, or ABSENT; and the operation as the adapter got it. */
  readonly written: unknown[] = [];
  readonly operations: Operation[] = [];
  /** What was typed into lists in this schedule. */
  readonly typed: Typed[] = [];
  /** Local operations so far, refused ones too; writes so far; increments so far. */
  operationNumber = 0;
  freshValues = 0;
  increments = 0;
  /** How often somebody undid something. */
  undos = 0;
  /** The sum of all large deltas of counters so far, whatever their sign. */
  magnitude = 0;
  /** In some schedule, a replica has read the state of another replica, or a shared state, without a message. */
  wasEverCoordinated = false;
  /** Like `wasEverCoordinated`, but only for this schedule. */
  isCoordinated = false;
  private replicaNumber = 0;
  private service: Map<string, unknown> | undefined;
  randomSeed = 0;
  /** Pairs [reader, owner]: regions that read the state of another region without a message, since the last step. */
  readonly learnedPairs: number[] = [];
  finishBits = 0;
  /** For each region: its value and its state before the second round of the final exchange. */
  readonly valuesBefore: unknown[];
  readonly statesBefore: unknown[];
  /** For each pair [sender, receiver]: the number of the message in the final exchange. -1: there is none, or it has arrived. */
  readonly finalMessages: Int32Array;
  /** For the same pairs: why the message was refused last. */
  readonly finalRefusals: string[] = [];

  readonly action = new Action();
  /** Collections of garbage so far. */
  collections = 0;

  /** Whether a region may forget messages that it has received. A FIFO or lossless network would not deliver them again. */
  get forgivesGaps(): boolean {
    return this.survivesLoss && !this.fifo;
  }

  constructor(adapter: PreparedAdapter, options: WorldOptions) {
    this.adapter = adapter;
    this.options = options;
    this.rules = rulesOf(options.generator);
    this.coverage = options.coverage ?? new Coverage();
    this.heartbeat = options.heartbeat ?? new Int32Array(HEARTBEAT.length);
    const { regions, maxEvents } = options;
    const network = adapter.network ?? {};
    this.immutable = adapter.style === "immutable";
    this.buffered = adapter.underGaps === "buffered";
    this.partial = adapter.underGaps === "partial";
    this.encodings = encodingsOf(adapter, options.encodings);
    this.hasServer = adapter.server === true;
    this.writesLate = this.hasServer && (adapter.writesLate ?? options.traits?.writesLate ?? false);
    this.sendsInParts = this.hasServer && options.traits?.sendsInParts === true;
    this.overlaps = options.traits?.overlaps === true;
    this.hasGaps =
      this.partial || this.hasServer || this.overlaps || this.encodings.some(({ kind }) => kind !== "full");
    this.sendsState = this.encodings.some(({ kind }) => kind !== "operations");
    this.survivesLoss = network.survivesLoss !== false;
    this.survivesDuplicates = network.survivesDuplicates !== false;
    this.causal = network.order === "causal";
    this.fifo = network.order === "fifo";
    // After a backup, only messages with state bring back the lost operations.
    this.restores = adapter.survivesOldBackups !== false && this.sendsState && (this.hasServer || this.forgivesGaps);
    const maxWords = Math.max(1, Math.ceil(maxEvents / 32));
    let cells = 0;
    for (let number = 0; number < POOLS; number++) cells = Math.max(cells, makePool(adapter, number).cells.length);
    const ids = listRegionIds(adapter).slice(0, regions);
    const genesis = adapter.genesis?.();
    this.regions = ids.map((_, index) => new Region(index, ids, genesis, maxWords * 32, adapter.fields.length));
    // Operations that only this adapter has are counted in one more cell.
    this.truth = new Truth(regions, maxEvents, cells + 1, adapter.fields.length + 1);
    this.mail = new Mailbox(maxEvents + 4 * regions * regions, maxWords);
    this.lists = adapter.fields.some(({ type }) => type === "list") ? new ListOrder(maxEvents) : undefined;
    this.cut = new Uint8Array(regions * regions);
    this.peerVersion = new Array(regions * regions).fill(undefined);
    this.peerSequence = new Int32Array(regions * regions);
    this.peerKnown = new Int32Array(regions * regions * maxWords);
    const probe: Partial<AsyncReplica> = adapter.application ? {} : (adapter.sample ?? this.probe());
    this.usesVersions = probe.version !== undefined;
    this.hasStamps = adapter.hlc !== undefined && probe.stamp !== undefined;
    this.collects = probe.collect !== undefined;
    this.countsTombstones = probe.tombstones !== undefined;
    this.stateEncodings = [...this.encodings.keys()].filter((at) => this.encodings[at]!.kind !== "operations");
    this.ownOracles = adapter.oracles?.some(({ tier }) => tier === "step") ?? false;
    this.valuesBefore = new Array(regions).fill(undefined);
    this.statesBefore = new Array(regions).fill(undefined);
    this.finalMessages = new Int32Array(regions * regions);
    this.reportsRights =
      probe.rights !== undefined &&
      adapter.fields.some((field) => field.type === "bounded-counter" && field.transfers !== false);
  }

  /** Makes a replica to see which optional functions it has. */
  private probe(): AsyncReplica {
    const region = this.regions[0]!;
    region.begin(START_MS);
    return checkReplica(this.adapter.create(region.renew(1, this)));
  }

  poolNumber(number: number): Pool {
    const at = number % POOLS;
    this.pools[at] ??= makePool(this.adapter, at);
    return this.pools[at];
  }

  /**
   * Resets everything. The regions have no replicas yet.
   * @param operations the schedule has at most this many
   */
  begin({ pool, finishBits, randomSeed, startMs, wide }: ScheduleSetup, operations: number, deep: boolean): void {
    this.pool = pool;
    this.wide = wide;
    this.hasChanged = false;
    this.wasProlonged = false;
    this.blankValue = undefined;
    if (pool.cells.length >= this.truth.cells)
      this.truth = new Truth(this.regions.length, this.options.maxEvents, pool.cells.length + 1, this.truth.fields);
    this.finishBits = finishBits;
    this.randomSeed = randomSeed;
    this.startMs = startMs;
    this.latestMs = startMs;
    this.deep = deep;
    this.checksFingerprints = deep;
    this.judgesEachMessage = true;
    this.isServerComplete = false;
    this.remembersVersions = true;
    this.failure = undefined;
    this.event = 0;
    this.truth.begin(operations, this.pool.cellFields);
    this.mail.begin(this.truth.words);
    this.lists?.begin(this.truth.words, operations);
    if (this.cuts > 0) this.cut.fill(0);
    this.cuts = 0;
    if (this.usesVersions) {
      this.peerVersion.fill(undefined);
      this.peerSequence.fill(-1);
      this.peerKnown.fill(0);
    }
    this.operationNumber = 0;
    this.freshValues = 0;
    this.increments = 0;
    this.undos = 0;
    this.magnitude = 0;
    this.collections = 0;
    this.replicaNumber = 0;
    this.service = undefined;
    this.isCoordinated = false;
    // Setting a length is slow, and these lists are mostly empty.
    if (this.learnedPairs.length > 0) this.learnedPairs.length = 0;
    if (this.typed.length > 0) this.typed.length = 0;
    for (const region of this.regions) region.begin(startMs);
  }

  /** One of `count` choices. The few bits of an event reach only the first ones, so a wide schedule draws from all. */
  choose(bits: number, count: number): number {
    return this.wide === undefined ? bits % count : this.wide.below(count);
  }

  /** Makes an empty replica for a region, with its present id. */
  create(region: Region): Awaitable<void> {
    const replica = this.adapter.create(this.renew(region));
    return isPromise(replica) ? resume(replica, created, this, region) : created(replica, this, region);
  }

  /** The context for the next replica of a region. */
  renew(region: Region): ReplicaContext {
    return region.renew(++this.replicaNumber, this);
  }

  /** @param about see `Failure` */
  fail(oracle: string, region: number, expected: string, actual: string, about?: string): void {
    if (this.supposes || this.failure !== undefined) return;
    this.failure = { oracle, event: this.event, region, expected, actual, about, thrown: false };
    const undeclared = about && undeclaredField(this.regions[region]!.view, about, this.adapter);
    if (!undeclared) return;
    this.failure.oracle = "CRASH";
    this.failure.expected = `value() shows the field ${about}`;
    this.failure.actual = `the undeclared field ${undeclared}. Did you mean ${about}?`;
  }

  /** Whether a register may show this while it has no value. */
  isDefault(field: Field, shown: unknown): boolean {
    if ("default" in field) return same(field.default, shown);
    return shown === undefined && (this.options.traits?.undefinedFields?.includes(field.name) ?? false);
  }

  /** Whether two regions exchange messages at all. */
  isLinked(region: number, other: number): boolean {
    return !this.hasServer || region === 0 || other === 0;
  }

  reaches(region: number, other: number): boolean {
    return this.cut[region * this.regions.length + other] === 0;
  }

  learned(region: number, other: number): void {
    if (other < 0 || other >= this.regions.length) throw new RangeError(`learned(${other}): there is no such region`);
    this.wasEverCoordinated = true;
    this.isCoordinated = true;
    this.learnedPairs.push(region, other);
  }

  get sharedService(): Map<string, unknown> {
    this.wasEverCoordinated = true;
    this.isCoordinated = true;
    this.service ??= new Map();
    return this.service;
  }

  /** The facts for the oracles that come with the adapter. */
  ownFacts(touched: number | undefined): OracleFacts {
    const { truth, operations } = this;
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
  const stamp = adapter.hlc && refusePromise(replica.stamp?.(), "stamp", adapter);
  if (stamp === undefined) return;
  region.stampL = stamp.l;
  region.stampC = stamp.c;
}

/** If `value()` lacks a declared field: the undeclared property that is probably meant for it. */
function undeclaredField(view: unknown, field: string, { fields }: PreparedAdapter): string | undefined {
  const shown = Object.keys(view ?? {});
  const strange = shown.filter((name) => !fields.some((declared) => declared.name === name));
  if (shown.includes(field) || !fields.some(({ name }) => name === field)) return undefined;
  return strange.length === shown.length ? strange[0] : strange.find((name) => nearestName(name, [field]));
}

/** @throws UsageError if the adapter lacks one of these encodings */
function encodingsOf({ name, encodings }: PreparedAdapter, names: WorldOptions["encodings"]): readonly Encoding[] {
  return (
    names?.map((wanted) => {
      const encoding = encodings.find((each) => each.name === wanted);
      if (encoding !== undefined) return encoding;
      throw new UsageError(
        `The counterexample can no longer be replayed: ${name} has no encoding "${wanted}". Search again with harness converge.`,
        { code: "STALE_COUNTEREXAMPLE" },
      );
    }) ?? encodings
  );
}

/** Sees the single steps of the final exchange. */
export interface FinalExchangeHooks {
  /** Runs in place of `receiveMessage`. */
  merge(region: Region, message: number): Task<void>;
  collected(region: Region): void;
}

/** What an oracle found in a schedule. The first one ends the schedule. */
export interface Failure {
  /** One of ORACLE_NAMES, or an adapter's own. */
  oracle: string;
  /** The index of the event that failed. For a failure at the end: the number of events. */
  event: number;
  /** Index of the region where it was seen. */
  region: number;
  /** The region that shows something else, if neither contradicts the ground truth. */
  comparedWith?: number | undefined;
  expected: string;
  actual: string;
  /** The field that is wrong, or the exception. Two failures of one oracle that differ in it may have two causes. */
  about: string | undefined;
  /** A replica threw. */
  thrown: boolean;
  /** The file and line of the exception. */
  place?: string | undefined;
  /** For an application: the actions and faults that the schedule has not had. */
  lacks?: string[];
  /** For an application: how many steps ran. A planned schedule uses only a few of its events. */
  performedSteps?: number;
  /** For an application: samples of the expected view, if the failure is that `region` shows another. */
  expectedViews?: readonly unknown[];
}

/** The arguments and the outcome of the running event. All events reuse this object. Each kind reads only its own properties. */
class Action {
  /** Index of the region where it happens. */
  region = 0;
  /** The receiver of a message, or the other end of a link. */
  peer = 0;
  /** Number of the message that is sent, taken or lost. */
  message = -1;
  /** The message that is passed on. */
  original = -1;
  /** Index into `World.encodings`. */
  encoding = 0;
  throughCodec = false;
  /** How many more of its own operations a region broadcasts. */
  operations = 0;
  stepMs = 0;
  template: OperationTemplate | undefined;
  operation: Operation | undefined;
  /** The region of `operation`. It stays until the next one is chosen. */
  author = 0;
  overlap: Overlap | undefined;
  /** What the region loses in a restart. */
  lost: Loss | undefined;
  /** After a loss of everything the region keeps its id. */
  sameId = false;

  /** Why the operation or the message was refused; undefined: it was not. */
  refusal: string | undefined;
  /** How many messages were sent. */
  sent = 0;
}

/** See overlap.ts. */
export interface Overlap {
  /** The message that arrives meanwhile. */
  message: number;
  /** True: its `receive` begins first. */
  isFirst: boolean;
  /** How much later the second call begins. The first few are microtasks, the others turns of the event loop. */
  turns: number;
}

/** An item that was typed into a list, and the items between which it was typed. */
export interface Typed {
  readonly cell: Cell;
  /** Number of the insert in the truth. */
  readonly insert: number;
  readonly item: unknown;
  readonly left: unknown;
  readonly right: unknown;
  readonly author: string;
  /** False: invisible erased items may be next to this item. */
  readonly isSure: boolean;
}
