import { z } from "zod";
import { commandFaultSchema } from "../contracts/command-fault.ts";
import { findingKeySchema } from "../verdict/finding-key.ts";
import { envelopeShape, sourceExcerptSchema, stackFrameSchema } from "./common-schema.ts";
import { mergedShardSchema, shardSchema } from "./shards.ts";

const timelineEntrySchema = z.object({
  atMs: z.number(),
  /** The lane: the name of a process, or `test` for the simulation's own code. */
  process: z.string(),
  /** `command`: the server carries it out. `reply`: the process reads it. `life`: a start or an end. */
  kind: z.enum(["command", "reply", "output", "fault", "life", "violation"]),
  text: z.string(),
  reply: z.string().optional(),
  /** `file:line` of the call that sent the command, or of the error. */
  place: z.string().optional(),
  /** What the fault did that this command met. */
  fault: z.string().optional(),
  /** Of an error that nobody caught, the innermost frame first. */
  stack: z.array(stackFrameSchema).optional(),
  /** True: the process repeats a command whose reply was lost. */
  isSentAgain: z.boolean().optional(),
  /** How many entries before this one are left out. */
  skipped: z.int().optional(),
});

/** What decides a run of a simulation. */
export const faultScheduleSchema = z.strictObject({
  /** Determines the packet delays, and the random numbers of the code under test. */
  seed: z.int().nonnegative(),
  faults: z.array(commandFaultSchema),
  /** Which of its trials the simulation plays, if it has several. */
  trial: z.array(z.string()).optional(),
  /** With `--tests`, the tables and columns that are not compared. Without it, a replay runs all tests to learn them. */
  bookkeeping: z.array(z.string()).optional(),
  /** The wall clock at the start, ms since the Unix epoch, with a fraction. Absent: the simulation's own start. */
  startMs: z.number().nonnegative().max(8e15).optional(),
  /** How much a process may do before it is in a busy loop. Without it, a replay does not count. */
  budget: z.strictObject({ events: z.number().positive(), eventsPerSecond: z.number().positive() }).optional(),
  /** True: `group.fetch` waits for a starting process whose turn it is. Without it, a replay passes such a process over. */
  waitsForStarts: z.boolean().optional(),
  /** True: HTTP clients keep their connections, as in Node. Without it, a replay makes one for each request. */
  keepsHttpAlive: z.boolean().optional(),
  /** The known findings that come before the violation. A replay goes on past them. */
  passesOver: z.array(findingKeySchema).optional(),
});

/** The smallest schedule that violates a property, as a fresh process ran it. */
const counterexampleSchema = z.object({
  property: z.string(),
  kind: findingKeySchema.shape.kind,
  /** The other kinds that have the same cause, and so get no finding of their own. */
  alike: z.array(z.string()).optional(),
  message: z.string(),
  /** `file:line` of the assertion or the error. */
  place: z.string().optional(),
  schedule: faultScheduleSchema,
  /** Its faults, one sentence each. */
  steps: z.array(z.string()),
  /** The entries that explain most. `timeline.txt` in the run folder has all. */
  timeline: z.array(timelineEntrySchema),
  /** The code at the faults, at the violation, and at the other entries of `timeline`. */
  sources: z.array(sourceExcerptSchema).optional(),
  /** The number of the schedule that first showed it. Absent: it was given. */
  foundAfter: z.int().optional(),
  /** True: with packets as slow as real ones, it did not happen. So a real run may miss it. */
  needsExactTiming: z.boolean().optional(),
  /** The command that runs it again. */
  replay: z.string(),
  /** The file name of its regression test in the run folder. */
  test: z
    .string()
    .regex(/^\w[\w.-]*$/)
    .optional(),
});

/** What a merge needs to know of the search of one shard. */
const shareSchema = z.object({
  /** A hash of the run without faults and of the faults to try. Only shards that agree in it have split the same first pass. */
  fingerprint: z.string(),
  /** The numbers of the kinds of commands, and of the commands, at which this shard has not finished its part. */
  kindsLeft: z.array(z.int()),
  commandsLeft: z.array(z.int()),
  /** The situations of `sim.sometimes` that this shard did not reach. Another one may. */
  unreached: z.array(z.string()),
  /** The entries of `leftOut` that are true only of this shard. */
  leftOut: z.array(z.string()),
});

/** The gravest comes first. */
const ROUTE_GRADES = ["wrong data", "wrong answers", "only an error", "left out", "held"] as const;

const routeRowSchema = z.object({
  route: z.string(),
  grade: z.enum(ROUTE_GRADES),
  detail: z.string().optional(),
  /** True if the route is "left out" only because the search ended before its schedules had run. */
  isPending: z.boolean().optional(),
});

export const sortRoutes = (routes: readonly RouteRow[]): RouteRow[] =>
  routes.toSorted((a, b) => ROUTE_GRADES.indexOf(a.grade) - ROUTE_GRADES.indexOf(b.grade));

export const oneSimulationSchema = z.object({
  ...envelopeShape,
  kind: z.literal("simulation"),
  /** Its name, or the path of its file. */
  simulation: z.string(),
  /** True: it is a run of `harness app --virtual`, and `simulation` is the command of the program. */
  isApp: z.boolean().optional(),
  /** True: it is a scenario on real, warm processes. */
  isWarm: z.boolean().optional(),
  /** Only `harness app --tests` has them. */
  routes: z.array(routeRowSchema).optional(),
  mode: z.enum(["search", "replay", "real"]),
  schedules: z.int(),
  /** Only a scenario has it: the median time of a schedule, as `--time` counts it. */
  scheduleMs: z.number().optional(),
  /** How deep a search looked: at each index, the schedules in which so many of its faults struck. */
  schedulesByFaults: z.array(z.int()).optional(),
  /** What the search covered. The commands are those of the run without faults. */
  covered: z
    .object({
      faults: z.array(z.string()).optional(),
      /** The kinds of faults, each with all its lengths. */
      variants: z.int(),
      commands: z.int(),
      /** How many commands have had every variant. */
      commandsCovered: z.int(),
      /** Commands are of one kind if they differ only in ids and values. */
      kinds: z.int(),
      kindsCovered: z.int(),
      /** The different pairs of successive commands, in all schedules. */
      branches: z.int(),
    })
    .optional(),
  /** The sets of up to three kinds of faults that struck in one schedule. Each schedule counts that ran to its end. */
  struck: z.array(z.array(z.string())).optional(),
  /** The known findings that the search met, and went on past. */
  passedOver: z.array(findingKeySchema.extend({ message: z.string(), foundAfter: z.int() })).optional(),
  /** What the search was given. `harness accept` goes on with it. */
  search: z
    .object({
      timeMs: z.number(),
      schedules: z.int().optional(),
      faults: z.array(commandFaultSchema.shape.name).readonly().optional(),
      defaultFaults: z.array(commandFaultSchema.shape.name).readonly().optional(),
    })
    .optional(),
  counterexample: counterexampleSchema.optional(),
  /** The other findings of a search that went on, the gravest first. Each has its files in a folder within the run's folder. */
  further: z.array(counterexampleSchema.extend({ folder: z.string().regex(/^finding-\d+$/) })).optional(),
  /** Only with `--shard`. `index` begins at 0. */
  shard: shardSchema.optional(),
  share: shareSchema.optional(),
  /** The parts, if the result was merged or agents ran it. */
  shards: z.array(mergedShardSchema).optional(),
  warnings: z.array(z.string()),
});

/** The result of `harness explore FILE`, and of a replay of its counterexample. */
export const simulationResultSchema = oneSimulationSchema.extend({
  /**
   * Only for a folder, a pattern or several files: the result of each simulation, with the folder of its files within the run's folder.
   * The properties of the whole have the simulation as their `arm`.
   */
  simulations: z.array(oneSimulationSchema.extend({ folder: z.string().regex(/^simulations\/\w[\w.-]*$/) })).optional(),
});

export type RouteRow = z.infer<typeof routeRowSchema>;
export type Share = z.infer<typeof shareSchema>;
export type TimelineEntry = z.infer<typeof timelineEntrySchema>;
export type SimulationCounterexample = z.infer<typeof counterexampleSchema>;
export type SimulationResult = z.infer<typeof simulationResultSchema>;
export type SuiteMember = NonNullable<SimulationResult["simulations"]>[number];
