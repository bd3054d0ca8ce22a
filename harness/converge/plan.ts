import { z } from "zod";
import { convergeBounds, convergeDefaults } from "./options.ts";
import { findFlawOfNames } from "./region-names.ts";

const whole = z.int().nonnegative();
const within = ({ min, max }: { min: number; max: number }) => z.int().min(min).max(max);

export const regionNamesSchema = z.array(z.string()).superRefine((names, { addIssue }) => {
  const message = findFlawOfNames(names);
  if (message !== undefined) addIssue({ code: "custom", message });
});

/** The module of a CRDT, with its options. */
const crdtRefSchema = z.object({
  name: z.string(),
  path: z.string(),
  /** Its text on the command line or in code, for the command that runs a failure again. Default: the name. */
  argument: z.string().optional(),
  /** Versions of the npm package, one for each region: `yjs@13.5.0`. Default: all regions use the installed version. */
  packages: z.array(z.string()).optional(),
  /** Options of the adapter, from `--crdt-args`. */
  options: z.record(z.string(), z.unknown()).optional(),
  /** The ids of its replicas, from `--regions`. Absent: the default ids. */
  regionNames: regionNamesSchema.optional(),
});

/**
 * The plan of a convergence run. It is stored as plan.json, and sent to agents and threads. The seed decides everything random.
 * `convergeDefaults` decides what is left open.
 */
export const convergePlanSchema = z.object({
  schema: z.literal("harness.plan/1"),
  kind: z.literal("converge"),
  crdts: z.array(crdtRefSchema).min(1),
  /** How many regions there are. Absent: the number differs between random schedules. */
  regions: within(convergeBounds.regions).optional(),
  /** The average number of events in a schedule. Each has between two thirds and four thirds of it. */
  ops: within(convergeBounds.ops).optional(),
  /** How many schedules each CRDT runs. With `timeMs`, the run ends at the first of the two limits. */
  schedules: z.int().positive().optional(),
  /** Time for each CRDT. */
  timeMs: z.number().positive().optional(),
  /** The part of the schedules that this machine runs. Default: all of them. */
  shard: z
    .object({ index: whole, count: z.int().positive() })
    .refine(({ index, count }) => index < count, "index must be less than count")
    .optional(),
  /** `all`: every oracle runs after every step. Default: `tiers`. */
  oracles: z.enum(["tiers", "all"]).optional(),
  /** True: a save is also opened under a new id, while its original lives on. */
  copies: z.boolean().optional(),
  /** True: the calls of an asynchronous adapter overlap. */
  overlap: z.boolean().optional(),
  /** Run only the schedule with this number. The command that runs a failure again uses this. */
  index: whole.optional(),
  /** If a step takes longer, it fails with CRASH. */
  stepDeadlineMs: z.number().positive().optional(),
  seed: whole,
  /** The version of the generator that makes schedules of the seed. Absent: the current one. */
  generator: z.int().positive().optional(),
  /** How many threads run. 0: everything runs in the main thread, and steps have no deadline. Default: one for each core. */
  threads: within(convergeBounds.threads).optional(),
  /** Search all schedules up to a depth instead of random ones. */
  exhaustive: z
    .object({
      depth: within(convergeBounds.depth),
      /** True: if schedules differ only in the names of the regions, only one of them runs. Default: true. */
      symmetry: z.boolean().optional(),
      alphabet: z.enum(["standard", "full"]).optional(),
    })
    .optional(),
  /** True: all CRDTs are broken on purpose. Each one ends at the first failure that one of its expected oracles finds. */
  zoo: z.boolean().optional(),
  /** A file to which every step is written before it runs. So the step is known if it ends the whole process. */
  journal: z.string().optional(),
});

export type ConvergePlan = z.infer<typeof convergePlanSchema>;
export type CrdtRef = ConvergePlan["crdts"][number];

/** @throws ZodError */
export const parseConvergePlan = (value: unknown): ConvergePlan => convergePlanSchema.parse(value);

/** A plan in which only the CRDTs and the seed are required. */
export interface OpenPlan extends Partial<Omit<ConvergePlan, "crdts">> {
  crdts: readonly CrdtRef[];
  seed: number;
}

/** A plan with its defaults filled in. Each thread gets all of it. */
export type DecidedPlan = ReturnType<typeof decidePlan>;

/** Fills in the defaults. The values were checked where they were read: by the table of options, or by `convergePlanSchema`. */
export function decidePlan(plan: OpenPlan) {
  const mode = modeOf(plan);
  const needsTimeLimit = mode === "fuzz" && plan.schedules === undefined && plan.index === undefined;
  return {
    ...plan,
    mode,
    regions: plan.regions ?? (mode === "exhaustive" ? convergeDefaults.exhaustiveRegions : undefined),
    ops: plan.ops ?? convergeDefaults.ops,
    schedules: plan.schedules ?? (mode === "zoo" ? convergeDefaults.zooSchedules : undefined),
    timeMs: plan.timeMs ?? (needsTimeLimit ? convergeDefaults.timeMs : undefined),
    /** The user set no limit. Then a busy machine makes the run longer, and not weaker. */
    waitsForProcessor: needsTimeLimit && plan.timeMs === undefined,
    threads: plan.threads ?? convergeDefaults.threads,
    shard: plan.shard ?? { index: 0, count: 1 },
    stepDeadlineMs: plan.stepDeadlineMs ?? convergeDefaults.stepDeadlineMs,
  };
}

function modeOf({ zoo, exhaustive }: OpenPlan): "fuzz" | "zoo" | "exhaustive" {
  if (zoo) return "zoo";
  return exhaustive === undefined ? "fuzz" : "exhaustive";
}
