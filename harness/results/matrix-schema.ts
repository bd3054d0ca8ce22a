import { z } from "zod";
import { warningSchema } from "../verdict/warnings.ts";
import { commonResultFields, findingSchema } from "./common-schema.ts";
import { mergedShardSchema } from "./shards.ts";

/**
 * The verdict for one lock in one failure scenario. `unknown` means that a situation that the scenario requires did not
 * occur.
 */
export const matrixCellVerdictSchema = z.enum(["held", "broke", "hung", "unknown", "not-applicable"]);

/** An injected fault's time span, for a timeline chart. Times are in ns since the start of the run. */
export const faultTimeSpanSchema = z.object({ name: z.string(), target: z.string(), fromNs: z.int(), toNs: z.int() });

const matrixCellSchema = z.object({
  lock: z.string(),
  scenario: z.string(),
  verdict: matrixCellVerdictSchema,
  /** One sentence that explains the lock's verdict in this scenario. */
  reason: z.string(),
  /** The names of the checks that reported a finding for this lock and scenario. */
  checks: z.array(z.string()),
  /** True if the user's own lock failed in a way that a correct lock prevents. That fails the run. */
  isDefect: z.literal(true).optional(),
  /** How many times the lock ran in this scenario (`n`), and in how many of those runs it failed (`broke`). */
  n: z.int(),
  broke: z.int(),
  durationMs: z.number(),
  evidence: z.array(findingSchema),
  /**
   * The injected faults, except those that lasted the whole round. Absent if the lock had no findings in this scenario.
   */
  faults: z.array(faultTimeSpanSchema).optional(),
  replay: z.string(),
});

/** One case of the self-test: what the checks must find for a lock in a scenario, and whether they found it. */
const selfTestCaseSchema = z.object({
  lock: z.string(),
  scenario: z.string(),
  /** The checks that the self-test expects to report a violation. If empty, the lock must pass all checks. */
  checks: z.array(z.string()),
  verdict: z.enum(["as expected", "missed", "false alarm", "not reached"]),
  reason: z.string(),
});

export const matrixResultSchema = z.object({
  ...commonResultFields,
  kind: z.literal("matrix"),
  locks: z.array(z.object({ name: z.string(), summary: z.string(), brokenOnPurpose: z.boolean() })),
  scenarios: z.array(z.object({ name: z.string(), summary: z.string() })),
  cells: z.array(matrixCellSchema),
  selfTest: z.array(selfTestCaseSchema).optional(),
  warnings: z.array(warningSchema),
  /** The shards from which this result was merged, if the run was distributed. */
  shards: z.array(mergedShardSchema).optional(),
});

export type MatrixCellVerdict = z.infer<typeof matrixCellVerdictSchema>;
export type FaultTimeSpan = z.infer<typeof faultTimeSpanSchema>;
export type MatrixCell = z.infer<typeof matrixCellSchema>;
export type MatrixResult = z.infer<typeof matrixResultSchema>;
