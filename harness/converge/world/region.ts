import type { ReplicaContext } from "../../contracts/crdt-adapter.ts";
import { Random } from "../../core/random-stream.ts";
import { isIdOfRegion } from "../region-names.ts";
import type { Group } from "../schedule/pool.ts";
import { START_MS } from "../schedule/schedule.ts";
import type { PreparedReplica } from "./replica.ts";
import type { Knowledge } from "./truth.ts";

/** The names of the regions. They are not in alphabetical order, so that the order of ids is not the order of the regions. */
export const REGION_IDS: readonly string[] = ["fra", "cai", "iad", "gru", "syd", "nrt", "bom", "cpt", "arn"];

/** The ids of all places. Those after the user's names have default ids, as for a replica that joins late. */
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

/** What a replica can use besides messages: links, the state of other regions, and a service that all share. */
export interface ScheduleEnvironment {
  reaches(region: number, other: number): boolean;
  learned(region: number, other: number): void;
  readonly sharedService: Map<string, unknown>;
  /** Seed of `random` in this schedule. */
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

  /** Which random numbers it gets. Negative for a copy of a replica. */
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

  /** A new schedule. */
  begin(): void {
    this.randomNumbers = undefined;
  }

  /** An arrow function, because users may destructure the context. */
  readonly random = (): number => {
    this.randomNumbers ??= new Random().seed(this.environment.randomSeed, this.stream);
    return this.randomNumbers.fraction();
  };

  reaches(region: number): boolean {
    return this.environment.reaches(this.index, region);
  }

  get world(): Map<string, unknown> {
    return this.sharedService;
  }

  get sharedService(): Map<string, unknown> {
    return this.environment.sharedService;
  }

  learned(region: number): void {
    // What a copy reads, its original does not know.
    if (this.stream > 0) this.environment.learned(this.index, region);
  }
}

/** A save from which a region may come back later, and what the runner knew of the region then. */
interface Backup {
  readonly saved: unknown;
  readonly knowledge: Knowledge;
  readonly ownCount: number;
  readonly sent: number;
  /** `World.collections` at the time of the backup. */
  readonly collections: number;
  readonly stampL: number;
  readonly stampC: number;
  readonly undoable: readonly Change[];
}

/** One region: its replica, its clock, and what the runner remembers of it. */
export class Region {
  readonly index: number;
  readonly regions: readonly string[];
  readonly genesis: unknown;
  readonly clock = new WallClock();
  replica!: PreparedReplica;
  context!: ReplicaContext;
  /** Its present id. It gets a new one when it has lost everything. */
  id = "";
  /** How many ids it has had before this one. */
  earlierIds = 0;
  /** How often the region has forgotten something. A message from an earlier session does not show what the region knows now. */
  session = 0;
  /** The messages before this number were sent to an earlier id. */
  firstMessage = 0;
  /** Its last backup. */
  backup: Backup | undefined;
  /** The value that it showed last. */
  view: unknown;
  /** The last known stamp of its hybrid logical clock. */
  stampL = -1;
  stampC = 0;
  /** How many messages it has sent and received. */
  sent = 0;
  received = 0;
  /** The operations that it accepted under its present id, and how many of them it has broadcast. */
  readonly own: Int32Array;
  ownCount = 0;
  broadcast = 0;
  /** The number of operations in all regions at its last restart. -1: it never restarted. */
  restartedAt = -1;
  /** `Truth.learnt` at the last check of its value. -1: the next check must not be skipped. */
  judgedAt = -1;
  /** The changes by its own operations that an undo can take back. The newest is the last. */
  undoable: Change[] = [];
  /** Whether it has tried an undo. It may refuse the first one, because some libraries record changes only from then on. */
  hasUndone = false;
  /** For each field: its value at the last check, and `Truth.learntOf` at that time. */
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

  /** Resets everything before the region gets a new id. */
  forget(): void {
    this.view = undefined;
    this.stampL = -1;
    this.stampC = 0;
    this.ownCount = 0;
    this.broadcast = 0;
    this.backup = undefined;
    this.undoable = [];
    this.hasUndone = false;
    this.judgeAnew();
  }

  /** After a restart, some replicas still have their undo history, and others have lost it. */
  mayForgetUndo(): void {
    for (const [at, change] of this.undoable.entries()) this.undoable[at] = { ...change, isRemembered: false };
    this.hasUndone = false;
  }

  /** The next check looks at all fields again. */
  judgeAnew(): void {
    this.judgedAt = -1;
    for (let field = 0; field < this.judgedFields.length; field++) this.judgedFields[field] = -1;
  }

  /** @param number small positive integer, unique within the schedule */
  renew(number: number, environment: ScheduleEnvironment): ReplicaContext {
    const base = this.regions[this.index]!;
    this.id = this.earlierIds === 0 ? base : `${base}${this.earlierIds + 1}`;
    if (this.earlierIds > 0 || number !== this.index + 1)
      return this.setContext(new Context(this, this.id, number, number, environment));
    // Most replicas never lose everything. Their context is made once and used in all schedules.
    this.firstContext ??= new Context(this, this.id, number, number, environment);
    this.firstContext.begin();
    return this.setContext(this.firstContext);
  }

  private setContext(context: ReplicaContext): ReplicaContext {
    this.context = context;
    return context;
  }

  /** A context for copies of the replica. They have the same id, but random numbers of their own, so the original is not disturbed. */
  contextForCopies(environment: ScheduleEnvironment): ReplicaContext {
    return new Context(this, this.id, this.context.number, -this.context.number, environment);
  }
}

/** The context of a replica outside any schedule. */
export function sampleContext(genesis: unknown, ids = REGION_IDS): ReplicaContext {
  const region = new Region(0, ids.slice(0, 3), genesis, 0, 0);
  region.begin(START_MS);
  return region.renew(1, { reaches: () => true, learned() {}, sharedService: new Map(), randomSeed: 0 });
}

/** The change that one operation made to a region's value of a field, or of one key of a field. */
export interface Change {
  readonly group: Group;
  /** The value, item or element that was removed (`gone`) or added (`came`). ABSENT: none. */
  readonly gone: unknown;
  readonly came: unknown;
  /** By how much a counter rose. */
  readonly amount: number;
  /** The items of the list before `gone` was removed. */
  readonly among: readonly unknown[];
  /** False: it is not known whether the replica still remembers it. */
  readonly isRemembered: boolean;
}
