import { OPERATION_KINDS, type OperationKind } from "../../contracts/crdt-fields.ts";
import {
  type ConvergenceTimes,
  keepShortestLossExamples,
  mergeConvergenceTimes,
  type ToleratedDataLoss,
} from "../../results/converge-schema.ts";
import { EVENT_KINDS } from "../schedule/schedule.ts";

/** Coverage goals: situations that a search should produce at least once, each with its label in the result. */
export const SITUATION_LABELS = {
  vanished: "something vanished while messages were missing",
  duplicateLate: "a duplicate was delivered after later messages",
  outOfOrder: "a message overtook an earlier one",
  toFormerLife: "a message reached a replica that had lost everything since",
  gap: "a message arrived before its causes",
  concurrentWrites: "concurrent writes of one register met",
  tie: "a tie of timestamps was decided",
  concurrentRemove: "a remove met a concurrent add",
  rolledBack: "a replica came back from an old backup and had forgotten something",
  restartBetween: "a replica restarted between an add and its remove",
  pendingLost: "a restart lost operations that waited for their causes",
  forgotten: "a loss of everything took operations that nobody else had",
  driftRefusal: "a message was refused for clock drift",
  otherRefusal: "a message was refused for another reason",
  operationRefused: "a local operation was refused",
  clockBack: "a wall clock stepped back behind an issued stamp",
  collectedInPartition: "a collection ran during a partition",
  collectedSome: "a collection dropped tombstones",
  forwardedAgain: "a message reached a replica over two ways",
  restartAfterAnswer: "the server restarted after it had answered a write",
} as const;

export type SituationKey = keyof typeof SITUATION_LABELS;

export const SITUATION_KEYS = Object.keys(SITUATION_LABELS) as readonly SituationKey[];
export const SITUATION = Object.fromEntries(SITUATION_KEYS.map((key, index) => [key, index])) as Readonly<
  Record<SituationKey, number>
>;

/**
 * The names of the counters that record what a run exercised. A property passes only if its counters show that it was
 * tested.
 */
export type EvidenceCounter =
  | "operations"
  | "changed values"
  | "synced changes"
  | "placed items"
  | "guarded operations"
  | "undos"
  | "collections"
  | "late joiners"
  | "skipped joiners"
  | "synced changes of an only writer"
  | "written values that a sync replaced"
  | "calm runs"
  | "concurrent pairs"
  | "checks at rest"
  | "absences"
  | "backlogs"
  | "missed backlogs"
  | "corrected clocks"
  | "messages with assumed delivery"
  | "broadcasts replayed to a late joiner"
  | "exceptions under clock skew";

/**
 * Counts of events and situations over all schedules. They are plain numbers, so the counts of several threads can be
 * added.
 */
export class Coverage {
  schedules = 0;
  deepSchedules = 0;
  /**
   * The number of executed events of each kind. `skipped` counts no-op events, such as a delivery with no message in
   * flight.
   */
  readonly events = new Float64Array(EVENT_KINDS.length);
  skipped = 0;
  readonly sometimes = new Float64Array(SITUATION_KEYS.length);
  /** A bit mask of the operation kinds that a replica has accepted at least once. */
  accepted = 0;
  /** How many operations of each kind were refused. */
  readonly refused = new Float64Array(OPERATION_KINDS.length);

  readonly evidence = new Map<EvidenceCounter, number>();
  /** The names of the application's actions that have completed at least once. */
  readonly actions = new Set<string>();
  /** The names of the actions that have changed a view at least once. */
  readonly visibleActions = new Set<string>();
  /** The largest numbers of operations and of rows in any single schedule. */
  reached = { operations: 0, rows: 0 };
  /**
   * Examples of data loss that the application's design tolerates. They are reported as "not guaranteed", and do not
   * fail the run.
   */
  limits: ToleratedDataLoss[] = [];
  agreement: ConvergenceTimes | undefined;

  noteLimit(limit: ToleratedDataLoss): void {
    this.limits = keepShortestLossExamples([...this.limits, limit]);
  }

  /**
   * Records how many sync rounds and how much virtual time diverged replicas needed to converge after the network
   * healed.
   */
  noteAgreement(rounds: number, ms: number): void {
    this.agreement = mergeConvergenceTimes([this.agreement, { schedulesByRounds: { [rounds]: 1 }, longestMs: ms }]);
  }

  count(unit: EvidenceCounter, times = 1): void {
    if (times > 0) this.evidence.set(unit, (this.evidence.get(unit) ?? 0) + times);
  }

  reach(what: keyof Coverage["reached"], size: number): void {
    if (size > this.reached[what]) this.reached[what] = size;
  }

  countSituation(index: number): void {
    this.sometimes[index]!++;
  }

  take(other: CoverageNumbers): void {
    this.schedules += other.schedules;
    this.deepSchedules += other.deepSchedules;
    this.skipped += other.skipped;
    for (const [unit, times] of other.evidence) this.count(unit, times);
    for (const name of other.actions) this.actions.add(name);
    for (const name of other.visibleActions) this.visibleActions.add(name);
    this.limits = keepShortestLossExamples([...this.limits, ...other.limits]);
    this.agreement = mergeConvergenceTimes([this.agreement, other.agreement]);
    this.reach("operations", other.reached.operations);
    this.reach("rows", other.reached.rows);
    this.accepted |= other.accepted;
    for (let index = 0; index < this.refused.length; index++) this.refused[index]! += other.refused[index]!;
    for (let index = 0; index < this.events.length; index++) this.events[index]! += other.events[index]!;
    for (let index = 0; index < this.sometimes.length; index++) this.sometimes[index]! += other.sometimes[index]!;
  }

  reset(): void {
    this.schedules = 0;
    this.deepSchedules = 0;
    this.skipped = 0;
    this.evidence.clear();
    this.actions.clear();
    this.visibleActions.clear();
    this.limits = [];
    this.agreement = undefined;
    this.reached = { operations: 0, rows: 0 };
    this.accepted = 0;
    this.refused.fill(0);
    this.events.fill(0);
    this.sometimes.fill(0);
  }

  /** The total number of executed events, excluding no-ops. */
  get total(): number {
    return this.events.reduce((sum, count) => sum + count, 0);
  }

  histogram(): Record<string, number> {
    const counts = Object.fromEntries(EVENT_KINDS.map((kind, index) => [kind, this.events[index]!]));
    return { ...counts, "nothing to do": this.skipped };
  }

  /**
   * Returns how often each coverage situation occurred, by label.
   * @param possible the situations to list even if their count is zero
   */
  sometimesCounts(possible: readonly SituationKey[] = SITUATION_KEYS): Record<string, number> {
    const shown = SITUATION_KEYS.filter((key) => possible.includes(key) || this.sometimes[SITUATION[key]]! > 0);
    return Object.fromEntries(shown.map((key) => [SITUATION_LABELS[key], this.sometimes[SITUATION[key]]!]));
  }

  /** Lists the operation kinds that the CRDT rejected every time, and that are therefore untested. */
  alwaysRefused(): OperationKind[] {
    return OPERATION_KINDS.filter(
      (_, index) => this.refused[index]! >= ENOUGH_REFUSALS && (this.accepted & (1 << index)) === 0,
    );
  }

  numbers(): CoverageNumbers {
    return {
      evidence: [...this.evidence],
      actions: [...this.actions],
      visibleActions: [...this.visibleActions],
      reached: { ...this.reached },
      limits: this.limits,
      agreement: this.agreement,
      accepted: this.accepted,
      refused: Array.from(this.refused),
      schedules: this.schedules,
      deepSchedules: this.deepSchedules,
      skipped: this.skipped,
      events: Array.from(this.events),
      sometimes: Array.from(this.sometimes),
    };
  }
}

/** The minimum number of rejections before an operation kind is reported as always rejected. Fewer could be chance. */
const ENOUGH_REFUSALS = 20;

export interface CoverageNumbers {
  evidence: readonly [EvidenceCounter, number][];
  actions: readonly string[];
  visibleActions: readonly string[];
  reached: Coverage["reached"];
  limits: readonly ToleratedDataLoss[];
  agreement: ConvergenceTimes | undefined;
  accepted: number;
  refused: readonly number[];
  schedules: number;
  deepSchedules: number;
  skipped: number;
  events: readonly number[];
  sometimes: readonly number[];
}
