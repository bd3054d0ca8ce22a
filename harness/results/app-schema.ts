import { z } from "zod";
import { assumptionSchema, propertyTableFields } from "../verdict/property.ts";
import { warningSchema } from "../verdict/warnings.ts";
import { commonResultFields, findingSchema, sourceExcerptSchema } from "./common-schema.ts";
import { faultRecordSchema, seriesPointSchema } from "./lock-schema.ts";
import { singleSimulationResultSchema, timelineEntrySchema } from "./simulation-schema.ts";

/** What the program did during one fault, and how soon it worked again. */
const faultOutcomeSchema = z.object({
  round: z.int(),
  /** The fault's id in the result's `faults`. */
  id: z.string(),
  name: z.string(),
  target: z.string(),
  did: z.enum(["went on", "returned errors", "hung", "crashed"]),
  /** The time, in ms, that the program needed to recover after this fault. */
  recoveredAfterMs: z.number().nullable().optional(),
  /**
   * The requests sent during the fault: counts by HTTP status ("0": no response), and the latency of the successful
   * ones.
   */
  requests: z.object({ statuses: z.record(z.string(), z.int()), p50Ms: z.number(), p99Ms: z.number() }).optional(),
});

export type FaultOutcome = z.infer<typeof faultOutcomeSchema>;

/** A trial: one injected fault, and the outcome of the jobs or requests around it. */
const trialRowSchema = z.object({
  id: z.int(),
  /** 0 for a stepped situation, in which each step counts as a job. */
  round: z.int(),
  /** The fault's name in `--only-faults` or `--faults`. null for the fault-free trial. */
  fault: z.string().nullable(),
  /** The `--role` of the process that the fault targeted. */
  role: z.string().optional(),
  /** False if the fault missed its target, so that the trial tested nothing. `missed` gives the reason. */
  struck: z.boolean(),
  missed: z.string().optional(),
  /** If two faults overlapped, the id of the other fault's trial. The two share their job counts and recovery time. */
  sharesWith: z.int().optional(),
  offered: z.int(),
  refused: z.int(),
  lost: z.int(),
  twice: z.int(),
  /** True if the trial observed no effects. `lost` and `twice` are then 0, whatever happened. */
  isUncounted: z.boolean().optional(),
  /**
   * Time from the fault's end until a probe job or request was served, excluding time spent on older work. null: never
   * served. Absent: no probe was sent.
   */
  recoveredAfterMs: z.number().nullable().optional(),
  harm: z.enum(["violation", "limit"]).optional(),
});

export type FaultTrialOutcome = z.infer<typeof trialRowSchema>;

/** What happens to a job if its worker is killed at one step. */
const crashStepSchema = z.object({
  /** The job's last database command or side effect before its worker was killed. */
  after: z.string(),
  /** The SQL statements or Redis commands of this step, with their values. */
  statement: z.string().optional(),
  /** The keys and tables that the command changed. */
  changed: z.array(z.string()),
  /**
   * The job's outcome. `late`: done after `--recover-within`. `unknown`: still stored, but no redelivery was observable
   * at normal clock speed. `key reused`: an idempotency key came again with other content. `never ends`: no timeout
   * ended a call.
   */
  outcome: z.enum([
    "safe",
    "lost",
    "half-done",
    "repeated",
    "late",
    "blocks the queue",
    "unknown",
    "wrong content",
    "key reused",
    "never ends",
  ]),
  /**
   * What the outcome depends on, as clauses such as `mail.example honours the key`. New results have `assumptions`
   * instead.
   */
  conditions: z.array(z.string()).optional(),
  /** What must be true for the outcome to be harmless, whether or not the user has declared it. */
  assumptions: z.array(assumptionSchema).optional(),
  /** The calls that the job made only after a provider's fault. */
  extraCalls: z.array(z.string()).optional(),
  /** True if the provider had accepted the call, and the job made `extraCalls` as well, as if it had not. */
  hasFallenBack: z.boolean().optional(),
  /** If a call was repeated after its provider had forgotten the key: how long that provider remembers one. */
  keyWindowMs: z.number().optional(),
  /** If a call was repeated with another idempotency key: the keys of both calls. */
  changedKeys: z.array(z.string()).optional(),
  /** True if a call was repeated that was not in flight when the fault hit. */
  repeatsEarlierCalls: z.boolean().optional(),
  /**
   * The status with which the provider refused calls: 503, 429, 451 for SMTP, 409 for a concurrent repeat, or 200 for
   * failed entries.
   */
  refusal: z.int().optional(),
  /** An upper bound on the time until a new worker ran the job, measured by the fast-forwarded clock. */
  backAfterMs: z.number().optional(),
  /** The job's side effects and writes that are missing or repeated after the worker's crash. */
  affected: z.array(z.string()).optional(),
  /**
   * The data that differs from the expected state. `field` can be passed to `ignore`. Example `text`: `orders.refunded:
   * 20, expected 10`.
   */
  differences: z.array(z.object({ field: z.string(), text: z.string() })).optional(),
  /**
   * How long the job remained stored while replacement workers ran uninterrupted, or how long a call waited for a
   * reply, by the workers' clock.
   */
  waitedMs: z.number().optional(),
  /** The replacement worker's last commands before a repeated side effect. Only stored results have it. */
  redeliveryCommands: z.array(z.string()).optional(),
  /** The keys and tables that still hold data of the job. */
  storedIn: z.array(z.string()).optional(),
  /**
   * Why the outcome does not fail the run: `--guarantee` allows it, the gap is inside the queue library, or the worker
   * could not know that its call had arrived.
   */
  excuse: z.enum(["guarantee", "library", "unrecorded call"]).optional(),
  /** True if the outcome is unknown because the effect's log line follows the job's acknowledgement. */
  isLoggedLate: z.boolean().optional(),
  /** For a failure of the worker test: what the job did, and the user's code at the step that was hit. */
  timeline: z.array(timelineEntrySchema).optional(),
  source: sourceExcerptSchema.optional(),
  /** True if the job stayed in a Bull or BullMQ queue that no process checks for stalled jobs. */
  lacksStalledCheck: z.boolean().optional(),
  /** True if the fault left a key behind that a successful attempt deletes. */
  keepsLock: z.boolean().optional(),
  /** A key that the job had set to stay, and that expired before the job was repeated. */
  expiredKey: z.object({ name: z.string(), ttlMs: z.number() }).optional(),
  /** True if the crash came before the job added a follow-up job, and no later attempt added it. */
  omitsFollowUp: z.boolean().optional(),
  /** True if the queue failed the job after two crashes, and deleted that record as the user had configured. */
  isRemovedOnFailure: z.boolean().optional(),
  /** True if a known queue had already let go of the job when the fault hit. */
  wasAcknowledged: z.boolean().optional(),
  /** How a job of a known queue ended. `retried`: it was completed after a failed attempt. */
  ending: z.object({ state: z.enum(["completed", "retried", "failed"]), error: z.string().optional() }).optional(),
});
export type CrashStep = z.infer<typeof crashStepSchema>;

export const isCrashFailure = ({ outcome, excuse }: CrashStep): boolean =>
  outcome !== "safe" && outcome !== "unknown" && !excuse;

const crashStepsSchema = z.object({
  steps: z.array(crashStepSchema),
  /** True if the test was interrupted. `steps` then has the finished steps, whose failures may be unconfirmed. */
  isPartial: z.boolean().optional(),
  /**
   * Crashes of only the job's child process, of a worker that holds several jobs, and of two attempts of one job.
   * `after` describes the situation.
   */
  otherCrashes: z
    .array(crashStepSchema.extend({ kind: z.enum(["child process", "several jobs", "twice"]) }))
    .optional(),
  /** The columns and keys that differed after a crash without failing the run, and why. */
  ignored: z.array(z.object({ field: z.string(), reason: z.string() })).optional(),
  library: z.string().optional(),
  /** Why the program's clocks could not be fast-forwarded, if they could not. */
  fixedClockReason: z.string().optional(),
  /** The commands that the job sends in a loop. The worker was killed only in the loop's first iterations. */
  sampledCommands: z.array(z.string()),
});
export type CrashSteps = z.infer<typeof crashStepsSchema>;

export type ExtraCrashOutcome = NonNullable<CrashSteps["otherCrashes"]>[number];

export const listCrashes = (crashes: CrashSteps | undefined): (CrashStep & Partial<ExtraCrashOutcome>)[] => [
  ...(crashes?.steps ?? []),
  ...(crashes?.otherCrashes ?? []),
];

const workerTestSchema = z.object({
  /**
   * What one job did without any fault. `uncountedCalls` are reads, token requests and telemetry, and `logs` are
   * files that contain a log. Absent if the job did not succeed.
   */
  job: z
    .object({
      calls: z.array(z.string()),
      uncountedCalls: z.array(z.string()),
      data: z.array(z.string()),
      logs: z.array(z.string()),
    })
    .optional(),
  rows: z.array(
    z.object({
      /** The name for `--only-faults`. */
      fault: z.string(),
      situation: z.string(),
      state: z.enum(["passed", "failed", "not guaranteed", "not tested", "not applicable"]),
      /** What became of the job, such as `once` or `lost at step 3`. */
      outcome: z.string(),
      /** A limit of a pass, such as `its retries span 2 min`. */
      detail: z.string().optional(),
      /**
       * The undeclared assumptions of the outcome, such as `mail.example honours the key`. They make the verdict
       * UNKNOWN.
       */
      conditions: z.array(z.string()).optional(),
    }),
  ),
});
export type WorkerTest = z.infer<typeof workerTestSchema>;

/** The result of `harness app`: what the program of a user did during the faults. */
export const appResultSchema = z.object({
  ...commonResultFields,
  ...propertyTableFields,
  kind: z.literal("app"),
  /** The program and its arguments. */
  program: z.array(z.string()),
  workers: z.int(),
  roles: z.array(z.object({ name: z.string(), program: z.array(z.string()), processes: z.int() })).optional(),
  /** The rerun command with all default faults enabled. Absent if the user specified the faults. */
  replayAll: z.string().optional(),
  /** One row per fault trial. If it is absent, the findings also lack `property`, `trial`, `fault` and `replay`. */
  trials: z.array(trialRowSchema).optional(),
  /**
   * The violations, most severe first: one per property, violation kind and trial. Each one's `replay` command reruns
   * only its trial.
   */
  findings: z.array(
    findingSchema.extend({
      trial: z.int().optional(),
      fault: z.string().nullable().optional(),
      /**
       * True if several trials overlapped and the history cannot attribute the finding to one fault. `trial` is then
       * the first of them.
       */
      isOfOverlap: z.boolean().optional(),
      replay: z.string().optional(),
      /**
       * For a finding of a timed trial: how a job without a fault differs, the advice, and the user's code at the
       * places in its evidence.
       */
      contrast: z.string().optional(),
      fix: z.string().optional(),
      sources: z.array(sourceExcerptSchema).optional(),
      /** The evidence for a finding of the worker test, whose `message` is a title. */
      story: z
        .object({
          timeline: z.array(timelineEntrySchema),
          source: sourceExcerptSchema.optional(),
          notes: z.array(z.string()),
          /** Where the job first differs from its run without the fault, and that step's index in `timeline`. */
          contrast: z.object({ text: z.string(), step: z.int().optional() }).optional(),
          fix: z.string().optional(),
        })
        .optional(),
    }),
  ),
  jobs: z.object({
    /** How many jobs there should be. null: not known. */
    expected: z.int().nullable(),
    done: z.int(),
    /** The number of jobs whose effect was repeated in a way that the receiver could not deduplicate. */
    twice: z.int(),
    /** The highest number of times that a single job's side effect occurred. */
    most: z.int(),
    /** The number of repeated side effects that did no harm, because their receiver deduplicated them. */
    harmless: z.int(),
    /** Jobs that were never done, and are no longer in the queue. */
    lost: z.int(),
    /** Jobs that were not done yet when the run ended. */
    unfinished: z.int(),
  }),
  /**
   * The result of the test that delivers a job twice, which is stored in the subfolder `redeliver`. Its verdict and
   * tolerated failures are also copied into this result.
   */
  redelivery: singleSimulationResultSchema.optional(),
  /** The results of killing a worker at each step of one job. They are also included in `findings` and `trials`. */
  crashSteps: crashStepsSchema.optional(),
  /** The situations through which one job was stepped. Absent if the run had only timed trials. */
  worker: workerTestSchema.optional(),
  /** The suggested fix for the worst finding. */
  help: z.string().nullable(),
  /** The locks of the program, recognised by its Redis commands. */
  locks: z.array(
    z.object({
      /** The lock's key pattern, such as `bull:mail:*:lock`. */
      name: z.string(),
      /** The library or queue that uses this lock key pattern. null if unknown. */
      of: z.string().nullable(),
      /** The lock's TTL in ms, or null if it has none. */
      leaseMs: z.number().nullable(),
      granted: z.int(),
      refused: z.int(),
      extended: z.int(),
      released: z.int(),
      /** True if a worker holds this lock while it runs a job. */
      ofJobs: z.boolean(),
    }),
  ),
  /** How often another worker got a lock because its holder had lost it. */
  takeOvers: z.int(),
  faults: z.array(faultRecordSchema),
  /** The program's behavior and recovery time for each fault. */
  outcomes: z.array(faultOutcomeSchema),
  /** The files with the output of the workers and commands, relative to the folder of the run. */
  output: z.array(z.string()),
  /** Explains how the fault durations were chosen. null if the run had no faults. */
  faultsReason: z.string().nullable(),
  /** The bucket width, in ms, of the time series of completed jobs. */
  seriesStepMs: z.number(),
  /** The jobs that were done over time, in the round of the first finding, or else in the last round. */
  series: z.array(seriesPointSchema),
  /** When the work of this round began, in ns since the start of the run. The times of faults are counted from here. */
  loadStartNs: z.int(),
  warnings: z.array(warningSchema),
});

export type AppResult = z.infer<typeof appResultSchema>;

/** Whether a run only stepped through one job, and had no timed trial. */
export const isOnlyStepped = ({ worker, trials = [] }: AppResult): boolean =>
  worker !== undefined && trials.every(({ round }) => round === 0);

/** Whether an outside call, as the worker test names it, is an email over SMTP. */
export const isMailCall = (name: string): boolean => name.startsWith("mail to ");

/**
 * The property that holds a worker test's coverage while a finding has the guarantee's name. A run without findings
 * lacks it.
 */
export const COVERAGE_BESIDE_FINDINGS = "each fault";
