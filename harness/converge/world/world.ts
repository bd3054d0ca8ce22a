import type { AsyncReplica, Awaitable, Loss, OracleFacts, ReplicaContext } from "../../contracts/crdt-adapter.ts";
import type { Field, Operation } from "../../contracts/crdt-fields.ts";
import { nearestName } from "../../core/config/nearest.ts";
import type { Random } from "../../core/random-stream.ts";
import { type GeneratorRules, rulesOf } from "../generator.ts";
import { makePool, type OperationTemplate, POOLS, type Pool } from "../schedule/pool.ts";
import { START_MS } from "../schedule/schedule.ts";
import { isPromise, resume } from "../task.ts";
import { same } from "../values.ts";
import { Capabilities, type Traits } from "./capabilities.ts";
import { Coverage } from "./coverage.ts";
import { HEARTBEAT } from "./heartbeat.ts";
import { Mailbox } from "./mailbox.ts";
import { listRegionIds, Region, type ScheduleEnvironment } from "./region.ts";
import { checkReplica, type PreparedAdapter, type PreparedReplica, refusePromise } from "./replica.ts";
import { CheckMode, Coordination, FinalExchange, Links, OperationLog, PeerVersions } from "./schedule-state.ts";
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
 * The state of a running schedule. All schedules reuse one world: `begin` resets it, events.ts changes it, and finish.ts judges it.
 * The world itself holds only the schedule's setup and outcome. All other state belongs to one of its parts.
 */
export class World implements ScheduleEnvironment {
  // The same for all schedules.
  readonly adapter: PreparedAdapter;
  readonly options: WorldOptions;
  readonly rules: GeneratorRules;
  readonly capabilities: Capabilities;
  /** Region 0 is a server, and the others are its clients. */
  readonly hasServer: boolean;
  readonly coverage: Coverage;
  readonly heartbeat: Int32Array;
  private readonly pools: (Pool | undefined)[] = [];

  // The simulated system.
  readonly regions: readonly Region[];
  readonly mail: Mailbox;
  readonly links: Links;
  readonly peerVersions: PeerVersions;
  readonly coordination = new Coordination();
  readonly finalExchange: FinalExchange;

  // What the oracles know.
  truth: Truth;
  readonly lists: ListOrder | undefined;
  readonly operationLog = new OperationLog();
  readonly checks = new CheckMode();

  // The schedule's `ScheduleSetup`.
  pool!: Pool;
  wide: Random | undefined;
  randomSeed = 0;
  finishBits = 0;
  startMs = START_MS;

  // The schedule's progress and outcome.
  event = 0;
  readonly action = new Action();
  /** The argument of `export`. Each call reuses this object, because an adapter must not keep it. */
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
  /** The fingerprint of a value before the first operation, for an adapter without fields. */
  blankValue: number | undefined;
  failure: Failure | undefined;

  constructor(adapter: PreparedAdapter, options: WorldOptions) {
    this.adapter = adapter;
    this.options = options;
    this.rules = rulesOf(options.generator);
    this.hasServer = adapter.server === true;
    this.coverage = options.coverage ?? new Coverage();
    this.heartbeat = options.heartbeat ?? new Int32Array(HEARTBEAT.length);
    const { regions, maxEvents } = options;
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
    this.links = new Links(regions);
    this.peerVersions = new PeerVersions(regions, maxWords);
    this.finalExchange = new FinalExchange(regions);
    const sample = adapter.application ? {} : (adapter.sample ?? this.probe());
    this.capabilities = new Capabilities(adapter, sample, options.encodings, options.traits);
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
    this.blankValue = undefined;
    if (pool.cells.length >= this.truth.cells)
      this.truth = new Truth(this.regions.length, this.options.maxEvents, pool.cells.length + 1, this.truth.fields);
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
    if (this.checks.supposes || this.failure !== undefined) return;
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
    return this.links.cut[region * this.regions.length + other] === 0;
  }

  learned(region: number, other: number): void {
    if (other < 0 || other >= this.regions.length) throw new RangeError(`learned(${other}): there is no such region`);
    this.coordination.noteRead(region, other);
  }

  get sharedService(): Map<string, unknown> {
    return this.coordination.useService();
  }

  /** The facts for the oracles that come with the adapter. */
  ownFacts(touched: number | undefined): OracleFacts {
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
  /** Index into `Capabilities.encodings`. */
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
