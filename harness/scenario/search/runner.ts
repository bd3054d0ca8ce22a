import type { AppPlan } from "../../program/plan.ts";
import type { Observed } from "../../search/observed.ts";
import type { FaultSchedule } from "../../search/strategy.ts";
import type { Outcome } from "../outcome.ts";
import type { PlayHints } from "../play/testbed.ts";
import type { ScenarioOutline, Schedule } from "../trial.ts";

/** The result of running one schedule. */
export interface Run extends Observed {
  /** The responses and final data. Undefined if the run ended early, because of a crash or an unsupported feature. */
  outcome?: Outcome | undefined;
  /** How much of the search's time budget this run used. */
  spentMs?: number | undefined;
  /** The schedule as a counterexample stores it. */
  stored: FaultSchedule;
  /** On real processes: the tables and databases that could not be restored before this run. */
  unrestored?: { tables: string[]; databases: string[] } | undefined;
  /** On real processes: the kinds of commands that workers send while they have no job. */
  routineKinds?: string[] | undefined;
  /** On real processes: a description of the PostgreSQL deadlock that occurred, if any. */
  deadlock?: string | undefined;
  /** True if the violation is a busy loop that ends when the faults are healed. */
  hasLoopEnded?: boolean | undefined;
}

export interface PlayOptions {
  /** True if the run is for a report, and has a timeline with lines of code. */
  isForReport?: boolean | undefined;
  /** If set, real processes get the full recovery time, or until this returns true. */
  isRepaired?: ((outcome: Outcome) => boolean) | undefined;
  /** Shortens that recovery time. */
  repairWaitMs?: number | undefined;
}

/** The scenarios under test, and the user's options that affect the verdict. */
export interface SearchSubject extends Pick<AppPlan, "guarantee" | "recoverWithinMs"> {
  outlines: readonly ScenarioOutline[];
}

/** Plays schedules for the search. Each begins with the data that the setup has left. */
export interface ScenarioRunner {
  readonly subject: SearchSubject;
  /** How many schedules may be in progress. */
  readonly concurrency: number;
  /** The time counted against `--time`: CPU time in a simulation, and elapsed time on real processes. */
  readonly spentMs: number;
  /** What this kind of run cannot test, for the report. */
  readonly leftOut: readonly string[];
  play(schedule: Schedule, hints: PlayHints, options?: PlayOptions): Promise<Run>;
  /** Present if the schedules run on real, reused processes instead of in virtual time. */
  readonly warm?: ProcessControl | undefined;
}

export interface ProcessControl {
  /** A counter that increases when the servers and processes are replaced. Outcomes of different generations have other ids, and cannot be compared. */
  readonly generation: number;
  /** The number of processes that serve HTTP requests. */
  readonly servers: number;
  /** False if a killed process would restart too slowly, or not at all. */
  readonly canKill: boolean;
  readonly faultsLeftOut: readonly string[];
  /** Starts servers and processes for this scenario, unless they are already running. */
  prepare(scenario: string): Promise<void>;
  /** Clears the service's memory. The servers and the recording of the tests are kept where that is enough. */
  restart(): Promise<void>;
  /** Stops the service and its servers. The next schedule starts them, and runs the setup or the tests again. */
  stop(): Promise<void>;
  /** Whether the running processes have never seen the setup or the tests, because they were restarted afterwards. */
  readonly hasSkippedSetup: boolean;
  /** Waits for `ms`, and resolves with true if the service sent no command. Resolves with false as soon as it sends one. */
  staysSilent(ms: number): Promise<boolean>;
  /** Resolves once a full second has passed since `sinceMs`. */
  awaitNextSecond(sinceMs: number): Promise<void>;
}
