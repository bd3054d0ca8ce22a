import { Socket } from "node:net";
import { monitorEventLoopDelay, performance } from "node:perf_hooks";
import { setImmediate, setTimeout as sleep } from "node:timers/promises";
import { Worker } from "node:worker_threads";
import type { SampleDetail } from "../../contracts/history.ts";
import type { Job } from "../../contracts/job.ts";
import {
  type AcquireOutcome,
  CALLED_TWICE,
  type CreateLock,
  type Lock,
  type LockModule,
} from "../../contracts/lock-adapter.ts";
import { isBridged } from "../../contracts/module-ref.ts";
import type { QueueModule } from "../../contracts/queue.ts";
import { parentProcessRpcPort, RpcChannel } from "../../core/channel.ts";
import { messageOf } from "../../core/errors.ts";
import { isBuiltInWorkload } from "../../core/folders.ts";
import { collectGarbage, keepHeapSmall, SMALL_HEAP_FLAG } from "../../core/garbage.ts";
import { normalizeHostPort } from "../../core/host-names.ts";
import { type ConnectDestination, type ConnectOverride, interceptConnect } from "../../core/intercept-connect.ts";
import { requireExportedFunction } from "../../core/load-module.ts";
import { ownCpuWaitMs } from "../../core/process-state.ts";
import { registerSecret } from "../../core/secrets.ts";
import { awaitWithIdleTimeout, TIMED_OUT } from "../../core/waiting.ts";
import type { ClockChange } from "../../faults/fault.ts";
import { type ArmedTrigger, createTriggers, reportToOrchestrator } from "../../faults/triggers.ts";
import type { WallClock } from "../../faults/wall-clock.ts";
import { type Journal, nullJournal, openJournal, teeJournal } from "../../history/journal.ts";
import type { BestCaseCost, LongUse } from "../../results/lock-schema.ts";
import { allowRunServer } from "../../sandbox/current.ts";
import { measureBestCase } from "../benchmark/best-case.ts";
import type { LockCallCounts } from "../benchmark/count-calls.ts";
import { measureLongUse } from "../benchmark/long-use.ts";
import {
  type BenchmarkCaller,
  createPingOnlyLockStub,
  type LockCallSchedule,
  type TimedLockCycle,
  timeCalls,
} from "../benchmark/time-calls.ts";
import { type TimedJobs, type TimeSliceSchedule, timeJobs } from "../benchmark/time-jobs.ts";
import { findNoOpLock } from "../bridge/languages.ts";
import { recordStderrInJournal } from "../bridge/stderr.ts";
import { createLockAdapterFromCallOption, readCallOption } from "../call/call.ts";
import { needsRedisAuthProxy, startRedisAuthProxy } from "../call/login-relay.ts";
import { chooseRedisEnv, watchRedisAddresses } from "../call/own-address.ts";
import { loadFreshCopy, loadWorkload, type ProjectImporter } from "../call/project.ts";
import {
  bindToLockContext,
  redirectLockConnections,
  runInLockContext,
  stopRedirectingConnections,
} from "../call/redirect-real.ts";
import type { Levels } from "../leaks/count.ts";
import type { WorkerCensus } from "../leaks/worker-census.ts";
import {
  exitOnJournalError,
  type OrchestratorFunctions,
  type ProxyClientIdentity,
  type WorkerAssignment,
} from "../messages.ts";
import { connectEffectLog } from "../run/effect-log.ts";
import { findKeyCollision, inferKeyTemplates, type KeyTemplate } from "../trace/key-templates.ts";
import { batchSocketWrites } from "./batch-writes.ts";
import { runClosedLoopLoad } from "./closed-loop.ts";
import { refuseSingleNodeClient } from "./cluster-client.ts";
import {
  type ConnectedWorker,
  connectWorker,
  type HandlerSetup,
  lockContextOf,
  type WorkloadModules,
  watchOpenResources,
} from "./connected-worker.ts";
import { callAsPromise } from "./contract-answers.ts";
import type { SummariseLatencies } from "./cycle-recorder.ts";
import { connectPingProbe } from "./reference.ts";
import { capabilitiesOfLock } from "./verify-lock.ts";

/** Lets the orchestrator call the functions of a `LockWorker` in this process. */
export function serveOrchestrator(clock: WallClock): void {
  const worker = new LockWorker(clock, (reason) => channel.notify("reportBreach", reason));
  const channel = new RpcChannel<OrchestratorFunctions, LockWorker>(parentProcessRpcPort(), worker);
  // As in a rolling deployment: the worker takes no more jobs, finishes the running jobs, and exits.
  process.once("SIGTERM", () => void worker.close().finally(() => process.exit(0)));
}

/** What a worker process does when the orchestrator calls, in this order: `load`, `connect`, `takeJobs`, `finish`. */
export class LockWorker {
  private readonly clock: WallClock;
  private readonly reportBreach: (reason: string) => void;
  private readonly cpuLoad = createCpuLoad();
  private readonly isClean = watchOpenResources();
  private loaded: { assignment: WorkerAssignment; workloads: WorkloadModules | undefined } | undefined;
  /**
   * True if the lock opened its own Redis client, which would outlive this plan and so prevents reusing the process.
   */
  private hasOwnClient = false;
  /** In a long run: the modules of the previous round, whose `createLock` returns the same lock if that is kept. */
  private kept: WorkloadModules | undefined;
  private census: WorkerCensus | undefined;
  private connected: ConnectedWorker | undefined;
  private baselineLock: Lock | undefined;
  private reference: BenchmarkCaller | undefined;
  private summarise: SummariseLatencies | undefined;
  private stopReporting = (): void => {};
  private begun: Promise<void> | undefined;

  constructor(clock: WallClock, reportBreach: (reason: string) => void) {
    this.clock = clock;
    this.reportBreach = reportBreach;
  }

  /**
   * Loads the plan's modules without connecting. The user's lock may connect while it loads, so it is deferred to
   * `connect`.
   */
  async load(assignment: WorkerAssignment): Promise<void> {
    for (const { password } of [...assignment.lockNodes, assignment.queueNode]) registerSecret(password);
    for (const { host, port } of [...assignment.lockNodes, assignment.queueNode, assignment.witnessNode])
      allowRunServer(normalizeHostPort(host, port));
    if (!this.kept) stopRedirectingConnections();
    // The process may have been started for a round that saved memory.
    if (process.execArgv.includes(SMALL_HEAP_FLAG)) keepHeapSmall(assignment.savesMemory === true);
    this.summarise = talliesCycles(assignment.plan) ? await loadHistograms() : undefined;
    if (assignment.countsResources) this.census ??= new (await import("../leaks/worker-census.ts")).WorkerCensus();
    const { lock } = assignment.arm;
    // Only the user's modules have source maps.
    if (![lock, assignment.plan.job, assignment.plan.queue].every(isBuiltInWorkload))
      process.setSourceMapsEnabled(true);
    const loadsNow = !this.kept && (isBuiltInWorkload(lock) || isBridged(lock));
    this.loaded = { assignment, workloads: loadsNow ? await loadWorkloads(assignment) : this.kept };
  }

  /** Loads the user's lock, with all its Redis connections redirected to the run's server. */
  private async loadRedirected(assignment: WorkerAssignment): Promise<WorkloadModules> {
    const { arm, plan, lockNodes, queueNode, witnessNode, discoverable = [] } = assignment;
    const { host, port, sentinel, cluster } = lockNodes[0]!;
    const others = [...discoverable, ...(sentinel?.sentinels ?? []), ...(cluster?.nodes ?? [])];
    const noteAddress = watchRedisAddresses(arm.lock.path, (reason) => this.reportBreach(`${reason}.`));
    const relay = needsRedisAuthProxy(lockNodes[0]!) ? await startRedisAuthProxy(lockNodes[0]!) : undefined;
    redirectLockConnections({
      to: relay?.address ?? { host, port },
      relay,
      given: [...lockNodes, queueNode, witnessNode, ...others],
      isAdapter: readCallOption(arm.lock.options) === undefined,
      sharesProcess: !isBuiltInWorkload(plan.job) || !isBuiltInWorkload(plan.queue),
      variables: await chooseRedisEnv(arm.lock.path),
      onUse: noteAddress,
      onOwnAddress: () => {
        this.hasOwnClient = true;
      },
    });
    const workloads = await loadWorkloads(assignment);
    // Modules may open timers and connections right after they load. These must not count as leaks of the lock.
    await setImmediate();
    return workloads;
  }

  /**
   * Makes the lock and connects. Returns the templates of the lock's Redis keys; null: they are not known.
   * @param limitMs how long createLock may wait
   */
  async connect(limitMs: number): Promise<readonly KeyTemplate[] | null> {
    if (!this.loaded) throw new Error("The worker was told to connect before it had loaded its modules");
    const { assignment } = this.loaded;
    const { isBenchmark, startedAtMonotonicNs } = assignment;
    const journal = isBenchmark ? nullJournal(BigInt(startedAtMonotonicNs)) : journalOf(assignment);
    this.stopReporting = reportUnhandled(journal);
    recordStderrInJournal(journal);
    if (assignment.mark) identifyConnectionsToProxy(assignment.mark);
    // Enable batching before loading the user's lock, which may connect while it loads.
    if (measuresCycles(assignment.plan) && !this.kept) batchSocketWrites();
    const workloads = this.loaded.workloads ?? (await this.loadRedirected(assignment));
    const companions = await Promise.all((assignment.companions ?? []).map((one) => this.openCompanion(one)));
    const journals = [journal, ...companions.map((companion) => companion.journal)];
    // The main baseline's figures need the worker's samples and PINGs too. The plain handlers' figures do not.
    const ofProcess = companions.reduce(
      (all, companion) => (companion.assignment.arm.look ? teeJournal(all, companion.journal) : all),
      journal,
    );
    const connecting = connectWorker(assignment, workloads, {
      clock: this.clock,
      journal,
      startSampling: () => (isBenchmark ? () => {} : startSampling(ofProcess)),
      // The journal is flushed first, because the fault may stop or kill the worker at this event.
      triggers: createTriggers((line) => {
        for (const one of journals) one.flush();
        reportToOrchestrator(line);
      }, stopOwnGroup),
      companions,
      connectEffectLog: (node) => connectEffectLog(node, { enforceFencing: assignment.plan.fencing === "on" }),
      connectReference: () => connectPingProbe(assignment.lockNodes[0]!, ofProcess),
      breach: ({ message }) => this.reportBreach(message),
    });
    const connected = await awaitWithIdleTimeout(limitMs, connecting);
    if (connected === TIMED_OUT) {
      throw new Error(
        `createLock() in ${assignment.arm.lock.path} had not returned after ${limitMs / 1_000} s. ` +
          "Look for a promise that never resolves, or a connection that it waits for",
      );
    }
    this.connected = connected;
    const { lock } = this.connected;
    const isWarm = this.kept !== undefined || undefined;
    if (assignment.longRun) this.kept = assignment.longRun.keepsLock ? withLock(workloads, lock) : workloads;
    for (const handler of [{ journal, lock }, ...companions]) {
      const detail = { ...describeLockForChecks(handler.lock ?? lock), isWarm };
      handler.journal.record({ op: "worker", phase: "info", outcome: "ready", detail });
    }
    return inferKeyTemplates(lock) ?? null;
  }

  private async openCompanion(assignment: WorkerAssignment): Promise<HandlerSetup> {
    const handler = { assignment, journal: journalOf(assignment) };
    if (assignment.arm.lock.path === this.loaded?.assignment.arm.lock.path) return handler;
    return { ...handler, lock: await createBaselineLock(assignment, this.clock) };
  }

  /** Acquires a key and releases it. Throws where the lock cannot reach its server or log in. */
  async tryLock(): Promise<void> {
    const { lock, assignment } = this.connectedWorker();
    await smokeTestLock(lock, assignment);
  }

  /** Takes jobs, or acquires and releases as fast as it can, until `finish`. */
  async takeJobs(triggers: readonly ArmedTrigger[]): Promise<void> {
    const worker = this.connectedWorker();
    const { load } = worker.assignment.plan;
    if (load.kind === "max") return runClosedLoopLoad(worker, load, this.summarise);
    this.begun = worker.takeJobs(triggers);
    await this.begun;
  }

  timeCalls(schedule: LockCallSchedule): Promise<TimedLockCycle[]> {
    return timeCalls(this.connectedWorker(), schedule);
  }

  /**
   * Times the plain Redis PINGs that lock latency is compared with. This process never creates the lock, so the lock
   * cannot slow them down.
   */
  timePings(schedule: LockCallSchedule): Promise<TimedLockCycle[]> {
    this.reference ??= connectAsReference(this.loaded!.assignment);
    return timeCalls(this.reference, schedule);
  }

  measureBestCase(): Promise<BestCaseCost> {
    const worker = this.connectedWorker();
    const { assignment } = worker;
    // A module may refuse to load twice, for example because it registers a metric with a package.
    const createCopy = (): Promise<Lock | undefined> => createFreshLock(assignment, this.clock).catch(() => undefined);
    return measureBestCase(worker, connectAsReference(assignment), createCopy);
  }

  measureLongUse(): Promise<LongUse> {
    const worker = this.connectedWorker();
    return measureLongUse(worker, connectAsReference(worker.assignment));
  }

  async timeJobs(schedule: TimeSliceSchedule): Promise<TimedJobs> {
    const worker = this.connectedWorker();
    this.baselineLock ??= await createBaselineLock(worker.assignment, this.clock);
    return await timeJobs(worker, this.baselineLock, schedule);
  }

  countCalls(): LockCallCounts {
    return this.connectedWorker().callCounts;
  }

  setClock(change: ClockChange): void {
    this.clock.change(change);
  }

  async setCpuLoad(threads: number): Promise<void> {
    await this.cpuLoad.set(threads);
  }

  block(durationMs: number): void {
    blockEventLoop(durationMs);
  }

  readMemory(): NodeJS.MemoryUsage {
    collectGarbage();
    return process.memoryUsage();
  }

  countResources(): Levels | undefined {
    return this.census?.count();
  }

  /** Does nothing: the answer shows that the process runs. */
  ping(): void {}

  /** Takes no more jobs, ends those that run, closes every connection. */
  async close(): Promise<void> {
    await this.connected?.close();
  }

  /**
   * Closes the worker and exits. With `mayStay`, a process that leaked nothing stays alive for reuse, and only then
   * does the call return. A long run's worker always stays, so that what it leaks adds up.
   */
  async finish(mayStay: boolean): Promise<void> {
    await this.cpuLoad.set(0);
    await this.begun?.catch(() => {});
    await this.close();
    const stays = mayStay && (this.kept !== undefined || (!this.hasOwnClient && (await this.isClean())));
    if (!stays) process.exit(0);
    this.stopReporting();
    this.clock.change({ offsetMs: 0, speed: 1 });
    this.loaded = undefined;
    this.connected = undefined;
    this.begun = undefined;
  }

  private connectedWorker(): ConnectedWorker {
    if (!this.connected) throw new Error("The worker was told to work before it was connected");
    return this.connected;
  }
}

const withLock = (workloads: WorkloadModules, lock: Lock): WorkloadModules => ({
  ...workloads,
  createLock: () => lock,
});

function connectAsReference(assignment: WorkerAssignment): BenchmarkCaller {
  if (assignment.mark) identifyConnectionsToProxy(assignment.mark);
  const journal = nullJournal(BigInt(assignment.startedAtMonotonicNs));
  const lock = createPingOnlyLockStub(connectPingProbe(assignment.lockNodes[0]!, journal));
  return { assignment, journal, lock, ending: new AbortController().signal };
}

/** Pauses the worker's whole process group, which includes the process of a lock in another language. */
const stopOwnGroup = (): void => void process.kill(-process.pid, "SIGSTOP");

/**
 * True if workers acquire and release free keys as fast as Redis answers, which is the only load that gains from
 * batched socket writes. Processes are not reused after such a run.
 */
const measuresCycles = ({ load }: WorkerAssignment["plan"]): boolean =>
  load.kind === "max" && load.holdMs === undefined && load.hotKeys === undefined;

/** A matrix case with a fixed number of cycles judges each one, and so may the user's own checks. */
const talliesCycles = (plan: WorkerAssignment["plan"]): boolean =>
  measuresCycles(plan) && !("cycles" in plan.load) && !plan.checks?.length;

async function loadHistograms(): Promise<SummariseLatencies> {
  const { summariseLatencies } = await import("../../statistics/histogram.ts");
  // The first call compiles WebAssembly, which must not happen under load.
  summariseLatencies([]);
  return summariseLatencies;
}

/** Describes a lock for the checks, which judge it by its declared capabilities. */
export const describeLockForChecks = (lock: Lock) => ({
  capabilities: capabilitiesOfLock(lock),
  sameKey: findKeyCollision(lock),
});

function journalOf({ journalFile: file, startedAtMonotonicNs, round, arm, worker, incarnation }: WorkerAssignment) {
  const onFailure = exitOnJournalError;
  try {
    return openJournal({ file, startedAtMonotonicNs, round, arm: arm.name, worker, incarnation, onFailure });
  } catch (error) {
    return exitOnJournalError(error);
  }
}

/**
 * The timeout for the startup test's acquire and release. The servers are up, so a client that gets no reply has the
 * wrong address.
 */
const TRY_LIMIT_MS = 12_000;

const AS_IOREDIS_DOES = "as `new Redis(ioredisOptions(node))` does (docs/reference/lock-adapters.md)";

/** Errors of a client that is set up wrongly, and what the user has to do. */
const ADVICE: readonly (readonly [RegExp, string])[] = [
  [
    /NOAUTH|HELLO must be called/,
    `The lock's Redis client sends no password. Give it the node's \`username\` and \`password\`, ${AS_IOREDIS_DOES}.`,
  ],
  [
    /WRONGPASS|invalid password/i,
    `The lock's Redis client sends different credentials. Give it the node's \`username\` and \`password\`, ${AS_IOREDIS_DOES}.`,
  ],
  [
    /NOPERM/,
    "Allow the Redis user in --redis to run this command on the run's keys (ACL SETUSER), or connect as another user.",
  ],
  [
    /certificate|wrong version number|EPROTO|ERR_SSL|ERR_TLS|ECONNREFUSED|ENOTFOUND|EHOSTUNREACH|ECONNRESET|max retries per request|Connection is closed/i,
    `The lock's Redis client does not reach the server. Give it the node's \`host\`, \`port\` and \`tls\`, ${AS_IOREDIS_DOES}.`,
  ],
];

/** A lock may throw until its client has connected, so it gets further tries after these pauses. */
const RETRY_PAUSES_MS = [200, 2_000];

/**
 * Smoke-tests the lock before any fault, by acquiring and releasing an unused key. A wrong result is not an error here,
 * because the correctness checks report it later.
 * @throws Error when the lock cannot reach its server or log in, or throws at every attempt
 */
export async function smokeTestLock(
  lock: Lock,
  assignment: WorkerAssignment,
  pausesMs = RETRY_PAUSES_MS,
): Promise<void> {
  const failure = await tryOnce(lock, assignment, "holdfast-first-try");
  if (failure === undefined) return;
  for (const pauseMs of pausesMs) {
    await sleep(pauseMs);
    if ((await tryOnce(lock, assignment, `holdfast-try-${pauseMs}`)) === undefined) return;
  }
  const advice =
    adviseOnUnknownCommand(failure) ??
    lock.routine?.setupAdvice ??
    "Fix that error first. Check the lock's arguments and environment variables.";
  throw new Error(`${assignment.arm.lock.path} fails without any fault or contention: ${failure}. ${advice}`);
}

/** The commands that locks use and that older servers lack, with the first server that has them. */
const NEWER_COMMANDS: readonly (readonly [RegExp, string])[] = [
  [/^(DELEX|DIGEST|MSETEX)$/i, "Redis 8.4"],
  [/^DELIFEQ$/i, "Valkey 9.0"],
  [/^H(SETEX|GETEX|GETDEL)$/i, "Redis 8.0"],
  [/^HP?(EXPIRE|EXPIREAT|TTL)$/i, "Redis 7.4"],
];

function adviseOnUnknownCommand(failure: string): string | undefined {
  const [, command = ""] = /unknown command ['`](\w+)/.exec(failure) ?? [];
  const server = NEWER_COMMANDS.find(([names]) => names.test(command))?.[1];
  return (
    server &&
    `${command.toUpperCase()} needs ${server} or later, and this run's server is older or of another kind. Put such a server first on PATH, or set HARNESS_REDIS_BIN to its folder.`
  );
}

/** Acquires and releases a key once. Returns a clause that describes the error, if a call threw. */
async function tryOnce(
  lock: Lock,
  { arm, plan, lockNodes }: WorkerAssignment,
  key: string,
): Promise<string | undefined> {
  const { path } = arm.lock;
  const acquired = callAsPromise(() => lock.acquire(key, plan.ttlMs, { signal: new AbortController().signal }));
  const outcome = await awaitWithIdleTimeout(
    TRY_LIMIT_MS,
    acquired.catch((error: unknown): AcquireOutcome => ({ outcome: "failed", error })),
  );
  const given = `although its Redis (${lockNodes.map(({ host, port }) => `${host}:${port}`).join(", ")}) is reachable`;
  if (outcome === TIMED_OUT) {
    throw new Error(
      `acquire() in ${path} had not returned after ${TRY_LIMIT_MS / 1_000} s, ${given}. Look for a promise that never resolves, or for a ` +
        `client that connects to another address: give it the node's \`host\`, \`port\` and \`tls\`, ${AS_IOREDIS_DOES}.`,
    );
  }
  if (lockNodes[0]?.cluster) await awaitWithIdleTimeout(TRY_LIMIT_MS, refuseSingleNodeClient(lock, path, plan.ttlMs));
  if (outcome.outcome === "granted") {
    const released = await awaitWithIdleTimeout(
      TRY_LIMIT_MS,
      callAsPromise(() => lock.release(key, outcome.token)).catch((error: unknown) => ({ error })),
    );
    if (released === TIMED_OUT) {
      throw new Error(
        `release() in ${path} had not returned after ${TRY_LIMIT_MS / 1_000} s, ${given}. Look for a promise that never resolves.`,
      );
    }
    const { outcome: answer, error } = Object(released);
    // An adapter answers "unknown" to every release if its library reports no result. A wrapped function does so only
    // if it threw.
    if (answer === "unknown" && !lock.routine) return undefined;
    // A lock that runs its job twice is reported by the checks, and not as a startup error.
    if (error !== undefined && messageOf(error) !== CALLED_TWICE) return `release threw "${messageOf(error)}"`;
  }
  if (outcome.outcome !== "failed" && outcome.outcome !== "indeterminate") return undefined;
  const said = [outcome.error, ...(outcome.nodeErrors ?? []).map(({ error }) => error)].map(messageOf).join("; ");
  const advice = ADVICE.find(([pattern]) => pattern.test(said))?.[1];
  if (advice !== undefined)
    throw new Error(`${path} cannot acquire a lock, ${given}: ${said.replace(/\.$/, "")}. ${advice}`);
  return `acquire threw "${said}"`;
}

/** Returns a module's lock factory. A lock that declares three servers gets only three, even if the run has more. */
export function lockFactoryFromModule(
  module: Record<string, unknown>,
  path: string,
  call?: string,
  project?: ProjectImporter,
): CreateLock {
  if (call !== undefined) return createLockAdapterFromCallOption(module, call, path, project).createLock;
  const create = requireExportedFunction<CreateLock>(module, "createLock", path);
  const { nodes = 1 } = (module as Partial<LockModule>).capabilities ?? {};
  return nodes === 1 ? create : (context) => create({ ...context, nodes: context.nodes.slice(0, nodes) });
}

/**
 * Creates the no-op lock for the no-lock throughput baseline. For a lock in another language, the no-op also runs in a
 * subprocess, so that the cost of calling it cancels out.
 */
async function createBaselineLock(assignment: WorkerAssignment, clock: WallClock): Promise<Lock> {
  const { plan, arm, lockNodes, keyPrefix } = assignment;
  const baseline = plan.arms.find(({ role }) => role === "control");
  if (!baseline) throw new Error("The worker was told to run without the lock, but the plan has no baseline");
  const lock = findNoOpLock(arm.lock) ?? baseline.lock;
  const createLock = await loadLockOf({ ...assignment, arm: { ...baseline, lock } });
  return await createLock({ nodes: lockNodes, options: {}, keyPrefix, clock });
}

/**
 * Creates a lock whose counters and caches start anew. Undefined for a lock in another language, whose process starts
 * too slowly.
 */
async function createFreshLock(assignment: WorkerAssignment, clock: WallClock): Promise<Lock | undefined> {
  const { lock } = assignment.arm;
  if (isBridged(lock)) return undefined;
  const context = lockContextOf(assignment, clock);
  if (isBuiltInWorkload(lock)) return await (await loadLockOf(assignment))(context);
  const { module, project } = await runInLockContext(() => loadFreshCopy(lock.path));
  return await bindToLockContext(lockFactoryFromModule(module, lock.path, readCallOption(lock.options), project))(
    context,
  );
}

async function loadLockOf({ arm: { lock }, mark }: WorkerAssignment): Promise<CreateLock> {
  if (!isBridged(lock))
    return bindToLockContext(
      lockFactoryFromModule(
        await runInLockContext(() => loadWorkload(lock.path)),
        lock.path,
        readCallOption(lock.options),
      ),
    );
  const { createNonJavaScriptLock } = await import("../bridge/bridged-lock.ts");
  // A lock in another language cannot choose its source address, so give it this worker's dedicated ports, by which the
  // fault proxy identifies it.
  const ownPorts = mark && "ownPorts" in mark ? mark.ownPorts : {};
  return (context) => {
    const nodes = context.nodes.map((node) => ({ ...node, port: ownPorts[node.port] ?? node.port }));
    return createNonJavaScriptLock(lock, { ...context, nodes });
  };
}

/** Loads the lock, the queue and the job of an assignment. */
async function loadWorkloads(assignment: WorkerAssignment): Promise<WorkloadModules> {
  const { queue, job } = assignment.plan;
  // Load the lock first, because the job may import the lock's Redis client.
  const createLock = await loadLockOf(assignment);
  const [queueModule, jobModule] = await Promise.all([queue, job].map(({ path }) => loadWorkload(path)));
  return {
    createLock,
    createConsumer: requireExportedFunction<QueueModule["createConsumer"]>(queueModule!, "createConsumer", queue.path),
    job: jobFromModule(jobModule!, job.path),
  };
}

export function jobFromModule(module: Record<string, unknown>, path: string): Job {
  const job = (module.job ?? module) as Partial<Job>;
  if (typeof job.perform !== "function") throw new Error(`${path} must export \`job\` with a function \`perform\``);
  return job as Job;
}

/** Threads that only compute, so that the worker gets less processor time. */
interface CpuLoad {
  set(threads: number): Promise<void>;
}

const COMPUTE = "let x = 1; for (;;) x = Math.sqrt(x + 2);";

function createCpuLoad(): CpuLoad {
  let threads: Worker[] = [];
  return {
    async set(count) {
      await Promise.all(threads.map((thread) => thread.terminate()));
      threads = Array.from({ length: count }, () => new Worker(COMPUTE, { eval: true }));
    },
  };
}

/** Keeps the event loop busy. Timers and replies wait until it is over. */
function blockEventLoop(durationMs: number): void {
  const until = performance.now() + durationMs;
  while (performance.now() < until);
}

/**
 * Records a rejection or an exception that nobody handled, just before the process ends by it. The process ends as it
 * would without the harness.
 */
function reportUnhandled(journal: Journal): () => void {
  const note = (error: unknown) => {
    journal.record({ op: "sample", phase: "info", detail: { unhandled: messageOf(error) } });
    journal.flush();
  };
  process.on("uncaughtExceptionMonitor", note);
  return () => process.off("uncaughtExceptionMonitor", note);
}

const SAMPLE_EVERY_MS = 1_000;

/** Records the worker's memory, event loop delay and open handles every second, from its first second on. */
function startSampling(journal: Journal): () => void {
  const delay = monitorEventLoopDelay({ resolution: 10 });
  delay.enable();
  const timer = setInterval(sample, SAMPLE_EVERY_MS);
  timer.unref();
  let sampledAtMs = performance.now();
  let used = readUsedTimes();
  process.on("uncaughtExceptionMonitor", sampleBeforeDeath);

  /**
   * Takes a last sample before a crash. Node's delay histogram covers only completed event loop turns, so the time that
   * it lacks is counted as the current turn's delay.
   */
  function sampleBeforeDeath(): void {
    const endedMs = delay.count === 0 ? 0 : (delay.count * delay.mean) / 1e6;
    sample(performance.now() - sampledAtMs - endedMs);
    journal.flush();
  }

  function sample(presentTurnMs = 0): void {
    const { rss, heapUsed } = process.memoryUsage();
    const before = used;
    used = readUsedTimes();
    journal.record({
      op: "sample",
      phase: "info",
      detail: {
        rssBytes: rss,
        heapUsedBytes: heapUsed,
        loopDelayP99Ms: delay.percentile(99) / 1e6,
        loopDelayMaxMs: Math.max(delay.max / 1e6, presentTurnMs),
        cpuMs: used.cpuMs - before.cpuMs,
        cpuWaitMs: used.cpuWaitMs - before.cpuWaitMs,
        loopActiveMs: used.active - before.active,
        loopIdleMs: used.idle - before.idle,
        handles: process.getActiveResourcesInfo().length,
      } satisfies SampleDetail,
    });
    delay.reset();
    sampledAtMs = performance.now();
  }

  return () => {
    clearInterval(timer);
    process.off("uncaughtExceptionMonitor", sampleBeforeDeath);
    delay.disable();
    sample();
  };
}

/** How long this process has used a processor and waited for one, and its event loop's times, in ms since its start. */
function readUsedTimes(): { cpuMs: number; cpuWaitMs: number; active: number; idle: number } {
  const { user, system } = process.cpuUsage();
  const { active, idle } = performance.eventLoopUtilization();
  return { cpuMs: (user + system) / 1_000, cpuWaitMs: ownCpuWaitMs(), active, idle };
}

let currentMark: ProxyClientIdentity | undefined;

/**
 * Makes this process's connections identifiable to the fault proxy, replacing any earlier mark. Patches Node's socket
 * `connect`, because few Redis clients have a suitable option. Call this before any library loads.
 */
export function identifyConnectionsToProxy(mark: ProxyClientIdentity): void {
  if (!currentMark)
    interceptConnect(Socket.prototype, (_, destination) => currentMark && applyMark(currentMark, destination));
  currentMark = mark;
}

/**
 * Sets the port or source address by which the fault proxy identifies this worker. Returns undefined for a connection
 * that does not go to the proxy.
 */
function applyMark(mark: ProxyClientIdentity, { port, localAddress }: ConnectDestination): ConnectOverride {
  if ("ownPorts" in mark) {
    const own = mark.ownPorts[Number(port)];
    return own === undefined ? undefined : { to: { port: own } };
  }
  return mark.ports.includes(Number(port)) && !localAddress ? { to: { localAddress: mark.localAddress } } : undefined;
}
