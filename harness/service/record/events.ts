// The events of `harness app`. They are stored as events of a history, and `op` with `outcome` says which type their
// `detail` has.
import { z } from "zod";
import type { HistoryEvent } from "../../contracts/history.ts";
import { UsageError } from "../../core/errors.ts";

const texts = z.array(z.string()).readonly().default([]);
const nothing = z.object({});

/**
 * What was seen while a worker's job was stepped: its own side effect, or none. `unattributed` is only read, from
 * stored histories.
 */
const steppedEffectSchema = z.enum(["own", "unattributed", "none"]);
export type SteppedEffect = z.infer<typeof steppedEffectSchema>;

const trialKindSchema = z.object({
  fault: z.string().nullable(),
  role: z.string().optional(),
  nth: z.number().optional(),
  aimed: z.boolean().optional(),
  graceful: z.boolean().optional(),
  tolerated: z.boolean().optional(),
  losesWrites: z.boolean().optional(),
});

const probeSchema = z.object({
  offeredNs: z.number(),
  endNs: z.number(),
  resumedNs: z.number().optional(),
  excusedMs: z.number(),
  silentWorkers: z.array(z.number()),
  silentLocks: z.array(z.string()),
});

/** Time that a guess adds to the wait for recovery. */
const allowanceSchema = z.object({ name: z.string(), evidence: z.string(), ms: z.number() });
export type Allowance = z.infer<typeof allowanceSchema>;

/** What one worker uses. 0: not known. */
const usageSchema = z.object({ incarnation: z.number(), connections: z.number(), memoryMb: z.number() });
export type Usage = z.infer<typeof usageSchema>;

/** A key without a TTL, with the write that nobody has undone, and the last command that asked for it. */
const lastingKeySchema = z.object({
  key: z.string(),
  command: z.string(),
  worker: z.number(),
  incarnation: z.number(),
  writtenNs: z.number(),
  askedNs: z.number(),
  /** True if a later SETNX or SET NX found it. */
  wasRefused: z.boolean(),
});
export type PersistentKey = z.infer<typeof lastingKeySchema>;

/** How often a real run asks the scheduler about its processes. */
export const WAITS_EVERY_MS = 500;

/** What the run notes about a round. Their `op` is `round`. */
const MARKS = {
  /** The workers have started. `output` has the files with their output. */
  "load-start": z.object({ output: texts }),
  step: z.object({ name: z.string() }),
  /** The trials of the round. Other marks name one by its index in this list. */
  trials: z.object({ trials: z.array(trialKindSchema) }),
  /** The work without faults is over. From now on, the run may hold replies back to aim a fault. */
  "faults-begin": nothing,
  /** A fault is injected. `fault` is its id. */
  strike: z.object({ trial: z.number(), fault: z.string() }),
  /**
   * The worker that this fault hit got no reply from `heldSinceNs` on, and had the locks `keys`.
   * `inJob`: its locks or its held replies showed a job. Absent: unknown.
   * `steppedEffect`: present if the verdict needs this fault to follow the worker's own effect.
   */
  aimed: z.object({
    fault: z.string(),
    heldSinceNs: z.number().optional(),
    keys: texts,
    inJob: z.boolean().optional(),
    isAfterEffect: z.boolean().optional(),
    steppedEffect: steppedEffectSchema.optional(),
  }),
  /**
   * Only read, from stored histories. Jobs claim rows of these tables. `longTimeoutMs`: statements have named a timeout
   * for which this round did not wait.
   */
  claims: z.object({
    tables: texts,
    isQueue: z.boolean(),
    longTimeoutMs: z.number().optional(),
    hasUnreadTimeout: z.boolean().optional(),
  }),
  /** The fault of a trial tests nothing. */
  missed: z.object({ trial: z.number(), why: z.string() }),
  /** The `--start` command has ended. `isBatch`: it has added all its jobs to Redis. */
  "load-end": z.object({ isBatch: z.boolean().default(true), hasFailed: z.boolean().optional() }),
  /** The `--start` command has ended with an error. */
  producer: z.object({ command: z.string(), failure: z.string(), lines: texts }),
  /** Work of `--due` is owed at `dueNs`. Effects from `opensNs` on belong to it. */
  tick: z.object({ name: z.string(), dueNs: z.number(), opensNs: z.number() }),
  /** The run has stopped waiting for this tick. It does not count if the workers may have started too late for it. */
  "tick-over": z.object({ dueNs: z.number(), counts: z.boolean() }),
  /** The workers have ended, and the wall clock has moved to shortly before the next tick. */
  "clock-moved": z.object({ byMs: z.number() }),
  /** The run stops the workers, and lets ticks pass that are not owed. */
  "ticks-skipped": nothing,
  /** The trial is over, and the run only waits for jobs that seem lost. */
  "runs-on": nothing,
  /** The faults are over. `knownBoundMs` is the bound without the guesses in `allowances`. */
  healing: z.object({
    healedNs: z.number(),
    boundMs: z.number(),
    longTimeoutMs: z.number().optional(),
    knownBoundMs: z.number().optional(),
    allowances: z.array(allowanceSchema).default([]),
    /** Lets older work wait for longer than the bound. */
    backlogAllowance: allowanceSchema.optional(),
  }),
  /** One check of whether the program works. `standstillMs`: for so long older work stood still, and then went on. */
  attempt: z.object({
    after: z.enum(["healing", "new workers", "an hour", "a longer wait"]),
    probe: probeSchema.optional(),
    waiting: z.array(z.string()),
    standstillMs: z.number().optional(),
  }),
  /** Workers are ended, so that silent ones must serve a probe alone. */
  retired: z.object({ workers: z.array(z.number()) }),
  /**
   * The wait for late jobs has ended, `elapsedMs` after the faults by the moved clock. `obstacle` says why the clock
   * was not moved.
   */
  "waited-longer": z.object({ elapsedMs: z.number(), obstacle: z.string().optional(), storedIn: texts }),
  /** The run lets an hour pass in these keys. */
  "hour-passed": z.object({ kept: texts }),
  /** Periodic commands that have not come since the end of the faults. */
  stopped: z.object({ habits: z.array(z.object({ worker: z.number(), kind: z.string() })), silentMs: z.number() }),
  usage: z.object({ before: z.array(usageSchema), after: z.array(usageSchema) }),
  /** A process of the run had to wait for a CPU, since the last poll `WAITS_EVERY_MS` ago. */
  waited: z.object({
    waitedMs: z.number(),
    /**
     * For each worker, from worker 1 on: the longest wait among its processes, and that of the run if it served this
     * worker.
     */
    byWorkerMs: z.array(z.number()).optional(),
  }),
  healed: nothing,
  /**
   * The flags and counters that have no TTL at the end. `temporary` has the patterns of those that the program removes
   * or lets expire.
   */
  "lasting-keys": z.object({ keys: z.array(lastingKeySchema), temporary: texts }),
  /** How many Bull jobs each process has completed. Only a run whose effects are output lines records this. */
  acknowledged: z.object({ byProcess: z.record(z.string(), z.number()) }),
  /** The round is complete. `givenUp` has the keys with jobs that the queue has given up. */
  drained: z.object({ givenUp: texts }),
  /** The command of `--check` has ended. `wasEnded`: not by itself. */
  check: z.object({ failure: z.string().optional(), wasEnded: z.boolean().optional(), lines: texts }),
  /** The baseline runs the `--start` command a second time. */
  again: nothing,
  /** The workers have ended. `undone` has the jobs that were seen in Redis, and had no effect. */
  "copies-ended": z.object({ undone: texts }),
};

const exitSchema = z.object({
  code: z.number().nullish(),
  signal: z.string().nullish(),
  lastError: z.string().nullish(),
  lastLines: z.array(z.string()).readonly().optional(),
});
const errorReplySchema = z.object({ command: z.string(), text: z.string() });

/** What happens to a worker, and what it does beside its jobs. Their `op` is `worker`. */
const WORKER_EVENTS = {
  started: z.object({ pid: z.number().nullish() }),
  /** The run sends SIGTERM. */
  stopping: nothing,
  /** The run sends SIGKILL. */
  killed: z.object({ ignoredSigterm: z.boolean().optional() }),
  /** It has ended after a signal of the run. */
  exited: exitSchema,
  /** It has ended by itself. */
  crashed: exitSchema,
  /** The last command that a server executed for a process that has died. It is recorded at the end of the round. */
  "last-command": z.object({ command: z.string() }),
  /** It has written to Redis. Only a run that sees neither effects nor answers records this. */
  works: nothing,
  /** It has printed a line that matches a pattern of `--never`. */
  never: z.object({ pattern: z.string(), text: z.string() }),
  /** It has printed a line that reports an error. */
  error: z.object({ text: z.string() }),
  /** Redis has answered with an error. */
  refused: errorReplySchema,
  "cross-slot": errorReplySchema,
  /** It has told Redis the name of its client library. */
  library: z.object({ name: z.string().optional() }),
  /** Its queue library has connected at `connectedNs`, sends heartbeats, and does not ask for jobs. */
  "not-listening": z.object({ queue: z.string(), connectedNs: z.number() }),
  /** It asks for jobs after all. */
  listening: nothing,
  warning: z.object({ text: z.string() }),
  /** The receiver has ignored the request for `job`, because that for `firstJob` had the same Idempotency-Key. */
  "shared-key": z.object({ job: z.string(), firstJob: z.string(), key: z.string(), text: z.string() }),
};

const lockSchema = z.object({
  /** Absent if the lock has no TTL. */
  leaseMs: z.number().nullish(),
  holder: z.number().nullish(),
  /** For a release: whether the script that deleted the lock had read it. */
  checked: z.boolean().optional(),
  wasAccessed: z.boolean().optional(),
});

/** The other events, by their `op`. */
const OTHER_EVENTS = {
  /** A job is offered (`invoke`), and accepted (`ok`) or not. Without `job`, the `--start` command adds a batch. */
  arrive: z.object({ uuid: z.string().optional() }),
  /** A request to a worker has ended. */
  deliver: z.object({
    /** `POST /orders/7`. */
    request: z.string(),
    /** 0: there was no answer. The connection broke, or the client gave up. */
    status: z.number(),
    tookMs: z.number(),
    /** The beginning of the body, if the status is 400 or more. */
    body: z.string().optional(),
  }),
  /** `outcome` is `first`, `repeated`, or `fenced` for a repeat that the receiver recognised by its `key`. */
  effect: z.object({ text: z.string().default(""), key: z.string().optional() }),
  acquire: lockSchema,
  extend: lockSchema,
  release: lockSchema,
  /** The machine gave the run no time. */
  sample: z.object({ loopDelayMaxMs: z.number() }),
  /** A command about the job `job`. */
  trace: z.object({
    command: z.string(),
    /** For a script: its name or hash, and its first key. */
    args: texts,
    keys: texts,
    /** `nothing`, in a stored history: a write that changed nothing. */
    does: z.enum(["reads", "moves", "removes", "nothing"]),
    /** True if the reply contained the job. */
    gets: z.boolean().default(false),
    /** True if it went to PostgreSQL. Then `args` are the further words of its text, and `keys` its tables. */
    isStatement: z.boolean().optional(),
    kindOfRequest: z.string().optional(),
    reply: z.string().optional(),
    /** The words of the reply that may be an id of the job. */
    ids: z.array(z.string()).readonly().optional(),
  }),
};

export type MarkName = keyof typeof MARKS;
export type WorkerEventName = keyof typeof WORKER_EVENTS;
export type MarkDetail<Name extends MarkName> = z.output<(typeof MARKS)[Name]>;
export type WorkerDetail<Name extends WorkerEventName> = z.output<(typeof WORKER_EVENTS)[Name]>;

type Envelope = Omit<HistoryEvent, "op" | "detail"> & { role?: string | undefined };

export type Mark<Name extends MarkName = MarkName> = {
  [Each in Name]: Envelope & { op: "round"; outcome: Each; detail: MarkDetail<Each> };
}[Name];

export type WorkerEvent<Name extends WorkerEventName = WorkerEventName> = {
  [Each in Name]: Envelope & { op: "worker"; outcome: Each; detail: WorkerDetail<Each> };
}[Name];

type OtherEvent<Op extends keyof typeof OTHER_EVENTS> = {
  [Each in Op]: Envelope & { op: Each; detail: z.output<(typeof OTHER_EVENTS)[Each]> };
}[Op];

export type AnswerEvent = OtherEvent<"deliver">;
export type EffectEvent = OtherEvent<"effect"> & { job: string };
export type LockEvent = OtherEvent<"acquire" | "extend" | "release"> & { key: string };
export type CommandEvent = OtherEvent<"trace"> & { job: string };

/** Faults are not among these. `faultWindows` reads them, as for a lock. */
export type AppEvent =
  Mark | WorkerEvent | OtherEvent<"arrive" | "sample"> | AnswerEvent | EffectEvent | LockEvent | CommandEvent;

function findSchema({ op, outcome = "" }: HistoryEvent): z.ZodType<object> | undefined {
  const [schemas, name] =
    op === "round" ? [MARKS, outcome] : op === "worker" ? [WORKER_EVENTS, outcome] : [OTHER_EVENTS, op];
  return Object.hasOwn(schemas, name) ? (schemas as Record<string, z.ZodType<object>>)[name] : undefined;
}

/**
 * Gives the events of a stored round their types. Those that nothing reads any more are left out.
 * @throws UsageError if an event is not as a run writes it
 */
export function parseEvents(stored: readonly HistoryEvent[]): AppEvent[] {
  return stored.flatMap((event) => {
    const parsed = findSchema(event)?.safeParse(event.detail ?? {});
    if (!parsed) return [];
    if (parsed.success) return { ...event, detail: { ...event.detail, ...parsed.data } } as AppEvent;
    const [{ path, message }] = parsed.error.issues as [z.core.$ZodIssue];
    throw new UsageError(
      `The history has a damaged event at ${event.atNs} ns (${event.outcome ?? event.op}, ${path.join(".")}: ${message}). Use the original, unmodified history file.`,
    );
  });
}

type Events = readonly AppEvent[];

export const listMarks = <Name extends MarkName>(events: Events, name: Name): Mark<Name>[] =>
  events.filter(({ op, outcome }) => op === "round" && outcome === name) as Mark<Name>[];

export const listWorkerEvents = <Name extends WorkerEventName>(events: Events, name: Name): WorkerEvent<Name>[] =>
  events.filter(({ op, outcome }) => op === "worker" && outcome === name) as WorkerEvent<Name>[];

export const listEffects = (events: Events): EffectEvent[] => events.filter((event) => event.op === "effect");

export const listAnswers = (events: Events): AnswerEvent[] => events.filter((event) => event.op === "deliver");

export const isLockEvent = (event: AppEvent): event is LockEvent =>
  event.op === "acquire" || event.op === "extend" || event.op === "release";

/** Whether an event shows that a worker has done something useful. */
export const isWork = ({ op, phase, outcome }: AppEvent): boolean =>
  op === "effect" || (op === "deliver" && phase === "ok") || (op === "worker" && outcome === "works");

export const sentNs = ({ atNs, detail }: AnswerEvent): number => atNs - detail.tookMs * 1e6;

/** One process of a worker: `2.1` until worker 2 is replaced, then `2.2`. */
export const processOf = ({ worker, incarnation = 1 }: Pick<HistoryEvent, "worker" | "incarnation">): string =>
  `${worker}.${incarnation}`;
