import { z } from "zod";
import { envelopeShape, environmentSchema, findingSchema, statusSchema, toolSchema } from "./common-schema.ts";
import { fullLoadSchema, latencySchema, referenceSchema, sweepSchema } from "./lock-schema.ts";

/** One of the two compared results. */
const comparedSideSchema = z.object({
  id: z.string(),
  /** Its name in reports: a folder, a branch, a build. */
  label: z.string(),
  startedAt: z.string(),
  status: statusSchema,
  statusReason: z.string(),
  seed: z.int(),
  argv: z.array(z.string()),
  replay: z.string(),
  tool: toolSchema,
  environment: environmentSchema,
  findings: z.array(findingSchema),
});

const differenceSchema = z.object({
  what: z.string(),
  base: z.string(),
  head: z.string(),
  /** True: because of this difference, the results cannot be compared. */
  blocking: z.boolean(),
});

/** `inconclusive`: the rounds were too few or too noisy to say whether something changed. */
const metricVerdictSchema = z.enum(["improved", "unchanged", "regressed", "inconclusive"]);

const comparedMetricSchema = z.object({
  name: z.string(),
  /** The lock, data type or benchmark. */
  group: z.string(),
  /** The step of a sweep, such as `8 keys`. */
  step: z.string().optional(),
  /** `acquire.p50`, `response.p99`, `achieved`, `schedules`, ... */
  metric: z.string(),
  unit: z.string(),
  better: z.enum(["lower", "higher"]),
  /** True: this metric can fail the comparison. */
  gated: z.boolean(),
  /** Medians over the rounds. For stored runs of `converge`: the rate of the whole run. */
  base: z.number().nullable(),
  head: z.number().nullable(),
  /** For each round, or for each pair of rounds. */
  baseRounds: z.array(z.number()),
  headRounds: z.array(z.number()),
  /** head / base - 1, with its 95 % interval. null: there are too few rounds for an interval. */
  effect: z.number().nullable(),
  lo: z.number().nullable(),
  hi: z.number().nullable(),
  /** True: `lo` and `hi` are no interval, but the lowest and the highest change between two rounds. */
  isRange: z.boolean().optional(),
  p: z.number().nullable(),
  /** The p-value after Holm's correction over all metrics that can fail the comparison. */
  pAdjusted: z.number().nullable(),
  /** The relative size from which a change counts. It is greater for small values, because a change must also have an absolute size. */
  threshold: z.number(),
  verdict: metricVerdictSchema,
  note: z.string().nullable(),
  /** For percentiles: how many requests the median round has, and how many are needed to judge the percentile. */
  requests: z.object({ perRound: z.number(), needed: z.int() }).optional(),
  /** True: the metric looks worse, but it was not judged, or the difference is not significant. */
  looksWorse: z.boolean().optional(),
  /**
   * Only between stored runs of locks. `reference`: `effect` is the change that the references of both runs do not explain. `factor`: there is
   * no reference, so only a slowdown fails that no machine explains.
   */
  judgedBy: z.enum(["reference", "factor"]).optional(),
  /** Only for the metrics of a lock that are judged as a whole, and not round by round. Absent before 0.7. */
  rule: z.enum(["exact", "count", "timing"]).optional(),
  /** The plain round trip, or the throughput without the lock, in the unit of the metric. */
  reference: z.object({ base: z.number(), head: z.number() }).optional(),
  /** Set if `effect` compares ratios: each value is divided by its number of calls or jobs, or by its run's reference. */
  divisors: z.object({ base: z.number(), head: z.number() }).optional(),
  /** True: its interval includes the threshold, but it shows no sign of a regression. It does not make the comparison inconclusive. */
  isImprecise: z.boolean().optional(),
  /** The smallest slowdown that would have failed: from the best value that unchanged code may have in the head, to the value that fails. */
  smallestSeen: z.object({ from: z.number(), to: z.number() }).optional(),
});

const duplicatesSchema = z.object({ executed: z.int(), duplicated: z.int() });

/** The first figures of one lock on one side. The fields mean what they do in the result of a lock run. */
const lockCardSchema = z.object({
  name: z.string(),
  withLock: duplicatesSchema,
  withoutLock: duplicatesSchema.optional(),
  acquireOutsideFaults: latencySchema,
  /** True: some calls of acquire met a pause, and are left out. */
  hasPausedCalls: z.boolean(),
  release: latencySchema.optional(),
  reference: referenceSchema.optional(),
  throughputPerMin: z.number(),
  cyclesPerSecond: z.number().nullable(),
  fullLoad: fullLoadSchema.optional(),
  jobsPerSecondWithoutLock: z.number().optional(),
});

const comparedLockSchema = z.object({ base: lockCardSchema, head: lockCardSchema });

/** Something that broke in one of the results, such as a finding, a lost job or a divergence, or a margin that changed. It needs no statistics. */
const correctnessSchema = z.object({
  /** `unknown`: one side does not show the failure, but it could not have seen it. */
  change: z.enum(["appeared", "vanished", "unknown", "remained", "worsened", "improved"]),
  group: z.string(),
  what: z.string(),
  /** How it is in each result: a count, a verdict, or a time. */
  base: z.string(),
  head: z.string(),
  /** True: the comparison fails because of it. */
  fails: z.boolean(),
  /** True: the head lacks evidence that it must have, so the comparison cannot pass. */
  blocks: z.boolean().optional(),
});

export const compareResultSchema = z.object({
  ...envelopeShape,
  kind: z.literal("compare"),
  /** The kind of the two results. */
  of: z.enum(["app", "lock", "converge", "matrix", "bench", "explore", "simulation"]),
  base: comparedSideSchema,
  head: comparedSideSchema,
  comparable: z.boolean(),
  differences: z.array(differenceSchema),
  /** True: base and head ran in turns, so their rounds form pairs. */
  paired: z.boolean(),
  /** True: both sides ran in virtual time with one seed, so the machine plays no part. */
  simulated: z.boolean().optional(),
  /** How many rounds of each side, or how many pairs, were compared. */
  rounds: z.object({ base: z.int(), head: z.int(), needed: z.int() }),
  /** Whether a second batch of pairs confirmed the regression. null: there was no second batch. */
  confirmed: z.boolean().nullable(),
  metrics: z.array(comparedMetricSchema),
  correctness: z.array(correctnessSchema),
  spectra: z.array(z.object({ name: z.string(), base: latencySchema, head: latencySchema })),
  /** Absent before 0.5, and for other kinds than locks. */
  locks: z.array(comparedLockSchema).optional(),
  /** Both sweeps, for the plots. */
  sweeps: z.object({ base: sweepSchema, head: sweepSchema }).optional(),
  /** The result of `--calibrate`: how much each metric varies although nothing changed, and which threshold fits this machine. */
  calibration: z
    .array(z.object({ name: z.string(), metric: z.string(), noise: z.number(), threshold: z.number() }))
    .optional(),
  verdict: z.enum(["broke", "regressed", "improved", "unchanged", "inconclusive"]),
  warnings: z.array(z.string()),
});

export type ComparedSide = z.infer<typeof comparedSideSchema>;
export type Difference = z.infer<typeof differenceSchema>;
export type MetricVerdict = z.infer<typeof metricVerdictSchema>;
export type ComparedMetric = z.infer<typeof comparedMetricSchema>;
export type LockCard = z.infer<typeof lockCardSchema>;
export type ComparedLock = z.infer<typeof comparedLockSchema>;
export type Correctness = z.infer<typeof correctnessSchema>;
export type Calibration = NonNullable<z.infer<typeof compareResultSchema>["calibration"]>[number];
export type CompareResult = z.infer<typeof compareResultSchema>;
