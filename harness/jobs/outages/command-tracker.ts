import { UsageError } from "../../core/errors.ts";
import { createFailureChannel } from "../../core/waiting.ts";
import type { Exchange } from "../../faults/proxy/connection/connection.ts";
import type { Journal } from "../../history/journal.ts";
import type { Database } from "../../service/effect-lists.ts";
import type { AppPlan } from "../../service/plan.ts";
import type { Activity } from "../../service/record/activity.ts";
import type { WorkerDetail, WorkerEventName } from "../../service/record/events.ts";
import type { Recorder } from "../../service/record/recorder.ts";
import { quotable, type Shell } from "../../service/shell.ts";
import { StoredPayloads } from "../infer/payloads.ts";
import { type PeriodicCommands, trackPeriodicCommands } from "../infer/periodic-commands.ts";
import { PersistentKeys } from "../infer/persistent-keys.ts";
import type { Profile, Profiler } from "../infer/profile.ts";
import { needsQueueMismatchCheck, QueueMismatchDetector } from "../infer/shared-keys.ts";
import { Acknowledgements } from "../record/acknowledgements.ts";
import { type Command, isBlocking, kindOf, onlyReads, type Request, readCommands } from "../record/redis-commands.ts";
import type { SentStatement } from "../record/statements.ts";
import { hasMatchedRows, isStatement } from "../record/statements.ts";
import type { FaultTriggers } from "./fault-triggers.ts";
import { createJobCommandLog } from "./job-trail.ts";
import { trackLastCommands } from "./last-commands.ts";
import { detectStoppedPolling } from "./listening.ts";
import type { Outside } from "./outside.ts";
import type { AppServers } from "./servers.ts";

/** How many commands from non-worker clients are kept. They show how jobs were enqueued. */
const MAX_PRODUCER_COMMANDS = 100_000;
const EVENT_THROTTLE_NS = 500e6;
/** After a refused SENTINEL or CLUSTER command, a client gets this long to fall back to plain Redis. */
const TOPOLOGY_FALLBACK_WAIT_MS = 3_000;

export interface ObservationOptions {
  plan: AppPlan;
  round: number;
  servers: AppServers;
  startedAtMonotonicNs: string;
  /**
   * Learns the program's behavior from its commands. Set only in the fault-free run; tests with faults get the
   * resulting `profile` instead.
   */
  profiler: Profiler | undefined;
  profile: Profile | undefined;
  nameOfScript(hash: string): string | undefined;
  outside: Outside;
  shell: Shell;
  database?: Database | undefined;
  journal: Journal;
  recorder: Recorder;
  activity: Activity;
  moments: FaultTriggers;
}

/**
 * Tracks what a round's Redis commands and SQL statements reveal: which workers poll for jobs, receive them, or get
 * errors.
 */
export class CommandTracker {
  readonly acknowledgements = new Acknowledgements<string>();
  readonly trail: ReturnType<typeof createJobCommandLog>;
  readonly lastCommands: ReturnType<typeof trackLastCommands>;
  readonly periodicCommands: PeriodicCommands;
  readonly sharedKeys: QueueMismatchDetector | undefined;
  readonly persistentKeys = new PersistentKeys();
  readonly payloads = new StoredPayloads();
  readonly receivers = new Set<number>();
  readonly idleKinds = new Set<string>();
  readonly listeners = new Set<(request: Request) => void>();
  readonly failure = createFailureChannel();
  /** True once job submission has begun. */
  isAdding: boolean;
  hasReceived = false;
  lastError: string | undefined;
  private readonly options: ObservationOptions;
  private readonly noteListening: ReturnType<typeof detectStoppedPolling>;
  /** The writes of clients that were not known to be workers when they sent them. */
  private readonly foreign: (Request & { client: string })[] = [];
  /** The time of the producer's last write among those that have moved from `foreign` to the jobs' command log. */
  private loggedProducerNs = 0;
  /** Each client's latest blocking read. */
  private readonly blocking = new Map<string, readonly Command[]>();
  private readonly recordedNs = new Map<string, number>();
  private hasUsedKeys = false;
  private otherTopology: NodeJS.Timeout | undefined;

  constructor(options: ObservationOptions) {
    const { plan, profile, journal, recorder, nameOfScript } = options;
    this.options = options;
    this.trail = createJobCommandLog(nameOfScript);
    this.lastCommands = trackLastCommands(recorder, nameOfScript);
    this.listeners.add(this.lastCommands.note);
    this.noteListening = detectStoppedPolling(recorder);
    this.periodicCommands = trackPeriodicCommands(plan, journal.now, recorder.incarnationOf);
    this.sharedKeys = !profile && needsQueueMismatchCheck(plan) ? new QueueMismatchDetector() : undefined;
    this.isAdding = plan.work.from === "program";
  }

  /**
   * Records a worker event that can be very frequent, such as an error line, at most twice a second per worker, to keep
   * the event log small.
   */
  sample<Name extends WorkerEventName>(worker: number, name: Name, detail: () => WorkerDetail<Name>): void {
    const { journal, recorder } = this.options;
    const [kind, nowNs] = [`${worker} ${name}`, journal.now()];
    if (nowNs < (this.recordedNs.get(kind) ?? 0) + EVENT_THROTTLE_NS) return;
    this.recordedNs.set(kind, nowNs);
    recorder.noteWorker(worker, name, detail());
  }

  deliversJob(request: Request): boolean {
    const { profile } = this.options;
    const isDequeue = profile?.dequeueCommands.has(kindOf(request)) === true;
    if (isStatement(request)) return isDequeue && hasMatchedRows(request);
    return (isDequeue || !onlyReads(request)) && this.payloads.isInReply(request);
  }

  noteExchange(worker: number, { atNs, requests, texts, value, error }: Exchange): void {
    const { plan, profiler, activity, recorder, startedAtMonotonicNs } = this.options;
    const commands = readCommands(requests, worker);
    if (error !== undefined) this.noteError(worker, requests[0]?.[0]?.toUpperCase() ?? "", error, commands.length > 0);
    for (const words of requests) this.noteListening(worker, words);
    const [name, verb, field, library] = requests[0] ?? [];
    if (profiler && worker > 0 && `${name} ${verb} ${field}`.toUpperCase() === "CLIENT SETINFO LIB-NAME")
      this.sample(worker, "library", () => ({ name: library }));
    if (worker === 0 || commands.length === 0) return;
    const request = {
      atNs: Number(atNs - BigInt(startedAtMonotonicNs)),
      worker,
      incarnation: recorder.incarnationOf(worker),
      commands,
      texts,
      value,
    };
    this.hasUsedKeys = true;
    if (this.deliversJob(request)) this.receivers.add(worker);
    this.trail.note(request);
    profiler?.noteRequest(request);
    for (const listener of this.listeners) listener(request);
    if (value === "error") return;
    this.noteAccepted(request);
    // If the run observes neither effects nor HTTP responses, treat a worker's writes as evidence of work.
    if (
      !plan.effects &&
      !plan.http &&
      this.isAdding &&
      (value !== "null" || plan.work.from === "program") &&
      !onlyReads(request)
    ) {
      activity.noteWork(worker);
      this.sample(worker, "works", () => ({}));
    }
  }

  noteStatement(statement: SentStatement): void {
    this.trail.note(statement);
    if (statement.value !== "error") this.options.profiler?.statements.note(statement, this.isAdding);
    for (const listener of this.listeners) listener(statement);
  }

  noteMonitoredCommand(
    words: readonly string[],
    { worker, client, atNs }: { worker: number; client: string; atNs: number },
  ): void {
    const { profiler, activity } = this.options;
    const commands = readCommands([words], worker);
    if (commands.length === 0) return;
    if (commands.some(isBlocking)) {
      // The proxy reports a command when its reply arrives, but a blocking read may never get one.
      this.blocking.set(client, commands);
      this.noteAccepted({ worker, commands });
    } else if (worker > 0) {
      // Only MONITOR shows commands in order with the lock operations. After a stall of Holdfast, the proxy's reports
      // may be seconds apart from it.
      activity.noteCommand(worker);
      if (profiler && activity.currentJobState(worker) !== "none") profiler.noteCommandUnderLock(commands[0]!);
    } else if (!onlyReads({ commands })) {
      for (const { keys } of commands) this.sharedKeys?.note("producer", keys, () => this.isFromProducer({ client }));
      if (this.foreign.length === MAX_PRODUCER_COMMANDS) this.foreign.pop();
      this.foreign.push({ client, atNs, worker, incarnation: 1, commands, texts: [] });
    }
  }

  async noteBlocked(): Promise<void> {
    const { servers } = this.options;
    for (const { address, isBlocked } of this.blocking.size === 0
      ? []
      : await servers.stored.clients().catch(() => [])) {
      const commands = this.blocking.get(address);
      if (commands && isBlocked) this.noteAccepted({ worker: servers.workerAt(address), commands });
    }
  }

  producedNs(): number {
    return this.foreign.findLast((request) => this.isFromProducer(request))?.atNs ?? this.loggedProducerNs;
  }

  /** Moves the producer's commands to the jobs' command log. */
  logProducerCommands(): void {
    this.loggedProducerNs = this.producedNs();
    for (const request of this.foreign.splice(0)) if (this.isFromProducer(request)) this.trail.note(request);
  }

  close(): void {
    clearTimeout(this.otherTopology);
  }

  private isFromProducer({ client }: { client: string }): boolean {
    return this.options.servers.workerAt(client) === 0;
  }

  private noteAccepted(request: Pick<Request, "worker" | "commands">): void {
    const { plan, profile, activity } = this.options;
    const kind = kindOf(request);
    this.periodicCommands.note(request);
    for (const { keys } of request.commands) this.sharedKeys?.note("worker", keys);
    if (!this.isAdding) this.idleKinds.add(kind);
    else if (!this.idleKinds.has(kind)) this.hasReceived = true;
    // Mark a worker as ready when it polls for jobs. If its polling commands are unknown, any command counts, unless it
    // is an HTTP service.
    if (profile && (profile.pollCommands.size > 0 ? profile.pollCommands.has(kind) : !plan.http))
      activity.noteReady(request.worker);
  }

  private noteError(worker: number, command: string, error: string, hasKeys: boolean): void {
    const wanted = { SENTINEL: "sentinel", CLUSTER: "cluster" }[command];
    if (wanted !== undefined) {
      this.otherTopology ??= setTimeout(() => {
        const message = `The program sends ${command} commands, which this Redis refuses. Add --topology ${wanted}.`;
        if (!this.hasUsedKeys) this.failure.breakWith(new UsageError(message, { code: "OTHER_TOPOLOGY" }));
      }, TOPOLOGY_FALLBACK_WAIT_MS);
    }
    if (!hasKeys || worker === 0) return;
    const text = quotable(error);
    this.lastError = text;
    const outcome = /^CROSSSLOT|non local key/.test(error) ? "cross-slot" : "refused";
    this.sample(worker, outcome, () => ({ command, text }));
  }
}
