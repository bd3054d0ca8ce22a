import { z } from "zod";
import { envelopeShape, sourceExcerptSchema } from "./common-schema.ts";
import { cellFaultSchema } from "./matrix-schema.ts";

/** A mistake of the lock, with the smallest schedule that shows it. */
const defectSchema = z.object({
  /** The finding from which its other findings follow: `exclusion: broken promise`. */
  tag: z.string(),
  /** True: no lock can prevent it, so it does not fail the run. */
  inherent: z.boolean(),
  /** Its findings, as indexes into the findings of the result. */
  findings: z.array(z.int()),
  /** What else the same mistake did in other schedules, as such indexes. */
  consequences: z.array(z.int()).optional(),
  /** What had to go wrong before the mistake happened, one sentence each. */
  steps: z.array(z.string()),
  /** The code of the commands that met these faults, and of those in the evidence. Only a lock of the user has it. */
  sources: z.array(sourceExcerptSchema).optional(),
  /** When these faults lasted, for the picture. */
  faults: z.array(cellFaultSchema).optional(),
  /** How many faults the first schedule with this mistake had. */
  faultsBefore: z.int(),
  /** The number of this schedule, and the time since the start of the search, in ms. */
  foundAfter: z.int(),
  foundAfterMs: z.number(),
  /** The processor time that it took to remove what the mistake does not need. */
  shrunkInMs: z.number().optional(),
  /** True: with slightly other timing, the mistake did not always happen. So a real run may miss it. */
  needsExactTiming: z.boolean().optional(),
  /** The file name of its plan in the run folder. */
  file: z.string(),
  /** The file name of a test that plays its schedule. A limit of all locks has none. */
  test: z.string().optional(),
  /** The command that runs it again. */
  replay: z.string(),
});

/** A command that looks wrong, but does not fail the run. */
const suspicionSchema = defectSchema
  .pick({ tag: true, steps: true, replay: true })
  .extend({ message: z.string(), blockedMs: z.number().optional() });

/** How much of one fault the lock tolerates if nothing else goes wrong. */
const marginSchema = z.object({
  fault: z.string(),
  /** `A worker may pause for up to 0.9 s.` */
  told: z.string(),
  /** Nothing breaks if the fault lasts this long, or a clock steps this far, in ms. */
  standsMs: z.number(),
  /** The smallest value with which something broke, in ms. null: nothing broke. */
  breaksMs: z.number().nullable(),
});

export const exploreResultSchema = z.object({
  ...envelopeShape,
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
    /** In how many different orders the workers got the key. */
    takeOverOrders: z.int(),
    /** The number of the schedule that had the last new order. */
    lastNewOrder: z.int(),
  }),
  defects: z.array(defectSchema),
  suspicions: z.array(suspicionSchema).optional(),
  /** Empty if the lock breaks without any fault. If the time ran out, some margins are missing. */
  margins: z.array(marginSchema),
  warnings: z.array(z.string()),
  /** The names of the trials that ran on real processes, if the lock could not be simulated. */
  realTrials: z.array(z.string()).optional(),
});

export type ExploredDefect = z.infer<typeof defectSchema>;
export type ExploreResult = z.infer<typeof exploreResultSchema>;
