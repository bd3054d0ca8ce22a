import { z } from "zod";
import { commonResultFields } from "./common-schema.ts";

const benchmarkSchema = z.object({
  name: z.string(),
  /** The benchmark's group, such as `lock`, `crdt`, `clock` or `proxy`. */
  group: z.string(),
  /** The unit of the samples, such as `µs` or `ops/s`. */
  unit: z.string(),
  /** Whether a lower or a higher value is better. */
  better: z.enum(["lower", "higher"]),
  samples: z.int(),
  p50: z.number(),
  /**
   * The benchmark's 99th percentile. Null if a round has fewer than 100 samples, or if each sample is the mean of many
   * operations.
   */
  p99: z.number().nullable(),
  /** The smallest and the greatest P50 of a round. */
  range: z.tuple([z.number(), z.number()]).nullable(),
  /**
   * The ratio to another benchmark of the same run, round by round. `range` is its 95 % interval. null: there are too
   * few rounds for an interval.
   */
  ratioTo: z
    .object({ name: z.string(), ratio: z.number(), range: z.tuple([z.number(), z.number()]).nullable().optional() })
    .nullable(),
  /**
   * The benchmark's performance target, and whether it was met. It applies to the ratio to another benchmark, or else
   * to the median.
   */
  goal: z.object({ text: z.string(), met: z.boolean() }).nullable(),
  /** The P50 of each round, to compare runs. */
  rounds: z.array(z.number()),
});

export const benchResultSchema = z.object({
  ...commonResultFields,
  kind: z.literal("bench"),
  benchmarks: z.array(benchmarkSchema),
  warnings: z.array(z.string()),
});

export type Benchmark = z.infer<typeof benchmarkSchema>;
export type BenchResult = z.infer<typeof benchResultSchema>;
