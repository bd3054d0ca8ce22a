import type { Answer, Catalog, DequeuedJob, JobOverlap, Outcome, Tables } from "../data/outcome.ts";
import type { SendRequest } from "./client.ts";
import type { Mode } from "./trial.ts";

export interface ActionTiming {
  answerMs: number;
  /** The time from the action's response to its last write. */
  backgroundMs: number;
  /**
   * The polling queries through which the service picks up this action's background work, for example from an outbox
   * table.
   */
  polls?: readonly string[];
  job?: DequeuedJob | undefined;
}

/**
 * Settings for one test run, mostly measured in earlier runs. They must be serializable, because the run may happen in
 * another process.
 */
export interface TestRunSettings {
  timings: Readonly<Record<string, ActionTiming>>;
  /**
   * The database commands that the service sends even without requests, such as polls and heartbeats, with their values
   * stripped.
   */
  idleKinds: readonly string[];
  /** The action to call once more after the run, to check that it still works. */
  probe?: string | undefined;
  /**
   * Overrides how long to wait for background work after a response while measuring an action. Ignored in virtual time.
   */
  backgroundWindowMs?: number | undefined;
  /**
   * Patterns for the Redis keys whose final values are compared with those of a sequential run. Ignored in virtual
   * time.
   */
  comparedKeys?: readonly string[] | undefined;
  /**
   * If true and the endpoint rejects a request after the fault, the request is retried until any leaked lock has had
   * time to expire.
   */
  waitsForLockExpiry?: boolean | undefined;
}

export const DEFAULT_RUN_SETTINGS: TestRunSettings = { timings: {}, idleKinds: [] };

/**
 * The default time that a service gets to recover from a fault. It exceeds a minute, because queues and clean-up timers
 * often take that long to pick up abandoned work.
 */
export const DEFAULT_RECOVERY_TIMEOUT_MS = 78_000;
export const RESPONSE_TIMEOUT_MS = 60_000;

/**
 * The test environment around the user's running service, simulated or real. It sends requests, pauses database
 * commands, injects faults and reads the data.
 */
export interface Testbed {
  /** Sends a request to the service's processes in round-robin order. */
  send: SendRequest;
  /** The time since the run began, on the same clock as the timestamps of recorded database commands. */
  nowMs(): number;
  /** When the service started, ms since the Unix epoch. */
  readonly startedAtMs: number;
  /** Runs `work` with command recording and fault injection enabled. */
  withFaults(work: () => Promise<void>): Promise<void>;
  readonly faultWasInjected: boolean;
  /**
   * Forces a race: starts request `first`, and starts `second` while one of first's database commands is paused.
   * Without a pause, `second` runs afterwards.
   */
  interleave(first: TimedAction, second: TimedAction): Promise<Answer[]>;
  /** Resolves when the request has finished or appears to be blocked, for example on a lock. */
  waitForRival(request: Promise<unknown>): Promise<unknown>;
  /**
   * Waits until the previous request's background work has finished, so that the next request does not race with that
   * work.
   */
  waitForBackgroundWork(backgroundMs: number): Promise<void>;
  /**
   * Waits for background work before the final data is read. Simulated runs wait longer, to catch unexpected work that
   * only a race triggers.
   */
  waitBeforeReading(backgroundMs: number): Promise<void>;
  awaitRecovery(backgroundMs: number): Promise<void>;
  /** Waits for the delay that a real client would leave between a failed request and its retry. */
  backOff(ms: number): Promise<void>;
  /**
   * Waits while the service's commands are recorded, to learn what it does without requests (`idle`) or after a
   * response (`background`).
   */
  observe(subject: "idle" | "background"): Promise<void>;
  /** Advances time in growing steps so that locks can expire. Yields the total time after each step. */
  waitForLockExpiry(): AsyncIterable<number>;
  readTables(): Promise<Tables>;
  /** Absent in simulations. */
  countExtraWork?(): Promise<Outcome["extraWork"]>;
  readCatalog(): Promise<Catalog>;
  /**
   * Controls which worker gets a job, and when. Absent in simulations, and if the service has no separate worker
   * processes.
   */
  readonly jobs?: JobDelivery | undefined;
  /**
   * Lets two workers claim a job's row at the same time, and resolves with whether both asked for it. Absent in
   * simulations.
   */
  raceForClaim?(job: DequeuedJob): Promise<boolean>;
  /** Runs the second action and its job while the first action or its job is paused. Absent in simulations. */
  overlapJobs?(
    first: TimedAction,
    second: TimedAction,
    mode: Mode,
  ): Promise<{ answers: Answer[]; overlap: JobOverlap }>;
}

/** Decides when the workers get the job that an action adds, and which of them gets it. */
export interface JobDelivery {
  /** True if the actions run the job's producer. Otherwise a test of jobs restores a copy of the job. */
  runsProducer: boolean;
  /**
   * Finds out whether a request enqueues a job: sends it while the workers are paused, then resumes them and watches
   * whether one dequeues anything.
   */
  discover(start: () => Promise<Answer>): Promise<{ answer: Answer; answeredMs: number; job: DequeuedJob | undefined }>;
  /** Runs the action with the workers paused, and resolves when one of them has taken its job. */
  deliver(action: TimedAction): Promise<Answer>;
  /** Like `deliver`, but the planned pause lasts for its `ms`, and nothing else happens meanwhile. */
  deliverSlowly(action: TimedAction): Promise<Answer>;
  /**
   * Delivers the job to one worker, and then to another: while the first is paused at a command, or after it has
   * finished.
   */
  redeliver(action: TimedAction, mode: Mode): Promise<{ answer: Answer } & Pick<Outcome, "redelivery" | "finalError">>;
  /**
   * Races a request with its own job: pauses the request at a database command, and lets a worker run the job that it
   * has already enqueued.
   */
  overtake(action: TimedAction): Promise<Answer>;
}

export interface TimedAction extends ActionTiming {
  start(): Promise<Answer>;
}
