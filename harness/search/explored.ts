// The options and result types shared by all searches of fault schedules.

import type { CommandFaultName } from "../contracts/search-faults.ts";
import type { Shard } from "../results/shards.ts";
import type { HttpRouteOutcome, ShardProgress } from "../results/simulation-schema.ts";
import type { FindingKey } from "../verdict/finding-key.ts";
import type { Assumption, Limit, Property } from "../verdict/property.ts";
import type { Warning } from "../verdict/warnings.ts";
import type { MatchedKnownFinding } from "./known-findings.ts";
import type { RecordedTimeline, ScheduleRunResult } from "./observed.ts";
import type { SearchProgress } from "./pool.ts";
import type { Violation } from "./properties.ts";
import type { FaultCoverage, FaultSchedule } from "./strategy.ts";

export interface SearchOptions {
  /** Aborts the search, which then rejects with the signal's reason. */
  signal: AbortSignal;
  seed: number;
  /** The search's budget of CPU time, summed over all cores. */
  timeMs: number;
  /**
   * Whether the user set `--time`. The default time limit is ignored if `schedules` is set, and never ends the search
   * before each fault has been tried at each kind of command.
   */
  isTimeGiven: boolean;
  /** The number of schedules to run. This and `faults` override the options in the simulation's own file. */
  schedules?: number | undefined;
  faults?: readonly CommandFaultName[] | undefined;
  /** The faults to try if nobody has named any. Default: all. */
  defaultFaults?: readonly CommandFaultName[] | undefined;
  cores?: number | undefined;
  /** The shard to run. `schedules` is the total across all shards, but `timeMs` applies to each. */
  shard?: Shard | undefined;
  /** The findings that the user has accepted as known. They do not stop the search. */
  known?: readonly FindingKey[] | undefined;
  /** True: add each violation to the known findings and continue, as `harness accept` does. */
  collects?: boolean | undefined;
  /** True: keep searching after a violation, and report one violation per property, kind and cause. */
  goesOn?: boolean | undefined;
  /** The folder to which source paths in warnings are relative. */
  cwd?: string | undefined;
  onProgress?(progress: SearchProgress): void;
  /** Called as soon as a violation is found, before its schedule is minimized. */
  onFound?(violation: Violation): void;
  /** Called with all findings so far, whenever there is a new one. */
  onConfirmed?(findings: readonly ConfirmedViolation[]): void;
}

/** A violation that was reproduced. */
export interface ConfirmedViolation {
  schedule: FaultSchedule;
  violation: Violation;
  timeline: RecordedTimeline;
  residue?: ScheduleRunResult["residue"];
  foundAfter?: number | undefined;
  needsExactTiming?: boolean | undefined;
  /** Other kinds of violation with the same cause. */
  alike?: string[] | undefined;
}

export interface FaultSearchResult {
  properties: Property[];
  leftOut: string[];
  limits: Limit[];
  assumptions?: Assumption[] | undefined;
  warnings: Warning[];
  schedules: number;
  schedulesByFaults?: number[] | undefined;
  covered?: FaultCoverage | undefined;
  struck?: string[][] | undefined;
  passedOver?: MatchedKnownFinding[] | undefined;
  /** The most severe violation. */
  confirmed?: ConfirmedViolation | undefined;
  /** The remaining violations, most severe first, if the search continued after the first. */
  further?: ConfirmedViolation[] | undefined;
  share?: ShardProgress | undefined;
  scheduleMs?: number | undefined;
  routes?: HttpRouteOutcome[] | undefined;
  /** What happened in a replay, even if nothing was violated. */
  timeline?: RecordedTimeline | undefined;
}
