import { z } from "zod";
import {
  commonResultFields,
  environmentSchema,
  findingSchema,
  holdfastVersionSchema,
  sourceExcerptSchema,
  statusSchema,
} from "./common-schema.ts";
import { latencySchema, peakThroughputSchema, referenceLatencySchema, sweepSchema } from "./lock-schema.ts";

/** One of the two compared results. */
const comparedSideSchema = z.object({
  id: z.string(),
  /** The compared run's name in reports, such as a folder, branch or build. */
  label: z.string(),
  startedAt: z.string(),
  status: statusSchema,
  statusReason: z.string(),
  seed: z.int(),
  argv: z.array(z.string()),
  replay: z.string(),
  tool: holdfastVersionSchema,
  environment: environmentSchema,
  findings: z.array(findingSchema),
  /** True for a lock run in virtual time. */
  simulated: z.literal(true).optional(),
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

/** What decides a figure. reports/compare/rules.ts explains each kind. */
const evidenceSchema = z.enum([
  "count",
  "exact",
  "best case",
  "long use",
  "failover",
  "benchmark",
  "rounds",
  "round by round",
  "no reference",
]);

const comparedMetricSchema = z.object({
  name: z.string(),
  /** The name of the lock, CRDT or benchmark that the metric measures. */
  group: z.string(),
  /** The `--sweep` value at which the metric was measured, such as `8 keys`. */
  step: z.string().optional(),
  /** The compared metric's id, such as `acquire.p50`, `response.p99`, `achieved` or `schedules`. */
  metric: z.string(),
  unit: z.string(),
  better: z.enum(["lower", "higher"]),
  /** True: this metric can fail the comparison. */
  gated: z.boolean(),
  /** The metric's median over the rounds or, for stored `converge` runs, its rate over the whole run. */
  base: z.number().nullable(),
  head: z.number().nullable(),
  /** The base's value, corrected for the speed of the head's machine. Absent if it needs no correction. */
  expected: z.number().optional(),
  evidence: evidenceSchema.optional(),
  /** The factor by which noise or another machine widened the limit, which is 1 + `threshold`. Absent: 1. */
  margin: z.number().optional(),
  /** The metric's value in each round or pair of rounds. */
  baseRounds: z.array(z.number()),
  headRounds: z.array(z.number()),
  /**
   * The metric's relative change, head / base - 1, with its 95 % interval. null: there are too few rounds for an
   * interval.
   */
  effect: z.number().nullable(),
  lo: z.number().nullable(),
  hi: z.number().nullable(),
  /** True if `lo` and `hi` are the extreme changes between two rounds, rather than a confidence interval. */
  isRange: z.boolean().optional(),
  p: z.number().nullable(),
  /** The p-value after Holm's correction over all metrics that can fail the comparison. */
  pAdjusted: z.number().nullable(),
  /**
   * The smallest relative change that counts. It is higher for small values, because a change must also exceed an
   * absolute floor.
   */
  threshold: z.number(),
  verdict: metricVerdictSchema,
  note: z.string().nullable(),
  /** For percentiles: how many requests the median round has, and how many are needed to judge the percentile. */
  requests: z.object({ perRound: z.number(), needed: z.int() }).optional(),
  /** True: the metric looks worse, but it was not judged, or the difference is not significant. */
  looksWorse: z.boolean().optional(),
  /**
   * How a timing from two stored lock runs allows for different machines. `reference`: the change is adjusted by each
   * run's plain Redis round-trip time. `factor`: that time is missing, so only a slowdown too large for any machine
   * difference fails.
   */
  judgedBy: z.enum(["reference", "factor"]).optional(),
  /** The comparison rule for a lock metric that is judged over the whole run instead of per round. */
  rule: z.enum(["exact", "count", "timing"]).optional(),
  /**
   * Each run's reference measurement, in the metric's unit: a plain Redis round trip, or the throughput without the
   * lock.
   */
  reference: z.object({ base: z.number(), head: z.number() }).optional(),
  /**
   * The numbers by which the base and head values were normalized before comparing: their call or job counts, or each
   * run's reference measurement.
   */
  divisors: z.object({ base: z.number(), head: z.number() }).optional(),
  /**
   * True if the metric's confidence interval is too wide to exclude the regression threshold, but suggests no
   * regression. The comparison can still be conclusive.
   */
  isImprecise: z.boolean().optional(),
  /**
   * The smallest detectable slowdown. `from` is the best value expected of unchanged code, and `to` is the value that
   * fails the comparison.
   */
  smallestSeen: z.object({ from: z.number(), to: z.number() }).optional(),
});

const duplicatesSchema = z.object({ executed: z.int(), duplicated: z.int() });

/**
 * A lock's headline figures in the base or head run of a comparison. The fields have the same meaning as in a lock
 * result.
 */
const lockCardSchema = z.object({
  name: z.string(),
  withLock: duplicatesSchema,
  withoutLock: duplicatesSchema.optional(),
  acquireOutsideFaults: latencySchema,
  /** True if some acquires overlapped a pause and were excluded. */
  hasPausedCalls: z.boolean(),
  release: latencySchema.optional(),
  reference: referenceLatencySchema.optional(),
  throughputPerMin: z.number(),
  cyclesPerSecond: z.number().nullable(),
  fullLoad: peakThroughputSchema.optional(),
  jobsPerSecondWithoutLock: z.number().optional(),
});

const comparedLockSchema = z.object({ base: lockCardSchema, head: lockCardSchema });

const optionalText = z.string().optional();

/** The part of a report's `Defect` that a comparison stores, because it does not contain the compared results. */
export const newDefectSchema = z.object({
  title: z.string(),
  subject: optionalText,
  place: optionalText,
  sources: z.array(sourceExcerptSchema).optional(),
  steps: z.array(
    z.object({
      atMs: z.number().optional(),
      actor: z.string(),
      text: z.string(),
      note: optionalText,
      place: optionalText,
      isFault: z.boolean().optional(),
      isContext: z.boolean().optional(),
    }),
  ),
  notes: z.array(z.string()),
  output: z.array(z.string()).optional(),
  trigger: optionalText,
  fix: optionalText,
  replay: optionalText,
});

/** A correctness item that is compared without statistics: a finding, lost job, divergence or changed safety margin. */
const correctnessSchema = z.object({
  /** How the failure changed from base to head. `unknown`: the run without the failure could not have detected it. */
  change: z.enum(["appeared", "vanished", "unknown", "remained", "worsened", "improved"]),
  group: z.string(),
  what: z.string(),
  /** The value in the base and in the head: a count, a verdict or a time. */
  base: z.string(),
  head: z.string(),
  /** True if this change fails the comparison. */
  fails: z.boolean(),
  /** True if the head run lacks a required test or measurement, so that the comparison cannot pass. */
  blocks: z.boolean().optional(),
});

/** One figure over the runs of a trend. */
const trendFigureSchema = z.object({
  /** The `name` and `metric` of the figure in `metrics`. */
  name: z.string(),
  metric: z.string(),
  /** The value in each run, corrected for the speed of the newest run's machine. null: not measured. */
  values: z.array(z.number().nullable()),
  /** The value in each run as it was measured. Absent if no value was corrected for a machine. */
  measured: z.array(z.number().nullable()).optional(),
  /** For a figure that got worse: the index of the run in which that began. */
  beganAt: z.int().optional(),
  /** True if it got worse over several runs, and not in one step. */
  isGradual: z.boolean().optional(),
});

const trendSchema = z.object({
  /** All compared runs, oldest first. The last one is the head. */
  runs: z.array(z.object({ id: z.string(), label: z.string(), startedAt: z.string(), commit: z.string().optional() })),
  figures: z.array(trendFigureSchema),
  /** The number of defects in each run. */
  defects: z.array(z.int()),
  /** The index of the run since which every run has had the head's new failures. */
  failuresBeganAt: z.int().optional(),
});

export const compareResultSchema = z.object({
  ...commonResultFields,
  kind: z.literal("compare"),
  /** The kind of run that produced the two compared results. */
  of: z.enum(["app", "lock", "converge", "matrix", "bench", "explore", "simulation"]),
  base: comparedSideSchema,
  head: comparedSideSchema,
  comparable: z.boolean(),
  differences: z.array(differenceSchema),
  /** True if base and head ran interleaved, so that their rounds form pairs. */
  paired: z.boolean(),
  /**
   * True if base and head both ran in virtual time with the same seed, so that machine speed cannot affect the
   * comparison.
   */
  simulated: z.boolean().optional(),
  /** True if a run fell back to virtual time, so that speed was not compared. */
  lacksRedis: z.boolean().optional(),
  /** The numbers of base and head rounds that were compared, and the number needed to detect a regression. */
  rounds: z.object({ base: z.int(), head: z.int(), needed: z.int() }),
  /**
   * Whether a second batch of interleaved base and head rounds confirmed the regression. Null if there was no second
   * batch.
   */
  confirmed: z.boolean().nullable(),
  metrics: z.array(comparedMetricSchema),
  correctness: z.array(correctnessSchema),
  /** The defects that only the head run has, as its own report shows them. */
  defects: z.array(newDefectSchema).optional(),
  spectra: z.array(z.object({ name: z.string(), base: latencySchema, head: latencySchema })),
  /** Each lock's headline figures in base and head. Present only when comparing lock runs. */
  locks: z.array(comparedLockSchema).optional(),
  /** The `--sweep` measurements of base and head, for the comparison's charts. */
  sweeps: z.object({ base: sweepSchema, head: sweepSchema }).optional(),
  /**
   * The result of `--calibrate`: how much each metric varies although nothing changed, and which threshold fits this
   * machine.
   */
  calibration: z
    .array(z.object({ name: z.string(), metric: z.string(), noise: z.number(), threshold: z.number() }))
    .optional(),
  /** Present if three or more runs were compared. Each metric then has the base of the comparison that decided it. */
  trend: trendSchema.optional(),
  /** The number of interleaved pairs that `--settle` ran, and the names of the metrics that they decided. */
  settled: z.object({ pairs: z.int(), figures: z.array(z.string()) }).optional(),
  /** For an unclear result: the command that settles it. */
  settleWith: z.string().optional(),
  /** For a slowdown: the options with which the same runs pass. */
  acceptWith: z.string().optional(),
  verdict: z.enum(["broke", "regressed", "improved", "unchanged", "inconclusive"]),
  warnings: z.array(z.string()),
});

export type ComparedRunSummary = z.infer<typeof comparedSideSchema>;
export type RunSettingDifference = z.infer<typeof differenceSchema>;
export type MetricVerdict = z.infer<typeof metricVerdictSchema>;
export type ComparedMetric = z.infer<typeof comparedMetricSchema>;
export type LockHeadlineMetrics = z.infer<typeof lockCardSchema>;
export type ComparedLock = z.infer<typeof comparedLockSchema>;
export type CorrectnessChange = z.infer<typeof correctnessSchema>;
export type MetricNoiseCalibration = NonNullable<z.infer<typeof compareResultSchema>["calibration"]>[number];
export type CompareResult = z.infer<typeof compareResultSchema>;
export type FigureEvidence = z.infer<typeof evidenceSchema>;
export type Trend = z.infer<typeof trendSchema>;
export type TrendFigure = z.infer<typeof trendFigureSchema>;
