import type { Answer, Catalog, Redelivery, Tables, TakenJob } from "../outcome.ts";
import type { Mode } from "../trial.ts";
import type { Send } from "./client.ts";

/** How long one action takes when it runs alone. */
export interface ActionTiming {
  answerMs: number;
  /** From its answer to its last write. */
  backgroundMs: number;
  /** The kinds of commands with which the idle service fetches its background work, as from an outbox. */
  polls?: readonly string[];
  /** The job that it adds for a worker. */
  job?: TakenJob | undefined;
}

/** What the search has learned, and what it asks of one run. It is plain data. */
export interface PlayHints {
  timings: Readonly<Record<string, ActionTiming>>;
  /** The kinds of commands that the service sends unasked. */
  idleKinds: readonly string[];
  /** The action that is called once more, after the tables were read. */
  probe?: string | undefined;
  /** On warm processes, a watched action is watched only this long. */
  backgroundWindowMs?: number | undefined;
  /** The values of these keys in Redis are part of the outcome. Only warm processes read them. */
  comparedKeys?: readonly string[] | undefined;
  /** True: a refused probe is repeated until the locks have expired. */
  waitsForLockExpiry?: boolean | undefined;
}

export const NO_HINTS: PlayHints = { timings: {}, idleKinds: [] };

/**
 * The time to recover from a fault. A queue gives the job of a dead worker to another within about a minute.
 * Silence does not end it, because a timer that finishes half-done work may run only once a minute.
 */
export const RECOVERY_MS = 78_000;
export const ANSWER_WITHIN_MS = 60_000;

/** A running service whose commands can be paused: in virtual time, or on real processes. It injects the faults of its schedule itself. */
export interface Testbed {
  /** Sends a request to the next process in turn. */
  send: Send;
  /** The clock of the commands. */
  nowMs(): number;
  /** When the service started, ms since the Unix epoch. */
  readonly startedAtMs: number;
  /** Commands are noted, and faults are injected, only during this work. */
  withFaults(work: () => Promise<void>): Promise<void>;
  readonly faultWasInjected: boolean;
  /** Starts `second` when a command of `first` is paused. If none is, `second` runs afterwards. */
  interleave(first: TimedAction, second: TimedAction): Promise<Answer[]>;
  /** Resolves when the request is answered, or cannot go on. */
  waitForRival(request: Promise<unknown>): Promise<unknown>;
  /** A reference is serial only if the previous action's background work has ended. This waits for that. */
  waitForBackgroundWork(backgroundMs: number): Promise<void>;
  /** The same before the tables are read. Where waiting is cheap, it also covers work that no reference had. */
  waitBeforeReading(backgroundMs: number): Promise<void>;
  /** Gives the service its time to repair what a fault has left. */
  awaitRecovery(backgroundMs: number): Promise<void>;
  /** The wait of a client before its next try. */
  backOff(ms: number): Promise<void>;
  /** Lets the service run on, to learn what it does unasked or after an answer. */
  observe(subject: "idle" | "background"): Promise<void>;
  /** Lets ever more time pass for the locks of the service, and yields how much in all. */
  waitForLockExpiry(): AsyncIterable<number>;
  readTables(): Promise<Tables>;
  readCatalog(): Promise<Catalog>;
  /** Only warm processes have it, and only if some of them are workers that take no requests. */
  readonly jobs?: JobDelivery | undefined;
}

/** Decides when the workers get the job that an action adds, and which of them gets it. */
export interface JobDelivery {
  /** The workers wait until the action has answered. Then this watches whether one of them takes a job, and what follows. */
  discover(start: () => Promise<Answer>): Promise<{ answer: Answer; answeredMs: number; job: TakenJob | undefined }>;
  /** The workers wait until the action has answered. Resolves when one of them has taken its job. */
  deliver(action: TimedAction): Promise<Answer>;
  /** Delivers the job, and then again to another worker: when a command of the first is paused, or else after its end. */
  redeliver(action: TimedAction, mode: Mode): Promise<{ answer: Answer; redelivery: Redelivery | undefined }>;
  /** Lets a worker do the job while a command of the action is paused. */
  overtake(action: TimedAction): Promise<Answer>;
}

export interface TimedAction extends ActionTiming {
  start(): Promise<Answer>;
}
