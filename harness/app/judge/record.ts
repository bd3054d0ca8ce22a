// What a run writes down, and all that the judge reads. Plain data: times are ns since the start of the run, on any clock.
import type { Evidence } from "../../verdict/evidence.ts";
import type { Claim } from "../../verdict/needs.ts";

export interface Effect {
  atNs: number;
  /** 0: not known. */
  worker: number;
  incarnation: number;
  /** The line or the request that shows it. */
  text: string;
  /** True if its receiver recognised it as a repetition. */
  harmless: boolean;
}

/** A row of the ledger: one job or request. */
export interface WorkUnit {
  /** Only in histories before 0.6: the tables in which a missing job may still be waiting. */
  inRow?: { tables: readonly string[]; longTimeoutMs?: number | undefined; hasUnreadTimeout?: boolean | undefined };
  /** Undefined for a job of a batch whose effects are only counted. */
  name: string | undefined;
  trial: number;
  offeredNs: number;
  /** False: refused, or never confirmed. Undefined if the run did not offer it, and saw only its effects. */
  accepted: boolean | undefined;
  /** True if the run sees effects, and this unit must have one. */
  owesEffect: boolean;
  /** True if this is an extra effect that matches no submitted job. */
  isSurplus?: boolean;
  effects: Effect[];
  /** Only the work of `--due` has it. */
  tick?: {
    dueNs: number;
    /** False if the trial ended before this tick's effect was due. */
    wasAwaited: boolean;
    /** False if faults kept every worker from running it. */
    couldRun: boolean;
  };
}

/** New jobs that test recovery after a fault: those submitted from `offeredNs` to `endNs`. */
export interface Probe {
  offeredNs: number;
  endNs: number;
  /** The first work in this time. Absent if there was none. */
  resumedNs?: number | undefined;
  /** How much of the time from the end of the faults to `resumedNs` was not spent on recovery: older work, the producer's start, a stalled machine. */
  excusedMs: number;
  /** The workers that took part in the work without faults, and have not since the end of the faults. */
  silentWorkers: number[];
  /** The locks of periodic work that nobody has acquired since the fault ended. */
  silentLocks: string[];
}

/** One check of whether the program works after a fault. The first uses the original processes. */
export interface Attempt {
  after: "healing" | "new workers" | "an hour" | "a longer wait";
  /** Absent if there was no new work to offer. */
  probe?: Probe | undefined;
  /** Where undone work still waited when its time was over. */
  waiting: string[];
}

export interface Healing {
  healedNs: number;
  boundMs: number;
  attempts: Attempt[];
  /** Set if missing jobs were still stored at the end, and the clocks could not be moved. It says so in sentences. */
  stillStored?: string | undefined;
  /** Only in histories before 0.6: a timeout of the program that the run did not wait for. */
  longTimeoutMs?: number | undefined;
}

/** The traits of a trial that decide whether its failures are violations. */
export interface TrialKind {
  /** As `--only-faults` names it. null: the trial without faults. */
  fault: string | null;
  role?: string | undefined;
  /** Numbers the trials that have the same fault and role, from 1. */
  nth?: number | undefined;
  /** True if the fault must hit a running job to count. */
  aimed?: boolean | undefined;
  /** True for a graceful shutdown, in which `--guarantee` allows no loss or duplicate. */
  graceful?: boolean | undefined;
  /** True for a rare fault that the user did not select. Its failures are reported as not guaranteed. */
  tolerated?: boolean | undefined;
  /** True if Redis lost writes, and the user has not asked for it. No program can keep its data right then. */
  losesWrites?: boolean | undefined;
}

export interface Trial extends TrialKind {
  id: number;
  round: number;
  /** When its fault began. Absent if it never did. */
  startNs?: number | undefined;
  /** Why the trial tested nothing. Absent if its fault hit as planned. */
  missed?: string | undefined;
  /** How many of its faults the record shows inside a job. */
  faultsInJob?: number | undefined;
  /** Trials with overlapping faults share one recovery phase. This is the id of the trial that records it. */
  sharesWith?: number | undefined;
  healing?: Healing | undefined;
  /** The jobs that were done only after the recovery deadline. */
  late?: readonly WorkUnit[] | undefined;
  /** False if the run was interrupted in it. */
  isComplete: boolean;
  /** True: while the program should have recovered, the machine gave the run little processor time. */
  wasStarved?: boolean | undefined;
  /** When the machine stalled for long enough to end a lease. */
  stalls: { startNs: number; endNs: number }[];
}

/** Something that a property forbids, such as a failed check or the exit of a process with an error. */
export interface Incident {
  property: string;
  /** Incidents are grouped into findings by their class. */
  class?: string;
  trial: number;
  atNs: number;
  /** True if the test itself had paused or killed the worker that should have answered. */
  isUnavoidable?: boolean;
}

export interface AppRecord<Seen extends Incident = Incident> {
  /** Absent if the run sees no effects. */
  guarantee: "exactly-once" | "at-least-once" | "at-most-once" | undefined;
  /** True if the user has set the recovery bound, so no timeout of the program excuses a wait. */
  hasOwnBound: boolean;
  ledger: readonly WorkUnit[];
  trials: readonly Trial[];
  /** The other properties, which only an incident violates. */
  incidentProperties: readonly (Pick<PropertyFindings, "name" | "claim" | "tested"> & {
    inconclusiveReason?: string | undefined;
  })[];
  incidents: readonly Seen[];
}

/** What went wrong with one property in one trial. */
export interface Harm {
  property: string;
  trial: Trial;
  kind: "lost" | "twice" | "stuck process" | "stuck data" | "stuck" | "keeps losing" | "slow" | "incident";
  units: readonly WorkUnit[];
  /** Why the failure is tolerated. Absent for a violation. */
  excuse?: "guarantee" | "lost writes" | "tolerated" | "long timeout" | "unavoidable" | undefined;
}

/** The failures, evidence and inconclusive results for one property. */
export interface PropertyFindings {
  name: string;
  harms: Harm[];
  inconclusiveReasons: string[];
  claim: Claim;
  tested: Evidence;
}
