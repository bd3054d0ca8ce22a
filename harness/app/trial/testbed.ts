// All that a trial needs of a run. A real run and a run in virtual time each implement it, and so does the fake of the tests.

import type { Clock } from "../../program/clock.ts";
import type { Load } from "../../program/load.ts";
import type { AppPlan } from "../../program/plan.ts";
import type { Activity } from "../../program/record/activity.ts";
import type { Allowance } from "../../program/record/events.ts";
import type { Recorder } from "../../program/record/recorder.ts";
import type { Tick, Ticker } from "../../program/ticker.ts";
import type { StoredWork } from "../infer/stored-work.ts";
import type { WorkUnit } from "../judge/record.ts";

/** What the baseline has shown of the program, as far as it decides how long a trial waits, and for what. */
export interface Expectations {
  /** The longest job, or the longest time between two effects. */
  paceMs: number;
  startupMs: number;
  /** How long the program may wait until it gives the job of a dead worker to another. */
  timeoutsMs: number;
  /** The part of `timeoutsMs` that rests on a guess. */
  guessedTimeout?: Allowance | undefined;

  /** Virtual time only: the longest lease and redelivery timeout that the program is assumed to have. */
  unseen?: { leaseMs: number; timeoutMs: number } | undefined;
  /** Whether workers claim rows in PostgreSQL, where the run cannot see waiting jobs. */
  claimsRows?: boolean;
  /** The sizes of the first probe and of the confirming one. 0 skips the confirmation. */
  probeJobs: { first: number; confirming: number };
  /** `leader`: one worker keeps a lock, and does all jobs. */
  locks: "of jobs" | "leader" | "none";
  /** `stored`: the run sees the jobs that wait in Redis. `polled`: it also knows that workers take them from there. */
  queue: "polled" | "stored" | "hidden";
  /** The workers that must each show that they are back. */
  regularWorkers: readonly number[];
  /** The locks of periodic work, which must each be acquired again. */
  periodicLocks: readonly string[];
  /** True if a batch has the same names each time, so the queue might take a new job for one that still waits. */
  reusesNames: boolean;
}

/** How a real run finds out whether a missing job is only late. */
export interface TimeControl {
  /** Why the clocks cannot be moved, as part of a sentence. Undefined if they can. */
  findObstacle(): string | undefined;
  /** Moves the clocks of the servers, and of workers that start afterwards. */
  advance(ms: number): void;
  listTtlsMs(): Promise<number[]>;
  /** The keys and databases that may still hold a missing job. */
  listStoredPlaces(): Promise<string[]>;
}

export interface Testbed {
  /** Absent in virtual time, and for programs that find their own work. */
  timeControl?: TimeControl | undefined;
  readonly plan: AppPlan;
  readonly expected: Expectations;
  readonly clock: Clock;
  readonly recorder: Pick<Recorder, "now" | "mark">;
  readonly activity: Activity;
  readonly load: Pick<Load, "add" | "pending" | "canAdd" | "isClient">;
  readonly stored: Pick<StoredWork, "open" | "keptUntilLater" | "letAnHourPass">;
  /** Only a run with `--due` has it, once its workers have started. */
  ticker?: Ticker | undefined;
  /** Only a real run that moves its clocks has it. `play` resolves when the next tick is over. */
  movedTicks?: { play(): Promise<{ tick: Tick }> } | undefined;
  /** Waits until a moment that may be days away, or until `isOver`. Absent if the clock does that well enough. */
  readonly passUntil?: ((endNs: number, isOver?: () => boolean) => Promise<void>) | undefined;
  ledger(): WorkUnit[];
  /** Resolves when the effects and commands that have happened until now are known. */
  catchUp(): Promise<void>;
  isRunning(process: { worker: number; incarnation: number }): boolean;
  /** Stops all workers as a deployment does, and starts new ones. `meanwhile` runs in between. */
  restartWorkers(meanwhile?: () => Promise<void>): Promise<void>;
  /** Ends these workers for good. Only a run that cannot see whether a worker asks for work needs it. */
  readonly retireWorkers?: ((workers: readonly number[], silent: readonly number[]) => Promise<void>) | undefined;
  show(activity: string): void;
}

export const nsToMs = (ns: number): number => ns / 1e6;
export const msToNs = (ms: number): number => ms * 1e6;

/** Whether the program finds new work by itself, and so never runs out of it. */
export const findsOwnWork = ({ plan }: Pick<Testbed, "plan">): boolean => plan.work.from === "program";
