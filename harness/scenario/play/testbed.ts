import type { Answer, Catalog, DequeuedJob, Redelivery, Tables } from "../outcome.ts";
import type { Mode } from "../trial.ts";
import type { Send } from "./client.ts";

/** How long one action takes when it runs alone. */
export interface ActionTiming {
  answerMs: number;
  /** The time from the action's response to its last write. */
  backgroundMs: number;
  /** The polling commands that pick up this action's background work, for example from an outbox table. */
  polls?: readonly string[];
  /** The job that the action enqueues, if any. */
  job?: DequeuedJob | undefined;
}

/** Profiling results and settings for one run. They are serializable, because the run may happen in another process. */
export interface PlayHints {
  timings: Readonly<Record<string, ActionTiming>>;
  /** The kinds of commands that the service sends while idle. */
  idleKinds: readonly string[];
  /** The action to call once more after the run, to check that it still works. */
  probe?: string | undefined;
  /** Shortens the time for which a profiling run waits for background work. Applies to real processes only. */
  backgroundWindowMs?: number | undefined;
  /** The Redis keys whose values are compared with the baseline. Ignored in virtual time. */
  comparedKeys?: readonly string[] | undefined;
  /** If true, a rejected follow-up call is retried until any leaked locks have had time to expire. */
  waitsForLockExpiry?: boolean | undefined;
}

export const NO_HINTS: PlayHints = { timings: {}, idleKinds: [] };

/** The default time that a service gets to recover from a fault. It exceeds a minute, because queues and clean-up timers often take that long to pick up abandoned work. */
export const RECOVERY_MS = 78_000;
export const RESPONSE_TIMEOUT_MS = 60_000;

/** A running service whose commands can be paused: in virtual time, or on real processes. It injects the faults of its schedule itself. */
export interface Testbed {
  /** Sends a request to the service's processes in round-robin order. */
  send: Send;
  /** The current time, on the clock that timestamps commands. */
  nowMs(): number;
  /** When the service started, ms since the Unix epoch. */
  readonly startedAtMs: number;
  /** Runs `work` with command recording and fault injection enabled. */
  withFaults(work: () => Promise<void>): Promise<void>;
  readonly faultWasInjected: boolean;
  /** Starts `second` when a command of `first` is paused. If none is, `second` runs afterwards. */
  interleave(first: TimedAction, second: TimedAction): Promise<Answer[]>;
  /** Resolves when the request has finished or appears to be blocked, for example on a lock. */
  waitForRival(request: Promise<unknown>): Promise<unknown>;
  /** Waits until the previous action's background work has finished, so that a baseline is truly sequential. */
  waitForBackgroundWork(backgroundMs: number): Promise<void>;
  /** Waits for background work before the tables are read. Virtual time waits longer, to catch work that no baseline had. */
  waitBeforeReading(backgroundMs: number): Promise<void>;
  /** Waits while the service recovers from a fault. */
  awaitRecovery(backgroundMs: number): Promise<void>;
  /** Waits as a client does before it retries. */
  backOff(ms: number): Promise<void>;
  /** Lets the service keep running, to record what it does while idle or after a response. */
  observe(subject: "idle" | "background"): Promise<void>;
  /** Advances time in growing steps so that locks can expire. Yields the total time after each step. */
  waitForLockExpiry(): AsyncIterable<number>;
  readTables(): Promise<Tables>;
  readCatalog(): Promise<Catalog>;
  /** Controls job delivery. Available only on real processes that include dedicated workers. */
  readonly jobs?: JobDelivery | undefined;
}

/** Decides when the workers get the job that an action adds, and which of them gets it. */
export interface JobDelivery {
  /** Runs the action with the workers paused, then observes whether one of them takes a job. */
  discover(start: () => Promise<Answer>): Promise<{ answer: Answer; answeredMs: number; job: DequeuedJob | undefined }>;
  /** Runs the action with the workers paused, and resolves when one of them has taken its job. */
  deliver(action: TimedAction): Promise<Answer>;
  /** Delivers the job to one worker, and then to another: while the first is paused at a command, or after it has finished. */
  redeliver(action: TimedAction, mode: Mode): Promise<{ answer: Answer; redelivery: Redelivery | undefined }>;
  /** Pauses the action at one of its commands, and lets a worker run its job meanwhile. */
  overtake(action: TimedAction): Promise<Answer>;
}

export interface TimedAction extends ActionTiming {
  start(): Promise<Answer>;
}
