import { z } from "zod";
import type { Scenario, ScenarioJob } from "../../contracts/scenario.ts";
import { UsageError } from "../../core/errors.ts";
import { findingClassOf } from "../checks/registry.ts";
import { type Fault, formatMsAsSeconds, minRoundMsForFault, serializeFault } from "./faults.ts";

/** A schedule in the form that generated regression tests store, with its faults as text. */
export type SerializedSchedule = Readonly<z.infer<typeof scheduleSchema>>;

/** One test case of the lock search: jobs that compete for a lock, and the faults injected meanwhile. */
export type Schedule = Omit<SerializedSchedule, "faults"> & {
  readonly faults: readonly Fault[];
  /** True to fire timers without jitter. Only the shrinker's reliability check sets it, so it is never stored. */
  readonly areTimersExact?: boolean;
  /** True if the schedule's timings are reported, so that a fast-polling lock must not be throttled. Never stored. */
  readonly isMeasured?: boolean;
};

/** A fractional TTL exposes locks that round it to whole seconds. */
export const TTL_MS = 1_200;
/** The longest job that ends within its lease, even if the lock subtracts a margin for clock drift. */
export const MAX_JOB_WITHIN_TTL_MS = 1_100;
/**
 * The minimum delay before a refused job is redelivered. It is raised above the longest job, so that no running job is
 * redelivered.
 */
const VISIBILITY_MS = 350;
/** The default round length: enough for the last job to be redelivered after the last fault. */
export const ROUND_MS = 5_000;
/** How often a user renews a lock that does not renew itself, ms. */
export const RENEW_EVERY_MS = 300;
export const MAX_WORKERS = 3;
/** A command delayed by this long arrives after its sender's lease has expired. */
export const JUST_OVER_TTL_MS = TTL_MS + 100;
/**
 * The longest wait for a lease in any schedule. Refused jobs keep being redelivered, so longer waits are too slow to
 * simulate.
 */
export const MAX_SIMULATED_WAIT_MS = 10 * 60_000;
/** A lock is left unused this long, so that keys with a TTL of up to a minute expire. */
export const LOCK_IDLE_PERIOD_MS = 65_000;

const scheduleSchema = z.strictObject({
  workers: z.int().min(1).max(MAX_WORKERS),
  /** How many jobs a worker does at the same time. Default: 1. */
  concurrency: z.int().min(2).optional(),
  /** The TTL that workers request. Default: `TTL_MS`. */
  ttlMs: z.int().min(TTL_MS).optional(),
  renewEveryMs: z.number().positive().optional(),
  commandTimeoutMs: z.number().positive().optional(),
  /** The round's length, which is extended if a fault needs more. Default: `ROUND_MS`. */
  roundMs: z.number().positive().optional(),
  /** The delay before a refused job is redelivered. Default: slightly more than the longest job. */
  visibilityMs: z.number().positive().optional(),
  /** Each worker has a host name of its own. Default: all are on one host. */
  hasOwnHosts: z.literal(true).optional(),
  /** True to use the fault proxy although no fault needs it. A proxy accepts connections even while Redis is down. */
  isProxied: z.literal(true).optional(),
  /**
   * The length of a timer in the lock's code, such as a retry delay, that this schedule waits for. The checks' time
   * limits are extended by it.
   */
  ownTimerMs: z.number().positive().optional(),
  /**
   * True to check only that each successful acquire was valid. Progress is not required, because an application may
   * exit or stop reconnecting after a long outage.
   */
  judgesOnlyGrants: z.literal(true).optional(),
  /** Each job throws an error at its first try, after its work. */
  jobsThrow: z.literal(true).optional(),
  jobs: z
    .array(z.strictObject({ key: z.string(), atMs: z.number().nonnegative(), forMs: z.number().positive() }))
    .readonly(),
  faults: z
    .array(
      z.strictObject({
        /** The fault in the plan language. */
        plan: z.string(),
        /** The fault described in a full sentence. */
        told: z.string(),
      }),
    )
    .readonly(),
  /** The random seed for packet delays. */
  seed: z.int().nonnegative(),
});

const knownDefectSchema = z.strictObject({
  /** The tag of the defect's root-cause finding, such as `ownership: deleted`. */
  tag: z.string(),
  /** The seed of the search that found the defect. */
  seed: z.int().nonnegative(),
  /** The number of the first schedule that reproduced the defect. */
  foundAfter: z.int().positive(),
});

/** A defect that an earlier search found. */
export type KnownDefect = Readonly<z.infer<typeof knownDefectSchema>>;

/**
 * Validates a schedule passed through the API.
 * @throws UsageError if the value is not a schedule
 */
export function parseSchedule(given: unknown): Schedule {
  const schedule = parse(scheduleSchema, given, "schedule");
  return { ...schedule, faults: schedule.faults.map((fault) => ({ name: "written", ...fault })) };
}

/** Extends the round to fit its faults, because planning rejects a fault that outlasts its round. */
function makeRoomForFaults(schedule: Schedule): Schedule {
  const neededMs = Math.max(...schedule.faults.map(minRoundMsForFault));
  return neededMs > (schedule.roundMs ?? ROUND_MS) ? { ...schedule, roundMs: neededMs } : schedule;
}

export const serializeSchedule = (schedule: Schedule): SerializedSchedule => ({
  ...makeRoomForFaults(schedule),
  faults: schedule.faults.map(serializeFault),
});

/**
 * Validates a known defect passed through the API.
 * @throws UsageError if the value is not a defect
 */
export function parseKnownDefect(given: unknown, hasOwnChecks = false): KnownDefect {
  const isKnown = ({ tag }: KnownDefect) => {
    const [check = "", kind = ""] = tag.split(": ");
    return hasOwnChecks || findingClassOf({ check, class: kind }) !== undefined;
  };
  return parse(
    knownDefectSchema.refine(isKnown, { path: ["tag"], error: "no check reports this kind of finding" }),
    given,
    "defect",
  );
}

function parse<Value>(schema: z.ZodType<Value>, given: unknown, what: string): Value {
  const parsed = schema.safeParse(given);
  if (parsed.success) return parsed.data;
  const problems = parsed.error.issues.map(({ path, message }) => `  - ${path.join(".")}: ${message}`);
  throw new UsageError(`This is not a valid ${what} for harness explore:\n${problems.join("\n")}`, {
    code: "BAD_SCHEDULE",
  });
}

/** One job that lasts longer than two leases, without any fault. */
export const LONG_JOB_SCHEDULE: Schedule = {
  workers: 1,
  jobs: [{ key: "k1", atMs: 0, forMs: 2.1 * TTL_MS }],
  faults: [],
  seed: 0,
};

/** Gives each job a different lock name, for locks that permanently refuse a name once its job is done. */
export const withKeyPerJob = (schedule: Schedule): Schedule => ({
  ...schedule,
  jobs: schedule.jobs.map((job, index) => ({ ...job, key: `k${index + 1}` })),
});

export const jobAt = (atMs: number, forMs: number, key = "k1"): ScenarioJob => ({ key, atMs, forMs });

export const sortJobsByArrival = (jobs: readonly ScenarioJob[]): ScenarioJob[] =>
  jobs.toSorted((a, b) => a.atMs - b.atMs);

/** The fault proxy is used only if needed, because it doubles the time to simulate a schedule. */
export const needsProxy = ({ faults, isProxied }: Schedule): boolean =>
  isProxied ?? faults.some((fault) => /client:|on=command|failover/.test(serializeFault(fault).plan));

export const outlivesLease = ({ forMs }: ScenarioJob): boolean => forMs >= TTL_MS;

/** Describes each of a schedule's faults and unusual conditions in a sentence. */
export const describeScheduleSteps = ({
  hasOwnHosts,
  isProxied,
  ttlMs,
  commandTimeoutMs,
  concurrency,
  jobsThrow,
  jobs,
  faults,
}: Schedule): string[] => [
  ...(hasOwnHosts ? ["Each worker ran on a host of its own."] : []),
  ...(isProxied ? ["The workers reached Redis through a TCP proxy."] : []),
  ...(ttlMs ? [`The lease was ${formatMsAsSeconds(ttlMs)} long.`] : []),
  ...(commandTimeoutMs ? [`Each command had a timeout of ${formatMsAsSeconds(commandTimeoutMs)}.`] : []),
  ...(concurrency ? [`Each worker did up to ${concurrency} jobs at the same time.`] : []),
  ...(concurrency && jobs.some(outlivesLease) ? ["A job lasted longer than the lease."] : []),
  ...jobs
    .filter(
      ({ atMs }) => atMs >= LOCK_IDLE_PERIOD_MS && jobs.every((other) => other.atMs >= atMs || other.forMs < atMs / 4),
    )
    .slice(0, 1)
    .map(({ atMs }) => `Nobody used the lock for ${roughly(atMs)}.`),
  ...(jobsThrow ? ["Each job threw an error on its first attempt."] : []),
  ...faults.map((fault) => serializeFault(fault).told),
];

function roughly(ms: number): string {
  const minutes = Math.round(ms / 60_000);
  return minutes < 120 ? `${minutes} min` : `${Math.round(minutes / 60)} h`;
}

/** Converts a schedule to a `Scenario`, the test case format from which runnable plans are built. */
export function scheduleToScenario(schedule: Schedule): Scenario {
  const { jobs, workers, concurrency = 1, ttlMs = TTL_MS, roundMs = ROUND_MS } = makeRoomForFaults(schedule);
  const faults = schedule.faults.map((fault) => serializeFault(fault).plan).join(", ");
  return {
    name: "explored",
    summary: "A schedule of a search",
    correctLock: "No property is violated",
    reach: [],
    plan: () => ({
      ...(faults.includes("redis-failover(") && { topology: "replicated" }),
      workers,
      concurrency,
      ttlMs,
      visibilityMs: schedule.visibilityMs ?? Math.max(VISIBILITY_MS, ...jobs.map(({ forMs }) => forMs + 50)),
      claimIntervalMs: Math.max(50, Math.round((schedule.visibilityMs ?? 0) / 20)),
      roundMs,
      renewEveryMs: schedule.renewEveryMs,
      commandTimeoutMs: schedule.commandTimeoutMs,
      job: schedule.jobsThrow ? "fails-once" : undefined,
      load: { jobs },
      faults,
    }),
  };
}
