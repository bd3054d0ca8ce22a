// The smaller components of the simulation state (`World`). They are allocated once, and `begin` resets them for each
// schedule. Arrays indexed by a pair of regions a and b use the index `a * regions + b`.
import type { Operation } from "../../contracts/crdt-fields.ts";
import type { Cell } from "../schedule/key-pool.ts";
import type { Task } from "../task.ts";
import type { Region } from "./region.ts";

/** The network partitions, which events.ts creates and heals. */
export class Links {
  /** 1 at index `a * regions + b` if the link between regions a and b is partitioned. */
  readonly cut: Uint8Array;
  cutCount = 0;

  constructor(regions: number) {
    this.cut = new Uint8Array(regions * regions);
  }

  healAll(): void {
    if (this.cutCount > 0) this.cut.fill(0);
    this.cutCount = 0;
  }
}

/** The newest version of each peer that each region has received. messages.ts exports deltas relative to it. */
export class PeerVersions {
  /**
   * Indexed by region and peer: the peer's version, the sequence number of the message that carried it, and a bit set
   * of the operations that it covers.
   */
  readonly version: unknown[];
  readonly sequence: Int32Array;
  readonly known: Int32Array;
  /**
   * Whether each message records its sender's `version()`. It is turned off in those rounds of the final sync that need
   * no versions.
   */
  areSent = true;

  constructor(regions: number, maxWords: number) {
    this.version = new Array(regions * regions).fill(undefined);
    this.sequence = new Int32Array(regions * regions);
    this.known = new Int32Array(regions * regions * maxWords);
  }

  begin(usesVersions: boolean): void {
    this.areSent = true;
    if (!usesVersions) return;
    this.version.fill(undefined);
    this.sequence.fill(-1);
    this.known.fill(0);
  }
}

/** The schedule's local operations. operation.ts records them, and the oracles read them. */
export class OperationLog {
  /**
   * Indexed by operation number: the value that each operation wrote (ABSENT for a deletion), and the operation itself.
   */
  readonly written: unknown[] = [];
  readonly operations: Operation[] = [];
  readonly typed: ListInsert[] = [];
  /** The number of operations so far, including those that a replica rejected. */
  attempts = 0;
  freshValues = 0;
  increments = 0;
  undos = 0;
  /** The sum of the absolute values of all large counter increments. */
  magnitude = 0;

  begin(): void {
    this.attempts = 0;
    this.freshValues = 0;
    this.increments = 0;
    this.undos = 0;
    this.magnitude = 0;
    // Setting an array's length is slow, and this array is usually empty.
    if (this.typed.length > 0) this.typed.length = 0;
  }
}

/** An item that was typed into a list, and the items between which it was typed. */
export interface ListInsert {
  readonly cell: Cell;
  /** The insert operation's index in the reference model. */
  readonly insert: number;
  readonly item: unknown;
  readonly left: unknown;
  readonly right: unknown;
  readonly author: string;
  /**
   * False if tombstones may lie next to the item, so that `left` and `right` may not be its real neighbours inside the
   * CRDT.
   */
  readonly isSure: boolean;
}

/** Flags that control which correctness checks are currently active. */
export class CheckMode {
  /** True if this schedule also runs the slow checks: mutated messages, and merge laws such as commutativity. */
  deep = false;
  /** `--oracles all`: every oracle runs after every step, and the laws are checked on all regions. */
  allOracles = false;
  /** Whether a value is checked after each message. The final exchange checks it once, after all messages. */
  judgesEachMessage = true;
  /** Whether an arriving message is compared with its fingerprint, to detect that it was mutated. */
  checksFingerprints = false;
  /**
   * True while a value is compared with one of several hypothetical sets of received operations. A mismatch is then not
   * recorded as a failure.
   */
  isHypothetical = false;
  /** True just after two calls on one replica have overlapped, when either may have changed its clock or its state. */
  isOverlapping = false;

  begin(deep: boolean): void {
    this.deep = deep;
    this.checksFingerprints = deep;
    this.judgesEachMessage = true;
  }
}

/** Tracks replicas that read another replica's state, or a shared service, without a message. */
export class Coordination {
  /**
   * Whether a replica has accessed shared state in the current schedule (`isUsed`), or in any schedule so far
   * (`wasEverUsed`).
   */
  isUsed = false;
  wasEverUsed = false;
  /**
   * The direct reads of one region's state by another during the current step, as flattened [reader, owner] index
   * pairs.
   */
  readonly learnedPairs: number[] = [];
  private service: Map<string, unknown> | undefined;

  begin(): void {
    this.service = undefined;
    this.isUsed = false;
    if (this.learnedPairs.length > 0) this.learnedPairs.length = 0;
  }

  noteRead(reader: number, owner: number): void {
    this.noteUse();
    this.learnedPairs.push(reader, owner);
  }

  useService(): Map<string, unknown> {
    this.noteUse();
    this.service ??= new Map();
    return this.service;
  }

  private noteUse(): void {
    this.isUsed = true;
    this.wasEverUsed = true;
  }
}

/** The progress of the final exchange, which final-exchange.ts runs. */
export class FinalExchange {
  hooks: FinalExchangeHooks | undefined;
  /** True in the last rounds, once the clients have resent everything that their server lacked. */
  isServerComplete = false;
  /** True if the sync at the end of the schedule needed more than its usual number of rounds. */
  wasProlonged = false;
  /** Each replica's value and state before the second sync round, to check that this round changes nothing. */
  readonly valuesBefore: unknown[];
  readonly statesBefore: unknown[];
  /**
   * Indexed by sender and receiver: the pending message's number (-1 if none), and the error code with which it was
   * last rejected.
   */
  readonly messages: Int32Array;
  readonly refusals: string[] = [];

  constructor(regions: number) {
    this.valuesBefore = new Array(regions).fill(undefined);
    this.statesBefore = new Array(regions).fill(undefined);
    this.messages = new Int32Array(regions * regions);
  }

  begin(): void {
    this.isServerComplete = false;
    this.wasProlonged = false;
  }
}

/** Hooks for recording each merge and garbage collection of the final exchange in a counterexample. */
export interface FinalExchangeHooks {
  /** Called instead of `receiveMessage`, so the hook must deliver the message itself. */
  merge(region: Region, message: number): Task<void>;
  collected(region: Region): void;
}
