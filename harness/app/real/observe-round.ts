import { UsageError } from "../../core/errors.ts";
import { createFailureChannel } from "../../core/waiting.ts";
import type { Exchange } from "../../faults/proxy/connection/connection.ts";
import type { Journal } from "../../history/journal.ts";
import type { Database } from "../../program/effect-lists.ts";
import { type EffectObserver, type SeenEffect, watchEffects } from "../../program/effects.ts";
import type { AppPlan } from "../../program/plan.ts";
import type { Activity, LockStep } from "../../program/record/activity.ts";
import { listAnswers, listEffects, type WorkerDetail, type WorkerEventName } from "../../program/record/events.ts";
import { ARM, type Recorder } from "../../program/record/recorder.ts";
import { quotable, type Shell } from "../../program/shell.ts";
import { StoredPayloads } from "../infer/payloads.ts";
import { type PeriodicCommands, trackPeriodicCommands } from "../infer/periodic-commands.ts";
import { PersistentKeys } from "../infer/persistent-keys.ts";
import type { Profile, Profiler } from "../infer/profile.ts";
import { needsQueueMismatchCheck, QueueMismatchDetector } from "../infer/shared-keys.ts";
import { isRepeated, lacksEffect } from "../judge/guarantee.ts";
import { readJobs } from "../record/ledger.ts";
import { type Command, isBlocking, kindOf, onlyReads, type Request, readCommands } from "../record/redis-commands.ts";
import { hasMatchedRows, isStatement } from "../record/statements.ts";
import type { FaultTriggers } from "./fault-triggers.ts";
import { createJobCommandLog } from "./job-trail.ts";
import { trackLastCommands } from "./last-commands.ts";
import { detectStoppedPolling } from "./listening.ts";
import { observeStatements } from "./observe-statements.ts";
import type { AppServers } from "./servers.ts";
import { monitorRedisCommands } from "./traffic.ts";

/** How many commands from non-worker clients are kept. They show how jobs were enqueued. */
const MAX_PRODUCER_COMMANDS = 100_000;
/** The number of jobs in the fault-free run whose commands are stored, to learn how the program dequeues a job. */
const MAX_TRACED_BASELINE_JOBS = 50;
const MAX_RECORDED_KEYS_WITHOUT_TTL = 500;
const EVENT_THROTTLE_NS = 500e6;
/** Matches the first line of an error message. Indented lines are continuations, such as stack frames. */
const ERROR_LINE = /^(?!\s).{0,400}?([Ee]rror|ERROR|Exception|ECONN|[Tt]imed out|READONLY|NOSCRIPT)/;
/** After a refused SENTINEL or CLUSTER command, a client gets this long to fall back to plain Redis. */
const TOPOLOGY_FALLBACK_WAIT_MS = 3_000;

/** Observes the workers from outside: their output, job side effects, HTTP responses, Redis commands and SQL statements. */
export interface Observation {
  effects: EffectObserver;
  periodicCommands: PeriodicCommands;
  /** Detects a misconfiguration in which the producer and the workers use different Redis keys. Undefined in runs with faults, and if finished jobs can be observed directly. */
  sharedKeys: QueueMismatchDetector | undefined;
  readLine(worker: number, line: string): void;
  /** Marks the start of job submission. Side effects before this call are ignored, because they come from jobs that a previous run left in a database. */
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
  /** Calls back for each request of a worker, when Redis or PostgreSQL has replied. Returns a function that stops this. */
  onRequest(listener: (request: Request) => void): () => void;
  /** Waits until all commands that Redis has executed so far are read. */
  caughtUp(): Promise<void>;
  /** Marks workers that are waiting in a blocking read, such as BLPOP, as ready for jobs. They send nothing meanwhile, so they would otherwise look stuck. */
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

export interface ObservationOptions {
  plan: AppPlan;
  round: number;
  servers: AppServers;
  startedAtMonotonicNs: string;
  /** Learns the program's behavior from its commands. Set only in the fault-free run; tests with faults get the resulting `profile` instead. */
  profiler: Profiler | undefined;
  profile: Profile | undefined;
  nameOfScript(hash: string): string | undefined;
  shell: Shell;
  database?: Database | undefined;
  journal: Journal;
  recorder: Recorder;
  activity: Activity;
  moments: FaultTriggers;
}

export async function observeRound(observed: ObservationOptions): Promise<Observation> {
  const { plan, round, servers, profiler, profile, journal, recorder, activity, moments } = observed;
  const { incarnationOf } = recorder;
  const startNs = BigInt(observed.startedAtMonotonicNs);
  const trail = createJobCommandLog(observed.nameOfScript);
  const lastCommands = trackLastCommands(recorder, observed.nameOfScript);
  const persistentKeys = new PersistentKeys();
  const payloads = new StoredPayloads();
  const receivers = new Set<number>();
  const listeners = new Set<(request: Request) => void>([lastCommands.note]);
  const noteListening = detectStoppedPolling(recorder);
  const idleKinds = new Set<string>();
  const periodicCommands = trackPeriodicCommands(plan, journal.now, incarnationOf);
  const sharedKeys = !profile && needsQueueMismatchCheck(plan) ? new QueueMismatchDetector() : undefined;
  const foreign: (Request & { client: string })[] = [];
  const blocking = new Map<string, readonly Command[]>();
  const recordedNs = new Map<string, number>();
  let isAdding = plan.work.from === "program";
  let hadEffects = false;
  let hasReceived = false;
  let hasUsedKeys = false;

  let lastError: string | undefined;
  let otherTopology: NodeJS.Timeout | undefined;
  const { broken, breakWith } = createFailureChannel();

  /** Records a worker event that can be very frequent, such as an error line, at most twice a second per worker, to keep the event log small. */
  function sample<Name extends WorkerEventName>(worker: number, name: Name, detail: () => WorkerDetail<Name>): void {
    const [kind, nowNs] = [`${worker} ${name}`, journal.now()];
    if (nowNs < (recordedNs.get(kind) ?? 0) + EVENT_THROTTLE_NS) return;
    recordedNs.set(kind, nowNs);
    recorder.noteWorker(worker, name, detail());
  }

  function deliversJob(request: Request): boolean {
    const isDequeue = profile?.dequeueCommands.has(kindOf(request)) === true;
    if (isStatement(request)) return isDequeue && hasMatchedRows(request);
    return (isDequeue || !onlyReads(request)) && payloads.isInReply(request);
  }

  function noteEffect(effect: SeenEffect, worker: number): void {
    hadEffects = true;
    if (!isAdding || statements.isLeftOver(effect.identity)) return;
    recorder.noteEffect(effect, worker);
    profiler?.noteEffect(worker);
    // Fire the faults that wait for this worker's side effect. If the worker is unknown (0), as for a line in a file, notify all workers' triggers.
    for (let one = 1; one <= plan.workers; one++) if (worker === 0 || worker === one) moments.notify(one, "effect");
  }

  function noteAccepted(request: Pick<Request, "worker" | "commands">): void {
    const kind = kindOf(request);
    periodicCommands.note(request);
    for (const { keys } of request.commands) sharedKeys?.note("worker", keys);
    if (!isAdding) idleKinds.add(kind);
    else if (!idleKinds.has(kind)) hasReceived = true;
    // Mark a worker as ready when it polls for jobs. If its polling commands are unknown, any command counts, unless it is an HTTP service.
    if (profile && (profile.pollCommands.size > 0 ? profile.pollCommands.has(kind) : !plan.http))
      activity.noteReady(request.worker);
  }

  function noteExchange(worker: number, { atNs, requests, texts, value, error }: Exchange): void {
    const commands = readCommands(requests, worker);
    if (error !== undefined) noteError(worker, requests[0]?.[0]?.toUpperCase() ?? "", error, commands.length > 0);
    for (const words of requests) noteListening(worker, words);
    const [name, verb, field, library] = requests[0] ?? [];
    if (profiler && worker > 0 && `${name} ${verb} ${field}`.toUpperCase() === "CLIENT SETINFO LIB-NAME")
      sample(worker, "library", () => ({ name: library }));
    if (worker === 0 || commands.length === 0) return;
    const request = {
      atNs: Number(atNs - startNs),
      worker,
      incarnation: incarnationOf(worker),
      commands,
      texts,
      value,
    };
    hasUsedKeys = true;
    if (deliversJob(request)) receivers.add(worker);
    trail.note(request);
    profiler?.noteRequest(request, activity.currentJobState(worker) !== "none");
    for (const listener of listeners) listener(request);
    if (value === "error") return;
    noteAccepted(request);
    // If the run observes neither effects nor HTTP responses, treat a worker's writes as evidence of work.
    if (
      !plan.effects &&
      !plan.http &&
      isAdding &&
      (value !== "null" || plan.work.from === "program") &&
      !onlyReads(request)
    ) {
      activity.noteWork(worker);
      sample(worker, "works", () => ({}));
    }
  }

  function noteError(worker: number, command: string, error: string, hasKeys: boolean): void {
    const wanted = { SENTINEL: "sentinel", CLUSTER: "cluster" }[command];
    if (wanted !== undefined) {
      otherTopology ??= setTimeout(() => {
        const message = `The program sends ${command} commands, which this Redis refuses. Add --topology ${wanted}.`;
        if (!hasUsedKeys) breakWith(new UsageError(message, { code: "OTHER_TOPOLOGY" }));
      }, TOPOLOGY_FALLBACK_WAIT_MS);
    }
    if (!hasKeys || worker === 0) return;
    const text = quotable(error);
    lastError = text;
    const outcome = /^CROSSSLOT|non local key/.test(error) ? "cross-slot" : "refused";
    sample(worker, outcome, () => ({ command, text }));
  }

  const statements = observeStatements(observed, (statement) => {
    trail.note(statement);
    if (statement.value !== "error") profiler?.statements.note(statement, isAdding);
    for (const listener of listeners) listener(statement);
  });
  const effects = await watchEffects(plan.effects, {
    workers: plan.workers,
    shell: observed.shell,
    database: observed.database,
    onEffect: noteEffect,
  });
  const stopListening = servers.onReply(noteExchange);
  const traffic = await monitorRedisCommands(servers, journal.now, {
    onStep(step, atNs) {
      const incarnation = incarnationOf(step.worker);
      activity.noteLockStep(step, incarnation);
      recordLockOperation(journal, step, incarnation, atNs);
      if (step.step === "granted" && activity.isJobLock(step.key)) moments.notify(step.worker, "grant");
    },
    onExecuted(command, atNs) {
      persistentKeys.note(command, incarnationOf(command.worker), atNs);
      if (isAdding) payloads.note(command.words);
    },
    onCommand(words, { worker, client, atNs }) {
      // From MONITOR, take only a worker's blocking reads. The proxy reports all other commands when their reply arrives, but a blocking read may never get one.
      if (worker > 0 && !/^(b|xread)/i.test(words[0] ?? "")) return;
      const commands = readCommands([words], worker);
      if (commands.some(isBlocking)) {
        blocking.set(client, commands);
        noteAccepted({ worker, commands });
      } else if (worker === 0 && !onlyReads({ commands })) {
        for (const { keys } of commands) sharedKeys?.note("producer", keys, () => isFromProducer({ client }));
        if (foreign.length === MAX_PRODUCER_COMMANDS) foreign.pop();
        foreign.push({ client, atNs, worker, incarnation: 1, commands, texts: [] });
      }
    },
  }).catch(async (error: unknown) => {
    stopListening();
    statements.close();
    await effects.close();
    throw error;
  });
  const isFromProducer = ({ client }: { client: string }) => servers.workerAt(client) === 0;
  const noteProducer = () => {
    for (const request of foreign.splice(0).filter(isFromProducer)) trail.note(request);
  };

  return {
    effects,
    periodicCommands,
    sharedKeys,
    idleKinds,
    deliversJob,
    receivers,
    broken,
    readLine(worker, line) {
      effects.read(worker, line);
      recorder.noteLine(worker, line);
      if (profile && ERROR_LINE.test(line)) sample(worker, "error", () => ({ text: quotable(line) }));
    },
    startAdding() {
      isAdding = true;
    },
    hadEffects: () => hadEffects,
    producedNs: () => foreign.findLast(isFromProducer)?.atNs ?? 0,
    hasReceived: () => hasReceived || activity.workedNs() > 0 || listAnswers(recorder.events).length > 0,
    lastError: () => lastError,
    onRequest(listener) {
      listeners.add(listener);
      return () => listeners.delete(listener);
    },
    caughtUp: traffic.caughtUp,
    async noteBlocked() {
      for (const { address, isBlocked } of blocking.size === 0 ? [] : await servers.stored.clients().catch(() => [])) {
        const commands = blocking.get(address);
        if (commands && isBlocked) noteAccepted({ worker: servers.workerAt(address), commands });
      }
    },
    undone() {
      noteProducer();
      const seen = listEffects(recorder.events);
      return seen.length === 0 ? [] : trail.undone(seen);
    },
    recordJobs(wrong) {
      noteProducer();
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
    },
    listServing(worker, sinceNs) {
      // Holdfast's own process proxies SQL and HTTP, so it can delay a worker that uses them. Redis commands go through a separate proxy process.
      const isRelayed = servers.isPostgresUsed || plan.effects?.in === "requests";
      const own = isRelayed || activity.workedNs(worker) > sinceNs ? [process.pid] : [];
      if (!isRelayed && lastCommands.repliedNs(worker) <= sinceNs) return own;
      return [...own, servers.proxy.pid, ...servers.monitoredNodes.map(({ server }) => server?.pid)].flatMap(
        (pid) => pid ?? [],
      );
    },
    persistentKeys,
    async recordRemains() {
      lastCommands.record();
      const listed = persistentKeys.list().slice(0, MAX_RECORDED_KEYS_WITHOUT_TTL);
      const confirmed = await servers.stored.withoutTtl(listed.map(({ key }) => key)).catch((): string[] => []);
      const keys = listed.filter(({ key }) => confirmed.includes(key));
      recorder.mark("lasting-keys", {
        keys,
        temporary: [...persistentKeys.temporary].slice(0, MAX_RECORDED_KEYS_WITHOUT_TTL),
      });
    },
    async close() {
      clearTimeout(otherTopology);
      stopListening();
      statements.close();
      traffic.close();
      await effects.close();
    },
  };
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
