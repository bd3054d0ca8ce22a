import type { CommandFault, CommandPlace, OrdinaryEvent } from "../contracts/command-fault.ts";
import type { Breakpoint } from "../traffic/places/origins.ts";
import type { InjectedRequestFault } from "../traffic/request-log.ts";
import type { RecordedTimelineEntry } from "../traffic/timeline.ts";
import type { PropertyEvidence } from "../verdict/evidence.ts";
import type { Assumption, Limit } from "../verdict/property.ts";
import type { Warning } from "../verdict/warnings.ts";
import type { Violation } from "./properties.ts";
import type { FaultSchedule, ObservedTimeouts, SeenCommand } from "./strategy.ts";

/**
 * Identifies a command that the program under test sent, such as a Redis command, with the time at which it was sent.
 */
export type TimedCommand = CommandPlace & { atMs: number };

/** A request to run one schedule, with the options that control what is recorded. */
export interface ScheduleRunRequest {
  schedule: FaultSchedule;
  /** True if every process loads its own copy of every package. */
  isFresh?: boolean | undefined;
  /**
   * True if a request to a group of processes skips one that is still starting, instead of waiting for it. Older stored
   * schedules need this to replay.
   */
  skipsStarting?: boolean | undefined;
  /**
   * True if each simulated HTTP request opens a new connection, which a closed port resets. Schedules stored before
   * keep-alive was simulated need this to replay.
   */
  closesHttp?: boolean | undefined;
  /** True if all undeclared Redis addresses map to one server, as in 0.2.0. Needed to replay stored schedules. */
  joinsAddresses?: boolean | undefined;
  /**
   * What to record. `commands`: every command, TTL and timeout. `timeline`: all events too. Default: only the data that
   * guides the search.
   */
  keeps?: "commands" | "timeline" | undefined;
  /** True: add source locations to timeline entries. This captures a stack trace for every promise. */
  findsPlaces?: boolean | undefined;
  /** The calls in the program under test at which an attached debugger should break. */
  stopsAt?: readonly Breakpoint[] | undefined;
  /** True if the run is suspected of an infinite loop, so the steps within each event are counted. */
  isSuspect?: boolean | undefined;
  /** True: return the run's observations even if the simulation throws. */
  ignoresError?: boolean | undefined;
  /** The CPU time limit after which the run is abandoned. */
  mostCpuMs?: number | undefined;
  /**
   * The command order of an earlier run, which this run reproduces. Virtual time then uses the packet latency of real
   * processes.
   */
  follows?: readonly TimedCommand[] | undefined;
  /** Extra settings for a race condition scenario (`TestRunSettings`). They are opaque to the search. */
  hints?: unknown;
}

/** A run's warnings, tolerated failures and assumptions, which are reported with its verdict. */
export interface VerdictCaveats {
  /** Warnings by subject. A search keeps the first for each subject. */
  warnings: Record<string, Warning>;
  /** The properties that these warnings leave untested. */
  untested?: { name: string; message: string }[];
  /**
   * Failures that are reported as not guaranteed instead of failing the run. With `needsExample`, the report adds the
   * faults of the shortest schedule that caused one.
   */
  limits: (Limit & { needsExample?: boolean })[];
  assumptions: Assumption[];
  /** The data fields that were ignored as noise when the outcomes of two runs were compared. */
  masked: string[];
}

/** An alternative workload that a simulation can run. A schedule selects it by naming it in its `trial` field. */
export interface AlternativeWorkload {
  name: string;
  /**
   * Where to inject faults: at the kinds of commands that the default workload never sends, or at an SQL statement
   * mid-workload.
   */
  aimsAt: "new kinds" | "statements" | "steps";
  /** With `steps`, no fault is injected. Each step is held instead, while one of these events happens. */
  events?: readonly OrdinaryEvent[];
}

/**
 * The result of running a simulation under one fault schedule: any violation, the faults injected, and the commands
 * sent.
 */
export interface ScheduleRunResult {
  /** Credentials observed in the run's requests, which the reporting process must also redact. */
  seenSecrets?: string[] | undefined;
  /** Summaries of the scenarios that this simulation runs, if any. */
  scenarios?: unknown;
  /** Other workloads that the search may select, in which the program keeps working while a fault is repeated. */
  loads?: AlternativeWorkload[] | undefined;
  /**
   * Extra schedules that the simulation requests, such as faults at a cron tick. They cover clock skew, replacing the
   * search's own clock faults.
   */
  schedules?: Omit<FaultSchedule, "seed">[] | undefined;
  /** Descriptions of the state left over in Redis or PostgreSQL after the run, by subject. */
  residue?: Record<string, string> | undefined;
  /** The final state that a scenario run produced. */
  outcome?: unknown;
  remarks?: VerdictCaveats | undefined;
  violation?: Violation | undefined;
  /**
   * The violations that did not fail this run because they match known findings, each with the names of the faults
   * injected before it.
   */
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
  /**
   * For each condition that the simulation expects to be true in some schedule (`sim.sometimes`), whether it was true
   * in this one.
   */
  situations: Record<string, boolean>;
  /** The errors that ended a process after a fault. */
  crashes: string[];
  /**
   * The commands that the program sent after the last injected fault. The search may add another fault at any of them.
   */
  commands: SeenCommand[];
  times?: ObservedTimeouts | undefined;
  /** True if a process has connected to Redis, even if it sent no command while faults could strike. */
  usesRedis?: boolean | undefined;
  /** A hash of the run's command sequence, derived from each command's sender, kind and time. */
  shape: number;
  timeline?: RecordedTimeline | undefined;
  /**
   * True if a request waited for a process that was still starting. The run would then differ under the older behavior,
   * which skips such processes.
   */
  hasWaitedForStart?: boolean | undefined;
  /**
   * Whether the program works when it is tried on real processes instead of in the simulation. Undefined if that was
   * not determined.
   */
  works?: boolean | undefined;
  endMs: number;
}

export interface RecordedTimeline {
  entries: RecordedTimelineEntry[];
  /** A hash of each entry's unabridged content, for comparing two runs. */
  hashes: string[];
  /** The injected faults, with Lua script titles and the source locations of the affected commands. */
  faults: InjectedRequestFault[];
  /** The commands in the order in which they were sent. */
  order: TimedCommand[];
  /** How many processes were started, with restarts. */
  starts: number;
}
