import type { CommandFault, CommandPlace } from "../contracts/command-fault.ts";
import type { Stop } from "../traffic/places/origins.ts";
import type { StruckFault } from "../traffic/request-log.ts";
import type { RecordedEntry } from "../traffic/timeline.ts";
import type { Support } from "../verdict/evidence.ts";
import type { Assumption, Limit } from "../verdict/property.ts";
import type { Violation } from "./properties.ts";
import type { FaultSchedule, SeenCommand, Times } from "./strategy.ts";

/** A command of a run, and when it was sent. */
export type TimedCommand = CommandPlace & { atMs: number };

/** What to run, and how much to keep of it. */
export interface RunOrder {
  schedule: FaultSchedule;
  /** True if every process loads its own copy of every package. */
  isFresh?: boolean | undefined;
  /** True if `group.fetch` passes a starting process over at once. Stored schedules without `waitsForStarts` need this. */
  skipsStarting?: boolean | undefined;
  /** True if each HTTP request has a connection of its own, and a closed port resets it. Stored schedules without `keepsHttpAlive` need this. */
  closesHttp?: boolean | undefined;
  /** True if two undeclared addresses of Redis are one server. Stored schedules need this, since 0.2.0 found them so. */
  joinsAddresses?: boolean | undefined;
  /** `commands`: all commands, and the times of the code. `timeline`: also all that happened. Default: only what guides a search. */
  keeps?: "commands" | "timeline" | undefined;
  /** True if the entries of the timeline get their lines of code. This takes a stack for each promise. */
  findsPlaces?: boolean | undefined;
  /** A debugger stops at these calls. */
  stopsAt?: readonly Stop[] | undefined;
  /** True if an event of this run may never end, so its steps are counted. */
  isSuspect?: boolean | undefined;
  /** True if an error of the simulation does not keep the run from saying what happened. */
  ignoresError?: boolean | undefined;
  /** The run is given up when it has used this much processor time. */
  mostCpuMs?: number | undefined;
  /** The commands of an earlier run, which this one follows. In virtual time, packets then take as long as between real processes. */
  follows?: readonly TimedCommand[] | undefined;
  /** The `TestRunSettings` of a scenario run. */
  hints?: unknown;
}

/** What a run has to say beside its verdict. */
export interface Remarks {
  /** Warnings by subject. A search keeps the first for each subject. */
  warnings: Record<string, string>;
  /** With `needsExample`, the report adds the faults of the shortest schedule that showed the limit. */
  limits: (Limit & { needsExample?: boolean })[];
  assumptions: Assumption[];
  /** The fields that a comparison has left out as noise. */
  masked: string[];
}

/** An alternative workload that a simulation offers. A schedule selects it with `trial`. */
export interface LoadOffer {
  name: string;
  /** Where its faults strike: at the kinds of commands that the usual load lacks, or at a statement in the midst of it. */
  aimsAt: "new kinds" | "statements";
}

/** What one run of a simulation showed. */
export interface Observed {
  /** The credentials of its requests, which the process that reports must hide, too. */
  seenSecrets?: string[] | undefined;
  /** The outlines of the scenarios, if this simulation plays any. */
  scenarios?: unknown;
  /** Alternative workloads, for simulations that can keep working while a fault is repeated. */
  loads?: LoadOffer[] | undefined;
  /** Schedules that the simulation asks for, such as faults at a tick. They bring their own wrong clocks, so no clock steps at a command. */
  schedules?: Omit<FaultSchedule, "seed">[] | undefined;
  /** What stayed behind in the servers: a sentence for each subject. */
  residue?: Record<string, string> | undefined;
  /** What the trial of a scenario has left. */
  outcome?: unknown;
  remarks?: Remarks | undefined;
  violation?: Violation | undefined;
  /** The known violations, each with the names of the faults before it. */
  passedOver?: (Violation & { faults: string[] })[] | undefined;
  /** True if the run could not go on after a known violation. */
  isCutShort?: boolean | undefined;
  /** Why the run could not go on: the code needs something that is not simulated. */
  gap?: string | undefined;
  /** Whether the run was abandoned because it exceeded `mostCpuMs`. */
  isOutOfTime?: boolean | undefined;
  /** How many events the processes had. */
  events?: number | undefined;
  /** The faults that were really injected. */
  struck: CommandFault[];
  /** The properties that were checked. */
  checked: string[];
  /** The evidence that each property was tested. A search sums it over all runs. */
  support?: Record<string, Support> | undefined;
  /** For each `sim.sometimes`, whether it was reached. */
  situations: Record<string, boolean>;
  /** The errors that ended a process after a fault. */
  crashes: string[];
  /** The commands after the last fault. */
  commands: SeenCommand[];
  times?: Times | undefined;
  /** True if a process has connected to Redis, even if it sent no command while faults could strike. */
  usesRedis?: boolean | undefined;
  /** A hash of who sent which kind of command when. */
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
  /** For each entry, a hash of all its bytes. */
  hashes: string[];
  /** The faults that struck, with the titles of their scripts, and the calls that sent their commands. */
  faults: StruckFault[];
  /** The commands in the order in which they were sent. */
  order: TimedCommand[];
  /** How many processes were started, with restarts. */
  starts: number;
}
