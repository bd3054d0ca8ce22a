// What every search of schedules is given, and what it returns.
import type { CommandFaultName } from "../contracts/command-fault.ts";
import type { Shard } from "../results/shards.ts";
import type { RouteRow, Share } from "../results/simulation-schema.ts";
import type { FindingKey } from "../verdict/finding-key.ts";
import type { Assumption, Limit, Property } from "../verdict/property.ts";
import type { PassedOver } from "./known-findings.ts";
import type { Observed, RecordedTimeline } from "./observed.ts";
import type { SearchProgress } from "./pool.ts";
import type { Violation } from "./properties.ts";
import type { Covered, FaultSchedule } from "./strategy.ts";

export interface SearchOptions {
  /** Ends the search with the reason of the signal. */
  signal: AbortSignal;
  seed: number;
  /** Processor time of all cores together. */
  timeMs: number;
  /** Whether the user gave `--time`. A default time limit yields to `schedules`, and never cuts the first pass short. */
  isTimeGiven: boolean;
  /** These two override the options of the simulation. */
  schedules?: number | undefined;
  faults?: readonly CommandFaultName[] | undefined;
  /** The faults to try if nobody has named any. Default: all. */
  defaultFaults?: readonly CommandFaultName[] | undefined;
  cores?: number | undefined;
  /** `schedules` are those of all shards together, and `timeMs` is for each. */
  shard?: Shard | undefined;
  /** Known findings, which do not stop the search. */
  known?: readonly FindingKey[] | undefined;
  /** True if each violation becomes a known one. */
  collects?: boolean | undefined;
  /** True if the search goes on for its time after a violation, and reports one for each property, kind and cause. */
  goesOn?: boolean | undefined;
  /** The folder to which source paths in warnings are relative. */
  cwd?: string | undefined;
  onProgress?(progress: SearchProgress): void;
  /** Called for a violation before it is shrunk. */
  onFound?(violation: Violation): void;
  /** Called with all findings so far, whenever there is a new one. */
  onConfirmed?(findings: readonly Confirmed[]): void;
}

/** A violation that was reproduced. */
export interface Confirmed {
  schedule: FaultSchedule;
  violation: Violation;
  timeline: RecordedTimeline;
  residue?: Observed["residue"];
  foundAfter?: number | undefined;
  needsExactTiming?: boolean | undefined;
  /** The other kinds that have the same cause. */
  alike?: string[] | undefined;
}

export interface Explored {
  properties: Property[];
  leftOut: string[];
  limits: Limit[];
  assumptions?: Assumption[] | undefined;
  warnings: string[];
  schedules: number;
  schedulesByFaults?: number[] | undefined;
  covered?: Covered | undefined;
  struck?: string[][] | undefined;
  passedOver?: PassedOver[] | undefined;
  /** The most severe violation. */
  confirmed?: Confirmed | undefined;
  /** The other violations of a search that went on, the most severe first. */
  further?: Confirmed[] | undefined;
  share?: Share | undefined;
  scheduleMs?: number | undefined;
  routes?: RouteRow[] | undefined;
  /** What happened in a replay, even if nothing was violated. */
  timeline?: RecordedTimeline | undefined;
}
