import type { HistoryEvent } from "./history.ts";
import type { LockPlan } from "./lock-plan.ts";

/** An event of the history, with a note on what it shows. */
export type Evidence = HistoryEvent & {
  note?: string | undefined;
  /** For a grant: when the promise of the lock ended, as the check computed it. ns since the start of the run. */
  promiseEndsAtNs?: number | undefined;
  /**
   * For a grant: when the worker no longer believed that it has the lock, as the check computed it. ns since the start
   * of the run.
   */
  holdEndsAtNs?: number;
  /** For a grant: when a failover lost the lock's key. ns since the start of the run. */
  keyLostAtNs?: number;
};

/** Something that a check found, with the events of the history that prove it. */
export interface Finding {
  check: string;
  /** The kind within the check: `expired hold`, `concurrent`, ... */
  class: string;
  arm: string;
  /** How often it happened. The evidence shows one case. */
  count: number;
  /** One sentence that a person understands without the evidence. */
  message: string;
  /** True: no lock can prevent it. It is shown, but does not fail the run. */
  inherent?: boolean | undefined;
  evidence: readonly Evidence[];
  /** The judge adds this field and the following ones. A stored finding may have none of them. */
  kind?: "violation" | "warning" | "limit" | undefined;
  /** The property that it belongs to: `mutual exclusion`. */
  property?: string | undefined;
  /** For a limit: what no lock can prevent. */
  limit?: Limit | undefined;
  /** The finding that it follows from, as `check: class`. */
  causedBy?: string | undefined;
  /**
   * The kind of event that first went wrong, as `check: class`, if that is not this finding's own. No check need have
   * reported it.
   */
  beganWith?: string | undefined;
  /** Absent: the events show no cause. */
  diagnosis?: Diagnosis | undefined;
  /** The title of its class, for a check that reports do not know. */
  title?: string | undefined;
  /** For how long a key without a holder stayed in Redis. */
  blockedMs?: number | undefined;
  /** For a lock in another language: the last lines that the process of an involved worker had written to stderr. */
  stderr?: string | undefined;
}

/**
 * - `outlived lease`: a job, a pause or an outage lasted longer than the lease.
 * - `lost writes`: Redis lost writes that it had acknowledged, or its clock moved.
 * - `late grant`: the reply to an acquire came after the lease had ended.
 * - `redelivery`: a job came again, because its worker died or its acknowledgement was lost.
 */
export const LIMITS = ["outlived lease", "lost writes", "late grant", "redelivery"] as const;
export type Limit = (typeof LIMITS)[number];

/** Why something happened. */
export interface Diagnosis {
  /** One or more sentences. */
  cause: string;
  /** `proven`: the events of the evidence prove it. `likely`: a guess, which the built-in lock checks never make. */
  certainty: "proven" | "likely";
  /** True if `cause` only says what was observed, and the mistake in the code is unknown. */
  isObservation?: boolean | undefined;
  fix?: string | undefined;
}

/** The events of one arm in one round, in the order of time. */
export interface ArmRound {
  arm: string;
  round: number;
  events: readonly HistoryEvent[];
}

/** What the checks read: the plan and the history. */
export interface CheckedRun {
  /** Its `ttlMs` is the TTL that the locks of these rounds have. Some locks choose it themselves. */
  plan: LockPlan;
  /** The TTL that the locks were asked for. Absent: that of the plan. */
  askedTtlMs?: number;
  armRounds: readonly ArmRound[];
}

/** The explanation of a finding for a reader who does not know the checks. */
export interface FindingText {
  /** What happened, without a full stop at the end: `The same job ran twice at the same time`. */
  title: string;
  /** Why it happens. One or more sentences. */
  why: string;
  /** What to do about it. One or more sentences. Absent: it can have many causes, and no one fix. */
  fix?: string;
}

/** A kind of finding: how a report explains it, and how a run judges it. */
export interface FindingClass extends FindingText {
  /**
   * The findings of the same lock that can cause this one, such as `exclusion: expired hold`. `exclusion`: all classes
   * of this check.
   */
  followsFrom?: readonly string[];
  /**
   * True: the finding occurs when the holder, Redis, or the network pauses for longer than the lease. No lock can
   * prevent that.
   */
  outlivedLease?: true;
  /** True: the finding does no harm if every write has a fencing token. The write of a late holder is then refused. */
  harmlessWhenFenced?: true;
  /** True: it is a mistake of the lock also after Redis has lost writes. */
  despiteLostWrites?: true;
  /** True: a busy machine can cause this finding. So it does not count on a busy machine. */
  timed?: true;
  /** True: the finding counts only under the user's own faults. Searches and failure cases provoke the harm itself. */
  onlyInRounds?: true;
  /** True: a call of the lock never returned. */
  hang?: true;
  /**
   * True: the finding shows a suspicious command, but no harm. In a lock of a new design, such a command may be
   * correct. So a search goes on until it has seen harm.
   */
  suspicion?: boolean;
}

/** A check is a pure function. It reads the history and returns findings. */
export interface Check {
  name: string;
  /** What is true of a correct lock. One sentence, without a full stop at the end. */
  summary: string;
  /** What it says about each class of its findings. */
  classes?: Readonly<Record<string, FindingClass>>;
  /** True: the check needs a command trace of the servers. Without one, it finds nothing. */
  needsTrace?: boolean;
  check(run: CheckedRun): Finding[];
  /**
   * Sentences that say what the check could not judge in this run, and why. If nothing else is found, the run is then
   * unknown.
   */
  doubts?(run: CheckedRun): string[];
}
