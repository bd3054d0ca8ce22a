// Types for the facts from which the verdict is computed: jobs, side effects, faults and recovery checks. Times are in
// ns since the run started.
import type { CoverageEvidence } from "../../verdict/evidence.ts";
import type { PropertyKind } from "../../verdict/needs.ts";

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

/** One submitted job or request, with the side effects that were observed for it. More than one means a duplicate. */
export interface JobRecord {
  /** The tables in which a missing job may still be waiting, if a stored history names them. */
  inRow?: { tables: readonly string[]; longTimeoutMs?: number | undefined; hasUnreadTimeout?: boolean | undefined };
  /** The job's id. Undefined if side effects carry no usable id, so that jobs can only be counted. */
  name: string | undefined;
  trial: number;
  offeredNs: number;
  /** Whether the program accepted the job. Undefined if Holdfast did not submit it, and saw only its effects. */
  accepted: boolean | undefined;
  /**
   * True if the job counts as lost unless its side effect is seen: the program accepted it, and the user configured how
   * to observe side effects.
   */
  owesEffect: boolean;
  /** True if this record was created for a side effect that matches no submitted job. */
  isSurplus?: boolean;
  effects: Effect[];
  /** Set only if the job is a scheduled run of a cron job (`--due`). */
  tick?: {
    dueNs: number;
    /** False if the test ended too early to tell whether this scheduled run happened. */
    wasAwaited: boolean;
    /** False if injected faults had taken down every worker when this cron run was due. */
    couldRun: boolean;
  };
}

/**
 * A recovery check: new jobs that are submitted after a fault, between `offeredNs` and `endNs`, to see whether the
 * program works again.
 */
export interface Probe {
  offeredNs: number;
  endNs: number;
  /** When the program first did work after these new jobs were submitted. Absent if it did none. */
  resumedNs?: number | undefined;
  /**
   * Time to subtract from the measured recovery time, because it was spent on older jobs, on starting the producer, or
   * in a machine stall.
   */
  excusedMs: number;
  /** The workers that were active in the fault-free run, but have done nothing since the fault ended. */
  silentWorkers: number[];
  /** The locks of periodic work that nobody has acquired since the fault ended. */
  silentLocks: string[];
}

/**
 * One check of whether the program works after a fault. The first check uses the original processes, and later ones use
 * restarted processes.
 */
export interface RecoveryCheck {
  after: "healing" | "new workers" | "an hour" | "a longer wait";
  /** The new jobs that tested recovery. Absent if no new jobs could be submitted. */
  probe?: Probe | undefined;
  /** The Redis keys in which unfinished jobs were still queued at the recovery deadline. */
  waiting: string[];
}

export interface Recovery {
  healedNs: number;
  boundMs: number;
  attempts: RecoveryCheck[];
  /**
   * Why the result is inconclusive, if unfinished jobs were still stored at the end and the clock could not be advanced
   * to see whether they are redelivered.
   */
  stillStored?: string | undefined;
  /** A queue timeout that was too long for the test to wait for. Only a stored history can name one. */
  longTimeoutMs?: number | undefined;
}

/**
 * Describes a trial (the test of one fault) as far as needed to decide whether a lost or duplicated job fails the run.
 */
export interface TrialKind {
  /** The injected fault's name, as in `--only-faults`, or null for the fault-free run. */
  fault: string | null;
  role?: string | undefined;
  /** A sequence number from 1, if the same fault is tested several times on the same type of worker. */
  nth?: number | undefined;
  /** True if the fault counts as tested only when it interrupts a running job. */
  aimed?: boolean | undefined;
  /**
   * True if the fault is a graceful shutdown (SIGTERM). It must never lose or duplicate a job, whatever `--guarantee`
   * says.
   */
  graceful?: boolean | undefined;
  /**
   * True if the trial only timed an ordinary event, such as a worker's start. That is no fault, so it must not
   * duplicate a job.
   */
  isOrdinary?: boolean | undefined;
  /** True for a rare fault that the user did not select. Its failures are reported as not guaranteed. */
  tolerated?: boolean | undefined;
  /**
   * True if Redis lost writes through a fault that the user did not request. No program can keep its data correct then,
   * so failures are tolerated.
   */
  losesWrites?: boolean | undefined;
}

export interface Trial extends TrialKind {
  id: number;
  round: number;
  /** When the trial's fault began. Absent if it was never injected. */
  startNs?: number | undefined;
  /** An explanation for the report if the fault was not injected as planned, for example because no job was running. */
  missed?: string | undefined;
  /** How many of the trial's faults are known to have hit a running job. */
  faultsInJob?: number | undefined;
  /**
   * How many jobs their queue completed, but whose log line, which follows the acknowledgement, a fault may have
   * prevented.
   */
  unloggedJobs?: number | undefined;
  /**
   * For the fault-free run only: why its result is inconclusive, if unfinished jobs were still stored at the end and
   * may run later.
   */
  stillStored?: string | undefined;
  /**
   * If several faults were injected together, recovery is checked only once. This is the id of the trial that holds the
   * result.
   */
  sharesWith?: number | undefined;
  healing?: Recovery | undefined;
  /** The jobs that were done only after the recovery deadline. */
  late?: readonly JobRecord[] | undefined;
  /** False if the run was interrupted during this trial. */
  isComplete: boolean;
  /** True if the program was starved of CPU time while it should have been recovering. */
  wasStarved?: boolean | undefined;
  /** The periods in which the test machine stalled for long enough to let a lock expire. */
  stalls: { startNs: number; endNs: number }[];
}

/** A single event that violates a property, such as a crash or a failed `--check`. */
export interface ViolationEvent {
  property: string;
  /** The category by which these events are grouped into findings, such as "worker crashed". */
  class?: string;
  trial: number;
  atNs: number;
  /** True if a response was late only because the test itself had paused or killed the worker. */
  isUnavoidable?: boolean;
}

export interface AppRecord<Seen extends ViolationEvent = ViolationEvent> {
  /** The delivery guarantee to check. Undefined if the user did not say how to observe the jobs' side effects. */
  guarantee: "exactly-once" | "at-least-once" | "at-most-once" | undefined;
  /** True if the user set a deadline with `--recover-within`, which the program's own timeouts do not extend. */
  hasOwnBound: boolean;
  ledger: readonly JobRecord[];
  trials: readonly Trial[];
  /** The properties that a single event can violate, such as "no crash". */
  incidentProperties: readonly (Pick<InvariantResult, "name" | "claim" | "tested"> & {
    inconclusiveReason?: string | undefined;
  })[];
  incidents: readonly Seen[];
}

/** A failed check under one injected fault, such as lost jobs or no recovery, with the jobs that were affected. */
export interface Failure {
  property: string;
  trial: Trial;
  kind: "lost" | "twice" | "stuck process" | "stuck data" | "stuck" | "keeps losing" | "slow" | "incident";
  units: readonly JobRecord[];
  /** True if the jobs took effect, but only after their deadline. */
  isLate?: boolean;
  /** Why this failure is only reported as "not guaranteed". If absent, the failure makes the run fail. */
  excuse?: "guarantee" | "lost writes" | "tolerated" | "long timeout" | "unavoidable" | undefined;
}

/**
 * Everything found while checking one invariant, such as "exactly once": its failures, the evidence that it was
 * exercised, and any reasons for doubt.
 */
export interface InvariantResult {
  name: string;
  harms: Failure[];
  inconclusiveReasons: string[];
  claim: PropertyKind;
  tested: CoverageEvidence;
}
