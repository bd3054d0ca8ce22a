import { z } from "zod";
import { type PlannedFault, parseTargets, TRIGGER_EVENTS, withSides } from "./fault.ts";
import type { ChangedDefault } from "./lock-adapter.ts";

const moduleRef = z.object({ name: z.string(), path: z.string() });
const primitive = z.union([z.string(), z.number(), z.boolean()]);
const options = z.record(z.string(), primitive);

/** Distribution of job times, in ms. */
const jobTime = z.discriminatedUnion("kind", [
  z.object({ kind: z.literal("constant"), ms: z.number().nonnegative() }),
  z.object({ kind: z.literal("uniform"), minMs: z.number().nonnegative(), maxMs: z.number().positive() }),
  /** A lognormal distribution with this median and 99th percentile. No value is greater than `maxMs`. */
  z.object({
    kind: z.literal("lognormal"),
    p50Ms: z.number().positive(),
    p99Ms: z.number().positive(),
    maxMs: z.number().positive(),
  }),
  /** Takes random values from this list. */
  z.object({ kind: z.literal("recorded"), valuesMs: z.array(z.number().nonnegative()).min(1).readonly() }),
]);

export const changedDefaultSchema: z.ZodType<ChangedDefault> = z.object({
  option: z.string(),
  libraryDefault: primitive.nullable(),
  used: primitive,
  why: z.string(),
  unlessWaiting: z.boolean().exactOptional(),
});

export const hotKeysSchema = z.object({
  count: z.int().positive(),
  /** How long a worker holds a key. */
  holdMs: z.number().positive(),
  /** After an acquire without a grant, a worker asks again after a random 0.5 to 1.5 times this. */
  retryAfterMs: z.number().positive(),
});

/** A part of a round's load, whose rate changes linearly. */
const loadStage = z.object({
  fromPerMinute: z.number().nonnegative(),
  toPerMinute: z.number().nonnegative(),
  durationMs: z.number().positive(),
});

const plannedArm = z.object({
  name: z.string(),
  role: z.enum(["control", "lock"]),
  lock: moduleRef.extend({ options }),
  /** The options of the lock's library that differ from its defaults. */
  changedDefaults: z.array(changedDefaultSchema).readonly().optional(),
  /** The lease of a lock inside the queue, which the queue decides. Absent: the TTL of the plan. */
  ttlMs: z.number().positive().optional(),
  /**
   * True: after the grant, the worker asks the queue whether its delivery is still the latest. Reports call this the
   * "already done?" check.
   */
  look: z.boolean(),
});

const plannedArrival = z.object({
  job: z.string(),
  key: z.string(),
  /** Microseconds since the start of the round's load. */
  atUs: z.number().nonnegative(),
  durationUs: z.number().nonnegative(),
});

const plannedFault: z.ZodType<PlannedFault> = z.object({
  id: z.string(),
  name: z.string(),
  targets: z.array(z.string()).min(1),
  parameters: z.record(z.string(), z.union([z.number(), z.string()])),
  trigger: z.discriminatedUnion("kind", [
    z.object({ kind: z.literal("at"), atMs: z.number().nonnegative() }),
    z.object({
      kind: z.literal("on"),
      event: z.enum(TRIGGER_EVENTS),
      nth: z.int().nonnegative(),
      afterMs: z.number().nonnegative(),
      command: z.string().exactOptional(),
      keyPattern: z.string().exactOptional(),
    }),
  ]),
  forMs: z.number().positive().exactOptional(),
  takeoverWaitMs: z.number().positive().exactOptional(),
  endsAtAcquireError: z.boolean().exactOptional(),
});

const plannedRound = z.object({
  /** From 1. */
  round: z.int().positive(),
  /** Indices into `arms`, in the order in which they run. */
  order: z.array(z.int().nonnegative()).min(1).readonly(),
  arrivals: z.array(plannedArrival).readonly(),
  faults: z.array(plannedFault.transform(withSides)).readonly(),
});

const planWithoutTrials = z.object({
  schema: z.literal("harness.plan/1"),
  kind: z.literal("lock"),
  seed: z.int(),
  topology: z.enum(["single", "replicated", "sentinel", "redlock", "cluster", "external"]),
  workers: z.int().positive(),
  concurrency: z.int().positive(),
  ttlMs: z.number().positive(),
  /** How often a worker calls `extend`, in ms. Only for locks that do not renew themselves. Absent: never. */
  renewEveryMs: z.number().positive().optional(),
  visibilityMs: z.number().positive(),
  claimIntervalMs: z.number().positive(),
  /** `inside`: a worker acknowledges the job, then releases the lock. `after`: it releases the lock first. */
  ack: z.enum(["inside", "after"]),
  /**
   * True: the queue cannot acknowledge inside a lock, so an arm with `look` checks and sets a "done" marker there
   * instead.
   */
  usesDoneMarker: z.boolean().optional(),
  /** True: each lock also runs every round with a plain handler, which only locks, works and unlocks. */
  hasPlainHandler: z.boolean().optional(),
  /**
   * What a worker does with a job if the lock is refused. `leave`: the queue delivers it again. `drop`: the worker
   * acknowledges it.
   */
  onSkip: z.enum(["leave", "drop"]),
  fencing: z.enum(["on", "off"]),
  queue: moduleRef.extend({ options: options.exactOptional() }),
  queueOn: z.enum(["lock", "own"]),
  /**
   * True: in virtual time, too, the faults of the lock's server reach the queue. Absent: a model that no fault reaches
   * replaces `streams`.
   */
  faultsReachQueue: z.boolean().optional(),
  /** `idempotent`: doing the job twice does no harm. */
  job: moduleRef.extend({ time: jobTime, idempotent: z.boolean().optional() }),
  /** Time limit of the client for one Redis command of the lock, in ms. Absent: the default of the client. */
  commandTimeoutMs: z.number().positive().optional(),
  load: z.discriminatedUnion("kind", [
    z.object({
      kind: z.literal("open"),
      perMinute: z.number().positive(),
      arrivals: z.enum(["poisson", "constant", "recorded"]),
      keys: z.union([z.literal("per-job"), z.int().positive()]),
      /** The keys follow a Zipf distribution with this exponent. Absent: all are equally likely. */
      zipfExponent: z.number().positive().optional(),
      /** The stages that each round plays. `perMinute` is their mean. */
      stages: z.array(loadStage).min(1).readonly().optional(),
      /** A worker asks again for a refused key, after 0.5 to 1.5 times this. Absent: it leaves the job to `onSkip`. */
      retryAfterMs: z.number().positive().optional(),
    }),
    z.object({
      kind: z.literal("max"),
      /** How many cycles of acquire and release each worker runs at the same time. */
      inFlight: z.int().positive(),
      /** A worker ends after this number of cycles. Absent: at the end of the round. */
      cycles: z.int().positive().exactOptional(),
      /** A worker holds each lock for a random time between 0 and this. Absent: it releases at once. */
      holdMs: z.number().nonnegative().exactOptional(),
      /** The cycles compete for a few keys. Absent: each cycle has a key of its own. */
      hotKeys: hotKeysSchema.exactOptional(),
    }),
  ]),
  /** Length of the load of one round, ms. */
  roundMs: z.number().positive(),
  arms: z.array(plannedArm).min(1).readonly(),
  rounds: z.array(plannedRound).min(1).readonly(),
  /** True: every node is reached through the fault proxy. */
  proxied: z.boolean(),
  /**
   * Only for virtual time. True: a client that repeats a command without a pause gets its replies later, which saves
   * processor time.
   */
  slowsFloods: z.boolean().optional(),
  /** True: the run records all commands of the lock's servers. This costs throughput. */
  trace: z.boolean().optional(),
  /** `proxy`: the trace is what the fault proxy saw, and the servers get no command for it. Absent: MONITOR. */
  traceBy: z.literal("proxy").optional(),
  /** True: workers on real processes time plain round trips beside the calls of the lock. */
  timesReference: z.boolean().optional(),
  /**
   * True: Holdfast chose this schedule, as in a search. What no lock can prevent in it is a limit, and no violation.
   */
  excusesLimits: z.boolean().optional(),
  /** True: each worker has a host name of its own. Absent: all have that of their machine. */
  hasOwnHosts: z.boolean().optional(),
  /** The length of a timer of the lock that a search waits for, ms. Calls and jobs may take this much longer. */
  ownTimerMs: z.number().positive().optional(),
  /** True: the faults only add steady latency to a run that measures performance. */
  hasOnlyLatency: z.boolean().optional(),
  /** The modules with the user's own checks. */
  checks: z.array(z.string()).readonly().optional(),
  /** The name of the fault profile. Absent: the faults were given one by one. */
  profile: z.string().optional(),
});

/**
 * A scenario that one lock goes through after the comparison. Its plan has one arm and one round. No other round of the
 * run has the same number.
 */
const plannedTrial = z.object({
  scenario: z.string(),
  plan: planWithoutTrials,
  /** True: an earlier attempt missed its situation, so this one runs alone. */
  isRepeat: z.boolean().exactOptional(),
  /** True: the lock is in JavaScript, but could not be searched in virtual time. */
  replacesSearch: z.boolean().exactOptional(),
  /** What a search in virtual time found with this plan. The trial shows whether it also happens on real processes. */
  defect: z
    .object({
      /** `ownership: deleted` */
      tag: z.string(),
      /** What happened, without a full stop. */
      title: z.string(),
      /** The faults, as sentences. */
      steps: z.array(z.string()).readonly().exactOptional(),
    })
    .exactOptional(),
});

/**
 * The plan of a lock experiment. All random choices are already made. The plan can be printed, stored and run again.
 * Each worker gets it without the rounds and the trials. Unknown fields are kept, because a later version may have
 * written the plan.
 */
const lockPlanSchema = planWithoutTrials.extend({
  /** The scenarios that the locks go through after the comparison. */
  trials: z.array(plannedTrial).readonly().optional(),
});

export type LockPlan = z.infer<typeof lockPlanSchema>;
export type HotKeys = z.infer<typeof hotKeysSchema>;
export type JobTime = z.infer<typeof jobTime>;
export type LoadStage = z.infer<typeof loadStage>;
export type PlannedArm = z.infer<typeof plannedArm>;
export type PlannedArrival = z.infer<typeof plannedArrival>;
export type PlannedRound = z.infer<typeof plannedRound>;
export type PlannedTrial = z.infer<typeof plannedTrial>;

/** The keys for which the workers of `--rate max` compete. Undefined: the plan has another load. */
export const findHotKeys = ({ load }: Pick<LockPlan, "load">): HotKeys | undefined =>
  load.kind === "max" ? load.hotKeys : undefined;

/** True: `--rate max` has more loops than keys, so some must wait for others. */
export const hasRivalLoops = ({ load, workers }: Pick<LockPlan, "load" | "workers">): boolean =>
  load.kind === "max" && load.hotKeys !== undefined && workers * load.inFlight > load.hotKeys.count;

export function isPerformanceOnly({ rounds, load, hasOnlyLatency }: LockPlan): boolean {
  return load.kind === "max" || hasOnlyLatency === true || rounds.every(({ faults }) => faults.length === 0);
}

/** The times of a plan that the run and the checks have a rule for. */
const KNOWN_TIMES = new Set([
  "ttlMs",
  "renewEveryMs",
  "visibilityMs",
  "claimIntervalMs",
  "commandTimeoutMs",
  "roundMs",
]);

/**
 * The sum of all other times of a plan, ms. Any of them may make a worker wait. So a round waits this much longer for
 * its last jobs, and the checks allow as much: a new option needs no change there.
 */
export function otherTimesMs(plan: LockPlan): number {
  return Object.entries(plan).reduce(
    (sum, [name, value]) =>
      name.endsWith("Ms") && !KNOWN_TIMES.has(name) && typeof value === "number" ? sum + value : sum,
    0,
  );
}

interface Contradiction {
  path: (string | number)[];
  message: string;
}

/** Finds the fields that are valid one by one, but not together. People edit plans by hand. */
function* contradictions(
  { arms, rounds, workers, trials = [] }: LockPlan,
  at: Contradiction["path"] = [],
): Generator<Contradiction> {
  const names = arms.map(({ name }) => name);
  yield* repeated([...at, "arms"], "the name", names);
  const numbers = [...rounds, ...trials.flatMap(({ plan }) => plan.rounds)].map(({ round }) => round);
  yield* repeated([...at, "rounds"], "round", numbers);
  for (const [index, { order, arrivals, faults }] of rounds.entries()) {
    const path = (field: string) => [...at, "rounds", index, field];
    const [jobs, ids] = [arrivals.map(({ job }) => job), faults.map(({ id }) => id)];
    yield* repeated(path("order"), "arm", order);
    yield* repeated(path("arrivals"), "job", jobs);
    yield* repeated(path("faults"), "the id", ids);
    for (const arm of order.filter((one) => one >= arms.length))
      yield {
        path: path("order"),
        message: `there is no lock or baseline with index ${arm} (the plan's "arms" list has ${arms.length}, numbered from 0)`,
      };
    const hit = parseTargets(faults.flatMap(({ targets }) => targets).join(" ")).workers;
    for (const worker of hit.filter((one) => one < 1 || one > workers))
      yield {
        path: path("faults"),
        message: `there is no worker ${worker} (the plan has ${workers}, numbered from 1)`,
      };
  }
  for (const [index, { plan }] of trials.entries()) yield* contradictions(plan, ["trials", index, "plan"]);
}

function* repeated(
  path: Contradiction["path"],
  what: string,
  values: readonly (string | number)[],
): Generator<Contradiction> {
  const seen = new Set<string | number>();
  for (const value of values) {
    if (seen.has(value)) yield { path, message: `${what} ${value} is there twice` };
    seen.add(value);
  }
}

const consistentPlan = lockPlanSchema.loose().superRefine((plan, context) => {
  for (const contradiction of contradictions(plan)) context.addIssue({ code: "custom", ...contradiction });
});

/**
 * Reads a plan that was parsed from JSON.
 * @throws ZodError
 */
export const parseLockPlan = (value: unknown): LockPlan => consistentPlan.parse(value);

/**
 * The plan with its fields in the order in which it is parsed. So a stored plan that is written again has the same
 * bytes.
 */
export function inFieldOrder(plan: LockPlan): LockPlan {
  const names = Object.keys(lockPlanSchema.shape) as (keyof LockPlan)[];
  return Object.fromEntries(names.filter((name) => name in plan).map((name) => [name, plan[name]])) as LockPlan;
}
