import { z } from "zod";

/** The kinds of changes whose merges are timed, in the order in which a backlog can have them. */
export const CHANGE_KINDS = ["additions", "edits", "removals"] as const;
export type ChangeKind = (typeof CHANGE_KINDS)[number];

/** What replicas cost in the long run of `harness converge`. A field is absent if it could not be counted. */
export const replicaCostsSchema = z.object({
  /** The number of actions. Growth factors compare the end of the run with the end of its first quarter. */
  actions: z.int(),
  regions: z.int(),
  /** What was counted as a replica's state, as the server's, and as traffic. Each is a phrase for reports. */
  counted: z.object({ state: z.string().optional(), server: z.string().optional(), traffic: z.string() }),
  /** The sizes at regular points of the run. The last point is its end. */
  sizes: z.array(
    z.object({ actions: z.int(), viewBytes: z.int(), stateBytes: z.int().optional(), serverBytes: z.int().optional() }),
  ),
  /** The actions between which one replica was offline. */
  partition: z.object({ from: z.int(), to: z.int() }).optional(),
  stateGrowth: z.number().optional(),
  /** What all replicas send until they agree on one edit, and the rounds of sync that this takes. Both are maxima. */
  editBytes: z.int().optional(),
  agreementRounds: z.int().optional(),
  /** What all replicas send in a round of sync with nothing new. */
  idleBytes: z.int(),
  /** What a new replica exchanges until it has caught up. */
  joinBytes: z.int().optional(),
  /** What the replicas send by themselves after the run, and what replicas that were never edited send. */
  idleMessagesPerMinute: z.number().optional(),
  uneditedMessagesPerMinute: z.number().optional(),
  /** The factor by which the cost of catching up rises from a quarter of `changes` to all, for the slowest kind. */
  merge: z.object({ changes: z.int(), kind: z.enum(CHANGE_KINDS).optional(), growth: z.number() }).optional(),
});

export type ReplicaCosts = z.infer<typeof replicaCostsSchema>;
