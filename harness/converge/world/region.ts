import type { ReplicaContext } from "../../contracts/crdt-adapter.ts";
import { Random } from "../../core/random-stream.ts";
import { isIdOfRegion } from "../region-names.ts";
import type { CellGroup } from "../schedule/key-pool.ts";
import { START_MS } from "../schedule/schedule.ts";
import type { Knowledge } from "./reference-model.ts";
import type { PreparedReplica } from "./replica.ts";

/**
 * The default region ids. They are deliberately unsorted, so that tie-breaking by id does not coincide with the
 * regions' index order.
 */
export const REGION_IDS: readonly string[] = ["fra", "cai", "iad", "gru", "syd", "nrt", "bom", "cpt", "arn"];

/**
 * Returns an id for every region index: the user's names first, then unused default ids, for example for a late-joining
 * replica.
 */
export function listRegionIds({
  regionNames: names,
}: {
  regionNames?: readonly string[] | undefined;
}): readonly string[] {
  if (names === undefined) return REGION_IDS;
  const free = REGION_IDS.filter((id) => !names.some((name) => isIdOfRegion(name, id)));
  return [...names, ...free].slice(0, REGION_IDS.length);
}

const LOCALES: readonly string[] = ["en", "sv", "de", "lt", "es", "et", "tr", "da", "cs"];

class WallClock {
  ms = 0;
  now(): number {
    return this.ms;
  }
}

/**
 * The simulation features that a replica's context exposes: link reachability, direct reads of other regions, and a
 * shared key-value service.
 */
export interface ScheduleEnvironment {
  reaches(region: number, other: number): boolean;
  learned(region: number, other: number): void;
  readonly sharedService: Map<string, unknown>;
  /** This schedule's seed for the replicas' `context.random`. */
  readonly randomSeed: number;
}

class Context implements ReplicaContext {
  readonly id: string;
  readonly index: number;
  readonly number: number;
  readonly regions: readonly string[];
  readonly clock: WallClock;
  readonly locale: string;
  readonly genesis: unknown;
  private readonly environment: ScheduleEnvironment;
  private randomNumbers: Random | undefined;

  /**
   * Selects this replica's random number sequence. Negative for the temporary copies on which merge laws are checked.
   */
  private readonly stream: number;

  constructor(region: Region, id: string, number: number, stream: number, environment: ScheduleEnvironment) {
    this.id = id;
    this.index = region.index;
    this.number = number;
    this.stream = stream;
    this.regions = region.regions;
    this.clock = region.clock;
    this.locale = LOCALES[region.index]!;
    this.genesis = region.genesis;
    this.environment = environment;
  }

  /** Resets the random number generator for a new schedule. */
  begin(): void {
    this.randomNumbers = undefined;
  }

  /**
   * Returns the replica's next seeded random number. It is an arrow function, so that it still works if the user
   * destructures the context.
   */
  readonly random = (): number => {
    this.randomNumbers ??= new Random().seed(this.environment.randomSeed, this.stream);
    return this.randomNumbers.fraction();
  };

  reaches(region: number): boolean {
    return this.environment.reaches(this.index, region);
  }

  get sharedService(): Map<string, unknown> {
    return this.environment.sharedService;
  }

  learned(region: number): void {
    // Ignore reads by temporary copies (negative `stream`), because the original replica learns nothing from them.
    if (this.stream > 0) this.environment.learned(this.index, region);
  }
}

/** A replica's saved state, with the reference model and counters that must be rolled back when it is restored. */
interface Backup {
  readonly saved: unknown;
  readonly knowledge: Knowledge;
  readonly ownCount: number;
  readonly sent: number;
  /** The number of garbage collections before the backup. Any later collection makes the backup unsafe to restore. */
  readonly collections: number;
  readonly stampL: number;
  readonly stampC: number;
  readonly undoable: readonly UndoableChange[];
}

/**
 * One simulated site: its CRDT replica, its wall clock, and the bookkeeping that the checks need. It outlives restarts
 * of its replica.
 */
export class Region {
  readonly index: number;
  readonly regions: readonly string[];
  readonly genesis: unknown;
  readonly clock = new WallClock();
  replica!: PreparedReplica;
  context!: ReplicaContext;
  /** The current replica's id. It can change after total data loss, as from `fra` to `fra2`. */
  id = "";
  /** How many times this region's replica has been replaced by one with a new id. */
  earlierIds = 0;
  /**
   * Incremented when the region is restored from a backup or gets a new id, so that peers ignore the version in
   * messages that it sent earlier.
   */
  session = 0;
  /** Messages with a lower number were addressed to this region's previous replica, and must not be redelivered. */
  firstMessage = 0;
  backup: Backup | undefined;
  /** The cached result of the replica's latest `value()` call. */
  view: unknown;
  /** The replica's last observed hybrid logical clock timestamp: its time (-1 if unknown) and its counter. */
  stampL = -1;
  stampC = 0;
  /** The numbers of messages that this region has sent and received. */
  sent = 0;
  received = 0;
  /**
   * The first `ownCount` entries are the operations performed under the current replica id. `broadcast` counts those
   * already sent to peers.
   */
  readonly own: Int32Array;
  ownCount = 0;
  broadcast = 0;
  /** The schedule's total operation count when this region last restarted, or -1 if it never has. */
  restartedAt = -1;
  /**
   * The reference model's change counter (`changeCount`) when this replica was last checked, to skip redundant checks.
   * -1 forces the next check.
   */
  judgedAt = -1;
  /** The expected undo stack: the changes made by this replica's own operations, newest last. */
  undoable: UndoableChange[] = [];
  /**
   * Whether this replica has attempted an undo. Rejecting the first attempt is allowed, because some libraries only
   * start to track changes on that call.
   */
  hasUndone = false;
  /**
   * Each field's value and reference model change counter at its last check, so that unchanged fields can be skipped.
   */
  readonly shownFields: unknown[];
  readonly judgedFields: Int32Array;

  private firstContext: Context | undefined;

  constructor(index: number, regions: readonly string[], genesis: unknown, maxOperations: number, fields: number) {
    this.index = index;
    this.regions = regions;
    this.genesis = genesis;
    this.own = new Int32Array(maxOperations);
    this.shownFields = new Array(fields).fill(undefined);
    this.judgedFields = new Int32Array(fields);
  }

  begin(startMs: number): void {
    this.clock.ms = startMs;
    this.earlierIds = 0;
    this.session = 0;
    this.firstMessage = 0;
    this.sent = 0;
    this.received = 0;
    this.restartedAt = -1;
    this.forget();
  }

  /** Resets the bookkeeping for this region's replica, after it has lost all its data. */
  forget(): void {
    this.view = undefined;
    this.stampL = -1;
    this.stampC = 0;
    this.ownCount = 0;
    this.broadcast = 0;
    this.backup = undefined;
    this.undoable = [];
    this.hasUndone = false;
    this.invalidateChecks();
  }

  /** Marks the undo stack as possibly lost after a restart, because only some CRDTs persist their undo history. */
  mayForgetUndo(): void {
    for (const [at, change] of this.undoable.entries()) this.undoable[at] = { ...change, isRemembered: false };
    this.hasUndone = false;
  }

  /** Invalidates the cached check results, so that the next check examines every field. */
  invalidateChecks(): void {
    this.judgedAt = -1;
    for (let field = 0; field < this.judgedFields.length; field++) this.judgedFields[field] = -1;
  }

  /**
   * Assigns the id of this region's next replica, and returns its context.
   * @param number a small positive replica number, unique within the schedule
   */
  renew(number: number, environment: ScheduleEnvironment): ReplicaContext {
    const base = this.regions[this.index]!;
    this.id = this.earlierIds === 0 ? base : `${base}${this.earlierIds + 1}`;
    if (this.earlierIds > 0 || number !== this.index + 1)
      return this.setContext(new Context(this, this.id, number, number, environment));
    // Most regions keep their first replica id, so that context is allocated once and reused across schedules.
    this.firstContext ??= new Context(this, this.id, number, number, environment);
    this.firstContext.begin();
    return this.setContext(this.firstContext);
  }

  private setContext(context: ReplicaContext): ReplicaContext {
    this.context = context;
    return context;
  }

  /**
   * Creates a context for temporary copies of this replica. They keep its id, but get their own random numbers, so that
   * they do not affect the original's.
   */
  contextForCopies(environment: ScheduleEnvironment): ReplicaContext {
    return new Context(this, this.id, this.context.number, -this.context.number, environment);
  }
}

/** Creates a standalone context, for a sample replica that is only inspected and takes part in no schedule. */
export function sampleContext(genesis: unknown, ids = REGION_IDS): ReplicaContext {
  const region = new Region(0, ids.slice(0, 3), genesis, 0, 0);
  region.begin(START_MS);
  return region.renew(1, { reaches: () => true, learned() {}, sharedService: new Map(), randomSeed: 0 });
}

/** The change that one operation made to a region's value of a field, or of one key of a field. */
export interface UndoableChange {
  readonly group: CellGroup;
  /**
   * The value, item or element that the operation removed (`gone`) and added (`came`). Each is ABSENT if there is none.
   */
  readonly gone: unknown;
  readonly came: unknown;
  /** The amount by which the operation changed a counter. */
  readonly amount: number;
  /** The list's items before the removal, to check that an undo restores the removed item to its position. */
  readonly among: readonly unknown[];
  /**
   * True if the change must still be in the replica's undo history. False if it may have been dropped, as after a
   * restart.
   */
  readonly isRemembered: boolean;
}
