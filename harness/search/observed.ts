import type { CommandFault, CommandPlace } from "../contracts/command-fault.ts";
import type { Breakpoint } from "../traffic/places/origins.ts";
import type { StruckFault } from "../traffic/request-log.ts";
import type { RecordedEntry } from "../traffic/timeline.ts";
import type { PropertyEvidence } from "../verdict/evidence.ts";
import type { Assumption, Limit } from "../verdict/property.ts";
import type { Violation } from "./properties.ts";
import type { FaultSchedule, ObservedTimeouts, SeenCommand } from "./strategy.ts";

/** A command of a run, and when it was sent. */
export type TimedCommand = CommandPlace & { atMs: number };

/** A request to run one schedule, with the options that control what is recorded. */
export interface RunOrder {
  schedule: FaultSchedule;
  /** True if every process loads its own copy of every package. */
  isFresh?: boolean | undefined;
  /**
   * True if `group.fetch` skips a process that is still starting, instead of waiting. Needed for stored schedules without
   * `waitsForStarts`.
   */
  skipsStarting?: boolean | undefined;
  /** True if each HTTP request has a connection of its own, and a closed port resets it. Stored schedules without `keepsHttpAlive` need this. */
  closesHttp?: boolean | undefined;
  /** True if all undeclared Redis addresses map to one server, as in 0.2.0. Needed to replay stored schedules. */
  joinsAddresses?: boolean | undefined;
  /**
   * What to record. `commands`: every command, TTL and timeout. `timeline`: all events too. Default: only the data that guides the
   * search.
   */
  keeps?: "commands" | "timeline" | undefined;
  /** True: add source locations to timeline entries. This captures a stack trace for every promise. */
  findsPlaces?: boolean | undefined;
  /** A debugger stops at these calls. */
  stopsAt?: readonly Breakpoint[] | undefined;
  /** True if the run is suspected of an infinite loop, so the steps within each event are counted. */
  isSuspect?: boolean | undefined;
  /** True: return the run's observations even if the simulation throws. */
  ignoresError?: boolean | undefined;
  /** The CPU time limit after which the run is abandoned. */
  mostCpuMs?: number | undefined;
  /** The command order of an earlier run, which this run reproduces. Virtual time then uses the packet latency of real processes. */
  follows?: readonly TimedCommand[] | undefined;
  /** The `TestRunSettings` of a scenario run. */
  hints?: unknown;
}

/** A run's warnings, tolerated failures and assumptions, which are reported with its verdict. */
export interface Remarks {
  /** Warnings by subject. A search keeps the first for each subject. */
  warnings: Record<string, string>;
  /** Tolerated failures. With `needsExample`, the report adds the faults of the shortest schedule that caused the failure. */
  limits: (Limit & { needsExample?: boolean })[];
  assumptions: Assumption[];
  /** The fields that a comparison has left out as noise. */
  masked: string[];
}

/** An alternative workload that a simulation offers. A schedule selects it with `trial`. */
export interface LoadOffer {
  name: string;
  /** Where to inject faults: at the kinds of commands that the default workload never sends, or at an SQL statement mid-workload. */
  aimsAt: "new kinds" | "statements";
}

/** What one run of a simulation showed. */
export interface Observed {
  /** Credentials observed in the run's requests, which the reporting process must also redact. */
  seenSecrets?: string[] | undefined;
  /** Summaries of the scenarios that this simulation runs, if any. */
  scenarios?: unknown;
  /** Alternative workloads, for simulations that can keep working while a fault is repeated. */
  loads?: LoadOffer[] | undefined;
  /**
   * Extra schedules that the simulation requests, such as faults at a cron tick. They cover clock skew, replacing the
   * search's own clock faults.
   */
  schedules?: Omit<FaultSchedule, "seed">[] | undefined;
  /** Descriptions of the state left over in Redis or PostgreSQL after the run, by subject. */
  residue?: Record<string, string> | undefined;
  /** The final state that a scenario run produced. */
  outcome?: unknown;
  remarks?: Remarks | undefined;
  violation?: Violation | undefined;
  /** The known violations that the run skipped, each with the names of the faults injected before it. */
  passedOver?: (Violation & { faults: string[] })[] | undefined;
  /** True if a known violation forced the run to end early. */
  isCutShort?: boolean | undefined;
  /** Describes the unsimulated feature that forced the run to stop. */
  gap?: string | undefined;
  /** Whether the run was abandoned because it exceeded `mostCpuMs`. */
  isOutOfTime?: boolean | undefined;
  /** The number of events that the simulated processes executed. */
  events?: number | undefined;
  /** The faults that were really injected. */
  struck: CommandFault[];
  /** The properties that were checked. */
  checked: string[];
  /** The evidence that each property was tested. A search sums it over all runs. */
  support?: Record<string, PropertyEvidence> | undefined;
  /** For each `sim.sometimes`, whether it was reached. */
  situations: Record<string, boolean>;
  /** The errors that ended a process after a fault. */
  crashes: string[];
  /** The commands after the last fault. */
  commands: SeenCommand[];
  times?: ObservedTimeouts | undefined;
  /** True if a process has connected to Redis, even if it sent no command while faults could strike. */
  usesRedis?: boolean | undefined;
  /** A hash of the run's command sequence, derived from each command's sender, kind and time. */
  shape: number;
  timeline?: RecordedTimeline | undefined;
  /** Whether a request waited for a starting process, so that `skipsStarting` would change this run. */
  hasWaitedForStart?: boolean | undefined;
  /** For a trial run on real processes: whether the program works. Undefined if that was not determined. */
  works?: boolean | undefined;
  endMs: number;
}

export interface RecordedTimeline {
  entries: RecordedEntry[];
  /** A hash of each entry's unabridged content, for comparing two runs. */
  hashes: string[];
  /** The injected faults, with Lua script titles and the source locations of the affected commands. */
  faults: StruckFault[];
  /** The commands in the order in which they were sent. */
  order: TimedCommand[];
  /** How many processes were started, with restarts. */
  starts: number;
}
