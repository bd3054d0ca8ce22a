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
  /** True: its receiver recognised it as a repetition. */
  harmless: boolean;
}

/** A row of the ledger: one job or request. */
export interface WorkUnit {
  /** Only for undone work that may wait in a row, which the run cannot see. `longTimeoutMs`: a timeout for which it did not wait. */
  inRow?: { tables: readonly string[]; longTimeoutMs?: number | undefined; hasUnreadTimeout?: boolean | undefined };
  /** Undefined: one of a batch, known only by its count. */
  name: string | undefined;
  /** The id of its trial. */
  trial: number;
  offeredNs: number;
  /** False: refused, or never confirmed. Undefined: the run did not offer it, and saw only its effects. */
  accepted: boolean | undefined;
  /** True: the run sees effects, and this unit must have one. */
  owesEffect: boolean;
  /** True: its effect fits no offered work that still lacked one. */
  isSurplus?: boolean;
  effects: Effect[];
  /** Only the work of `--due` has it. */
  tick?: {
    dueNs: number;
    /** False: the trial was over before this tick had had its time. */
    wasAwaited: boolean;
    /** False: faults kept every worker from running it. */
    couldRun: boolean;
  };
}

/** Fresh work after a fault. It is the units that were offered from `offeredNs` to `endNs`. */
export interface Probe {
  offeredNs: number;
  endNs: number;
  /** The first work in this time. Absent: there was none. */
  resumedNs?: number | undefined;
  /** How much of the time from the healing to `resumedNs` was not spent on recovery: older work, the producer's start, a stalled machine. */
  excusedMs: number;
  /** The workers that took part in the work without faults, and have not since the healing. */
  silentWorkers: number[];
  /** The same for periodic work, by the names of its locks. */
  silentLocks: string[];
}

/** One look at whether the program works. The first is at the old processes. */
export interface Attempt {
  /** What the run did before it. */
  after: "healing" | "new workers" | "an hour" | "a longer wait";
  /** Absent: there was no fresh work to offer. */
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

/** How the harm of a fault counts. */
export interface TrialKind {
  /** As `--only-faults` names it. null: the trial without faults. */
  fault: string | null;
  role?: string | undefined;
  /** From 1. Only trials that share their fault and their role have it. */
  nth?: number | undefined;
  /** True: it must hit a job, and tests the guarantee. */
  aimed?: boolean | undefined;
  /** True: every deployment has it, so the guarantee excuses nothing. */
  graceful?: boolean | undefined;
  /** True: only some deployments have it, and the user has not named it. Its harm is a limit. */
  tolerated?: boolean | undefined;
  /** True: Redis lost writes, and the user has not asked for it. No program can keep its data right then. */
  losesWrites?: boolean | undefined;
}

export interface Trial extends TrialKind {
  id: number;
  round: number;
  /** When its fault began. Absent: it never did. */
  startNs?: number | undefined;
  /** Why it tests nothing, as a sentence. Absent: it struck. */
  missed?: string | undefined;
  /** How many of its faults the record shows inside a job. */
  faultsInJob?: number | undefined;
  /** Trials whose faults overlap have one healing. This is the id of the trial that has it. */
  sharesWith?: number | undefined;
  healing?: Healing | undefined;
  /** The work that was done, but long after the bound.  */
  late?: readonly WorkUnit[] | undefined;
  /** False: the run was interrupted in it. */
  isComplete: boolean;
  /** True: while the program should have recovered, the machine gave the run little processor time. */
  wasStarved?: boolean | undefined;
  /** When the machine stalled for long enough to end a lease. */
  stalls: { startNs: number; endNs: number }[];
}

/** Something that a property forbids, such as a failed check or the exit of a process with an error. */
export interface Incident {
  property: string;
  /** Incidents of different classes are different harms. */
  class?: string;
  trial: number;
  atNs: number;
  /** True: the test itself had paused or killed the worker that should have answered. */
  isUnavoidable?: boolean;
}

export interface AppRecord<Seen extends Incident = Incident> {
  /** Absent: the run sees no effects. */
  guarantee: "exactly-once" | "at-least-once" | "at-most-once" | undefined;
  /** True: the user has set the recovery bound, so no timeout of the program excuses a wait. */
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
  /** The work that it happened to. */
  units: readonly WorkUnit[];
  /** Why it is a limit. Absent: it is a violation. */
  excuse?: "guarantee" | "lost writes" | "tolerated" | "long timeout" | "unavoidable" | undefined;
}

/** What the rules of one property have found. A doubt says why the run could not tell. */
export interface PropertyFindings {
  name: string;
  harms: Harm[];
  inconclusiveReasons: string[];
  claim: Claim;
  tested: Evidence;
}
