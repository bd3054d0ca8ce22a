import { z } from "zod";

/** The unit of a figure. A `share` and an `index` go from 0 to 1, and only the first is written as a percentage. */
const figureUnitSchema = z.enum(["ms", "share", "index", "jobs/min", "jobs/s", "/s", "bytes", "times", ""]);

/** One limit of `--assert`, judged for one lock or CRDT. */
export const assertionResultSchema = z.object({
  arm: z.string(),
  /** The limit as written, such as `acquire.p99<5ms`. It is also the name of its property. */
  text: z.string(),
  figure: z.string(),
  operator: z.enum(["<", "<=", ">", ">="]),
  limit: z.number(),
  /** The unit of `limit` and `value`. */
  unit: figureUnitSchema,
  /** The value that decided. null if the figure was not measured. */
  value: z.number().nullable(),
  /** Where that value was measured, such as `in the rounds`. */
  where: z.string().optional(),
  state: z.enum(["held", "violated", "not tested"]),
  message: z.string(),
});

export type FigureUnit = z.infer<typeof figureUnitSchema>;
export type AssertionResult = z.infer<typeof assertionResultSchema>;
