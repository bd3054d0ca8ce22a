import { isScript, keyPattern } from "../../redis/commands.ts";
import { type AppPlan, listRoles, type Role, servesHttp } from "../../service/plan.ts";
import { hasRole } from "../../service/queues/queues.ts";
import {
  type AppEvent,
  type CommandEvent,
  type EffectEvent,
  listAnswers,
  listEffects,
  listMarks,
  processOf,
} from "../../service/record/events.ts";
import { type Command, kindOf, onlyReads, type Request } from "../record/redis-commands.ts";
import { type SqlJobClaims, StatementProfiler } from "./claims.ts";
import { firstBatchEvents, type JobIdFormat, learnJobNames } from "./job-names.ts";
import { findJobWrites, type JobWrite } from "./job-writes.ts";
import { commandsByJob, inferLocks, type LockHold, type LockStats, listLockHolds } from "./locks.ts";
import { guessPeriodicLocks } from "./periodic-locks.ts";
import type { CronJobProfile } from "./tick-profile.ts";

/**
 * The program's locks, queue commands and timing, as measured in the fault-free run. These determine which faults to
 * inject and how long to wait.
 */
export interface Profile extends BaselineFacts {
  names: JobIdFormat;
  /** How long the `--start` command takes to add its batch of jobs, or 0 if jobs are added one by one. */
  batchMs: number;
  /** Whether running the user's producer command (`--start`) a second time enqueues new jobs. */
  canRepeat: boolean;
  /**
   * True if the producer (`--start`) uses the same job ids every time. It must then not run while jobs are queued,
   * because the queue might drop the new ones.
   */
  reusesNames: boolean;
  /**
   * True if no job was executed after the producer (`--start`) ran a second time, which suggests that the program
   * deduplicates jobs.
   */
  skipsKnownJobs: boolean;
  jobLocks: readonly LockStats[];
  /**
   * The longest TTL of any lock that protects a job, or null if there is none. TTLs that are too long to wait for in a
   * test are ignored.
   */
  leaseMs: number | null;
  /**
   * How long the queue may take to redeliver a dead worker's job: the lock's TTL, plus two intervals of its check for
   * stalled jobs.
   */
  timeoutsMs: number;

  /** The median job duration, from dequeuing a job to its side effect. */
  jobMs: number;
  /** The longest job duration or gap between two completed jobs. Timeouts are scaled by this. */
  paceMs: number;
  /**
   * The commands with which workers dequeue jobs, by name and key pattern. The value is true if the command's reply
   * contains the job.
   */
  dequeueCommands: ReadonlyMap<string, boolean>;
  /** How workers claim jobs in PostgreSQL. Undefined if they do not. */
  claims: SqlJobClaims | undefined;
  /**
   * The Redis dequeue commands that workers send even while the queue is empty. Seeing one proves that a worker is
   * still polling.
   */
  pollCommands: ReadonlySet<string>;
  /**
   * The read command that usually precedes a job's write or side effect. Pausing a worker right after it makes the
   * worker act on stale data.
   */
  lastRead: string | undefined;
  jobWrites: readonly JobWrite[];
  /** The kinds of writes whose TTL is set by a separate EXPIRE. A crash between the two leaves a key without a TTL. */
  withoutTtl: ReadonlySet<string>;
  /**
   * The write of the program's most frequent read-modify-write, as a Redis command and key pattern. Delaying this write
   * can expose a lost update.
   */
  lateWrite: { command: string; key: string } | undefined;
  /** The keys of locks that are acquired over and over, and so probably guard periodic tasks. */
  periodicLocks: readonly string[];
  /** False if the workers used no Redis key and no queue table, as with pure Pub/Sub subscribers. */
  usesKeys: boolean;
  /**
   * The workers that must each become active again after a fault. A worker qualifies if all workers of its type did
   * work in the fault-free run.
   */
  regularWorkers: readonly number[];
  /** The workers that dequeued jobs or held job locks. */
  consumerWorkers: readonly number[];
  /** The workers that had side effects. 0 stands for an unknown worker. */
  effectWorkers: readonly number[];
}

/** Whether a type of process consumes jobs, unlike an API or a scheduler. */
export const takesJobs = ({ name, workers }: Role, { consumerWorkers }: Profile): boolean =>
  name === undefined || workers.some((worker) => consumerWorkers.includes(worker));

/** False if all side effects of the fault-free run came from other types of process. */
export const mayHaveEffects = ({ workers }: Role, { effectWorkers }: Profile): boolean =>
  effectWorkers.length === 0 || effectWorkers.some((worker) => worker === 0 || workers.includes(worker));

/** Observations from the fault-free run that are kept in memory, because the stored event log does not contain them. */
export interface BaselineFacts {
  /** The Redis commands, by name and key pattern, that workers sent before any job was submitted. */
  idleKinds: ReadonlySet<string>;
  /** The Redis commands that a worker sent periodically, each with its longest interval in ms. */
  periodicCommands: ReadonlyMap<string, number>;
  /**
   * The workers that connected to Redis at start-up, before any job, and (in `listeners`) those that opened an HTTP
   * port.
   */
  eagerWorkers: readonly number[];
  listeners: readonly number[];
  producerUsesRedis: boolean;
  /** The measured timing of a cron job. Set only if a fake clock skips ahead to each of its scheduled times. */
  ticks?: CronJobProfile | undefined;
  usesOnlyPostgres: boolean;
  /** True if a worker did not exit within the grace period after SIGTERM at the end of the fault-free run. */
  ignoresSigterm: boolean;
  /**
   * True if the job producer also reaches Redis through the fault proxy. Faults must then target the workers
   * explicitly, to spare it.
   */
  isProducerProxied: boolean;
}

/**
 * Lock TTLs and queue timeouts longer than this are ignored when the recovery deadline is computed, because waiting for
 * them would take too long.
 */
const MAX_AWAITED_TIMEOUT_MS = 120_000;
/** A command must occur this often in the fault-free run to be treated as a regular part of a job. */
const MIN_OCCURRENCES_OF_TYPICAL_COMMAND = 3;

/**
 * Collects the workers' commands during the fault-free run, and infers from them how the program locks, dequeues and
 * finishes jobs.
 */
export interface Profiler {
  statements: StatementProfiler;

  noteRequest(request: Request): void;
  noteCommandUnderLock(command: Command): void;
  noteEffect(worker: number): void;
  profileOf(plan: AppPlan, events: readonly AppEvent[], facts: BaselineFacts): Profile;
}

const MAX_RECORDED_COMMANDS = 10_000;

interface BaselineCommands {
  statements: StatementProfiler;
  readsBeforeEffects: readonly Request[];
  readsUnderLock: readonly Command[];
  /** Each write that followed a read of its key by the same worker. */
  changes: readonly { read: Request; write: Command }[];
  writes: readonly Request[];
  withoutTtl: ReadonlySet<string>;
  usesKeys: boolean;
}

export function createProfiler(): Profiler {
  /** The last request of each worker, and its last request on each key. */
  const latest = new Map<string, Request>();
  const readsBeforeEffects: Request[] = [];
  const readsUnderLock: Command[] = [];
  const changes: { read: Request; write: Command }[] = [];
  const writes: Request[] = [];
  const withoutTtl = new Set<string>();
  const statements = new StatementProfiler();
  return {
    statements,
    noteCommandUnderLock(command) {
      if (command.does === "reads" && readsUnderLock.length < MAX_RECORDED_COMMANDS) readsUnderLock.push(command);
    },
    noteRequest(request) {
      const { worker, commands, value } = request;
      if (value === "error") return;

      const places = commands.flatMap(({ keys }) => keys.map((key) => `${worker} ${key}`));
      const before = places.flatMap((place) => latest.get(place) ?? []).sort((a, b) => b.atNs - a.atNs);
      const [read, write] = [
        before.find((one) => onlyReads(one) && !/EXPIRE/.test(kindOf(one))),
        commands.find(({ does }) => does !== "reads"),
      ];
      if (read && write && (value !== "null" || isScript(write.name)) && changes.length < MAX_RECORDED_COMMANDS)
        changes.push({ read, write });
      if (write && value !== "null" && writes.length < MAX_RECORDED_COMMANDS) writes.push(request);
      const only = (one: Request | undefined, names: RegExp) =>
        one?.commands.length === 1 && names.test(`${one.commands[0]?.name}`);
      if (before[0] && only(request, /^P?EXPIRE/) && only(before[0], /^(SETNX|H?INCR(BY)?)$/))
        withoutTtl.add(toSignatureWithReply(before[0]));
      if (latest.size > MAX_RECORDED_COMMANDS) latest.clear();
      for (const place of [`${worker}`, ...places]) latest.set(place, request);
    },
    noteEffect(worker) {
      const last = latest.get(`${worker}`);
      if (last && onlyReads(last) && readsBeforeEffects.length < MAX_RECORDED_COMMANDS) readsBeforeEffects.push(last);
    },
    profileOf(plan, events, facts) {
      const usesKeys = latest.size > 0;
      const notes = { statements, readsBeforeEffects, readsUnderLock, changes, writes, withoutTtl, usesKeys };
      return makeProfile(plan, events, facts, notes);
    },
  };
}

function makeProfile(plan: AppPlan, all: readonly AppEvent[], facts: BaselineFacts, notes: BaselineCommands): Profile {
  const events = firstBatchEvents(all);
  const effects = listEffects(events);
  const jobLocks = inferLocks(events, plan.assume).filter(({ ofJobs }) => ofJobs);
  const isJobLock = (key: string) => jobLocks.some(({ name }) => name === keyPattern(key));
  // Exclude leader-election locks: they are held across many jobs, so they do not show how long one job takes.
  const isLockOfOneJob = (key: string) =>
    jobLocks.some(({ name, isLeaderLock }) => !isLeaderLock && name === keyPattern(key));
  const allHolds = listLockHolds(events);
  const holds = allHolds.filter(({ key }) => isLockOfOneJob(key));

  const taken = findDequeues(events);
  const takes = taken.map(({ take }) => take);
  const { statements } = notes;
  const namedTakes = new Map(takes.map(({ detail }) => [`${detail.kindOfRequest}`, detail.gets]));
  const isTakeKnown = takes.some(({ detail }) => detail.gets) || statements.guessTakes().size === 0;
  const dequeueCommands = isTakeKnown ? namedTakes : statements.guessTakes();
  const findsItsWork = !events.some(({ op }) => op === "arrive");
  const pollCommands = new Set(
    [...dequeueCommands.keys()].filter((kind) => !statements.has(kind) && (findsItsWork || facts.idleKinds.has(kind))),
  );
  // The kill at the start of a job already covers its dequeue command, and its lock if it has only one.
  const isLockWrite = ({ commands }: Request) =>
    jobLocks.length === 1 && commands.every(({ keys }) => keys.every(isJobLock));
  const jobWrites = findJobWrites(
    [...notes.writes.filter((write) => !isLockWrite(write)), ...statements.writes],
    effects.length,
  ).filter(({ kind }) => !dequeueCommands.has(kind) && !facts.idleKinds.has(kind));
  const claims = statements.findClaims(dequeueCommands, jobWrites);
  const changesOfData = notes.changes.filter(({ write }) => !isLockOfOneJob(write.keys[0] ?? ""));
  const lockedReads = Map.groupBy(notes.readsUnderLock, (command) => kindOf({ commands: [command] }));
  const isUsualUnderLock = (command: Command) =>
    (lockedReads.get(kindOf({ commands: [command] }))?.length ?? 0) >= effects.length / 2;
  function findLastRead(reads: readonly Request[]): string | undefined {
    const inJobs = reads.filter(({ commands }) => jobLocks.length === 0 || commands.every(isUsualUnderLock));
    return findMostFrequent(inJobs.map(kindOf), effects.length / 2);
  }

  const worked = new Set([...effects, ...listAnswers(events), ...holds, ...takes].map(({ worker }) => worker));
  const hasLeader = jobLocks.some(({ isLeaderLock }) => isLeaderLock);
  const canShowReturn = !hasLeader && (plan.work.from !== "command" || pollCommands.size > 0);
  const jobHolds = allHolds.filter(({ key }) => isJobLock(key));
  const consumerWorkers = [...jobHolds, ...takes, ...findLastClaims(events)].map(({ worker }) => worker);
  return {
    ...facts,
    ...checkProducerRerun(plan, effects, listEffects(all).slice(effects.length), facts),
    ...estimateRedeliveryDelay(jobLocks, allHolds),
    ...measureJobDurations(events, holds, taken),
    periodicCommands: dropLockCommands(facts.periodicCommands, jobLocks),
    // With a fake clock, the gaps between cron runs only reflect Holdfast's worker restarts, so base the timeouts on
    // the job's duration instead.
    ...(facts.ticks && { paceMs: facts.ticks.runMs, jobMs: facts.ticks.runMs, periodicCommands: new Map() }),
    names: learnJobNames(plan, all),
    batchMs: measureProducerDurationMs(events),
    jobLocks,
    dequeueCommands,
    pollCommands,
    jobWrites,
    claims,
    withoutTtl: notes.withoutTtl,
    usesKeys: notes.usesKeys || claims?.isQueue === true,
    lastRead: findLastRead(changesOfData.map(({ read }) => read)) ?? findLastRead(notes.readsBeforeEffects),
    lateWrite: findUsualWriteAfterRead(changesOfData.map(({ write }) => write)),
    periodicLocks: guessPeriodicLocks(holds, plan.assume),
    regularWorkers: listRoles(plan).flatMap(({ workers }) =>
      canShowReturn && workers.every((worker) => worked.has(worker)) ? workers : [],
    ),
    consumerWorkers: [...new Set(consumerWorkers)],
    effectWorkers: [...new Set(effects.map(({ worker }) => worker))],
  };
}

/**
 * Estimates how long a dead worker's job waits for redelivery. BullMQ has a 30 s lease and needs two stalled-job checks
 * 30 s apart, which gives 90 s.
 */
function estimateRedeliveryDelay(
  jobLocks: readonly LockStats[],
  holds: readonly LockHold[],
): Pick<Profile, "leaseMs" | "timeoutsMs"> {
  const findLongestWait = (timesMs: number[]) => largest(timesMs.filter((ms) => ms <= MAX_AWAITED_TIMEOUT_MS));
  const leasesMs = jobLocks.flatMap(({ leaseMs }) => leaseMs ?? []);
  const rechecksMs = holds
    .filter(({ key }) => hasRole("recheck", key))
    .map(({ grant }) => grant.detail.leaseMs ?? Number.POSITIVE_INFINITY);
  const leaseMs = findLongestWait(leasesMs);
  return { leaseMs: leaseMs || null, timeoutsMs: leaseMs + 2 * findLongestWait(rechecksMs) };
}

/** Measures job durations: from lock acquire to release, from dequeue to effect, or from request to response. */
function measureJobDurations(
  events: readonly AppEvent[],
  holds: readonly LockHold[],
  taken: readonly DequeuedJob[],
): Pick<Profile, "jobMs" | "paceMs"> {
  const durationsMs = [
    ...holds.flatMap(({ grant, release }) => (release ? [(release.atNs - grant.atNs) / 1e6] : [])),
    ...taken.map(({ take, effect }) => (effect.atNs - take.atNs) / 1e6),
    ...listAnswers(events).map(({ detail }) => detail.tookMs),
  ].sort((a, b) => a - b);
  const effects = listEffects(events);
  const gapsMs = effects.slice(1).map(({ atNs }, index) => (atNs - effects[index]!.atNs) / 1e6);
  return { jobMs: durationsMs[durationsMs.length >> 1] ?? 0, paceMs: largest([...durationsMs, ...gapsMs]) };
}

/**
 * Removes commands on per-job locks from the periodic commands. They recur only while jobs run, so their absence does
 * not mean that a timer has stopped.
 */
function dropLockCommands(periodsMs: ReadonlyMap<string, number>, jobLocks: readonly LockStats[]): Map<string, number> {
  const patterns = jobLocks.map(({ name }) => name).filter((name) => name.includes("*"));
  return new Map([...periodsMs].filter(([kind]) => !patterns.some((pattern) => kind.endsWith(` ${pattern}`))));
}

function findUsualWriteAfterRead(writes: readonly Command[]): Profile["lateWrite"] {
  const [command, key] = findMostFrequent(writes.map(toCommandPattern), 0)?.split(/ (.*)/s) ?? [];
  return command === undefined || key === undefined ? undefined : { command, key };
}

/**
 * Decides whether the producer can be rerun for more jobs. If it reuses job ids, it cannot with `--check` or `--never`,
 * which might see them as duplicates.
 */
function checkProducerRerun(
  plan: AppPlan,
  first: readonly EffectEvent[],
  second: readonly EffectEvent[],
  facts: BaselineFacts,
) {
  if (plan.work.from !== "command") return { canRepeat: true, reusesNames: false, skipsKnownJobs: false };
  const [known, again] = [new Set(first.map(({ job }) => job)), new Set(second.map(({ job }) => job))];
  const hasNewNames = again.size > 0 && [...again].every((job) => !known.has(job));
  const isClient = servesHttp(plan) && !facts.producerUsesRedis;
  const mayReuseNames = again.size === known.size && plan.check === undefined && !plan.never?.length;
  return {
    canRepeat: isClient ? hasNewNames || !plan.effects : hasNewNames || mayReuseNames,
    reusesNames: !hasNewNames && !isClient,
    skipsKnownJobs: known.size > 0 && again.size === 0,
  };
}

/**
 * Identifies a command together with its reply, such as "INCR hits:* 1", because programs often send EXPIRE only when
 * INCR returns 1.
 */
export const toSignatureWithReply = (request: Request): string => `${kindOf(request)} ${request.value}`;

const findMostFrequent = (texts: readonly string[], least: number): string | undefined =>
  [...Map.groupBy(texts, (text) => text)]
    .filter(([, { length }]) => length >= Math.max(MIN_OCCURRENCES_OF_TYPICAL_COMMAND, least))
    .sort((a, b) => b[1].length - a[1].length)[0]?.[0];

/** Formats a Redis command as its name and the glob pattern of its first key, such as `SET order:*`. */
const toCommandPattern = ({ name, keys: [key = ""] }: Command): string =>
  `${isScript(name) ? name.replace("SHA", "") : name} ${keyPattern(key.replace(/[*?[\]\\]/g, "\\$&"))}`;

const largest = (numbers: readonly number[]): number => numbers.reduce((most, one) => Math.max(most, one), 0);

/** A completed job: its side effect, and the command with which its worker dequeued it. */
type DequeuedJob = { effect: EffectEvent; take: CommandEvent };

function findDequeues(events: readonly AppEvent[]): DequeuedJob[] {
  const commands = commandsByJob(events);
  return listEffects(events).flatMap((effect) => {
    const own = (commands.get(effect.job) ?? []).filter(
      (one) =>
        one.worker > 0 && one.atNs < effect.atNs && (effect.worker === 0 || processOf(one) === processOf(effect)),
    );
    const ofRedis = own.filter(({ detail }) => !detail.isStatement);
    // If the job was claimed inside a transaction, the claim takes effect only at the COMMIT.
    const commit = own.find(({ detail }) => detail.gets && detail.command === "COMMIT");
    const take = findDequeueCommand(ofRedis) ?? commit ?? findDequeueCommand(own) ?? ofRedis[0] ?? own[0];
    return take ? [{ effect, take }] : [];
  });
}

/**
 * Finds the last claim of each job whose side effect names no worker. In a pipeline, such a job's dequeue belongs to
 * the first stage.
 */
function findLastClaims(events: readonly AppEvent[]): CommandEvent[] {
  const commands = commandsByJob(events);
  return listEffects(events)
    .filter(({ worker }) => worker === 0)
    .flatMap(({ job }) => commands.get(job)?.findLast((one) => one.worker > 0 && isDequeueWrite(one)) ?? []);
}

const isDequeueWrite = ({ detail }: CommandEvent): boolean => detail.gets && detail.does !== "reads";

const findDequeueCommand = (commands: readonly CommandEvent[]): CommandEvent | undefined =>
  commands.find(isDequeueWrite) ?? commands.findLast(({ detail }) => detail.gets);

function measureProducerDurationMs(events: readonly AppEvent[]): number {
  const [end] = listMarks(events, "load-end");
  const start = events.find(({ op }) => op === "arrive");
  return start && end ? (end.atNs - start.atNs) / 1e6 : 0;
}
