import { z } from "zod";
import { envelopeShape, findingSchema } from "./common-schema.ts";
import { mergedShardSchema } from "./shards.ts";

/** `unknown`: something that the scenario needs did not happen. */
export const cellVerdictSchema = z.enum(["held", "broke", "hung", "unknown", "not-applicable"]);

/** A fault in the run that the cell shows. Times are ns since the start of this run. */
export const cellFaultSchema = z.object({ name: z.string(), target: z.string(), fromNs: z.int(), toNs: z.int() });

const matrixCellSchema = z.object({
  lock: z.string(),
  scenario: z.string(),
  verdict: cellVerdictSchema,
  /** One sentence: why the cell has this verdict. */
  reason: z.string(),
  /** Names of the checks that found something. */
  checks: z.array(z.string()),
  /** How many times the cell ran, and in how many of them the lock broke. */
  n: z.int(),
  broke: z.int(),
  durationMs: z.number(),
  evidence: z.array(findingSchema),
  /** The injected faults, except those that lasted the whole round. Absent if the cell has no findings. */
  faults: z.array(cellFaultSchema).optional(),
  replay: z.string(),
});

/** One case of the self-test: what the checks must find for a lock in a scenario, and whether they found it. */
const selfTestCaseSchema = z.object({
  lock: z.string(),
  scenario: z.string(),
  /** The checks that must find something. Empty: no check may find anything. */
  checks: z.array(z.string()),
  verdict: z.enum(["as expected", "missed", "false alarm", "not reached"]),
  reason: z.string(),
});

export const matrixResultSchema = z.object({
  ...envelopeShape,
  kind: z.literal("matrix"),
  locks: z.array(z.object({ name: z.string(), summary: z.string(), brokenOnPurpose: z.boolean() })),
  scenarios: z.array(z.object({ name: z.string(), summary: z.string() })),
  cells: z.array(matrixCellSchema),
  selfTest: z.array(selfTestCaseSchema).optional(),
  warnings: z.array(z.string()),
  /** The parts from which this result was merged. */
  shards: z.array(mergedShardSchema).optional(),
});

export type CellVerdict = z.infer<typeof cellVerdictSchema>;
export type CellFault = z.infer<typeof cellFaultSchema>;
export type MatrixCell = z.infer<typeof matrixCellSchema>;
export type MatrixResult = z.infer<typeof matrixResultSchema>;
