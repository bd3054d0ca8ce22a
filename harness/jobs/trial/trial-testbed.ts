// The interface through which a fault test controls the user's program. It has real, simulated and fake (unit test)
// implementations.

import type { Clock } from "../../service/clock.ts";
import type { Load } from "../../service/load.ts";
import type { AppPlan } from "../../service/plan.ts";
import type { Activity } from "../../service/record/activity.ts";
import type { Allowance } from "../../service/record/events.ts";
import type { Recorder } from "../../service/record/recorder.ts";
import type { Tick, Ticker } from "../../service/ticker.ts";
import type { QueueInspector } from "../infer/stored-work.ts";
import type { JobRecord } from "../judge/record.ts";

/**
 * The program's behavior as measured without faults, which determines what to wait for after a fault, and for how long.
 */
export interface ExpectedBehavior {
  /** The longest job duration or gap between two completed jobs. Timeouts are scaled by this. */
  paceMs: number;
  startupMs: number;
  /** How long the queue may take to redeliver a dead worker's job. */
  timeoutsMs: number;
  /**
   * The part of the redelivery timeout (`timeoutsMs`) that was guessed from a key's TTL, so that the report can
   * disclose it.
   */
  guessedTimeout?: Allowance | undefined;

  /**
   * The longest lock TTL and redelivery timeout that the program is assumed to have. Set only in simulations, which do
   * not measure them.
   */
  unseen?: { leaseMs: number; timeoutMs: number } | undefined;
  /** Whether workers claim rows in PostgreSQL, where the run cannot see waiting jobs. */
  claimsRows?: boolean;
  /**
   * How many new jobs to submit after a fault: a first batch to detect recovery, and a second to confirm it (0 for
   * none).
   */
  probeJobs: { first: number; confirming: number };
  /** The locks that the program uses: one per job, one that a leader keeps while it does all jobs, or none. */
  locks: "of jobs" | "leader" | "none";
  /**
   * How much of the queue Holdfast can see. `stored`: the jobs that wait in Redis. `polled`: also the workers' dequeue
   * commands.
   */
  queue: "polled" | "stored" | "hidden";
  /** The workers that must each be active again after a fault. */
  regularWorkers: readonly number[];
  /** The locks of periodic tasks, each of which must be acquired again after a fault. */
  periodicLocks: readonly string[];
  /** True if every batch uses the same job names, so the queue might drop a new job as a duplicate of a waiting one. */
  reusesNames: boolean;
}

/** Advances a real run's clocks, to find out whether a missing job is only late. */
export interface TimeControl {
  /** Returns the reason why the program's clock cannot be faked, for the report, or undefined if it can. */
  findObstacle(): string | undefined;
  /** Moves the clocks of the servers, and of workers that start afterwards. */
  advance(ms: number): void;
  listTtlsMs(): Promise<number[]>;
  /** The keys and databases that may still hold a missing job. */
  listStoredPlaces(): Promise<string[]>;
}

export interface TrialTestbed {
  /** True once a kill has hit between a job's effect and its acknowledgement. */
  hasCutOffAcknowledgement?: boolean;
  /**
   * Advances the fake clock, to see whether a missing job is redelivered later. Absent in simulations, and if Holdfast
   * submits no jobs, as with a scheduler.
   */
  timeControl?: TimeControl | undefined;
  readonly plan: AppPlan;
  readonly expected: ExpectedBehavior;
  readonly clock: Clock;
  readonly recorder: Pick<Recorder, "now" | "mark">;
  readonly activity: Activity;
  readonly load: Pick<Load, "add" | "pending" | "canAdd" | "isClient">;
  readonly stored: Pick<QueueInspector, "open" | "keptUntilLater" | "letAnHourPass">;
  /** Tracks the times at which the tested cron job is due. Set only with `--due`, once the workers have started. */
  ticker?: Ticker | undefined;
  /**
   * Skips the fake clock ahead to the cron job's next scheduled run; `play` resolves when that run is over. Set only
   * for real processes.
   */
  movedTicks?: { play(): Promise<{ tick: Tick }> } | undefined;
  /** Waits efficiently until a time that may be days away, or until `isOver`. If absent, an ordinary sleep is used. */
  readonly passUntil?: ((endNs: number, isOver?: () => boolean) => Promise<void>) | undefined;
  ledger(): JobRecord[];
  /**
   * Resolves once all side effects and database commands up to now have been recorded, since they are observed with a
   * delay.
   */
  catchUp(): Promise<void>;
  isRunning(process: { worker: number; incarnation: number }): boolean;
  /** Stops all workers as a deployment does, and starts new ones. `meanwhile` runs in between. */
  restartWorkers(meanwhile?: () => Promise<void>): Promise<void>;
  /**
   * Stops the active workers for good, to test whether the inactive (`silent`) ones still take jobs. Needed only if
   * Holdfast cannot see them polling.
   */
  readonly retireWorkers?: ((workers: readonly number[], silent: readonly number[]) => Promise<void>) | undefined;
  show(activity: string): void;
}

export const nsToMs = (ns: number): number => ns / 1e6;
export const msToNs = (ms: number): number => ms * 1e6;

/** Whether the program generates its own jobs, as a scheduler does, and so never runs out of work. */
export const createsOwnJobs = ({ plan }: Pick<TrialTestbed, "plan">): boolean => plan.work.from === "program";
