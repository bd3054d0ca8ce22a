import { z } from "zod";
import { commandFaultSchema } from "../contracts/command-fault.ts";
import { findingKeySchema } from "../verdict/finding-key.ts";
import { warningSchema } from "../verdict/warnings.ts";
import { commonResultFields, sourceExcerptSchema, stackFrameSchema } from "./common-schema.ts";
import { mergedShardSchema, shardSchema } from "./shards.ts";

export const timelineEntrySchema = z.object({
  atMs: z.number(),
  /** The process that this timeline entry belongs to, or `test` for the simulation's own code. */
  process: z.string(),
  /**
   * `command`: the server executes a command. `reply`: the process reads the reply. `life`: a process starts or exits.
   */
  kind: z.enum(["command", "reply", "output", "fault", "life", "violation"]),
  text: z.string(),
  reply: z.string().optional(),
  /** For a job's command: its reply in the run without a fault. Absent if that run did not send it. */
  replyWithoutFault: z.string().optional(),
  /** `file:line` of the call that sent the command, or of the error. */
  place: z.string().optional(),
  /** Describes the fault that hit this command. */
  fault: z.string().optional(),
  /** The stack of an uncaught error, innermost frame first. */
  stack: z.array(stackFrameSchema).optional(),
  /** True: the process repeats a command whose reply was lost. */
  isSentAgain: z.boolean().optional(),
  /** The number of timeline entries omitted just before this one. */
  skipped: z.int().optional(),
});

/** The inputs that determine one run of a simulation. */
export const faultScheduleSchema = z.strictObject({
  /** Determines the packet delays, and the random numbers of the code under test. */
  seed: z.int().nonnegative(),
  faults: z.array(commandFaultSchema),
  /** Selects the workload or trial to run, if the simulation offers several. */
  trial: z.array(z.string()).optional(),
  /**
   * The tables and columns that `--tests` excludes from comparisons. If absent, a replay runs all tests to identify
   * them.
   */
  bookkeeping: z.array(z.string()).optional(),
  /** The wall clock at the start, ms since the Unix epoch, with a fraction. Absent: the simulation's own start. */
  startMs: z.number().nonnegative().max(8e15).optional(),
  /**
   * The event budget beyond which a process counts as stuck in a busy loop. If absent, a replay does not count events.
   */
  budget: z.strictObject({ events: z.number().positive(), eventsPerSecond: z.number().positive() }).optional(),
  /**
   * True if a request that is load-balanced over simulated processes (`group.fetch`) waits for a process that is still
   * starting. If absent, a replay skips that process.
   */
  waitsForStarts: z.boolean().optional(),
  /** True if HTTP clients use keep-alive, as in Node. If absent, a replay opens a new connection for each request. */
  keepsHttpAlive: z.boolean().optional(),
  /** The known findings that occur before the violation, and that a replay must therefore skip. */
  passesOver: z.array(findingKeySchema).optional(),
});

/** The smallest schedule that violates a property, with the timeline from rerunning it in a fresh process. */
const counterexampleSchema = z.object({
  property: z.string(),
  kind: findingKeySchema.shape.kind,
  /** Other violation kinds with the same cause, which are not reported separately. */
  alike: z.array(z.string()).optional(),
  message: z.string(),
  /** The advice for this defect. `message` may contain it too. */
  fix: z.string().optional(),
  /** `file:line` of the assertion or the error. */
  place: z.string().optional(),
  schedule: faultScheduleSchema,
  /** The schedule's faults, one sentence each. */
  steps: z.array(z.string()),
  /** The most relevant timeline entries. The full timeline is in the run folder's `timeline.txt`. */
  timeline: z.array(timelineEntrySchema),
  /** The code at the faults, at the violation, and at the other entries of `timeline`. */
  sources: z.array(sourceExcerptSchema).optional(),
  /** The number of the first failing schedule. Absent if the schedule was supplied rather than found. */
  foundAfter: z.int().optional(),
  /** True if the violation disappears with realistic network delays, so that a real run may miss it. */
  needsExactTiming: z.boolean().optional(),
  /** The command that replays the counterexample. */
  replay: z.string(),
  /** The file name of its regression test in the run folder. */
  test: z
    .string()
    .regex(/^\w[\w.-]*$/)
    .optional(),
});

/** One shard's search progress, which is needed to merge shards. */
const shardProgressSchema = z.object({
  /**
   * A hash of the fault-free run and the enabled faults. Equal hashes show that shards divided up the same single-fault
   * schedules.
   */
  fingerprint: z.string(),
  /**
   * The shard's remaining work: the indexes of the command patterns, and of the individual commands, at which faults
   * are still to be injected.
   */
  kindsLeft: z.array(z.int()),
  commandsLeft: z.array(z.int()),
  /** The `sim.sometimes` conditions that never occurred in this shard, though they may have in another. */
  unreached: z.array(z.string()),
  /** The report's "not tested" notes that apply only to this shard, and not necessarily to the merged run. */
  leftOut: z.array(z.string()),
});

/** The possible test outcomes of an HTTP route, most severe first. */
const ROUTE_GRADES = ["wrong data", "wrong answers", "only an error", "left out", "held"] as const;

const routeRowSchema = z.object({
  route: z.string(),
  grade: z.enum(ROUTE_GRADES),
  detail: z.string().optional(),
  /** True if the route is "left out" only because the search ended before its schedules had run. */
  isPending: z.boolean().optional(),
});

export const sortRoutes = (routes: readonly HttpRouteOutcome[]): HttpRouteOutcome[] =>
  routes.toSorted((a, b) => ROUTE_GRADES.indexOf(a.grade) - ROUTE_GRADES.indexOf(b.grade));

export const singleSimulationResultSchema = z.object({
  ...commonResultFields,
  kind: z.literal("simulation"),
  /** The simulation's name or file path. */
  simulation: z.string(),
  /** True for a `harness app --virtual` run, in which `simulation` holds the program's command line. */
  isApp: z.boolean().optional(),
  /** True for a scenario that ran on real, reused processes. */
  isWarm: z.boolean().optional(),
  /** The outcome for each HTTP route. Only with `harness app --tests`. */
  routes: z.array(routeRowSchema).optional(),
  mode: z.enum(["search", "replay", "real"]),
  schedules: z.int(),
  /** A schedule's median duration, as `--time` counts it. Only for scenarios. */
  scheduleMs: z.number().optional(),
  /** The search depth: entry n counts the schedules in which n faults were injected. */
  schedulesByFaults: z.array(z.int()).optional(),
  /** What the search covered. The commands are those of the run without faults. */
  covered: z
    .object({
      faults: z.array(z.string()).optional(),
      /** The number of fault variants: each kind of fault with each of its durations. */
      variants: z.int(),
      commands: z.int(),
      /** The number of commands at which every fault variant was injected. */
      commandsCovered: z.int(),
      /** The number of distinct command patterns. Commands that differ only in ids and values count as one. */
      kinds: z.int(),
      kindsCovered: z.int(),
      /**
       * The number of distinct pairs of consecutive commands across all schedules, which approximates branch coverage.
       */
      branches: z.int(),
    })
    .optional(),
  /** The combinations of up to three fault kinds that were injected together in a completed schedule. */
  struck: z.array(z.array(z.string())).optional(),
  /** The known findings that the search hit and skipped. */
  passedOver: z.array(findingKeySchema.extend({ message: z.string(), foundAfter: z.int() })).optional(),
  /** The search's options, which `harness accept` uses to continue it. */
  search: z
    .object({
      timeMs: z.number(),
      schedules: z.int().optional(),
      faults: z.array(commandFaultSchema.shape.name).readonly().optional(),
      defaultFaults: z.array(commandFaultSchema.shape.name).readonly().optional(),
    })
    .optional(),
  counterexample: counterexampleSchema.optional(),
  /**
   * Additional findings, most severe first, if the search continued after a violation. `folder` is relative to the run
   * folder.
   */
  further: z.array(counterexampleSchema.extend({ folder: z.string().regex(/^finding-\d+$/) })).optional(),
  /** The shard that this run searched, with a zero-based `index`. Present only with `--shard`. */
  shard: shardSchema.optional(),
  share: shardProgressSchema.optional(),
  /** The shards that were merged into this result, by `harness merge` or from remote agents. */
  shards: z.array(mergedShardSchema).optional(),
  warnings: z.array(warningSchema),
});

/** The result of `harness explore FILE`, and of a replay of its counterexample. */
export const simulationResultSchema = singleSimulationResultSchema.extend({
  /**
   * For a run of several simulations: each one's result and subfolder. In the combined property table, `arm` names the
   * simulation.
   */
  simulations: z
    .array(singleSimulationResultSchema.extend({ folder: z.string().regex(/^simulations\/\w[\w.-]*$/) }))
    .optional(),
});

export type HttpRouteOutcome = z.infer<typeof routeRowSchema>;
export type ShardProgress = z.infer<typeof shardProgressSchema>;
export type TimelineEntry = z.infer<typeof timelineEntrySchema>;
export type SimulationCounterexample = z.infer<typeof counterexampleSchema>;
export type SimulationResult = z.infer<typeof simulationResultSchema>;
export type SuiteSimulationResult = NonNullable<SimulationResult["simulations"]>[number];
