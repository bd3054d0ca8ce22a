// The record of a run, which is the only input to the verdict. Times are in ns since the run started.
import type { Evidence } from "../../verdict/evidence.ts";
import type { Claim } from "../../verdict/needs.ts";

export interface Effect {
  atNs: number;
  /** The worker that produced the effect, or 0 if unknown. */
  worker: number;
  incarnation: number;
  /** The output line or HTTP request in which the effect was observed. */
  text: string;
  /** True if the receiving service recognised the effect as a duplicate by its idempotency key. */
  harmless: boolean;
}

/** One submitted job or request, with the effects that it had. */
export interface JobRecord {
  /** Only in histories before 0.6: the tables in which a missing job may still be waiting. */
  inRow?: { tables: readonly string[]; longTimeoutMs?: number | undefined; hasUnreadTimeout?: boolean | undefined };
  /** The job's name. Undefined if effects are only counted, and cannot be matched to jobs. */
  name: string | undefined;
  trial: number;
  offeredNs: number;
  /** Whether the program accepted the job. Undefined if Holdfast did not submit it, and saw only its effects. */
  accepted: boolean | undefined;
  /** True if the job must have an effect: it was accepted, and the run observes effects. */
  owesEffect: boolean;
  /** True if this is an extra effect that matches no submitted job. */
  isSurplus?: boolean;
  effects: Effect[];
  /** Set only if the job is a scheduled run of a cron job (`--due`). */
  tick?: {
    dueNs: number;
    /** False if the trial ended before this tick's effect was due. */
    wasAwaited: boolean;
    /** False if faults kept every worker from running the job at this tick. */
    couldRun: boolean;
  };
}

/** New jobs that test recovery after a fault: those submitted from `offeredNs` to `endNs`. */
export interface Probe {
  offeredNs: number;
  endNs: number;
  /** When the program first did work during the probe. Absent if it did none. */
  resumedNs?: number | undefined;
  /** The time before `resumedNs` that does not count as recovery time, because it was spent on older jobs, producer start-up or machine stalls. */
  excusedMs: number;
  /** The workers that were active in the baseline, but have been inactive since the faults healed. */
  silentWorkers: number[];
  /** The locks of periodic work that nobody has acquired since the fault ended. */
  silentLocks: string[];
}

/** One check of whether the program works after a fault. The first check uses the original processes, and later ones use restarted processes. */
export interface RecoveryCheck {
  after: "healing" | "new workers" | "an hour" | "a longer wait";
  /** The new jobs that tested recovery. Absent if no new jobs could be submitted. */
  probe?: Probe | undefined;
  /** The keys in which unfinished jobs were still queued at the deadline. */
  waiting: string[];
}

export interface Recovery {
  healedNs: number;
  boundMs: number;
  attempts: RecoveryCheck[];
  /** A message that is set if missing jobs were still stored at the end, and time could not be advanced to see whether they return. */
  stillStored?: string | undefined;
  /** Only in histories before 0.6: a timeout of the program that the run did not wait for. */
  longTimeoutMs?: number | undefined;
}

/** The traits of a trial that decide whether its failures are violations. */
export interface TrialKind {
  /** The fault's name, as in `--only-faults`, or null for the baseline. */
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
  /** True if Redis lost writes through a fault that the user did not request. No program can keep its data correct then, so failures are tolerated. */
  losesWrites?: boolean | undefined;
}

export interface Trial extends TrialKind {
  id: number;
  round: number;
  /** When the trial's fault began. Absent if it was never injected. */
  startNs?: number | undefined;
  /** Why the trial tested nothing. Absent if its fault hit as planned. */
  missed?: string | undefined;
  /** How many of the trial's faults are known to have hit a running job. */
  faultsInJob?: number | undefined;
  /** `Recovery.stillStored` for the baseline, which has no recovery phase. */
  stillStored?: string | undefined;
  /** Trials with overlapping faults share one recovery phase. This is the id of the trial that records it. */
  sharesWith?: number | undefined;
  healing?: Recovery | undefined;
  /** The jobs that were done only after the recovery deadline. */
  late?: readonly JobRecord[] | undefined;
  /** False if the run was interrupted during this trial. */
  isComplete: boolean;
  /** True if the program was starved of CPU time while it should have been recovering. */
  wasStarved?: boolean | undefined;
  /** When the machine stalled for long enough to end a lease. */
  stalls: { startNs: number; endNs: number }[];
}

/** A single event that violates a property, such as a crash or a failed `--check`. */
export interface ViolationEvent {
  property: string;
  /** The category by which these events are grouped into findings, such as "worker crashed". */
  class?: string;
  trial: number;
  atNs: number;
  /** True if the test itself had paused or killed the worker that should have answered. */
  isUnavoidable?: boolean;
}

export interface AppRecord<Seen extends ViolationEvent = ViolationEvent> {
  /** The delivery guarantee to check. Undefined if the run observes no effects. */
  guarantee: "exactly-once" | "at-least-once" | "at-most-once" | undefined;
  /** True if the user set a deadline with `--recover-within`, which the program's own timeouts do not extend. */
  hasOwnBound: boolean;
  ledger: readonly JobRecord[];
  trials: readonly Trial[];
  /** The properties that a single event can violate, such as "no crash". */
  incidentProperties: readonly (Pick<PropertyFindings, "name" | "claim" | "tested"> & {
    inconclusiveReason?: string | undefined;
  })[];
  incidents: readonly Seen[];
}

/** What went wrong with one property in one trial. */
export interface Failure {
  property: string;
  trial: Trial;
  kind: "lost" | "twice" | "stuck process" | "stuck data" | "stuck" | "keeps losing" | "slow" | "incident";
  units: readonly JobRecord[];
  /** Why the failure is tolerated. Absent for a violation. */
  excuse?: "guarantee" | "lost writes" | "tolerated" | "long timeout" | "unavoidable" | undefined;
}

/** The failures, evidence and inconclusive results for one property. */
export interface PropertyFindings {
  name: string;
  harms: Failure[];
  inconclusiveReasons: string[];
  claim: Claim;
  tested: Evidence;
}
