import { z } from "zod";
import { changedDefaultSchema, hotKeysSchema } from "../contracts/lock-plan.ts";
import { propertySchema, propertyTableFields } from "../verdict/property.ts";
import { warningSchema } from "../verdict/warnings.ts";
import { assertionResultSchema } from "./assertion-schema.ts";
import { commonResultFields, findingSchema } from "./common-schema.ts";
import { defectSchema } from "./explore-schema.ts";
import { longUseFields } from "./leak-schema.ts";
import { lockTestSchema } from "./lock-tests.ts";

/**
 * A latency distribution. `hdr` is the HdrHistogram V2 compressed base64 of the values in ns, so that results merge
 * exactly.
 */
export const latencySchema = z.object({
  count: z.int(),
  p50Ms: z.number().nullable(),
  p90Ms: z.number().nullable(),
  p99Ms: z.number().nullable(),
  p999Ms: z.number().nullable(),
  maxMs: z.number().nullable(),
  hdr: z.string(),
});

/** Causes of a duplicate job other than an injected fault. */
export const LONG_JOB_DUPLICATE_CAUSE = "long job";
export const UNKNOWN_CAUSE = "unknown";

const jobCountsSchema = z.object({
  /**
   * The number of jobs, not of deliveries. It is the sum of executed, dropped and lost jobs, and of jobs that still
   * waited at the end.
   */
  offered: z.int(),
  executed: z.int(),
  /** The number of jobs whose side effect happened more than once. */
  duplicated: z.int(),
  /** The number of jobs that were duplicated by overlapping executions. */
  concurrentDuplicates: z.int(),
  /** Jobs whose second effect came after the first execution had ended. */
  sequentialDuplicates: z.int(),
  /**
   * Sequential duplicates that no lock can prevent. They follow a planned kill, or an acknowledgement whose outcome is
   * unknown.
   */
  inherentDuplicates: z.int(),
  /** Duplicate counts, keyed by the cause of the redelivery: `long job`, a fault's name, or `unknown`. */
  duplicatesByCause: z.record(z.string(), z.int()).optional(),
  /** duplicated / executed, 0 to 1. */
  duplicateRate: z.number(),
  /**
   * The duplicate rate's 95% interval, from the variance between rounds. With one round or no duplicates, it assumes
   * independent jobs. With no duplicates, it runs from 0 to the one-sided upper bound.
   */
  duplicateRate95: z.tuple([z.number(), z.number()]),
  /** The highest number of times that a single job's side effect occurred. */
  maxExecutionsOfOneJob: z.int(),
  /** The number of job deliveries that a worker skipped because it did not get the lock. */
  skipped: z.int(),
  /** Jobs dropped by policy (`--on-skip drop`). */
  dropped: z.int(),
  lost: z.int(),
  /**
   * Writes to a shared document that another job overwrote without reading them. Absent: the job writes no document.
   */
  lostUpdates: z.int().optional(),
  /** Rows to which two executions of one job wrote different values. Absent: the job is not idempotent. */
  harmedRows: z.int().optional(),
});

const startsSchema = z.object({
  /** Jobs added more than 1 ms after their planned arrival. */
  late: z.int(),
  /** The number of jobs that the load generator failed to enqueue within 1 s of their planned time. */
  dropped: z.int(),
  /** How many of the jobs that were not enqueued in time were due while a fault had stopped Redis. */
  droppedInFaults: z.int(),
  lateP50Ms: z.number().nullable(),
  lateP99Ms: z.number().nullable(),
});

/** Figures of a lock when several workers ask for the same key. They never fail a run. */
const contentionSchema = z.object({
  /** For each job whose first acquire failed: the time from this call to the grant. */
  waits: latencySchema,
  /**
   * The time from the end of a lock hold until the key's next grant. Counted only if another worker was refused the key
   * in the meantime.
   */
  nextGrants: latencySchema,
  /**
   * How often several workers asked for a free key at the same time, and none got it. Only locks on several nodes have
   * this.
   */
  splitVotes: z.int(),
  /** The Redis commands per lock hold, counted by lock token on the busiest node. null if commands were not traced. */
  commandsPerHold: z.object({ holds: z.int(), total: z.int(), most: z.int() }).nullable(),
  /**
   * Grants whose lease had already ended when acquire returned, because the worker was paused. No lock can notice this.
   */
  unseenDeadGrants: z.int(),
  /** The longest time for which a server had a key that no worker held. null: there is no command trace. */
  longestOrphanMs: z.number().nullable(),
});

/** The figures on which the choice of a TTL rests. */
const leaseFiguresSchema = z.object({
  /**
   * The longest time for which a holder went without acquiring, renewing or releasing its lock. The TTL must cover it.
   */
  longestUnrenewedMs: z.number(),
  /** The times from a holder's crash until the next grant of its lock. */
  crashWait: latencySchema,
});

/** The growth in waiting jobs over half of the load period, and the number of arrivals in that time. */
const backlogSchema = z.object({ grewBy: z.int(), arrived: z.int() });

const redisUsageSchema = z.object({
  /** The lock's commands on all its servers, with those that its scripts call. */
  commands: z.int(),
  /** The lock servers' processor time. Absent in virtual time, with faults, or if they also host the queue. */
  cpuMs: z.number().optional(),
});

/**
 * Figures for workers that compete for a few hot keys. Their wait times are in `grant`, and their grant rate is in
 * `cyclesPerSecond`.
 */
const hotKeyFiguresSchema = z.object({
  /**
   * The mean time from grant to release, which exceeds the planned time because timers fire late. null if no hold ended
   * during the load.
   */
  meanHoldMs: z.number().nullable(),
  /** Key utilization: the time for which the keys were locked, as a fraction of the available time. */
  shareOfCeiling: z.number(),
  /** The hand-over latency: from a release call until an already waiting worker is granted the key. */
  handOver: latencySchema,
  /**
   * Jain's fairness index of the grants per worker: from 1/n (one worker got all) to 1 (equal shares). null if there
   * were no grants.
   */
  fairness: z.number().nullable(),
  /** The longest wait for a key. A wait without a grant counts, too. */
  longestStarvationMs: z.number(),
  /** For each worker that got no grant in the latest rounds: the length of those rounds. */
  starvingMs: z.record(z.string(), z.number()).optional(),
  /** How often a worker asked again, because acquire had returned without a grant. */
  retries: z.int(),
});

/** How busy the machine was in a real round without faults. Shares go from 0 to 1. */
const machineUsageSchema = z.object({
  /** Utilization of all processors during the load, including other programs. Absent if the OS does not report it. */
  busyShare: z.number().optional(),
  /** The busiest worker's event loop utilization. */
  workerBusyShare: z.number(),
  /** The processor time of all workers. */
  workerCpuMs: z.number(),
});

/** Reference latencies: plain Redis round trips, which workers send right after each acquire and release. */
export const referenceLatencySchema = z.object({
  /**
   * The latency of plain Redis round trips sent right after acquires, excluding those during a pause or the burst of
   * jobs that follows it.
   */
  besideAcquire: latencySchema,
  besideRelease: latencySchema,
});

/** What failovers cost a lock. On Redlock, a failover is the loss of some of its servers. */
const failoverFiguresSchema = z.object({
  /** For each failover: the longest time in which a job could not get its lock. */
  downtime: latencySchema,
  /** The locks that workers held when the server ended, and how many of them were gone afterwards. */
  heldLocks: z.int(),
  lostLocks: z.int(),
  /** The failovers' detection times, each listed once. 0 is an immediate promotion. Absent on Redlock. */
  detectMs: z.array(z.number()).optional(),
  /** True if the user did not state the detection time of some failover. */
  assumesDetection: z.boolean().optional(),
});

/** The figures of the jobs that were due in one stage of `--rate`. Latencies are defined as for a round. */
const stageFiguresSchema = z.object({
  /** The stage as it is written, such as `200/s for 10s`. */
  stage: z.string(),
  offered: z.int(),
  acquireOutsideFaults: latencySchema,
  grant: latencySchema,
  response: latencySchema,
  /** Only for a burst's last stage: the longest time until the backlog was as short as before the burst. */
  drainMs: z.number().optional(),
});

const armFiguresSchema = z.object({
  jobs: jobCountsSchema,
  /** The jobs that were completed during the load, divided by its length. */
  throughputPerMin: z.number(),
  /** The growth of the job backlog during the load. */
  backlog: backlogSchema.optional(),
  /** For each job: the time from its first call of acquire to its first grant, or to the end of its wait. */
  grant: latencySchema.optional(),
  /** The lock's load on Redis. Absent if the lock's commands cannot be distinguished from other traffic. */
  redisUsage: redisUsageSchema.optional(),
  acquire: latencySchema,
  /**
   * The calls for a free key, except during a pause or an outage and the burst of jobs after it. If `acquireInBursts`
   * is absent, bursts are included here.
   */
  acquireOutsideFaults: latencySchema,
  /**
   * Acquires during a pause or the following burst, which lasts until every job that arrived in the pause has requested
   * its lock.
   */
  acquireInBursts: latencySchema.optional(),
  /** The releases outside pauses and outages. */
  release: latencySchema.optional(),
  /** The latency of plain Redis round trips. Absent in virtual time, and with `--rate max --keys N`. */
  reference: referenceLatencySchema.optional(),
  /** The time from the planned arrival of a job to its acknowledgement. */
  response: latencySchema,
  /** The time from the delivery of a job to its acknowledgement. */
  service: latencySchema,
  starts: startsSchema,
  /** Deliveries that a worker skipped because the queue had already reassigned the job. */
  refusedDeliveries: z.int(),
  crashes: z.int(),
  cyclesPerSecond: z.number().nullable(),
  /** Lock contention metrics. Absent for a no-lock baseline, and with `--rate max`. */
  contention: contentionSchema.optional(),
  /** Absent with `--rate max`, and if no job finished. */
  leases: leaseFiguresSchema.optional(),
  /** Metrics for workers that compete for a few keys. Present only with `--rate max --keys N`. */
  hotKeys: hotKeyFiguresSchema.optional(),
  machine: machineUsageSchema.optional(),
  /** Absent for a no-lock baseline, and without a failover. */
  failover: failoverFiguresSchema.optional(),
  /** Present only if `--rate` has stages. */
  stages: z.array(stageFiguresSchema).optional(),
  /** How many worker processes made their first lock call, which may have to connect or load a script. */
  coldCalls: z.int().optional(),
  /** Numbers that need no field of their own, by the name of their figure. Its entry says how rounds are merged. */
  figures: z.record(z.string(), z.number()).optional(),
});

/** One interval of a round's time series. The series continues after the load ends, until the queue is empty. */
export const seriesPointSchema = z.object({
  /** The start of this time series bucket, in ms since the round's load began. */
  atMs: z.number(),
  round: z.int(),
  offered: z.int(),
  achieved: z.int(),
  /** Executions that began during or after another execution of the same job. */
  duplicates: z.int(),
  /** When the first few of those executions began, in ms since the round's load began. */
  duplicatesAtMs: z.array(z.number()).optional(),
  acquireP50Ms: z.number().nullable(),
  /**
   * The acquire latency's p90 and p99 in this time bucket. Null with too few samples: p90 needs 100, and p99 needs
   * 1,000.
   */
  acquireP90Ms: z.number().nullable(),
  acquireP99Ms: z.number().nullable(),
  acquireMaxMs: z.number().nullable(),
  /** The acquire latencies in this time bucket, from which the median of several buckets is computed. */
  acquireSample: z.object({ count: z.int(), valuesMs: z.array(z.number()) }).optional(),
});

/** One call of acquire: its round, its end in ms since the start of the load, and its duration in ms. */
const acquirePointSchema = z.tuple([z.int(), z.number(), z.number()]);

/** Acquire calls for a chart, grouped by outcome. Large runs keep only the slowest calls and a sample of the rest. */
const acquirePointsSchema = z.object({
  granted: z.array(acquirePointSchema),
  refused: z.array(acquirePointSchema),
  failed: z.array(acquirePointSchema),
});

const roundFiguresSchema = armFiguresSchema.extend({
  round: z.int(),
  /**
   * The start of the round's load, in ns since the start of the run. The times of faults and series count from here.
   */
  loadStartNs: z.int().optional(),
});

const armSchema = armFiguresSchema.extend({
  name: z.string(),
  lock: z.string(),
  role: z.enum(["control", "lock"]),
  /** The options of the lock's library that differ from its defaults. */
  changedDefaults: z.array(changedDefaultSchema).optional(),
  /** The TTL of a queue's built-in lock. Absent for other locks, which use the plan's TTL. */
  ttlMs: z.number().optional(),
  /**
   * The longest TTL that the lock sent to Redis. null if the lock picks its own TTL and none was observed. Absent if
   * not recorded.
   */
  givenTtlMs: z.number().nullable().optional(),
  /** Whether the lock sent a wall-clock timestamp in any Redis command. Absent if commands were not traced. */
  sendsTimeOfDay: z.boolean().optional(),
  /** True if `--rate max` measured a callback-style lock through a wrapper. Only stored results have it. */
  isWrapped: z.boolean().optional(),
  rounds: z.array(roundFiguresSchema),
  /** The bucket width of the time series, in ms. */
  seriesStepMs: z.number(),
  series: z.array(seriesPointSchema),
  /** Individual acquire calls, for the chart. Absent for a no-lock baseline, and in merged runs. */
  acquires: acquirePointsSchema.optional(),
});

export const faultRecordSchema = z.object({
  id: z.string(),
  name: z.string(),
  arm: z.string(),
  round: z.int(),
  target: z.string(),
  params: z.record(z.string(), z.union([z.number(), z.string()])),
  /** The planned injection time, in ms since the round's load started. null if an event triggers the fault. */
  plannedAtMs: z.number().nullable(),
  /** The fault's planned duration. Absent if the fault has no duration, or was not injected. */
  plannedForMs: z.number().optional(),
  injectedAtMs: z.number().nullable(),
  healedAtMs: z.number().nullable(),
  /**
   * Only for faults that end a server: when workers got locks again, in ms since the injection. null: not within the
   * round.
   */
  grantsAgainAfterMs: z.number().nullable().optional(),
  /** Why the fault could not be injected or healed. The run is then unknown. */
  error: z.string().optional(),
  look: z.object({ colour: z.string(), pattern: z.string() }),
});

/**
 * Whether the run could have detected a broken lock. The no-lock baseline must show at least 5 concurrent duplicates
 * across 2 or more faults.
 */
const powerSchema = z.object({
  concurrentDuplicatesInControl: z.int(),
  /** The number of faults during which the no-lock baseline had concurrent duplicates. */
  faultWindows: z.int(),
  enough: z.boolean(),
});

/**
 * One-sided 95% upper bounds on the rate of preventable duplicates: 1 - 0.05^(1/n) if n cases had none. Overlapping
 * fault windows count as one. If a round has faults that interrupt service or delete keys, the windows of its other
 * faults are ignored.
 */
const boundsSchema = z.object({
  arm: z.string(),
  jobs: z.object({ n: z.int(), duplicated: z.int(), upper95: z.number() }),
  jobsInFlightDuringFaults: z.object({ n: z.int(), duplicated: z.int(), upper95: z.number() }),
  faultWindows: z.object({ n: z.int(), withDuplicates: z.int(), upper95: z.number() }),
});

const adviceSchema = z.object({
  /** The p99.9 lock hold time, from grant to release, including any pauses. */
  jobTimeP999Ms: z.number().nullable(),
  /** The suggested TTL: 1.5 times the longest time for which a holder went without a renewal, rounded up. */
  suggestedTtlMs: z.number().nullable(),
  lockWorthIt: z.object({
    /**
     * The mean job time in seconds, multiplied by the jobs per second. It estimates how often different jobs overlap.
     */
    product: z.number().nullable(),
    /** The mean job time in seconds, multiplied by the jobs per second on one key. */
    productPerKey: z.number().nullable(),
    threshold: z.number(),
    meanJobMs: z.number().nullable(),
    worthIt: z.boolean().nullable(),
  }),
  /** Recommendations, each with the measurement that supports it. */
  notes: z.array(z.object({ topic: z.string(), text: z.string() })),
  /** How many rounds a comparison of this result needs to be able to find a regression. */
  roundsForComparison: z.int(),
});

/**
 * A trial: an extra round that tests a lock in a harder failure case. Its failures are listed in the result's findings.
 */
const trialSchema = z.object({
  scenario: z.string(),
  /**
   * The defect found in virtual time that this extra round replays. The verdict `broke` means that it reproduced on
   * real processes.
   */
  defect: z.object({ tag: z.string(), title: z.string() }).optional(),
  arm: z.string(),
  round: z.int(),
  roundMs: z.number(),
  /** The start of the trial's load, in ns since the run started. */
  loadStartNs: z.int(),
  /** The TTL that was passed to the lock, in ms. */
  ttlMs: z.number(),
  /** The TTL that the lock sent to Redis, if it differs from the requested one. */
  givenTtlMs: z.number().optional(),
  verdict: z.enum(["held", "broke", "unknown"]),
  /** A sentence that explains an `unknown` verdict. */
  doubt: z.string().optional(),
  /** How often a worker got a key that another worker had held before. */
  takeOvers: z.int(),
  /**
   * How often a worker kept running a job after its lock had expired and passed to another worker. No lock can prevent
   * this.
   */
  outlivedLeases: z.int(),
  /** Jobs that ran twice because a worker outlived its lease. */
  ranTwice: z.int(),
  /** True if the jobs' writes carry a fencing token, so that writes with a stale token are rejected. */
  fenced: z.boolean(),
  /** True if the lock automatically extends its TTL while it is held. */
  renewed: z.boolean(),
  faults: z.array(faultRecordSchema),
});

/** The result of a short search in virtual time for a user's own lock. It is simulated, and not measured. */
const exploredLockSchema = z.object({
  arm: z.string(),
  schedules: z.int(),
  /** The lock's defects, worst first, excluding failures that no lock can prevent. */
  mistakes: z.array(z.string()),
  /** Describes suspicious lock behavior that violated no check. Absent if there was none. */
  harmless: z.string().optional(),
  /** The search's verdict on each property. These rows are merged into the result's property table. */
  properties: z.array(propertySchema),
  /** The search's violations, and one example of each tolerated failure. Their evidence events use round number 0. */
  findings: z.array(findingSchema).optional(),
  /** The search's defects, whose indexes refer to the `findings` above. */
  defects: z.array(defectSchema).optional(),
  /** The command that searches for longer. */
  command: z.string(),
});

/**
 * Throughput samples, in jobs per second, from short time slices that alternate with and without the lock on the same
 * workers. Slices with the same index ran back to back.
 */
const fullLoadSlicesSchema = z.object({ withLock: z.array(z.number()), withoutLock: z.array(z.number()) });

/** The mismatch between the grants that a lock reported in a benchmark and the writes and keys that Redis counted. */
const benchmarkAuditSchema = z.object({
  grants: z.int(),
  /** The number of Redis writes that one acquire and release make, measured without load. */
  writesPerGrant: z.int(),
  missingWrites: z.int(),
  leftoverKeys: z.int(),
});

export const peakThroughputSchema = z.object({
  arm: z.string(),
  jobsPerSecond: z.number(),
  /** The throughput in each time slice, with and without the lock. Absent for the baseline. */
  slices: fullLoadSlicesSchema.optional(),
  /** The mean duration of one throughput sample, in ms. Absent for the no-lock baseline. */
  sliceMs: z.number().optional(),
  /** How busy the machine and the workers were during the throughput benchmark. Absent for the baseline. */
  machine: machineUsageSchema.optional(),
  /** Missing writes and leftover keys. Present only if Redis did not confirm every grant and release. */
  audit: benchmarkAuditSchema.optional(),
});

const timedCallsSchema = z.object({
  acquire: latencySchema,
  release: latencySchema,
  reference: referenceLatencySchema,
});

/**
 * The time of one acquire and release without jitter or contention, from each call's best time in several identical
 * passes.
 */
const bestCaseCostSchema = z.object({
  /** The number of calls in each pass. */
  calls: z.int(),
  passes: z.int(),
  /**
   * False if all passes used one instance of the lock, so that its slow calls may not have recurred at the same
   * position.
   */
  hasFreshCopies: z.boolean(),
  p50Ms: z.number(),
  /** Absent if the lock is too slow for enough calls. */
  p99Ms: z.number().optional(),
  /** The most that noise may have added to `p99Ms`. */
  noiseMs: z.number().optional(),
  /** The median best time of two PINGs, which were sent after each call. */
  referenceMs: z.number(),
});

/** What one instance of a lock costs when it stays in use. */
const longUseSchema = z.object({
  /**
   * The processor time for which recurring work blocks the event loop. Absent for a very slow lock, and outside Linux.
   */
  stallMs: z.number().optional(),
  callsPerCheckpoint: z.int(),
  /** The processor time of an acquire and release at each checkpoint, as a multiple of that of two PINGs. */
  costs: z.array(z.number()),
});

/**
 * The latency benchmark of one lock: warm workers acquire free keys at a fixed average rate, while nothing else runs.
 */
export const latencyBenchmarkSchema = timedCallsSchema.extend({
  arm: z.string(),
  /** Acquires per second, for all workers together. */
  perSecond: z.number(),
  /** All acquires of the benchmark, with its warm-up. */
  calls: z.int().optional(),
  /** In a long run, the benchmark is repeated, and the latest counts. This is the load that came before it. */
  afterLoadMs: z.number().optional(),
  /** Acquires that were refused, failed or never returned. */
  notGranted: z.int().optional(),
  /** The numbers of failed and total acquire/release cycles, and the first failure's message. */
  failures: z.object({ count: z.int(), cycles: z.int(), first: z.string().optional() }).optional(),
  /** Set if a worker's lock stopped working, and did not recover without load. */
  lastingFailure: z.string().optional(),
  /** Missing writes and leftover keys. Present only if Redis did not confirm every grant and release. */
  audit: benchmarkAuditSchema.optional(),
  /**
   * The benchmark's calls, split into consecutive slices of equal length. Their spread shows how noisy the machine was.
   */
  slices: z.array(timedCallsSchema),
  /**
   * A separate phase with one Redis pause. Latency counts from each request's scheduled time, so it includes queueing.
   */
  underPause: z
    .object({
      pauseMs: z.number(),
      phaseMs: z.number(),
      /** The latency of every request. One without an answer counts until the end of the phase. */
      acquire: latencySchema,
      /** The number of requests. If absent, `acquire` has only those that were granted. */
      requests: z.int().optional(),
      /** Calls that threw, or were refused although their key was free. */
      errors: z.int().optional(),
      /** Requests that had no answer at the end of the phase. */
      unfinished: z.int().optional(),
    })
    .optional(),
  /** The number of unsuccessful calls that a machine stall can explain. */
  stalledCalls: z.object({ failures: z.int(), errors: z.int().optional(), unfinished: z.int().optional() }).optional(),
  /** A worker's processor time for one acquire and release. Absent for a lock in another language. */
  cpu: z
    .object({
      cycleMs: z.number(),
      /** Processor time for two PINGs, in a process without the lock. */
      referenceMs: z.number(),
      /** The 95% confidence interval for the ratio of the lock's CPU time to that of two plain PINGs. */
      interval: z.tuple([z.number(), z.number()]),
    })
    .optional(),
  /** Absent on the user's own servers without `--allow-saturation`. */
  bestCase: bestCaseCostSchema.optional(),
  /** Only for a user's JavaScript lock in a run of full length. */
  longUse: longUseSchema.optional(),
  /** How much machine stalls affected the latency benchmark. */
  stalls: z
    .object({
      /** The share of the calls that a stall of the machine may have delayed. */
      disturbedShare: z.number(),
      /** True if the latency distributions omit stalled calls. False if too few calls would have remained. */
      isFiltered: z.boolean(),
      /** The latency of all acquires, including those that a machine stall may have delayed. */
      unfiltered: latencySchema,
      unfilteredRelease: latencySchema.optional(),
    })
    .optional(),
});

/** The options whose sweep measures performance, without faults. */
const LOAD_OPTIONS = ["rate", "workers", "concurrency", "keys", "hold", "retryAfter"] as const;

/** The options that choose the servers. Their sweep repeats the rounds and the benchmarks, with or without faults. */
const SERVER_OPTIONS = ["topology", "redisBin"] as const;

/** The options that `--sweep` can vary. Those that choose neither the load nor the servers are swept under faults. */
export const SWEPT_OPTIONS = [
  ...LOAD_OPTIONS,
  ...(["ttl", "renewEvery", "commandTimeout", "jobTime", "visibility", "claimInterval"] as const),
  ...(["jitter", "pause", "clockOffset"] as const),
  ...SERVER_OPTIONS,
] as const;

export const isSweepOfLoad = (of: SweptOption | undefined): boolean => LOAD_OPTIONS.some((option) => option === of);

export const isSweepOfServers = (of: SweptOption | undefined): of is (typeof SERVER_OPTIONS)[number] =>
  SERVER_OPTIONS.some((option) => option === of);

export const isSweptUnderFaults = (of: SweptOption): boolean => !isSweepOfLoad(of) && !isSweepOfServers(of);

/** What a sweep of the servers keeps for a lock or baseline, besides the figures of its rounds. */
const sweptServersSchema = z.object({
  /** The topology, or the product and its version: `cluster`, `Valkey 9.1.0`. */
  name: z.string(),
  topology: z.string(),
  faults: z.array(faultRecordSchema),
  /** The names of the properties that the lock violated on these servers. */
  violated: z.array(z.string()),
  latency: latencyBenchmarkSchema.optional(),
  fullLoad: peakThroughputSchema.optional(),
});

/**
 * The metrics of one lock or baseline at one value of the swept option. A swept rate is in jobs per second, and a time
 * in ms. In a sweep of the servers, the value is their place in the user's list, from 0.
 */
const sweepPointSchema = armFiguresSchema.extend({
  ...armSchema.pick({ name: true, lock: true, role: true, givenTtlMs: true, rounds: true }).shape,
  value: z.number(),
  roundMs: z.number(),
  /** The length of the longer round that checked this rate. The figures are then that round's alone. */
  confirmedMs: z.number().optional(),
  /** The limits of `--assert` at this step. Absent for a baseline. */
  assertions: z.array(assertionResultSchema).optional(),
  servers: sweptServersSchema.optional(),
});

const kneeSchema = z.object({
  arm: z.string(),
  /** The highest sustained job rate below `failedPerSecond`. null if no rate was sustained. */
  heldPerSecond: z.number().nullable(),
  /** The lowest rate at which the backlog grew, or a limit was not kept. null: there was none. */
  failedPerSecond: z.number().nullable(),
});

const chosenTtlSchema = z.object({
  arm: z.string(),
  /** The shortest safe TTL among those that were tried. null if none was safe, or the lock sets its own. */
  ttlMs: z.number().nullable(),
  /**
   * How many jobs from other seeds then ran with that TTL, or else with the longest one. Only they decide the verdict.
   */
  confirmedJobs: z.int(),
});

export const sweepSchema = z.object({
  of: z.enum(SWEPT_OPTIONS),
  /** The sweep's points, sorted by the swept value. */
  points: z.array(sweepPointSchema),
  /** The job rate at which each lock or baseline saturates. Present only for a rate sweep. */
  knees: z.array(kneeSchema).optional(),
  /** The TTL that each lock needs. Present only for `--sweep ttl` without values. */
  ttls: z.array(chosenTtlSchema).optional(),
  /**
   * The value of the swept option whose plan, history and detailed results are stored. Other values keep only their
   * metrics.
   */
  stored: z.number().optional(),
});

/** The mean cost of one lock call on an uncontended key. */
const callCostSchema = z.object({
  /** Redis commands, including those inside scripts. */
  commands: z.number(),
  /** Round trips to Redis that the call awaits sequentially. */
  roundTrips: z.number(),
  /** Time spent in the lock's own timers. */
  sleepMs: z.number(),
});

/** A lock's machine-independent costs, counted in virtual time: Redis commands, round trips and sleeps. */
const lockCostsSchema = z.object({
  arm: z.string(),
  acquire: callCostSchema,
  release: callCostSchema,
  /**
   * The mean time for which a caller still waits after its key was released. Absent: the lock does not wait for a busy
   * key.
   */
  busyKeyWaitMs: z.number().optional(),
});

const benchmarkCrashSchema = z.object({
  arm: z.string(),
  /** The benchmark, or another time that no history covers. */
  benchmark: z.enum(["latency", "throughput", "warm-up", "between rounds"]),
  error: z.string(),
});

/** How a worker avoids repeating a finished job. The `plain` handler relies on the lock alone. */
const handlerSchema = z.enum(["redelivery check", "done marker", "plain"]);

/**
 * One job that ran twice: without a lock, or under a lock without the "already done?" check. Times are ms since its
 * first delivery.
 */
const duplicateExampleSchema = z.object({
  arm: z.string(),
  job: z.string(),
  executions: z.array(
    z.object({ worker: z.int(), attempt: z.int(), startMs: z.number(), effectMs: z.number(), endMs: z.number() }),
  ),
  faults: z.array(z.object({ name: z.string(), target: z.string(), fromMs: z.number(), toMs: z.number() })),
});

/** The memory in use between two rounds of a long real run. A value is absent if it could not be read. */
const memoryUseSchema = z.object({
  /** The largest worker's JavaScript heap, after a garbage collection. */
  workerHeapBytes: z.number().optional(),
  workerRssBytes: z.number().optional(),
  /** The `used_memory` of the lock's servers together. */
  redisBytes: z.number().optional(),
});

/** The figures of one part of a long run, or of several consecutive parts. */
const longRunPointSchema = z.object({
  loadMs: z.number(),
  /** The resident memory of the process that runs and judges the rounds. Absent in virtual time. */
  holdfastRssBytes: z.number().optional(),
  arms: z.array(
    z.object({
      name: z.string(),
      ...jobCountsSchema.pick({ executed: true, duplicated: true, lost: true }).shape,
      /** The acquire latency outside pauses. Only a lock's has its histogram. */
      acquire: latencySchema.partial({ hdr: true }),
      memory: memoryUseSchema.optional(),
    }),
  ),
});

export const lockResultSchema = z.object({
  ...commonResultFields,
  ...propertyTableFields,
  kind: z.literal("lock"),
  topology: z.string(),
  /** True: carried out in virtual time, with a model of Redis and of the network. Absent: on real processes. */
  simulated: z.literal(true).optional(),
  /** True: the run was in virtual time only because no Redis was found. */
  lacksRedis: z.literal(true).optional(),
  /** Every test of every lock, with the reason if it was skipped. */
  tests: z.array(lockTestSchema).readonly().optional(),
  /**
   * The parts into which a long run is split. Metrics and findings cover all finished parts, but the plan,
   * history, rounds and faults are those of part number `shown`.
   */
  parts: z
    .object({ planned: z.int(), done: z.int(), shown: z.int(), timeline: z.array(longRunPointSchema).default([]) })
    .optional(),
  /** The measurements of a `--sweep`. The result's findings and verdict then cover all sweep steps. */
  sweep: sweepSchema.optional(),
  plan: z.object({
    file: z.string(),
    sha256: z.string(),
    profile: z.string().nullable(),
    faultsText: z.string(),
    roundMs: z.number(),
    rounds: z.int(),
    ttlMs: z.number().optional(),
    hotKeys: hotKeysSchema.optional(),
    /** How the job handler under test avoids repeating a finished job. The verdict applies only to that handler. */
    handler: handlerSchema,
    /** BullMQ's lock and stalled-job settings. Present only with `--queue bullmq`. */
    bullmq: z
      .object({
        lockDurationMs: z.number(),
        stalledIntervalMs: z.number(),
        /** Absent: there is no limit. */
        retries: z.object({ attempts: z.int(), backoffMs: z.number(), maxStalledCount: z.number() }).optional(),
      })
      .optional(),
  }),
  /** Names of the checks that ran over the history. */
  checks: z.array(z.string()).optional(),
  /** All planned faults, including those that were never injected. */
  faults: z.array(faultRecordSchema),
  arms: z.array(armSchema),
  power: powerSchema.nullable(),
  bounds: z.array(boundsSchema),
  advice: adviceSchema,
  /**
   * How many duplicate jobs the "already done?" check prevented without a lock (`byLook`), and how many more each lock
   * prevented (`byLock`).
   */
  removed: z.object({ byLook: z.int().nullable(), byLock: z.array(z.object({ arm: z.string(), jobs: z.int() })) }),
  /**
   * Duplicate counts for the same jobs and faults without the "already done?" check. They do not affect the verdict.
   */
  plainHandler: z.array(z.object({ arm: z.string(), executed: z.int(), duplicated: z.int() })).optional(),
  duplicateExample: duplicateExampleSchema.optional(),
  /**
   * The extra rounds that test harder failure cases. Absent if there were none, as when the user specifies the faults.
   */
  trials: z.array(trialSchema).optional(),
  explored: z.array(exploredLockSchema).optional(),
  /** The peak jobs per second of each lock and baseline, with a saturated queue, empty jobs and no faults. */
  fullLoad: z.array(peakThroughputSchema).optional(),
  /** True if `fullLoad` was measured without warming up the workers, so that a lock appears to cost less. */
  fullLoadIsCold: z.literal(true).optional(),
  /** Each lock's latency benchmark. Absent if the run had no benchmark phase. */
  latency: z.array(latencyBenchmarkSchema).optional(),
  /** The commands, round trips and sleeps of each benchmarked lock that can be simulated. */
  costs: z.array(lockCostsSchema).optional(),
  ...longUseFields,
  /** Workers that crashed in a benchmark. The history does not record them. */
  benchmarkCrashes: z.array(benchmarkCrashSchema).optional(),
  /** The limits of `--assert`, for each lock. Each is also a property. */
  assertions: z.array(assertionResultSchema).optional(),
  /** Suspicious lock behavior that caused no violation. */
  suspicions: z.array(findingSchema).optional(),
  warnings: z.array(warningSchema),
  /** Reasons to doubt the run, as sentences. If there is one, the run cannot pass. */
  doubts: z.array(z.string()).optional(),
  /** Why a round did not go as planned: a fault could not be injected, or the whole run stood still. */
  mishap: z.string().optional(),
});

export type Latency = z.infer<typeof latencySchema>;
export type LatencyBenchmark = z.infer<typeof latencyBenchmarkSchema>;
export type JobHandlerKind = z.infer<typeof handlerSchema>;
export type DuplicateExample = z.infer<typeof duplicateExampleSchema>;
export type LockCosts = z.infer<typeof lockCostsSchema>;
export type BestCaseCost = z.infer<typeof bestCaseCostSchema>;
export type LongUse = z.infer<typeof longUseSchema>;
export type BenchmarkAudit = z.infer<typeof benchmarkAuditSchema>;
export type BenchmarkCrash = z.infer<typeof benchmarkCrashSchema>;
export type PeakThroughput = z.infer<typeof peakThroughputSchema>;
export type PeakThroughputSamples = z.infer<typeof fullLoadSlicesSchema>;
export type Backlog = z.infer<typeof backlogSchema>;
export type RedisUsage = z.infer<typeof redisUsageSchema>;
export type JobCounts = z.infer<typeof jobCountsSchema>;
export type LockContentionMetrics = z.infer<typeof contentionSchema>;
export type HotKeyFigures = z.infer<typeof hotKeyFiguresSchema>;
export type LeaseFigures = z.infer<typeof leaseFiguresSchema>;
export type ChosenTtl = z.infer<typeof chosenTtlSchema>;
export type MachineUsage = z.infer<typeof machineUsageSchema>;
export type SweptOption = (typeof SWEPT_OPTIONS)[number];
export type ParameterSweep = z.infer<typeof sweepSchema>;
export type SweepPoint = z.infer<typeof sweepPointSchema>;
export type SaturationPoint = z.infer<typeof kneeSchema>;
export type StageFigures = z.infer<typeof stageFiguresSchema>;
export type ArmFigures = z.infer<typeof armFiguresSchema>;
export type ArmResult = z.infer<typeof armSchema>;
export type AcquireChartPoints = z.infer<typeof acquirePointsSchema>;
export type SeriesPoint = z.infer<typeof seriesPointSchema>;
export type FaultRecord = z.infer<typeof faultRecordSchema>;
export type LockUsageAdvice = z.infer<typeof adviceSchema>;
export type TrialResult = z.infer<typeof trialSchema>;
export type LockSearchSummary = z.infer<typeof exploredLockSchema>;
export type StatisticalPower = z.infer<typeof powerSchema>;
export type DuplicateRateBounds = z.infer<typeof boundsSchema>;
export type FailoverFigures = z.infer<typeof failoverFiguresSchema>;
export type MemoryUse = z.infer<typeof memoryUseSchema>;
export type LongRunPoint = z.infer<typeof longRunPointSchema>;
export type LockResult = z.infer<typeof lockResultSchema>;
