import type { Clock } from "./clock.ts";
import type { Field, Operation } from "./crdt-fields.ts";

/**
 * A replicated data type under test. The runner runs thousands of schedules on it. It gives the replicas their ids,
 * times and random numbers, so that a run can be repeated.
 *
 * There are two styles:
 * - *immutable*: the state of a replica never changes, and each operation makes a new one. Messages, saved states and
 *   forks are references to such states. If a merge changes nothing, it returns the same object. This is fast, because
 *   nothing is copied.
 * - *mutable*: the replica has a document of a library. Messages and saved states are bytes.
 *
 * Load packages and WebAssembly in `createAdapter`. If other functions return promises, the type is `AsyncCrdtAdapter`.
 * @typeParam Message a message over the network, in any encoding
 * @typeParam Saved what a replica saves: bytes, text, or immutable plain data that shares no object with the live state
 * @typeParam Version what a replica has seen, such as a version vector or the heads of a document
 */
export interface CrdtAdapter<Message = unknown, Saved = unknown, Version = unknown> {
  /** The name in results. */
  name: string;
  /** For readers of the code. No report shows it. */
  summary?: string;
  /** The other regions that a write waits for, as a phrase for reports. Absent: writes do not wait. */
  writesWaitFor?: string;
  style: "immutable" | "mutable";
  fields: readonly Field[];
  /** At least one. The runner uses them in turn. */
  encodings: readonly Encoding[];
  network?: NetworkNeeds;
  /**
   * True: a sync engine. The first region (`ReplicaContext.index` 0) is the server. It has no operations. The others
   * are clients, and exchange messages only with the server. A message may have only a part of what the other side
   * lacks, if later ones bring the rest. Default: all regions are alike.
   */
  server?: boolean;
  /**
   * True: the server may hide, hold back or forget a write that it has not acknowledged yet. False: it saves and passes
   * on each write as soon as it has received it. Default: a few pushes before the search find out.
   */
  writesLate?: boolean;
  /**
   * An operation can depend on earlier operations, its causes. This says what a replica shows while some causes are
   * missing:
   * - `applied` (default): every operation that it received. Also for state-based types, whose messages always have all
   *   causes.
   * - `buffered`: only operations whose causes have arrived. The others wait.
   * - `partial`: some of them. Until all causes have arrived, only one rule applies: a value that showed before must
   *   still show, unless a received operation removed it (VANISHED).
   */
  underGaps?: "applied" | "buffered" | "partial";
  /** Whether `save` also saves operations that wait for their causes. Default: true. */
  persistsPending?: boolean;
  /**
   * Whether messages of the kinds `full` and `delta` also have operations that wait for their causes. Default: false.
   */
  exportsPending?: boolean;
  /** What a replica can lose in a crash and still be correct. Default: nothing. The runner then removes nothing. */
  survives?: readonly Loss[];
  /**
   * True, the default: a replica can come back from an old backup. It has then forgotten what it received since the
   * backup, and those of its own operations that it had not sent to anybody. False: it always comes back from its last
   * save.
   */
  survivesOldBackups?: boolean;
  /**
   * The state with which every replica starts, such as an automerge document with empty containers. It is made once,
   * and `create` gets it in the context. It must have no values, except the `initial` values of counters.
   */
  genesis?: () => Saved;
  /**
   * For values that the library cannot store: returns the value that the replica shows instead, such as 0 for -0, or
   * null for undefined. Returns ABSENT if writing the value deletes the cell. The runner calls it for written values,
   * never for shown ones.
   */
  canon?: (value: unknown) => unknown;
  /** In schedules of the deep tier, one message in eight is encoded and decoded again. */
  codec?: { encode(message: Message): Uint8Array | string; decode(encoded: Uint8Array | string): Message };
  /** For types with a hybrid logical clock. The HLC oracles test it if the replicas have `stamp`. */
  hlc?: {
    /**
     * If a received timestamp is further ahead of the wall clock than this, in ms, the replica returns CLOCK_DRIFT or
     * throws.
     */
    maxDriftMs: number;
    /** The timestamp in a message with which the receiver updates its clock. Undefined: the message has none. */
    messageStamp(message: Message): Stamp | undefined;
  };
  /** Operations that the fields do not have. Only the adapter's own oracles can test them. */
  operations?: readonly OwnOperation[];
  oracles?: readonly OwnOracle[];
  /** For types that are broken on purpose. */
  broken?: Mutant | undefined;
  /** Makes a new replica: empty, or with the state of `genesis`. */
  create(context: ReplicaContext<Saved>): Replica<Message, Saved, Version>;
  /**
   * Makes a replica from a saved state. `lost` says what the crash destroyed. It is one of `survives`.
   */
  load(saved: Saved, context: ReplicaContext<Saved>, lost: Loss | undefined): Replica<Message, Saved, Version>;
}

export interface Replica<Message = unknown, Saved = unknown, Version = unknown> {
  /**
   * Does a local operation, and returns undefined. To refuse the operation, change nothing, and return a code such as
   * INSUFFICIENT_RIGHTS. An exception means that the type is broken.
   */
  apply(operation: Operation): string | undefined;
  /**
   * Makes a message for another replica, in one of the adapter's encodings. Returns undefined if there is nothing to
   * send. Also returns undefined if `request.since` has operations that this replica has never seen. It then cannot
   * know what the other replica lacks, and the other replica gets everything later. The replica must not change the
   * message afterwards. The runner can make the same request again.
   */
  export(encoding: string, request: ExportRequest<Version>): Message | undefined;
  /**
   * Receives a message, and returns undefined. The message can be old, it can come a second time, and it can be from
   * this replica itself. To refuse it, change nothing, and return a code such as CLOCK_DRIFT. It is then sent again.
   * The replica must not change the message.
   */
  receive(message: Message): string | undefined;
  /**
   * What a user of this replica sees: a plain object with one property for each field (see Field). It is called after
   * every step that affects the replica. It may return the same object again if nothing changed.
   */
  value(): unknown;
  /** Everything that must still be there after a restart, also the clock and operations that wait. */
  save(): Saved;
  /**
   * The replicated state without the clock, as plain data without functions or cycles. Some oracles compare it, besides
   * the value. An immutable adapter returns its state itself. Absent: only values are compared.
   */
  state?(): unknown;
  /** Makes an independent copy of this replica, with its clock. Absent: the runner uses `load(save())`. */
  fork?(context: ReplicaContext<Saved>): Replica<Message, Saved, Version>;
  /**
   * What this replica has seen. Encodings of the kind `delta`, `collect`, and the oracle NO-QUIESCENCE need it. The
   * returned object must not change afterwards. Two replicas with equal versions have seen the same.
   */
  version?(): Version;
  /** Collects garbage. The cut says what all regions have seen. The shown value must not change. */
  collect?(cut: StableCut<Version>): void;
  /**
   * How many tombstones the replica has. If every region has seen everything, a collection must leave none (GROWTH).
   */
  tombstones?(): number;
  /** The last timestamp of the replica's hybrid logical clock. An immutable clock returns its state itself. */
  stamp?(): Stamp | undefined;
  /** How much this replica may still subtract from a bounded counter. */
  rights?(field: string, key: string): number;
  /** Changes a received message before it is passed on to a third region. Absent: it is passed on unchanged. */
  forward?(message: Message): Message;
}

export type Awaitable<Value> = Value | PromiseLike<Value>;

/**
 * A `CrdtAdapter` whose functions may return promises. The runner waits for each before it calls the next, so a seed
 * still decides the whole schedule. A promise must settle only when its work is done.
 */
export interface AsyncCrdtAdapter<Message = unknown, Saved = unknown, Version = unknown>
  extends Omit<
    CrdtAdapter<Message, Saved, Version>,
    "style" | "encodings" | "genesis" | "codec" | "hlc" | "oracles" | "create" | "load"
  > {
  /** Default: `mutable`, which is right for every type, and slower. */
  style?: CrdtAdapter["style"];
  /** Default: one, `state`, of the kind `full`. */
  encodings?: readonly Encoding[];
  genesis?: () => Awaitable<Saved>;
  codec?: {
    encode(message: Message): Awaitable<Uint8Array | string>;
    decode(encoded: Uint8Array | string): Awaitable<Message>;
  };
  hlc?: { maxDriftMs: number; messageStamp(message: Message): Awaitable<Stamp | undefined> };
  oracles?: readonly (Omit<OwnOracle, "check"> & { check(facts: OracleFacts): Awaitable<string | undefined> })[];
  create(context: ReplicaContext<Saved>): Awaitable<AsyncReplica<Message, Saved, Version>>;
  load(
    saved: Saved,
    context: ReplicaContext<Saved>,
    lost: Loss | undefined,
  ): Awaitable<AsyncReplica<Message, Saved, Version>>;
}

/**
 * A `Replica` whose functions may return promises. `value`, `state`, `version`, `stamp`, `tombstones` and `rights` do
 * so always or never.
 */
export interface AsyncReplica<Message = unknown, Saved = unknown, Version = unknown> {
  apply(operation: Operation): Awaitable<string | undefined>;
  export(encoding: string, request: ExportRequest<Version>): Awaitable<Message | undefined>;
  receive(message: Message): Awaitable<string | undefined>;
  value(): unknown;
  save(): Awaitable<Saved>;
  state?(): unknown;
  fork?(context: ReplicaContext<Saved>): Awaitable<AsyncReplica<Message, Saved, Version>>;
  version?(): Awaitable<Version>;
  collect?(cut: StableCut<Version>): unknown;
  tombstones?(): Awaitable<number>;
  stamp?(): Awaitable<Stamp | undefined>;
  rights?(field: string, key: string): Awaitable<number>;
  forward?(message: Message): Awaitable<Message>;
}

/** One way to make a message from the state of a replica. */
export interface Encoding {
  /** Unique within the adapter: `state`, `delta`, `update-v2`. */
  name: string;
  /**
   * - `full`: everything that the replica knows.
   * - `delta`: what the other replica lacks, or more. `request.since` says what it has.
   * - `operations`: the replica's own operations, from number `request.from` up to, but without, `request.to`. The
   *   first operation that it accepted under its present id has the number 0. All other replicas get the same message.
   */
  kind: "full" | "delta" | "operations";
}

export interface ExportRequest<Version = unknown> {
  /** The id of the receiver. "" for the kind `operations`, because all replicas get these messages. */
  readonly peer: string;
  /** The newest version of the receiver that this replica knows, from any message. Undefined: it knows none. */
  readonly since: Version | undefined;
  readonly from: number;
  readonly to: number;
}

/** What the type needs from the network. Everything else can go wrong in a schedule. */
export interface NetworkNeeds {
  /**
   * `none` (default): messages can arrive in any order. `fifo`: messages of one sender arrive in the order in which it
   * sent them. `causal`: a message arrives after everything that its sender knew.
   */
  order?: "none" | "fifo" | "causal";
  /** Default: true. False: every message arrives once. */
  survivesDuplicates?: boolean;
  /** Default: true. False: the runner sends lost messages again. */
  survivesLoss?: boolean;
}

/**
 * What a replica can lose in a crash:
 * - `identity`: everything. The replica comes back empty under the same id. (Every type must survive this with a new
 *   id.)
 * - `clock`: the state of the clock.
 * - `sequence`: the counter for tags or for its own operations.
 * - `buffer`: operations that wait for their causes, or that it has not sent yet.
 */
export type Loss = "identity" | "clock" | "sequence" | "buffer";

/**
 * A timestamp of a hybrid logical clock, without the id of the replica: `l` is the greatest wall clock time seen, in
 * ms, and `c` the counter.
 */
export interface Stamp {
  readonly l: number;
  readonly c: number;
}

/**
 * What a replica knows of the others when it collects garbage. An operation has been seen by all regions only if every
 * version in `versions` has it.
 */
export interface StableCut<Version = unknown> {
  /** Ids of the regions as they are now. */
  readonly regions: readonly string[];
  /** For each region, the newest version that this replica knows. For itself, the current version. */
  readonly versions: readonly (Version | undefined)[];
  /** For each region, whether the link to it works. A region that cannot be reached still counts. */
  readonly reachable: readonly boolean[];
}

/** The argument of `create` and `load`. The replica can use it as long as it exists. */
export interface ReplicaContext<Saved = unknown> {
  /** Such as `fra`. After the replica lost everything, `fra2`, `fra3`, ... Unique within a schedule. */
  readonly id: string;
  /** The number of the region, from 0. It stays the same after a restart, and under a new id. */
  readonly index: number;
  /** The id as a small positive integer, for libraries that need a number. Unique within a schedule. */
  readonly number: number;
  /** The ids of all regions at the start. */
  readonly regions: readonly string[];
  /** The wall clock of the replica. It jumps forward and back, and stands still in between. */
  readonly clock: Clock;
  /** A BCP 47 language tag. Each region has another one. The value and the state must not depend on it. */
  readonly locale: string;
  readonly genesis: Saved | undefined;
  /** A random number from the seed, 0 <= x < 1. Use it where a library needs random ids. */
  random(): number;
  /** Whether the link from this region to the region with this number works. */
  reaches(region: number): boolean;
  /**
   * An object that all replicas of a schedule share. With it, a type can have a service outside the regions, such as a
   * leader.
   */
  readonly sharedService: Map<string, unknown>;
  /**
   * For types whose replicas read each other directly, without messages. Call it when this replica has read the whole
   * state of the region with this number, before it does the operation that uses this state.
   */
  learned(region: number): void;
}

export interface OwnOperation {
  name: string;
  /** For readers of the code. No report shows it. */
  summary?: string;
  /** The possible values of `Operation.value`. Default: [undefined]. */
  arguments?: readonly unknown[];
}

/** The mistake of a type that is broken on purpose. */
export interface Mutant {
  /** The wrong assumption of its author, in one sentence: "A tie cannot happen, so either side will do". */
  wrongThought: string;
  /** The oracles that may find the mistake. Usually there is one. */
  caughtBy: readonly [OracleName, ...OracleName[]];
}

/** `canon` returns this for a value that deletes the cell when it is written. */
export const ABSENT: unique symbol = Symbol.for("holdfast.absent") as never;

/** One version of an npm package, and the path with which `createRequire` finds it. */
export interface PackageSource {
  version: string;
  from: string;
}

/** The exports of a CRDT module, by name or in the default export. */
export interface CrdtModule<Adapter extends AsyncCrdtAdapter = CrdtAdapter> {
  /**
   * @param options the options from `--crdt-args` or the configuration
   * @param source only for built-in adapters: the version of the npm package to use. Absent: the installed one
   */
  createAdapter(options: Readonly<Record<string, unknown>>, source?: PackageSource): Adapter | Promise<Adapter>;
  /**
   * The options of `createAdapter`, with a sentence for each. Other names are then refused. Absent: all options are
   * passed on, or none if `createAdapter` has no parameter.
   */
  adapterOptions?: Readonly<Record<string, string>>;
}

/**
 * Types a CRDT module for `harness converge --crdt FILE`.
 * @example
 * export default defineCrdt({
 *   createAdapter: () => ({ name: "stock", fields: [{ name: "stock", type: "counter" }], create, load }),
 * });
 */
export function defineCrdt(module: CrdtModule): CrdtModule;
export function defineCrdt(module: CrdtModule<AsyncCrdtAdapter>): CrdtModule<AsyncCrdtAdapter>;
export function defineCrdt(module: CrdtModule<AsyncCrdtAdapter>): CrdtModule<AsyncCrdtAdapter> {
  return module;
}

/** The built-in oracles. `harness list oracles` explains each. */
export const ORACLE_NAMES = [
  "CRASH",
  "NOT-REPEATABLE",
  "HLC-DRIFT",
  "HLC-RECEIVE",
  "HLC-REGRESSED",
  "REFUSED",
  "REJECT-MUTATED",
  "INPUT-MUTATED",
  "DOUBLE-COUNT",
  "RESURRECTED",
  "ADD-LOST",
  "CAUSALITY",
  "LOST-UPDATE",
  "ORDER",
  "INTERLEAVED",
  "CIRCLE",
  "UNDO",
  "VANISHED",
  "NEGATIVE",
  "RIGHTS",
  "UNIQUENESS",
  "LIVE-RELOAD",
  "DELTA-FULL",
  "NOT-COMMUTATIVE",
  "NOT-ASSOCIATIVE",
  "NOT-IDEMPOTENT",
  "NO-QUIESCENCE",
  "DIVERGED",
  "GROWTH",
] as const;

export type OracleName = (typeof ORACLE_NAMES)[number];

/** The argument of an adapter's own oracle. The oracle must not change anything in it. */
export interface OracleFacts {
  /** The replicas, in the order of the regions. */
  readonly replicas: readonly {
    readonly id: string;
    readonly value: unknown;
    /** The operations that this replica knows, directly or through others, as ascending indexes into `operations`. */
    knows(): readonly number[];
  }[];
  /** The index of the replica that this step affects. Undefined at the end. */
  readonly touched: number | undefined;
  /** All operations that were accepted so far, in the order of the schedule, with the index of their region. */
  readonly operations: readonly { readonly operation: Operation; readonly region: number }[];
}

/** An oracle of an adapter, for rules that only its values have. */
export interface OwnOracle {
  /** In capitals. It must differ from all ORACLE_NAMES. */
  name: string;
  summary: string;
  /** `step`: after every step. `end`: once, after the final exchange. */
  tier: "step" | "end";
  /**
   * Returns a text that says what is wrong, with the expected and the actual value. Returns undefined if nothing is
   * wrong.
   */
  check(facts: OracleFacts): string | undefined;
}
