import { z } from "zod";
import { knownFindingSchema } from "./finding-key.ts";
import { incidentSchema } from "./incident.ts";

const named = {
  /** What must hold, in the words of the field: `mutual exclusion`. */
  name: z.string(),
  /** The lock or data type that it is about. Absent: the run has one subject. */
  arm: z.string().optional(),
};

/** What a run says about something that must hold. */
export const propertySchema = z.discriminatedUnion("state", [
  z.object({
    ...named,
    state: z.literal("held"),
    /** How often it was put to the test, by unit in the plural: `{ "hand-overs": 179, schedules: 1311 }`. */
    tested: z.record(z.string(), z.int()),
  }),
  z.object({
    ...named,
    state: z.literal("violated"),
    /** What broke, in a sentence. */
    message: z.string(),
    /** The findings whose events prove it, as `check: class`. */
    findings: z.array(z.string()).optional(),
    /** For a lock: the causes and faults of these findings. Absent before 0.8. */
    incidents: z.array(incidentSchema).optional(),
    /** Proof that is no event of a history, such as the output of a user's check. One line each. */
    evidence: z.array(z.string()).optional(),
    /** True: each of its findings is a known one, so it does not fail the run. */
    isKnown: z.boolean().optional(),
  }),
  z.object({
    ...named,
    state: z.literal("not tested"),
    /** Why the run could not tell, and what to change. */
    message: z.string(),
    /** The units of evidence that it lacks. Absent: the run itself is in doubt. */
    missing: z.array(z.string()).optional(),
  }),
]);

export type Property = z.infer<typeof propertySchema>;

/** What the design of the subject cannot prevent. It never changes a verdict. */
export const limitSchema = z.object({
  arm: named.arm,
  /** The property that it is a limit of. Absent: of all. */
  property: z.string().optional(),
  /** One line, with the measured margin if there is one. */
  message: z.string(),
});

export type Limit = z.infer<typeof limitSchema>;

/** A guess without which a property would have another state. */
export const assumptionSchema = z.object({
  name: z.string(),
  /** What was taken for true and why, and what the verdict would be otherwise. */
  message: z.string(),
  /** The option that puts the user's knowledge in its place. */
  override: z.string(),
});

export type Assumption = z.infer<typeof assumptionSchema>;

/** The fields of a result that the verdict stands on. Results of version 0.1 get them when they are read. */
export const verdictShape = {
  properties: z.array(propertySchema).optional(),
  /** What is not among the properties because of the subject or the options, in a few words each: `fencing: the lock has no tokens`. */
  leftOut: z.array(z.string()).optional(),
  limits: z.array(limitSchema).optional(),
  assumptions: z.array(assumptionSchema).optional(),
  /** The entries of the file of known findings that are about the subjects of this run. */
  known: z.array(knownFindingSchema).optional(),
} as const;
