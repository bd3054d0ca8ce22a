import type { AppPlan } from "../../program/plan.ts";
import type { Observed } from "../../search/observed.ts";
import type { FaultSchedule } from "../../search/strategy.ts";
import type { Outcome } from "../outcome.ts";
import type { PlayHints } from "../play/testbed.ts";
import type { ScenarioOutline, Schedule } from "../trial.ts";

/** What one schedule has shown. */
export interface Run extends Observed {
  /** Undefined: the run ended early, at a gap or at a violation such as a crash. */
  outcome?: Outcome | undefined;
  /** Its part of `ScenarioRunner.spentMs`. */
  spentMs?: number | undefined;
  /** The schedule as a counterexample stores it. */
  stored: FaultSchedule;
  /** Only warm processes have it: the tables and databases that the reset before this run has not brought back. */
  unrestored?: { tables: string[]; databases: string[] } | undefined;
  /** Only warm processes have it: the kinds of commands that their workers send without any job, however seldom. */
  routineKinds?: string[] | undefined;
  /** True: the violation is a busy loop that ends when the faults are healed. */
  hasLoopEnded?: boolean | undefined;
}

export interface PlayOptions {
  /** True: the run is for a report, and has a timeline with lines of code. */
  isForReport?: boolean | undefined;
  /** Only with this, warm processes get the whole time to recover. The wait ends early if this returns true. */
  isRepaired?: ((outcome: Outcome) => boolean) | undefined;
}

/** What is under test, and the options of the user that the judge needs. */
export interface Subject extends Pick<AppPlan, "guarantee" | "recoverWithinMs"> {
  outlines: readonly ScenarioOutline[];
}

/** Plays schedules for the search. Each begins with the data that the setup has left. */
export interface ScenarioRunner {
  readonly subject: Subject;
  /** How many schedules may be under way. */
  readonly concurrency: number;
  /** What `--time` counts: processor time in virtual time, and the clock on warm processes. */
  readonly spentMs: number;
  /** What this testbed has not tested. */
  readonly leftOut: readonly string[];
  play(schedule: Schedule, hints: PlayHints, options?: PlayOptions): Promise<Run>;
  /** Only processes that outlive a schedule have it. */
  readonly warm?: ProcessControl | undefined;
}

export interface ProcessControl {
  /** Changes when the servers and processes are replaced. Outcomes of different generations have other ids, and cannot be compared. */
  readonly generation: number;
  /** How many processes take requests in turn. */
  readonly servers: number;
  /** False: a process takes long to start again, or cannot. */
  readonly canKill: boolean;
  readonly faultsLeftOut: readonly string[];
  /** Starts servers and processes for this scenario, unless they run. */
  prepare(scenario: string): Promise<void>;
  /** Ends the servers and processes. @param findsPlaces true: the next ones note the line of code of each command */
  restart(findsPlaces?: boolean): Promise<void>;
  /** Resolves when the clock shows another second than at this time. */
  awaitNextSecond(sinceMs: number): Promise<void>;
}
