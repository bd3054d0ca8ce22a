import { z } from "zod";

const addedOneByOne = { jobs: z.int(), perSecond: z.number() };

/** When work is due: by a cron expression, or at each multiple of a period. */
const timetableSchema = z.union([
  z.object({ cron: z.string(), timeZone: z.string() }),
  z.object({ periodMs: z.number(), timeZone: z.string() }),
]);
export type Timetable = z.infer<typeof timetableSchema>;

/** How the program gets its jobs. */
const workSchema = z.discriminatedUnion("from", [
  /** The program finds its work by itself. With `due`, each tick of that timetable owes one effect. */
  z.object({ from: z.literal("program"), due: timetableSchema.optional() }),
  /** A command that adds all jobs, once. */
  z.object({ from: z.literal("command"), command: z.string() }),
  /** A command for each job: `{id}` in it becomes the job's number. */
  z.object({ from: z.literal("command for each job"), command: z.string(), ...addedOneByOne }),
  /** Jobs that are added to a queue of BullMQ. */
  z.object({
    from: z.literal("bullmq"),
    queue: z.string(),
    /** Absent: the queue's name. */
    jobName: z.string().optional(),
    /** The prefix of the queue's keys. */
    prefix: z.string().optional(),
    data: z.string(),
    jobOptions: z.record(z.string(), z.unknown()).optional(),
    /** The source file from which `jobOptions` were read. Absent if the user typed them. */
    producerFile: z.string().optional(),
    ...addedOneByOne,
  }),
  /** An HTTP request for each job. */
  z.object({
    from: z.literal("requests"),
    method: z.string(),
    path: z.string(),
    headers: z.record(z.string(), z.string()),
    data: z.string(),
    ...addedOneByOne,
  }),
]);
export type Work = z.infer<typeof workSchema>;

/** Which part of a request identifies the job: its path, a header, or a field of its body. */
const requestIdentitySchema = z.discriminatedUnion("in", [
  z.object({ in: z.literal("path") }),
  z.object({ in: z.enum(["header", "body"]), name: z.string() }),
]);
export type RequestIdentity = z.infer<typeof requestIdentitySchema>;

/** How the run finds the effects of jobs. */
const effectSourceSchema = z.discriminatedUnion("in", [
  z.object({ in: z.literal("output"), pattern: z.string() }),
  z.object({ in: z.literal("file"), path: z.string(), pattern: z.string() }),
  z.object({ in: z.literal("command"), command: z.string(), pattern: z.string() }),
  z.object({ in: z.literal("sql"), query: z.string(), pattern: z.string() }),
  z.object({ in: z.literal("requests"), identity: requestIdentitySchema }),
  /** The calls to stubs that name their job at this place. The timed trials learn it, if they have no effect option. */
  z.object({
    in: z.literal("calls"),
    place: z.string(),
    /** Set if these calls carry a key that their host is not known to honour. */
    assumedHost: z.string().optional(),
  }),
]);
export type EffectSource = z.infer<typeof effectSourceSchema>;

export const GUARANTEES = ["exactly-once", "at-least-once", "at-most-once"] as const;

export const WORKER_FAULTS = [
  "redeliver",
  "claim-race",
  "second-job",
  "worker-kill",
  "worker-terminate",
  "provider-error",
  "provider-reply-lost",
  "provider-slow",
] as const;
export type WorkerFault = (typeof WORKER_FAULTS)[number];

/**
 * Job numbers are never reused in a run, because the program may remember a job in a place that the run cannot reset.
 */
export const REDELIVERED_ID = 1;
/** The two different jobs that overlap. That test has stubs, and restores all that a job may remember. */
export const JOB_PAIR_IDS = [REDELIVERED_ID, 2];
/** The job whose worker is killed at each step, and the job that then checks whether the queue still works. */
export const CRASH_IDS = { job: 2, probe: 3, batch: [4, 5] };

/** The name of the step that has the faults of `--faults`. */
export const GIVEN_STEP = "trouble";

/** How a real run tests one row of the table of situations. */
const plannedSituationSchema = z.object({
  fault: z.string(),
  /** `stepped`: one job, step by step. `timed`: a trial with many jobs. Empty if the options rule the situation out. */
  runs: z.array(z.enum(["stepped", "timed"])),
  whyNotStepped: z.string().optional(),
});
export type PlannedSituation = z.infer<typeof plannedSituationSchema>;

/**
 * The plan of `harness app`. The default faults are made later, when the first round has shown how the program works.
 */
export const appPlanSchema = z.object({
  schema: z.literal("harness.plan/1"),
  kind: z.literal("app"),
  seed: z.int(),
  /** The number of processes of all roles. */
  workers: z.int(),
  /** The program and its arguments. With roles, those of the first one. */
  command: z.array(z.string()).readonly(),
  /** The kinds of processes. Their workers are numbered in this order. Absent: all workers run `command`. */
  roles: z
    .array(z.object({ name: z.string(), command: z.array(z.string()).readonly(), processes: z.int() }))
    .optional(),
  /**
   * Further environment of every command of the run. In it and in the program's arguments, `{url}` and the like are
   * filled in.
   */
  env: z.record(z.string(), z.string()),
  /** The file with values for unset variables. */
  envDefaults: z.string().optional(),
  work: workSchema,
  /** Absent if the run sees no effects, and only other properties are judged. */
  effects: effectSourceSchema.optional(),
  /** Absent: exactly once. */
  guarantee: z.enum(GUARANTEES).optional(),
  /** The user's command that says whether the data is right. */
  check: z.string().optional(),
  /** `FILE` or `FILE#name`. */
  scenario: z.string().optional(),
  /** The command of the user's tests, whose requests become actions. */
  tests: z.string().optional(),
  /** How long reused processes are watched after an answer. */
  backgroundWithinMs: z.number().optional(),
  /** Set if a job is delivered twice on reused processes. Only stored plans of earlier releases have `alone`. */
  redelivery: z.enum(["first", "alone"]).optional(),
  /** Whether `worker-kill` tries every step of one job. Absent: the plan has only timed kills. */
  killsAtEachStep: z.boolean().optional(),
  /** The situations of a real run of jobs. Absent in other modes. */
  situations: z.array(plannedSituationSchema).optional(),
  /** Whether every outside host has a stub. Absent in other modes. */
  hasStubs: z.boolean().optional(),
  /** The ports of localhost and the Unix sockets that the program may reach. Absent if there are none. */
  allowedPorts: z
    .array(z.union([z.int(), z.string()]))
    .readonly()
    .optional(),
  /** The faults of a run that steps through one job, and has no timed trial. Absent in any other run. */
  workerFaults: z.array(z.enum(WORKER_FAULTS)).optional(),
  /** Patterns that no line of the output may match. */
  never: z.array(z.string()).optional(),
  /** True if each worker serves HTTP, behind a balancer. */
  http: z.boolean().optional(),
  answerWithinMs: z.number().optional(),
  /** Absent if the bound follows from the program's own timeouts. */
  recoverWithinMs: z.number().optional(),
  /** How long a worker may take to start. Absent: 30 s, and more on a busy machine. */
  startWithinMs: z.number().optional(),
  /** What the user has stated instead of guesses, by their names. */
  assume: z.record(z.string(), z.boolean()).optional(),
  /** Absent before 0.12, when some fault names in `given` had other meanings. */
  hasOneFaultList: z.literal(true).optional(),
  /** What the user gave, for `harness replay`: the options by their names in code, and the words after `--`. */
  given: z.object({ options: z.record(z.string(), z.array(z.string())), command: z.array(z.string()) }).optional(),
});
export type AppPlan = z.infer<typeof appPlanSchema>;

/** The faults through which one job is stepped, in the order of their tests. */
export const listSteppedFaults = ({ situations = [] }: Pick<AppPlan, "situations">): WorkerFault[] =>
  WORKER_FAULTS.filter((fault) => situations.some((one) => one.fault === fault && one.runs.includes("stepped")));

/** Matches `{uuid}` in a `--start` command. `${uuid}` is a variable of the user's own script. */
export const UUID_IN_COMMAND = /(?<!\$)\{uuid\}/g;

/** Whether a `--start` command adds one job, and so runs once for each. */
export const addsOneJob = (command: string): boolean =>
  command.includes("{id}") || command.search(UUID_IN_COMMAND) >= 0;

/** Explains why a second job would equal the first. Undefined if their data can differ. */
export function explainEqualJobs({ work }: AppPlan): string | undefined {
  if (work.from === "bullmq") return /\{(uu)?id\}/.test(work.data) ? undefined : "--data has no {id}";
  return "command" in work && addsOneJob(work.command) ? undefined : "--start has no {id}";
}

/** How many jobs the run adds one by one. 0: they are added all at once, or the program finds them by itself. */
export const jobsOf = (work: Work): number => ("jobs" in work ? work.jobs : 0);

/** The timetable of `--due`. */
export const findTimetable = ({ work }: Pick<AppPlan, "work">): Timetable | undefined =>
  work.from === "program" ? work.due : undefined;

/**
 * What a run cannot see with its source of work and of effects, as entries of `leftOut`. Its ticks span less than
 * `unplayed`.
 */
export function listUnseenWork({ work, effects }: AppPlan, unplayed: "month" | "year" = "month"): string[] {
  if (work.from === "requests" && !effects)
    return ["successful responses whose body reports an error (add --effect to detect them)"];
  if (work.from !== "program" || !effects) return [];
  return work.due
    ? [`failures that need many cron ticks, such as a key name that recurs every ${unplayed}`]
    : ["missed work, because Holdfast submitted no jobs (for a scheduled job, say when it must run with --due)"];
}

/** Whether the workers listen for requests, behind the balancer or at ports that the user chose. */
export const servesHttp = ({ http, env }: AppPlan): boolean => http === true || "PORT" in env;

/** Whether each worker gets a free PORT. A scheduled job often runs inside a web server. */
export const getsPort = (plan: AppPlan): boolean => plan.http === true || findTimetable(plan) !== undefined;

/** Whether the workers report their effects themselves, so that a report can be lost with its worker. */
export const hasSelfReportedEffects = ({ effects }: AppPlan): boolean =>
  effects?.in === "output" || effects?.in === "file";

export const listWorkers = ({ workers }: AppPlan): number[] => Array.from({ length: workers }, (_, index) => index + 1);

export interface Role {
  /** Undefined if the program has no roles. */
  name: string | undefined;
  command: readonly string[];
  /** The numbers of its workers. */
  workers: number[];
}

export function listRoles({ roles, command, workers }: AppPlan): Role[] {
  let last = 0;
  return (roles ?? [{ name: undefined, command, processes: workers }]).map(({ name, command, processes }) => ({
    name,
    command,
    workers: Array.from({ length: processes }, () => ++last),
  }));
}

/** Worker 0, which stands for the user's commands, has no role. */
export const roleOf = (plan: AppPlan, worker: number): Role =>
  listRoles(plan).find(({ workers }) => workers.includes(worker)) ?? { name: undefined, command: [], workers: [] };

/** Every command of the user that a run starts, as a line for the shell. */
export function listCommands(plan: AppPlan): string[] {
  const { work, effects, check } = plan;
  const others = ["command" in work && work.command, effects?.in === "command" && effects.command, check, plan.tests];
  return [...listRoles(plan).map(({ command }) => command.join(" ")), ...others.flatMap((line) => line || [])];
}

/** Whether effects are found by querying stored data, so that restoring the data restores them too. */
export const isReadFromData = (
  effects: AppPlan["effects"],
): effects is Extract<AppPlan["effects"], { in: "sql" | "command" }> =>
  effects?.in === "sql" || effects?.in === "command";
