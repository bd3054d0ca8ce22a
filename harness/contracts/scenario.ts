import type { ArmRound } from "./check.ts";
import type { TopologyName } from "./fault.ts";
import type { LockCapabilities } from "./lock-adapter.ts";
import type { JobTime, LockPlan } from "./lock-plan.ts";
import type { LockFamily } from "./module-ref.ts";

/** What a scenario knows about a lock before it runs. */
export interface ScenarioLock {
  name: string;
  family: LockFamily;
  capabilities: LockCapabilities;
  /** For the lock of a queue: the name of this queue. The lock works with no other. */
  queue?: string | undefined;
  /** True: the lock runs in a process of another language, which faults inside a worker cannot reach. */
  isBridged?: boolean | undefined;
  /** True: the lock is in JavaScript, but cannot be searched in virtual time. */
  isUnsimulated?: boolean | undefined;
}

/** A job of a scenario. `atMs` is counted from the start of the load. */
export interface ScenarioJob {
  /** The lock's key. */
  key: string;
  atMs: number;
  forMs: number;
}

/**
 * A run of one lock, for some seconds. It has no control. Instead, the reach conditions say whether the run can show a
 * mistake.
 */
export interface ScenarioPlan {
  /** Absent: one server, or several independent servers if the lock needs them. */
  topology?: Extract<TopologyName, "replicated" | "sentinel">;
  workers: number;
  /** How many jobs one worker handles at the same time. Default: 1. */
  concurrency?: number;
  ttlMs: number;
  /** How often a worker calls `extend`. Only for locks that do not renew themselves. Absent: never. */
  renewEveryMs?: number | undefined;
  /** If a job was not acknowledged, the queue delivers it again after this time. */
  visibilityMs: number;
  /** Default: a tenth of the visibility timeout. */
  claimIntervalMs?: number;
  /** Default: `inside`, if the queue can do this. */
  ack?: LockPlan["ack"];
  /** Default: leave. */
  onSkip?: LockPlan["onSkip"];
  /** Default: the queue that the lock belongs to, or `streams`. */
  queue?: { name: string; options?: Readonly<Record<string, number>> };
  /** Default: the queue has a separate server without faults. */
  queueOn?: LockPlan["queueOn"];
  /** The name of the job. Default: `invoice` for a lock with fencing tokens, otherwise `webhook`. */
  job?: string | undefined;
  /**
   * Time limit of the client for one Redis command. Absent: the default of the client. Many clients then wait for ever.
   */
  commandTimeoutMs?: number | undefined;
  /** A list of jobs, a rate of random jobs, or a number of cycles of acquire and release. */
  load:
    | { jobs: readonly ScenarioJob[] }
    | { perMinute: number; time: JobTime; keys?: number }
    | { cycles: number; inFlight: number; holdMs: number };
  /** The faults, as for `--faults`. Empty: there are none. */
  faults: string;
  /** Faults that end at a takeover instead of after their `for`, by name, with the longest wait. See `PlannedFault`. */
  takeoverWaitsMs?: Readonly<Record<string, number>>;
  /** True: those faults also end when the client gives up. */
  endsAtAcquireError?: boolean;
  /** How much longer than usual a call of the lock may take. */
  ownTimerMs?: number;
  roundMs: number;
}

/** Something that must happen in the run. If it does not happen, the scenario cannot judge the lock. */
export interface ReachCondition {
  /** What must happen: `a worker paused within its hold`. */
  name: string;
  /** Why it may not happen on a quiet machine, as a sentence. */
  usualReason?: string;
  /**
   * True: the search in virtual time also creates this situation, so a JavaScript lock's verdict does not depend on the
   * trial.
   */
  isCoveredBySearch?: boolean;
  /** Whether the history of the run shows it. A pure function. */
  reached(round: ArmRound, plan: LockPlan): boolean;
}

/** A finding that the scenario itself causes. It does not count against the lock. */
export interface Premise {
  check: string;
  class: string;
  /** Why it does not count, without a full stop at the end. */
  why: string;
}

/** A run of some seconds that tests a lock. */
export interface Scenario {
  name: string;
  /** One sentence, without a full stop at the end. */
  summary: string;
  /** What happens with a correct lock. One sentence, without a full stop at the end. */
  correctLock: string;
  /** True if the scenario tests jobs that share a process. `harness lock --concurrency 1` skips it. */
  needsConcurrentJobs?: boolean;
  /** Why the scenario cannot test this lock: `it needs a lock that renews itself`. Undefined: it can. */
  notApplicable?(lock: ScenarioLock): string | undefined;
  plan(lock: ScenarioLock): ScenarioPlan;
  reach: readonly ReachCondition[];
  premises?: readonly Premise[];
  /** How much processor time it needs. A scenario that mostly waits has 1, the default. */
  weight?: number;
}

/**
 * How long an outage waits for the client to give up. PHP's read timeout and the retries of redis-py 8 take about 60 s.
 */
export const LONGEST_OUTAGE_MS = 75_000;
