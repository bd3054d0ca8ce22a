import { z } from "zod";
import { knownFindingSchema } from "./finding-key.ts";
import { violationIncidentSchema } from "./incident.ts";

/** The name of the untested property that lists the facts on which a pass would depend. */
export const ASSUMPTIONS_PROPERTY = "assumptions";

/** The name of the untested property that lists the operations which the sandbox has blocked. */
export const REFUSALS_PROPERTY = "what the sandbox refused";

const named = {
  /** The property's name, such as `mutual exclusion`. */
  name: z.string(),
  /** The lock or data type to which the property applies. Absent if the run tests only one. */
  arm: z.string().optional(),
};

/** A run's result for one correctness property: passed (`held`), violated or not tested. */
export const propertySchema = z.discriminatedUnion("state", [
  z.object({
    ...named,
    state: z.literal("held"),
    /** How often the property was exercised, by plural unit: `{ "hand-overs": 179, schedules: 1311 }`. */
    tested: z.record(z.string(), z.int()),
  }),
  z.object({
    ...named,
    state: z.literal("violated"),
    /** One sentence that describes the violation. */
    message: z.string(),
    /** The kinds of finding that prove the violation, such as `ownership: deleted`. */
    findings: z.array(z.string()).optional(),
    /** For a lock: the causes and preceding faults of each violation. */
    incidents: z.array(violationIncidentSchema).optional(),
    /** Lines of evidence from outside the event history, such as the output of a user's check. */
    evidence: z.array(z.string()).optional(),
    /** True if the user has accepted all of the violation's findings, so that it does not fail the run. */
    isKnown: z.boolean().optional(),
  }),
  z.object({
    ...named,
    state: z.literal("not tested"),
    /** Why the property could not be tested, and what to change. */
    message: z.string(),
    /**
     * What never happened in the run but is needed to test the property, such as `contested acquires`. Absent if the
     * run itself is inconclusive.
     */
    missing: z.array(z.string()).optional(),
  }),
]);

export type Property = z.infer<typeof propertySchema>;

/**
 * A failure that the tested system cannot prevent by design. It is reported as "not guaranteed", and never changes the
 * verdict.
 */
export const notGuaranteedSchema = z.object({
  arm: named.arm,
  /** The property that is not guaranteed. If absent, this applies to all properties. */
  property: z.string().optional(),
  /** One line that says what is not guaranteed and, if it was measured, how large a fault is still tolerated. */
  message: z.string(),
});

export type Limit = z.infer<typeof notGuaranteedSchema>;

/** An assumption on which a property's result depends. */
export const assumptionSchema = z.object({
  name: z.string(),
  /** What was assumed and why, and what the verdict would be otherwise. */
  message: z.string(),
  /** The flag that overrides this assumption. */
  override: z.string(),
});

export type Assumption = z.infer<typeof assumptionSchema>;

/** The fields of the kinds of results that always have a property table, even if the run was interrupted. */
export const propertyTableFields = {
  properties: z.array(propertySchema),
  limits: z.array(notGuaranteedSchema),
} as const;

/** The result fields from which the verdict is derived. */
export const verdictSchemaFields = {
  /** Absent for a matrix, a benchmark, a comparison and `--zoo`, and while a search is unfinished. */
  properties: propertyTableFields.properties.optional(),
  /**
   * The properties that were skipped or not applicable, each with a short reason: `fencing: the lock has no tokens`.
   */
  leftOut: z.array(z.string()).optional(),
  limits: propertyTableFields.limits.optional(),
  assumptions: z.array(assumptionSchema).optional(),
  /** The entries in the known-findings file that apply to this run. */
  known: z.array(knownFindingSchema).optional(),
} as const;
