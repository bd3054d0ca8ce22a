import type { Journal } from "../../history/journal.ts";
import { type EffectObserver, type SeenEffect, watchEffects } from "../../service/effects.ts";
import { readJobCall } from "../../service/providers/job-calls.ts";
import type { LockStep } from "../../service/record/activity.ts";
import { listAnswers, listEffects, processOf } from "../../service/record/events.ts";
import { ARM } from "../../service/record/recorder.ts";
import { quotable } from "../../service/shell.ts";
import type { PeriodicCommands } from "../infer/periodic-commands.ts";
import type { PersistentKeys } from "../infer/persistent-keys.ts";
import type { QueueMismatchDetector } from "../infer/shared-keys.ts";
import { isRepeated, lacksEffect } from "../judge/guarantee.ts";
import { readJobs } from "../record/ledger.ts";
import type { Request } from "../record/redis-commands.ts";
import { CommandTracker, type ObservationOptions } from "./command-tracker.ts";
import { observeStatements, type StatementObserver } from "./observe-statements.ts";
import { monitorRedisCommands } from "./traffic.ts";

/** The number of jobs in the fault-free run whose commands are stored, to learn how the program dequeues a job. */
const MAX_TRACED_BASELINE_JOBS = 50;
const MAX_RECORDED_KEYS_WITHOUT_TTL = 500;
/** Matches the first line of an error message. Indented lines are continuations, such as stack frames. */
const ERROR_LINE = /^(?!\s).{0,400}?([Ee]rror|ERROR|Exception|ECONN|[Tt]imed out|READONLY|NOSCRIPT)/;

/**
 * Observes the workers from outside: their output, job side effects, HTTP responses, Redis commands and SQL statements.
 */
export interface Observation {
  effects: EffectObserver;
  periodicCommands: PeriodicCommands;
  /**
   * Detects a misconfiguration in which the producer and the workers use different Redis keys. Undefined in runs with
   * faults, and if finished jobs can be observed directly.
   */
  sharedKeys: QueueMismatchDetector | undefined;
  readLine(worker: number, line: string): void;
  /**
   * Marks the start of job submission. Side effects before this call are ignored, because they come from jobs that a
   * previous run left in a database.
   */
  startAdding(): void;
  /** The Redis commands, by name and key pattern, that workers sent before any job was submitted. */
  readonly idleKinds: ReadonlySet<string>;
  /** Whether a reply hands a job to its worker: it has a stored payload, or a row of the queue's table. */
  deliversJob(request: Request): boolean;
  /** The workers to which Redis has delivered a job in this round. */
  readonly receivers: ReadonlySet<number>;
  hadEffects(): boolean;
  /** When a non-worker client, such as the producer, last wrote to Redis, or 0 if never. */
  producedNs(): number;
  /** Whether any worker has shown a sign of receiving a job since job submission began. */
  hasReceived(): boolean;
  lastError(): string | undefined;
  /**
   * Calls back for each request of a worker, when Redis or PostgreSQL has replied. Returns a function that stops this.
   */
  onRequest(listener: (request: Request) => void): () => void;
  /** Waits until all commands that Redis has executed so far are read. */
  caughtUp(): Promise<void>;
  /**
   * Marks workers that are waiting in a blocking read, such as BLPOP, as ready for jobs. They send nothing meanwhile,
   * so they would otherwise look stuck.
   */
  noteBlocked(): Promise<void>;
  /** Lists the jobs that were seen in Redis, but never produced their side effect. */
  undone(): string[];
  /** Writes the commands that concern these lost or duplicated jobs to the event log, as evidence for the report. */
  recordJobs(wrong: readonly string[]): void;
  /** Lists the pids of the servers and proxies that a worker may have waited for since `sinceNs`. */
  listServing(worker: number, sinceNs: number): number[];
  /** Records the last commands of the workers that died, and the keys that are left without a TTL. */
  recordRemains(): Promise<void>;
  readonly persistentKeys: Pick<PersistentKeys, "list">;
  /** Rejects if the program needs Sentinel or Cluster, but the run has another Redis topology. */
  readonly broken: Promise<never>;
  close(): Promise<void>;
}

export async function observeRound(options: ObservationOptions): Promise<Observation> {
  const { plan, servers, profile, recorder, activity, shell, database } = options;
  const tracker = new CommandTracker(options);
  const statements = observeStatements(options, (statement) => tracker.noteStatement(statement));
  let hadEffects = false;
  const effects = await watchEffects(plan.effects, {
    workers: plan.workers,
    shell,
    database,
    onEffect(effect, worker) {
      hadEffects = true;
      if (tracker.isAdding && !statements.isLeftOver(effect.identity)) recordEffect(options, effect, worker);
    },
  });
  const stopReplies = servers.onReply((worker, exchange) => tracker.noteExchange(worker, exchange));
  const stopCalls = options.outside.onCall((call) => {
    const effect = plan.effects?.in === "calls" ? readJobCall(call, plan.effects.place) : undefined;
    // Parallel trials share the stubs, but no job's name.
    if (!effect || !recorder.hasOffered(effect.identity)) return;
    hadEffects = true;
    recordEffect(options, effect, 0);
  });
  function stopListening(): void {
    stopReplies();
    stopCalls();
  }
  const traffic = await monitorRedis(options, tracker).catch(async (error: unknown) => {
    stopListening();
    statements.close();
    await effects.close();
    throw error;
  });
  const { periodicCommands, sharedKeys, idleKinds, receivers, persistentKeys, listeners } = tracker;

  return {
    effects,
    periodicCommands,
    sharedKeys,
    idleKinds,
    receivers,
    persistentKeys,
    deliversJob: (request) => tracker.deliversJob(request),
    broken: tracker.failure.broken,
    readLine(worker, line) {
      effects.read(worker, line);
      recorder.noteLine(worker, line);
      if (profile && ERROR_LINE.test(line)) tracker.sample(worker, "error", () => ({ text: quotable(line) }));
    },
    startAdding() {
      tracker.isAdding = true;
    },
    hadEffects: () => hadEffects,
    producedNs: () => tracker.producedNs(),
    hasReceived: () => tracker.hasReceived || activity.workedNs() > 0 || listAnswers(recorder.events).length > 0,
    lastError: () => tracker.lastError,
    onRequest(listener) {
      listeners.add(listener);
      return () => listeners.delete(listener);
    },
    caughtUp: traffic.caughtUp,
    noteBlocked: () => tracker.noteBlocked(),
    undone() {
      tracker.logProducerCommands();
      const seen = listEffects(recorder.events);
      return seen.length === 0 ? [] : tracker.trail.undone(seen);
    },
    recordJobs: (wrong) => recordJobCommands(options, tracker, statements, wrong),
    listServing: (worker, sinceNs) => listServingPids(options, tracker, worker, sinceNs),
    recordRemains: () => recordRemains(options, tracker),
    async close() {
      tracker.close();
      stopListening();
      statements.close();
      traffic.close();
      await effects.close();
    },
  };
}

function recordEffect(
  { plan, recorder, profiler, moments }: ObservationOptions,
  effect: SeenEffect,
  worker: number,
): void {
  recorder.noteEffect(effect, worker);
  profiler?.noteEffect(worker);
  // Fire the faults that wait for this worker's side effect. If the worker is unknown (0), as for a line in a file,
  // notify all workers' triggers.
  for (let one = 1; one <= plan.workers; one++) if (worker === 0 || worker === one) moments.notify(one, "effect");
}

/** Follows Redis's MONITOR output, which also shows the commands inside scripts and those of the producer. */
function monitorRedis(
  { plan, servers, journal, recorder, activity, moments }: ObservationOptions,
  tracker: CommandTracker,
): ReturnType<typeof monitorRedisCommands> {
  const { incarnationOf } = recorder;
  return monitorRedisCommands(servers, journal.now, {
    onStep(step, atNs) {
      const incarnation = incarnationOf(step.worker);
      activity.noteLockStep(step, incarnation);
      recordLockOperation(journal, step, incarnation, atNs);
      if (step.step === "granted" && activity.isJobLock(step.key)) moments.notify(step.worker, "grant");
    },
    onExecuted(command, atNs) {
      tracker.persistentKeys.note(command, incarnationOf(command.worker), atNs);
      if (plan.effects?.in === "output")
        tracker.acknowledgements.note(
          command.words,
          processOf({ ...command, incarnation: incarnationOf(command.worker) }),
        );
      if (tracker.isAdding) tracker.payloads.note(command.words);
    },
    onCommand: (words, sender) => tracker.noteMonitoredCommand(words, sender),
  });
}

function recordJobCommands(
  { plan, round, profile, profiler, recorder, journal }: ObservationOptions,
  tracker: CommandTracker,
  statements: StatementObserver,
  wrong: readonly string[],
): void {
  const { trail } = tracker;
  const deliversJob = (request: Request): boolean => tracker.deliversJob(request);
  tracker.logProducerCommands();
  const seen = listEffects(recorder.events);
  const { units } = readJobs(plan, recorder.events, { names: profile?.names });
  statements.finish(() => [
    ...(profile?.claims?.isQueue ? trail.fetchedAsRows(seen) : []),
    ...units.filter(lacksEffect).flatMap(({ name }) => name ?? []),
  ]);
  for (const { name: job = "", offeredNs, effects } of units.filter((unit) => unit.tick && isRepeated(unit)))
    for (const event of trail.listWrites({ round, arm: ARM, job }, offeredNs, effects.at(-1)!.atNs, deliversJob))
      journal.record(event);
  // In the fault-free run, also store the commands of some successful jobs, to learn which commands dequeue a job.
  const jobs = [
    ...new Set([...seen.slice(0, profiler ? MAX_TRACED_BASELINE_JOBS : 0).map(({ job }) => job), ...wrong]),
  ];
  if (jobs.length === 0) return;
  for (const event of trail.follow(
    jobs.map((job) => ({ round, arm: ARM, job })),
    seen,
  ))
    journal.record(event);
}

function listServingPids(
  { plan, servers, activity }: ObservationOptions,
  { lastCommands }: CommandTracker,
  worker: number,
  sinceNs: number,
): number[] {
  // Holdfast's own process proxies SQL and HTTP, so it can delay a worker that uses them. Redis commands go through a
  // separate proxy process.
  const isRelayed = servers.isPostgresUsed || plan.effects?.in === "requests" || plan.hasStubs === true;
  const own = isRelayed || activity.workedNs(worker) > sinceNs ? [process.pid] : [];
  if (!isRelayed && lastCommands.repliedNs(worker) <= sinceNs) return own;
  return [...own, servers.proxy.pid, ...servers.monitoredNodes.map(({ server }) => server?.pid)].flatMap(
    (pid) => pid ?? [],
  );
}

async function recordRemains(
  { servers, recorder }: ObservationOptions,
  { lastCommands, persistentKeys, acknowledgements }: CommandTracker,
): Promise<void> {
  lastCommands.record();
  const counts = acknowledgements.listSenders().map((one) => [one, acknowledgements.count((sender) => sender === one)]);
  if (counts.length > 0) recorder.mark("acknowledged", { byProcess: Object.fromEntries(counts) });
  const listed = persistentKeys.list().slice(0, MAX_RECORDED_KEYS_WITHOUT_TTL);
  const confirmed = await servers.stored.withoutTtl(listed.map(({ key }) => key)).catch((): string[] => []);
  const keys = listed.filter(({ key }) => confirmed.includes(key));
  recorder.mark("lasting-keys", {
    keys,
    temporary: [...persistentKeys.temporary].slice(0, MAX_RECORDED_KEYS_WITHOUT_TTL),
  });
}

function recordLockOperation(journal: Journal, step: LockStep, incarnation: number, atNs: number): void {
  const { key, token, worker, holder, leaseMs, checked, wasAccessed } = step;
  const words = {
    granted: { op: "acquire", phase: "ok" },
    refused: { op: "acquire", phase: "fail" },
    extended: { op: "extend", phase: "ok" },
    released: { op: "release", phase: "ok" },
    "too late": { op: "release", phase: "fail" },
    "found expired": { op: "release", phase: "info" },
  } as const;
  journal.record({
    ...words[step.step],
    atNs,
    outcome: step.step,
    key,
    token: quotable(token).slice(0, 100),
    worker,
    incarnation: worker > 0 ? incarnation : undefined,
    detail: { leaseMs, holder, checked, wasAccessed },
  });
}
