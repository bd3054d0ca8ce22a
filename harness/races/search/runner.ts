import type { ScheduleRunResult } from "../../search/observed.ts";
import type { FaultSchedule } from "../../search/strategy.ts";
import type { Outcome } from "../../service/data/outcome.ts";
import type { AppPlan } from "../../service/plan.ts";
import type { TestRunSettings } from "../../service/scenario/testbed.ts";
import type { ScenarioOutline, Schedule } from "../../service/scenario/trial.ts";

/** The result of running one test case: its requests, with any injected pauses and faults. */
export interface Run extends ScheduleRunResult {
  /** The responses and final data. Undefined if the run ended early, because of a crash or an unsupported feature. */
  outcome?: Outcome | undefined;
  /** How much of the search's time budget this run used. */
  spentMs?: number | undefined;
  /** The seed, requests and faults of this run, in the form that is saved to a file for `harness replay`. */
  stored: FaultSchedule;
  /** On real processes: the tables and databases that could not be restored before this run. */
  unrestored?: { tables: string[]; databases: string[] } | undefined;
  /**
   * The commands that workers send while they have no job, such as heartbeats, with their values stripped. Undefined in
   * virtual time.
   */
  routineKinds?: string[] | undefined;
  /** On real processes: a description of the PostgreSQL deadlock that occurred, if any. */
  deadlock?: string | undefined;
  /** True if the service was caught in a busy loop, but left it once the injected faults ended. */
  hasLoopEnded?: boolean | undefined;
}

export interface ScheduleRunOptions {
  /**
   * Whether to record a timeline with the source line of each command. That is slow, so it is done only for runs that
   * the report shows.
   */
  isForReport?: boolean | undefined;
  /**
   * Tells whether the service has repaired its data after a fault. If set, a real run waits until this returns true or
   * the recovery timeout expires.
   */
  isRepaired?: ((outcome: Outcome) => boolean) | undefined;
  /** Overrides how long to wait for the service to repair its data after a fault. */
  repairWaitMs?: number | undefined;
}

export interface ScenariosUnderTest extends Pick<AppPlan, "guarantee" | "recoverWithinMs" | "assume"> {
  outlines: readonly ScenarioOutline[];
}

/**
 * Executes test cases against the service, in real or virtual time. Each starts from the data that the scenario's setup
 * created.
 */
export interface ScenarioRunner {
  readonly subject: ScenariosUnderTest;
  /** The maximum number of test cases that may run concurrently. */
  readonly concurrency: number;
  /** The time counted against `--time`: CPU time in a simulation, and elapsed time on real processes. */
  readonly spentMs: number;
  /** The limitations of this runner, for the report's "Not tested" list. */
  readonly leftOut: readonly string[];
  play(schedule: Schedule, hints: TestRunSettings, options?: ScheduleRunOptions): Promise<Run>;
  /**
   * Starts and restarts the service's real processes, which are reused between test cases. Undefined in virtual time.
   */
  readonly warm?: ProcessControl | undefined;
}

/** Thrown if the time limit has passed while a request hangs. The service has then been stopped. */
export class HangsPastLimitError extends Error {}

export interface ProcessControl {
  /** Once `spentMs` exceeds this limit, `play` gives up on a hanging request, and throws HangsPastLimitError. */
  timeLimitMs: number;
  /**
   * Counts restarts of the service. Results from before and after a restart may contain different ids, so they must not
   * be compared.
   */
  readonly generation: number;
  readonly servers: number;
  /** Whether process kills can be tested. False if the service restarts too slowly, or not at all. */
  readonly canKill: boolean;
  readonly faultsLeftOut: readonly string[];
  /** Starts servers and processes for this scenario, unless they are already running. */
  prepare(scenario: string): Promise<void>;
  /**
   * Restarts the service to clear its in-memory state. Redis, PostgreSQL and the recorded requests are kept if
   * possible.
   */
  restart(): Promise<void>;
  /**
   * Stops the service, Redis and PostgreSQL. The next test case starts them again, and reruns the scenario's setup or
   * the user's tests.
   */
  stop(): Promise<void>;
  /**
   * True if the service was restarted after the user's setup or tests ran, so that it lacks any in-memory state from
   * them, such as sessions.
   */
  readonly hasSkippedSetup: boolean;
  /**
   * Waits for `ms`, and resolves with true if the service sent no command. Resolves with false as soon as it sends one.
   */
  staysSilent(ms: number): Promise<boolean>;
  /**
   * Resolves once a second has passed since `sinceMs`, so that the service's whole-second timestamps will differ from
   * those it wrote then.
   */
  awaitNextSecond(sinceMs: number): Promise<void>;
}
