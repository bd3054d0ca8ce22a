import { z } from "zod";
import { addCountsByName } from "../statistics/sums.ts";
import { mergeCoverageEvidence } from "../verdict/evidence.ts";
import { warningSchema } from "../verdict/warnings.ts";
import { assertionResultSchema } from "./assertion-schema.ts";
import { commonResultFields, sourceExcerptSchema } from "./common-schema.ts";
import { replicaCostsSchema } from "./converge-costs.ts";
import { mergedShardSchema } from "./shards.ts";

/** A message between two regions, by its number within the schedule. */
const convergeMessageSchema = z.object({
  number: z.int(),
  /** The 0-based indexes of the sending and the receiving region. */
  from: z.int(),
  to: z.int(),
});

/**
 * A field in which two views differ, such as `[id="v1"].title`. A missing value means that the view lacks the field.
 */
const viewChangeSchema = z.object({ place: z.string(), before: z.string().optional(), after: z.string().optional() });
export type ViewChange = z.infer<typeof viewChangeSchema>;

/** One step of a counterexample, with the state of its region after the step. */
export const convergeStepSchema = z.object({
  /**
   * The type of a counterexample step: `operation`, `clock`, `send`, `deliver`, `again`, `lose`, `cut`, `heal`,
   * `restart`, `amnesia`, `collect`, `forward`, `exchange`, ...
   */
  kind: z.string(),
  /** The number of the region where the step happens. For `cut` and `heal`, one end of the link. */
  region: z.int(),
  /** The step's description for reports, such as `fra sets price to 120`. */
  text: z.string(),
  /** The messages that the region sends in this step. */
  sent: z.array(convergeMessageSchema).optional(),
  /** The message that the region receives in this step, or that is lost. */
  received: convergeMessageSchema.optional(),
  /** The received or lost message's content, as text. */
  content: z.string().optional(),
  /** `content`, shortened to the fields that explain the failure. */
  brief: z.string().optional(),
  /** What this step did to the value that was harmed. */
  note: z.string().optional(),
  /** True if the replica receives a message while this step's call is still in progress. */
  overlaps: z.boolean().optional(),
  /** For a step that cuts or heals a network link, the region at the other end of the link. */
  peer: z.int().optional(),
  /** The clocks of the region after the step: its wall clock, and the last timestamp of its hybrid logical clock. */
  clock: z.object({ wallMs: z.number(), l: z.number().optional(), c: z.number().optional() }).optional(),
  /** The replica's visible value after this step, as text. */
  value: z.string().optional(),
  /**
   * The first few fields of the replica's visible data that this step changed. Set only for applications, not for plain
   * CRDTs.
   */
  changes: z.array(viewChangeSchema).optional(),
  /** Why an operation or a message was refused. */
  refused: z.string().optional(),
  /** If this step is a server's reply, the index of the step whose write it acknowledges. */
  acknowledges: z.int().optional(),
  /**
   * True if the step's message explains the failure, so that an abridged timeline keeps it even if it changes no view.
   */
  isEvidence: z.boolean().optional(),
  /** True if the step shows what happened to the failure's harmed value. */
  isOnTrace: z.boolean().optional(),
});

/** Matches the source location in a step's text. */
export const STEP_PLACE = / \(([^()]+:\d+)\)/;

/** What happened to a value that `writer` wrote or removed, and that is wrong at `reader`. Both are region numbers. */
const harmedValueSchema = z.object({
  value: z.string(),
  writer: z.int(),
  reader: z.int(),
  fate: z.enum([
    "unsent",
    "upload lost",
    "conflict",
    "overwritten",
    "not forwarded",
    "ignored",
    "reverted",
    "tie",
    "resurrected",
    "removal missed",
  ]),
  /** True if the writer was waiting for a reply when it made the change. */
  isDuringSync: z.boolean().optional(),
  /** For a tie: the competing value, and the timestamp fields that both writes share. */
  rival: z.string().optional(),
  stamp: z.string().optional(),
  /** True if the messages do not show the usual cause of this fate, so that its usual fix may not help. */
  isAmbiguous: z.boolean().optional(),
});
export type HarmedValue = z.infer<typeof harmedValueSchema>;

const convergeFailureSchema = z.object({
  oracle: z.string(),
  /** The incorrect field or the exception, which distinguishes failures of the same oracle. */
  about: z.string().optional(),
  /** The CRDT type of the field that has the wrong value. */
  fieldType: z.string().optional(),
  /** The file and line of an exception. */
  place: z.string().optional(),
  /** The source at which the failure was observed. */
  sources: z.array(sourceExcerptSchema).optional(),
  /**
   * The application's actions and the faults that remain in the shrunk counterexample. `lacks` lists those absent even
   * before shrinking.
   */
  needs: z.array(z.string()).optional(),
  lacks: z.array(z.string()).optional(),
  /** The names of the functions in the user's replica definition through which a replica receives remote changes. */
  syncsBy: z.array(z.string()).optional(),
  seed: z.int(),
  /** The index of the failing schedule within the search. */
  index: z.int(),
  /** The number of events in the failing schedule, before and after shrinking. */
  eventsBefore: z.int(),
  eventsAfter: z.int(),
  /** True if shrinking stopped early because of a timeout or an interruption. */
  shrinkingCutShort: z.boolean().optional(),
  steps: z.array(convergeStepSchema),
  /** The index of the step that failed. If the failure was found at the end, the number of steps. */
  failedAt: z.int(),
  /** The number of the region that failed. */
  region: z.int(),
  /**
   * The region whose value differs from the failed region's. Set if the replicas diverged, but either value could be
   * correct.
   */
  comparedWith: z.int().optional(),
  expected: z.string(),
  actual: z.string(),
  /**
   * For an application: the first few fields in which the wrong view (`after`) differs from the expected one
   * (`before`).
   */
  differences: z.array(viewChangeSchema).optional(),
  /** Only read, by the migration, which turns it into `harm`. */
  undelivered: z
    .object({ value: z.string(), writer: z.int(), reader: z.int(), stuckAt: z.enum(["writer", "server", "reader"]) })
    .optional(),
  harm: harmedValueSchema.optional(),
  /**
   * The index and event of a step without which the run passes, and the first view that differs: `before` in that run,
   * `after` in this one.
   */
  contrast: z
    .object({
      step: z.int(),
      event: z.string().optional(),
      view: viewChangeSchema.extend({ region: z.int() }).optional(),
    })
    .optional(),
  /** A replica whose requests in the final sync were all refused, and the last refusal's reason. */
  lockedOut: z.object({ region: z.int(), reason: z.string() }).optional(),
  /** True if a browser answered from its HTTP cache, but the same steps also fail without the cache. */
  failsWithoutCache: z.boolean().optional(),
  /** True if two actions ran in the same millisecond, and the failure disappears if they are 1 ms apart. */
  needsEqualTimes: z.boolean().optional(),
  /** A sentence that names a lost write, and the write that its replica had already seen. */
  lostWrite: z.string().optional(),
  /** The clock skew that the application declares. */
  maxClockSkewMs: z.number().optional(),
  /** The initial value of a new replica, as text. */
  valueAtStart: z.string().optional(),
  /** Each replica's value at the time of the failure, as text. */
  values: z.array(z.string()).optional(),
  replay: z.string(),
  /** The name of the counterexample's file in the run folder. */
  file: z.string().optional(),
});

/** A tolerated data loss, which is reported but does not fail the run. */
const convergeLimitSchema = z.object({
  /** The kind of data loss: `lost update`, or `restore` for a loss after the server is restored from a backup. */
  kind: z.string(),
  /** The name of the application action whose update is lost. */
  action: z.string().optional(),
  /** A description of the shortest example of this data loss. `actions` is that example's length. */
  example: z.string(),
  actions: z.int(),
});

/**
 * How long replicas that differed took to agree after the network had healed. In a round, each replica syncs once with
 * each peer.
 */
const agreementSchema = z.object({
  schedulesByRounds: z.record(z.string(), z.int()),
  /** The longest convergence time, in virtual ms. Only timers contribute, because messages arrive instantly. */
  longestMs: z.number(),
});

export const convergeCrdtSchema = z.object({
  name: z.string(),
  /** The greatest number of regions in a schedule. */
  regions: z.int(),
  /** The ids of the regions. */
  regionIds: z.array(z.string()),
  schedules: z.int(),
  /** How many schedules the user asked for. Absent: only the time was limited. */
  schedulesAsked: z.int().optional(),
  events: z.int(),
  schedulesPerSecond: z.number(),
  elapsedMs: z.number(),
  /** How many events of each kind ran. */
  histogram: z.record(z.string(), z.int()),
  /** Coverage counters: how often each situation that the search should exercise actually occurred. */
  sometimes: z.record(z.string(), z.int()),
  /** How many schedules failed, for each oracle. `failures` has the first few of them. */
  failed: z.record(z.string(), z.int()),
  failures: z.array(convergeFailureSchema),
  /** The kinds of operations that the data type always refused, and that are therefore untested. */
  alwaysRefused: z.array(z.string()).optional(),
  /** Samples of the search speed in schedules per second, which `harness compare` uses to detect a slowdown. */
  speeds: z.array(z.number()).optional(),
  /** The regions that a write must wait for. Absent if writes are local. */
  writesWaitFor: z.string().optional(),
  /**
   * The faults that were skipped because the data type declares them unsupported, as with `survivesOldBackups: false`.
   */
  untested: z.array(z.string()).optional(),
  /**
   * The conditions that a pass would rest on, but that the data type does not declare. Each makes the verdict UNKNOWN.
   */
  assumptions: z.array(z.string()).optional(),
  /** The disabled options that would have increased this data type's coverage. */
  switchedOff: z.array(z.enum(["copies", "overlap"])).optional(),
  /** The names of the properties that apply to this data type. */
  offers: z.array(z.string()).optional(),
  /** True if the application's server may lose a write that it has not acknowledged. */
  writesLate: z.boolean().optional(),
  /**
   * Counts of what the schedules exercised. A property is reported as passed only if these show that it was tested.
   */
  evidence: z.record(z.string(), z.union([z.int(), z.boolean(), z.record(z.string(), z.boolean())])).optional(),
  /** The largest sizes in any schedule: operations, and keys in one field or rows in one view. */
  reached: z.object({ operations: z.int(), rows: z.int() }).optional(),
  /** The checks that were skipped because the application's definition does not support them. */
  leftOut: z.array(z.string()).optional(),
  limits: z.array(convergeLimitSchema).optional(),
  agreement: agreementSchema.optional(),
  /** Absent if the long run did not finish. `leftOut` then says why. */
  costs: replicaCostsSchema.optional(),
  /**
   * Only in stored results whose replicas shared their modules: the verdict of a few schedules with separate modules,
   * if it differed.
   */
  withSeparateModules: z.enum(["passed", "failed"]).optional(),
  /** For a deliberately broken data type: its defect, and whether the oracles detected it. */
  mutant: z
    .object({
      wrongThought: z.string(),
      caughtBy: z.array(z.string()),
      killed: z.boolean(),
      /**
       * The check that detected the deliberate defect, and the number of schedules that it took. Null if the defect
       * went undetected.
       */
      oracle: z.string().nullable(),
      schedulesUntilFound: z.int().nullable(),
      /** The number of events in the shrunk counterexample. */
      shrunkTo: z.int().nullable(),
    })
    .optional(),
  /** The depth and coverage of an exhaustive search. Absent for random searches. */
  exhaustive: z
    .object({
      depth: z.int(),
      schedules: z.number(),
      pruned: z.number(),
      exhausted: z.boolean(),
      /** The estimated total number of schedules. Absent if the search ran them all. */
      estimatedSchedules: z.number().optional(),
      symmetry: z.boolean(),
      /** What the search does not cover. */
      notes: z.array(z.string()),
    })
    .optional(),
});

export const convergeResultSchema = z.object({
  ...commonResultFields,
  kind: z.literal("converge"),
  /** The search mode: `fuzz` (random schedules), `zoo` (deliberately broken CRDTs) or `exhaustive`. */
  mode: z.string(),
  /** The version of the algorithm that generated the schedules from the seed. */
  generator: z.int(),
  threads: z.int(),
  /** The names of the oracles that ran. */
  oracles: z.array(z.string()),
  crdts: z.array(convergeCrdtSchema),
  /**
   * An informational comparison of the CRDT with last-writer-wins rows on the same short schedules. Present only if no
   * data type was named.
   */
  baseline: z
    .object({
      name: z.string(),
      /** The number of schedules run for each kind of fault. */
      schedules: z.int(),
      /** How many writes each schedule has. */
      writes: z.int(),
      /** For each fault, the number of schedules in which the baseline and the CRDT showed a wrong value. */
      faults: z.array(z.object({ fault: z.string(), baseline: z.int(), subject: z.int() })),
      example: convergeFailureSchema.optional(),
    })
    .optional(),
  /** The limits of `--assert`, for each data type. Each is also a property. */
  assertions: z.array(assertionResultSchema).optional(),
  warnings: z.array(warningSchema),
  /** The shards from which this result was merged, if the run was distributed. */
  shards: z.array(mergedShardSchema).optional(),
});

export type ConvergeStep = z.infer<typeof convergeStepSchema>;
export type ConvergeFailure = z.infer<typeof convergeFailureSchema>;
export type ToleratedDataLoss = z.infer<typeof convergeLimitSchema>;
export type ConvergenceTimes = z.infer<typeof agreementSchema>;
export type ConvergeCrdt = z.infer<typeof convergeCrdtSchema>;
export type ConvergeResult = z.infer<typeof convergeResultSchema>;

/** The cause of a failure, as far as it is known: its oracle, together with the wrong field or the exception. */
export const failureCauseKey = ({ oracle, about = "" }: Pick<ConvergeFailure, "oracle" | "about">): string =>
  `${oracle}/${about}`;

/**
 * Merges the coverage, schedule sizes, tolerated losses and convergence times of one data type's partial results, such
 * as shards.
 */
export function mergeCrdtCoverage(
  parts: readonly ConvergeCrdt[],
): Pick<ConvergeCrdt, "evidence" | "reached" | "limits" | "agreement"> {
  if (parts.some(({ evidence }) => evidence === undefined)) return { evidence: undefined, reached: undefined };
  const limits = keepShortestLossExamples(parts.flatMap((part) => part.limits ?? []));
  const most = (what: "operations" | "rows") => Math.max(...parts.map(({ reached }) => reached?.[what] ?? 0));
  return {
    evidence: parts.map(({ evidence }) => evidence!).reduce(mergeCoverageEvidence),
    reached: { operations: most("operations"), rows: most("rows") },
    limits: limits.length > 0 ? limits : undefined,
    agreement: mergeConvergenceTimes(parts.map(({ agreement }) => agreement)),
  };
}

/**
 * Keeps the shortest example of each tolerated data loss, by kind and action. The output is sorted by length,
 * regardless of the input order.
 */
export function keepShortestLossExamples(limits: readonly ToleratedDataLoss[]): ToleratedDataLoss[] {
  const write = ({ example, action }: ToleratedDataLoss) => `${example} ${action}`;
  const sorted = limits.toSorted(
    (a, b) => a.actions - b.actions || a.example.length - b.example.length || (write(a) < write(b) ? -1 : 1),
  );
  return sorted.filter(
    (limit, at) => at === sorted.findIndex(({ kind, action }) => kind === limit.kind && action === limit.action),
  );
}

export function mergeConvergenceTimes(parts: readonly (ConvergenceTimes | undefined)[]): ConvergenceTimes | undefined {
  const measured = parts.filter((part) => part !== undefined);
  if (measured.length === 0) return undefined;
  return {
    schedulesByRounds: addCountsByName(measured.map(({ schedulesByRounds }) => schedulesByRounds)),
    longestMs: Math.max(...measured.map(({ longestMs }) => longestMs)),
  };
}
