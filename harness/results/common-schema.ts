import { z } from "zod";
import { LIMITS } from "../contracts/check.ts";
import { historyEventSchema } from "../contracts/history-schema.ts";
import { verdictSchemaFields } from "../verdict/property.ts";

/** The parts that all kinds of results share. Times are ms, unless the name says otherwise. */

export const statusSchema = z.enum(["passed", "failed", "unknown", "interrupted"]);

/** The source lines around a reported location. */
export const sourceExcerptSchema = z.object({
  /** `file:line`, relative to the run's working directory. */
  place: z.string(),
  /**
   * The source file's path relative to the Git repository. Absent if it is outside the repository, or in a dependency.
   */
  pathInRepository: z.string().optional(),
  /** The faults and the violation at this line, one sentence each. */
  notes: z.array(z.string()),
  firstLine: z.int(),
  lines: z.array(z.string()),
});

export const findingSchema = z.object({
  check: z.string(),
  class: z.string(),
  arm: z.string(),
  count: z.int(),
  message: z.string(),
  inherent: z.boolean().optional(),
  kind: z.enum(["violation", "warning", "limit"]).optional(),
  property: z.string().optional(),
  limit: z.enum(LIMITS).optional(),
  causedBy: z.string().optional(),
  beganWith: z.string().optional(),
  diagnosis: z
    .object({
      cause: z.string(),
      certainty: z.enum(["proven", "likely"]),
      isObservation: z.boolean().optional(),
      fix: z.string().optional(),
    })
    .optional(),
  title: z.string().optional(),
  blockedMs: z.number().optional(),
  stderr: z.string().optional(),
  /** In the replay of a lock's defect: the source of the commands in `evidence`. */
  sources: z.array(sourceExcerptSchema).optional(),
  evidence: z.array(
    historyEventSchema.extend({
      note: z.string().optional(),
      promiseEndsAtNs: z.int().optional(),
      holdEndsAtNs: z.int().optional(),
      keyLostAtNs: z.int().optional(),
    }),
  ),
});

export const stackFrameSchema = z.object({ name: z.string().optional(), place: z.string() });

export const holdfastVersionSchema = z.object({
  version: z.string(),
  commit: z.string().nullable(),
  dirty: z.boolean().nullable(),
});

export const environmentSchema = z.object({
  node: z.string(),
  os: z.string(),
  cpu: z.string(),
  cores: z.int(),
  redis: z.object({ version: z.string(), source: z.string(), how: z.string() }).optional(),
  /** The commit and the branch of the tested code. Absent: it is not in a Git repository. */
  code: z.object({ commit: z.string(), branch: z.string().nullable(), dirty: z.boolean() }).optional(),
});

/** The fields of all results. */
export const commonResultFields = {
  schema: z.literal("harness.result/1"),
  id: z.string(),
  startedAt: z.iso.datetime(),
  durationMs: z.number(),
  status: statusSchema,
  /** One or two sentences: why the run has this status, and what to do. */
  statusReason: z.string(),
  /** When the page of a run that was still in progress was written. Absent in every other result. */
  runningAt: z.string().optional(),
  seed: z.int(),
  argv: z.array(z.string()),
  /** The values of all options, without passwords. */
  config: z.record(z.string(), z.unknown()),
  /** The command that repeats this run. */
  replay: z.string(),
  tool: holdfastVersionSchema,
  environment: environmentSchema,
  findings: z.array(findingSchema),
  ...verdictSchemaFields,
} as const;

export type StackFrame = z.infer<typeof stackFrameSchema>;
export type SourceExcerpt = z.infer<typeof sourceExcerptSchema>;
export type Status = z.infer<typeof statusSchema>;
