import type { Answer, Catalog, Redelivery, Tables, TakenJob } from "../outcome.ts";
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
  job?: TakenJob | undefined;
}

/** Profiling results and settings for one run. They are serializable, because the run may happen in another process. */
export interface PlayHints {
  timings: Readonly<Record<string, ActionTiming>>;
  /** The kinds of commands that the service sends while idle. */
  idleKinds: readonly string[];
  /** The action that is called once more, after the tables were read. */
  probe?: string | undefined;
  /** Shortens the time for which a profiling run waits for background work. Applies to real processes only. */
  backgroundWindowMs?: number | undefined;
  /** The values of these keys in Redis are part of the outcome. Only reused processes read them. */
  comparedKeys?: readonly string[] | undefined;
  /** True if a refused probe is repeated until the locks have expired. */
  waitsForLockExpiry?: boolean | undefined;
}

export const NO_HINTS: PlayHints = { timings: {}, idleKinds: [] };

/** The default recovery time after a fault. It exceeds a minute, because queues and clean-up timers often take that long to pick up abandoned work. */
export const RECOVERY_MS = 78_000;
export const ANSWER_WITHIN_MS = 60_000;

/** A running service whose commands can be paused: in virtual time, or on real processes. It injects the faults of its schedule itself. */
export interface Testbed {
  /** Sends a request to the service's processes in round-robin order. */
  send: Send;
  /** The current time, on the clock that timestamps commands. */
  nowMs(): number;
  /** When the service started, ms since the Unix epoch. */
  readonly startedAtMs: number;
  /** Commands are recorded, and faults are injected, only during this work. */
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
  /** Gives the service its time to repair what a fault has left. */
  awaitRecovery(backgroundMs: number): Promise<void>;
  /** The wait of a client before its next try. */
  backOff(ms: number): Promise<void>;
  /** Lets the service run on, to learn what it does while idle or after an answer. */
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
  discover(start: () => Promise<Answer>): Promise<{ answer: Answer; answeredMs: number; job: TakenJob | undefined }>;
  /** Runs the action with the workers paused, and resolves when one of them has taken its job. */
  deliver(action: TimedAction): Promise<Answer>;
  /** Delivers the job, and then again to another worker: when a command of the first is paused, or else after its end. */
  redeliver(action: TimedAction, mode: Mode): Promise<{ answer: Answer; redelivery: Redelivery | undefined }>;
  /** Lets a worker do the job while a command of the action is paused. */
  overtake(action: TimedAction): Promise<Answer>;
}

export interface TimedAction extends ActionTiming {
  start(): Promise<Answer>;
}
