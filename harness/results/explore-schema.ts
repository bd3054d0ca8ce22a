import { z } from "zod";
import { warningSchema } from "../verdict/warnings.ts";
import { commonResultFields, sourceExcerptSchema } from "./common-schema.ts";
import { longUseFields } from "./leak-schema.ts";
import { faultTimeSpanSchema } from "./matrix-schema.ts";

/** A command and the reply that its client received, if any. */
const exchangeSchema = z.object({ command: z.string(), reply: z.string().optional(), place: z.string().optional() });

/** The nearest schedule that passes, and where a defect's schedule first differs from it. */
const contrastSchema = z.object({
  /** What was changed, such as `Without the fault`. */
  change: z.string(),
  /** One worker's commands at the same position in both runs. One is absent if the worker sent no more in that run. */
  difference: z
    .object({
      worker: z.int(),
      failing: exchangeSchema.optional(),
      passing: exchangeSchema.optional(),
      /** When Redis ran the failing run's command. */
      atNs: z.number().optional(),
    })
    .optional(),
});

/** A lock defect, with the smallest schedule that reproduces it. */
export const defectSchema = z.object({
  /** The tag of the defect's root finding, such as `exclusion: broken promise`. */
  tag: z.string(),
  /** True if no lock can prevent this failure, so it does not fail the run. */
  inherent: z.boolean(),
  /** The defect's findings, as indexes into the result's `findings`. */
  findings: z.array(z.int()),
  /** The defect's symptoms in other schedules, as indexes into the result's `findings`. */
  consequences: z.array(z.int()),
  /** The faults that trigger the defect, one sentence each. */
  steps: z.array(z.string()),
  /** Source excerpts for the commands that faults hit or that the evidence lists. Only for a user's own lock. */
  sources: z.array(sourceExcerptSchema).optional(),
  contrast: contrastSchema.optional(),
  /** The faults' time spans, for the timeline chart. */
  faults: z.array(faultTimeSpanSchema).optional(),
  /** The number of faults in the failing schedule before shrinking. */
  faultsBefore: z.int(),
  /** The number of the first failing schedule. `foundAfterMs` is the search time until then. */
  foundAfter: z.int(),
  foundAfterMs: z.number(),
  /** Processor time spent on shrinking the schedule. */
  shrunkInMs: z.number().optional(),
  /** True if small timing changes can hide the defect, so that a real run may miss it. */
  needsExactTiming: z.boolean(),
  /** The name of the defect's plan file in the run folder. */
  file: z.string(),
  /** The file name of the defect's regression test. Absent for a failure that no lock can prevent. */
  test: z.string().optional(),
  /** The command that reproduces the defect. */
  replay: z.string(),
});

/** A warning about a suspicious Redis command from the lock. It does not fail the run. */
const suspicionSchema = defectSchema
  .pick({ tag: true, steps: true, replay: true })
  .extend({ message: z.string(), blockedMs: z.number().optional(), fix: z.string().optional() });

/** How much of one fault the lock tolerates if nothing else goes wrong. */
const marginSchema = z.object({
  fault: z.string(),
  /** The safety margin as a sentence: `A worker may pause for up to 0.9 s.` */
  told: z.string(),
  /** The longest fault duration or clock step that caused no violation, in ms. */
  standsMs: z.number(),
  /** The shortest fault duration or clock step that caused a violation, in ms. null if none did. */
  breaksMs: z.number().nullable(),
});

export const exploreResultSchema = z.object({
  ...commonResultFields,
  kind: z.literal("explore"),
  lock: z.string(),
  /** The library and version of the client that Holdfast passed to the lock. */
  client: z.string().optional(),
  /** The TTL that the schedules ask the lock for, in ms. */
  ttlMs: z.number(),
  /** The TTL that the lock gave its key, if it chooses the TTL itself. */
  ownTtlMs: z.number().optional(),
  tried: z.object({
    schedules: z.int(),
    /** The number of distinct orders in which workers acquired the lock, as a measure of search coverage. */
    takeOverOrders: z.int(),
    /** The number of the last schedule that produced a new order of lock holders. */
    lastNewOrder: z.int(),
  }),
  defects: z.array(defectSchema),
  suspicions: z.array(suspicionSchema),
  /**
   * How long each kind of fault may last before the lock fails. Empty if the lock fails even without faults, and
   * incomplete if the search ran out of time.
   */
  margins: z.array(marginSchema),
  ...longUseFields,
  warnings: z.array(warningSchema),
  /** The names of the failure scenarios that ran on real processes, if the lock could not be simulated. */
  realTrials: z.array(z.string()).optional(),
});

export type Contrast = z.infer<typeof contrastSchema>;
export type ExploredDefect = z.infer<typeof defectSchema>;
export type ExploreResult = z.infer<typeof exploreResultSchema>;
