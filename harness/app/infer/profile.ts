import { groupBy } from "../../core/collections.ts";
import { isScript } from "../../redis/commands.ts";
import { type AppPlan, listRoles, servesHttp } from "../plan.ts";
import {
  type Allowance,
  type AppEvent,
  type CommandEvent,
  type EffectEvent,
  listAnswers,
  listEffects,
  listMarks,
  processOf,
} from "../record/events.ts";
import { type Command, kindOf, onlyReads, type Request } from "../record/redis-commands.ts";
import { type EarlyWrite, earlyWritesIn, type Write } from "./early-writes.ts";
import { beforeSecondBatch, type JobNames, learnJobNames } from "./job-names.ts";
import { commandsByJob, keyPattern, type SeenLock, seenHolds, seenLocks } from "./locks.ts";
import { guessPeriodicLocks } from "./periodic-locks.ts";
import { hasRole } from "./queues.ts";
import { guessHeartbeat, readTimeoutMs } from "./timeouts.ts";

/** What the baseline shows about a program. The default faults, and the time that the run waits, follow from it. */
export interface Profile extends BaselineFacts {
  names: JobNames;
  /** How long the command of `--start` takes to add a batch, in ms. 0: there is no batch. */
  batchMs: number;
  /** False: the command of `--start` runs once in a round, because it has no fresh work for a second time. */
  canRepeat: boolean;
  /** True: its jobs have the same names each time. It must not run while older jobs wait, because the queue might take them for the same. */
  reusesNames: boolean;
  /** True: the jobs of this command had no effect when they came again. */
  skipsKnownJobs: boolean;
  /** The locks that workers hold while they do jobs. */
  jobLocks: readonly SeenLock[];
  /** The longest lease of these locks that a run can wait for, in ms. null: there is none. */
  leaseMs: number | null;
  /** How long the program may wait until it gives the job of a dead worker to another, in ms: its lease or timeout, and two searches. */
  timeoutsMs: number;
  /** The part of `timeoutsMs` that rests on a guess. */
  guessedTimeout: Allowance | undefined;
  /** A timeout of the program that is too long to wait for, in ms. */
  longTimeoutMs: number | undefined;
  /** The usual time from taking a job to its effect, in ms. */
  jobMs: number;
  /** The longest job, or the longest time between two effects, in ms. */
  paceMs: number;
  /** The kinds of requests by which a worker begins a job. True: the reply has the job. */
  dequeueCommands: ReadonlyMap<string, boolean>;
  /** Dequeue commands that workers also send while the queue is empty. */
  pollCommands: ReadonlySet<string>;
  /** The kind of the last read before a worker acts on what it has read. */
  lastRead: string | undefined;
  /** What a worker writes after it has taken a job and before the effect is seen, in this order. Such a write may end the job too early. */
  earlyWrites: readonly EarlyWrite[];
  /** The writes, with their replies, after which a worker sends a TTL for the key in a command of its own. */
  withoutTtl: ReadonlySet<string>;
  /** The write that most often follows a read of its key, in the words of the fault language. */
  lateWrite: { command: string; key: string } | undefined;
  /** The locks that are acquired again and again under the same key. */
  periodicLocks: readonly string[];
  /** False: workers sent no command with a key, like those that only publish and subscribe. */
  usesKeys: boolean;
  /** The workers of roles in which each had a part in the work, and can show that it is back. */
  regularWorkers: readonly number[];
  /** The workers that took jobs from Redis, or had their locks. */
  takers: readonly number[];
}

/** What only the running calm round knows. */
export interface BaselineFacts {
  /** The kinds of requests that workers sent before there was work. */
  idleKinds: ReadonlySet<string>;
  /** The kinds of commands that a process sent again and again, each with the longest time between two, in ms. */
  periodicCommands: ReadonlyMap<string, number>;
  /** The workers that connected to Redis before there was work, and those that listen at their ports. */
  eager: readonly number[];
  listeners: readonly number[];
  producerUsesRedis: boolean;
  /** True: no worker connected to Redis. */
  usesOnlyPostgres: boolean;
  /** True: the producer reaches Redis through the proxy, so faults must name the workers. */
  isProducerProxied: boolean;
}

/** The run does not wait for a timeout that is longer than this, in ms. */
const MAX_WAIT_MS = 120_000;
/** What happens less often than this in the baseline may be chance. */
const OFTEN = 3;

/** Counts what the history does not keep of the baseline's commands. */
export interface Study {
  noteRequest(request: Request, hasLock: boolean): void;
  noteEffect(worker: number): void;
  profileOf(plan: AppPlan, events: readonly AppEvent[], facts: BaselineFacts): Profile;
}

/** A request of a worker, and whether the worker had the lock of a job. */
type Sent = Request & { hasLock: boolean };

/** Only so many reads and writes are remembered. */
const MAX_NOTED = 10_000;

export function createStudy(): Study {
  /** The last request of each worker, and its last request on each key. */
  const latest = new Map<string, Sent>();
  const readsBeforeEffects: Sent[] = [];
  const changes: { read: Sent; write: Command }[] = [];
  const writes: Write[] = [];
  const timeouts = new Set<number>();
  let heartbeat: Allowance | undefined;
  const withoutTtl = new Set<string>();
  return {
    noteRequest(request, hasLock) {
      const { worker, commands, value } = request;
      if (value === "error") return;
      for (const command of commands) {
        timeouts.add(Math.ceil(readTimeoutMs(command) / 1000) * 1000);
        const guessed = guessHeartbeat(command);
        if (guessed && guessed.ms > (heartbeat?.ms ?? 0)) heartbeat = guessed;
      }
      const places = commands.flatMap(({ keys }) => keys.map((key) => `${worker} ${key}`));
      const before = places.flatMap((place) => latest.get(place) ?? []).sort((a, b) => b.atNs - a.atNs);
      const [read, write] = [
        before.find((one) => onlyReads(one) && !/EXPIRE/.test(kindOf(one))),
        commands.find(({ does }) => does !== "reads"),
      ];
      if (read && write && (value !== "null" || isScript(write.name)) && changes.length < MAX_NOTED)
        changes.push({ read, write });
      if (write && value !== "null" && writes.length < MAX_NOTED)
        writes.push({ worker, atNs: request.atNs, kind: kindOf(request), keys: commands.flatMap(({ keys }) => keys) });
      const only = (one: Request | undefined, names: RegExp) =>
        one?.commands.length === 1 && names.test(`${one.commands[0]?.name}`);
      if (before[0] && only(request, /^P?EXPIRE/) && only(before[0], /^(SETNX|H?INCR(BY)?)$/))
        withoutTtl.add(kindWithReply(before[0]));
      if (latest.size > MAX_NOTED) latest.clear();
      for (const place of [`${worker}`, ...places]) latest.set(place, { ...request, hasLock });
    },
    noteEffect(worker) {
      const last = latest.get(`${worker}`);
      if (last && onlyReads(last) && readsBeforeEffects.length < MAX_NOTED) readsBeforeEffects.push(last);
    },
    profileOf(plan, all, facts) {
      const { idleKinds } = facts;
      const events = beforeSecondBatch(all);
      const effects = listEffects(events);
      const jobLocks = seenLocks(events, plan.assume).filter(({ ofJobs }) => ofJobs);
      const perJob = new Set(jobLocks.filter(({ ofLeader }) => !ofLeader).map(({ name }) => name));
      const allHolds = seenHolds(events);
      const holds = allHolds.filter(({ key }) => perJob.has(keyPattern(key)));
      const findsItsWork = !events.some(({ op }) => op === "arrive");
      const taken = takesIn(events);
      const takes = new Map(taken.map(({ take }) => [`${take.detail.kindOfRequest}`, take.detail.gets]));
      const durationsMs = [
        ...holds.flatMap(({ grant, release }) => (release ? [release.atNs - grant.atNs] : [])),
        ...taken.map(({ take, effect }) => effect.atNs - take.atNs),
        ...listAnswers(events).map(({ detail }) => detail.tookMs * 1e6),
      ]
        .map((ns) => ns / 1e6)
        .sort((a, b) => a - b);
      const gapsMs = effects.slice(1).map(({ atNs }, index) => (atNs - (effects[index]?.atNs ?? 0)) / 1e6);
      const leases = jobLocks.flatMap(({ leaseMs }) => leaseMs ?? []);
      const leaseMs = largest(leases.filter((ms) => ms <= MAX_WAIT_MS));
      const rechecks = allHolds
        .filter(({ key }) => hasRole("recheck", key))
        .map(({ grant }) => grant.detail.leaseMs ?? Number.POSITIVE_INFINITY);
      const longestWait = (times: number[]) => largest(times.filter((ms) => ms <= MAX_WAIT_MS));
      const knownWaitMs = longestWait([leaseMs, ...timeouts]);
      const waitMs = longestWait([knownWaitMs, heartbeat?.ms ?? 0]);
      const ofData = changes.filter(({ write }) => !perJob.has(keyPattern(write.keys[0] ?? "")));
      const lastOf = (reads: readonly Sent[]) =>
        mostOften(reads.filter(({ hasLock }) => hasLock || jobLocks.length === 0).map(kindOf), effects.length / 2);
      const [command, key] =
        mostOften(
          ofData.map(({ write }) => inFaultLanguage(write)),
          0,
        )?.split(/ (.*)/s) ?? [];
      // Other kills are aimed at takes and locks.
      const ofJobs = writes.filter(
        ({ kind, keys }) =>
          !takes.has(kind) &&
          !idleKinds.has(kind) &&
          !keys.every((one) => jobLocks.some(({ name }) => name === keyPattern(one))),
      );
      const working = [...effects, ...listAnswers(events), ...holds, ...taken.map(({ take }) => take)];
      const pollCommands = new Set([...takes.keys()].filter((kind) => findsItsWork || idleKinds.has(kind)));
      const worked = new Set(working.map(({ worker }) => worker));
      const canShow =
        !jobLocks.some(({ ofLeader }) => ofLeader) && (plan.work.from !== "command" || pollCommands.size > 0);
      const takers = [
        ...allHolds.filter(({ key }) => jobLocks.some(({ name }) => name === keyPattern(key))),
        ...taken.map(({ take }) => take),
      ];
      return {
        ...facts,
        ...readSecondBatch(plan, effects, listEffects(all).slice(effects.length), facts),
        names: learnJobNames(plan, all),
        batchMs: measureBatchMs(events),
        jobLocks,
        leaseMs: leaseMs === 0 ? null : leaseMs,
        timeoutsMs: waitMs + 2 * longestWait(rechecks),
        guessedTimeout: heartbeat && waitMs > knownWaitMs ? { ...heartbeat, ms: waitMs - knownWaitMs } : undefined,
        longTimeoutMs:
          largest([...leases, ...timeouts, heartbeat?.ms ?? 0].filter((ms) => ms > MAX_WAIT_MS)) || undefined,
        jobMs: durationsMs[durationsMs.length >> 1] ?? 0,
        paceMs: largest([...durationsMs.slice(-1), ...gapsMs]),
        dequeueCommands: takes,
        earlyWrites: earlyWritesIn(events, ofJobs, taken),
        withoutTtl,
        usesKeys: latest.size > 0,
        pollCommands,
        lastRead: lastOf(ofData.map(({ read }) => read)) ?? lastOf(readsBeforeEffects),
        lateWrite: command === undefined || key === undefined ? undefined : { command, key },
        periodicLocks: guessPeriodicLocks(holds, plan.assume),
        regularWorkers: listRoles(plan).flatMap(({ workers }) =>
          canShow && workers.every((one) => worked.has(one)) ? workers : [],
        ),
        takers: [...new Set(takers.map(({ worker }) => worker))],
      };
    },
  };
}

/** A command with the same names each time may run again if its jobs are done again, unless the user's own rules could take them for repeats. */
function readSecondBatch(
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

/** A counter gets its TTL only when the reply says that it is new. */
export const kindWithReply = (request: Request): string => `${kindOf(request)} ${request.value}`;

/** The text that occurs most often, if it occurs often enough. */
const mostOften = (texts: readonly string[], least: number): string | undefined =>
  [...groupBy(texts, (text) => text)]
    .filter(([, { length }]) => length >= Math.max(OFTEN, least))
    .sort((a, b) => b[1].length - a[1].length)[0]?.[0];

/** The name of a command and the pattern of its first key. */
const inFaultLanguage = ({ name, keys: [key = ""] }: Command): string =>
  `${isScript(name) ? name.replace("SHA", "") : name} ${keyPattern(key.replace(/[*?[\]\\]/g, "\\$&"))}`;

const largest = (numbers: readonly number[]): number => numbers.reduce((most, one) => Math.max(most, one), 0);

/** For each effect, the command by which its worker began the job. */
function takesIn(events: readonly AppEvent[]): { effect: EffectEvent; take: CommandEvent }[] {
  const commands = commandsByJob(events);
  return listEffects(events).flatMap((effect) => {
    const own = (commands.get(effect.job) ?? []).filter(
      (one) =>
        one.worker > 0 && one.atNs < effect.atNs && (effect.worker === 0 || processOf(one) === processOf(effect)),
    );
    const changing = own.filter((one) => one.detail.does !== "reads");
    const take = changing.find((one) => one.detail.gets) ?? own.findLast((one) => one.detail.gets) ?? own[0];
    return take ? [{ effect, take }] : [];
  });
}

function measureBatchMs(events: readonly AppEvent[]): number {
  const [end] = listMarks(events, "load-end");
  const start = events.find(({ op }) => op === "arrive");
  return start && end ? (end.atNs - start.atNs) / 1e6 : 0;
}
