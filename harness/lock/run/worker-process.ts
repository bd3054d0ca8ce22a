import { isBridged } from "../../contracts/module-ref.ts";
import { RpcChannel, type RpcPort } from "../../core/channel.ts";
import { HarnessError, lastErrorLine, messageOf, UsageError } from "../../core/errors.ts";
import { SMALL_HEAP_FLAG } from "../../core/garbage.ts";
import { startNodeChild } from "../../core/node-child.ts";
import { requirePosixSignals } from "../../core/platform.ts";
import { waitForProcessState } from "../../core/process-state.ts";
import { redactSecrets } from "../../core/secrets.ts";
import { StorageError } from "../../core/storage-error.ts";
import type { Supervisor } from "../../core/supervisor/parent.ts";
import { killProcessGroup } from "../../core/supervisor/process-identity.ts";
import { awaitWithTimeout, createFailureChannel } from "../../core/waiting.ts";
import { type FaultWorker, nowNs } from "../../faults/fault.ts";
import type { ArmedTrigger, TriggerLine } from "../../faults/triggers.ts";
import type { Journal } from "../../history/journal.ts";
import type { BestCaseCost, LongUse } from "../../results/lock-schema.ts";
import { sumFields } from "../../statistics/sums.ts";
import type { LockCallCounts } from "../benchmark/count-calls.ts";
import type { LockCallSchedule, TimedLockCycle } from "../benchmark/time-calls.ts";
import type { TimedJobs, TimeSliceSchedule } from "../benchmark/time-jobs.ts";
import { hostNameFlag, hostNameOf } from "../host-name.ts";
import type { Levels } from "../leaks/count.ts";
import {
  externalKillError,
  type OrchestratorFunctions,
  parseJournalWriteError,
  type WorkerAssignment,
  type WorkerExit,
} from "../messages.ts";
import type { KeyTemplate } from "../trace/key-templates.ts";
import type { LockWorker } from "../worker/lock-worker.ts";

/** One worker, as the orchestrator sees it. */
export interface WorkerProcess extends Omit<FaultWorker, "kill" | "terminate"> {
  /** Undefined: the process is on another machine. */
  readonly pid: number | undefined;
  readonly assignment: WorkerAssignment;
  /**
   * Resolves when the modules of the assignment are loaded. Rejects with the worker's reason when it cannot load them.
   */
  readonly loaded: Promise<void>;
  /**
   * Creates the lock and connects. Returns the templates of the lock's Redis keys; null: they are not known.
   * @param limitMs how long createLock may wait for something
   */
  connect(limitMs?: number): Promise<readonly KeyTemplate[] | null>;
  /**
   * Acquires a key once, and releases it. Rejects with a WorkerRefusal when the lock cannot reach its server or log in.
   */
  tryLock(): Promise<void>;
  /** Resolves when the worker waits for jobs. With `--rate max`, it resolves when the work is over. */
  takeJobs(triggers: readonly ArmedTrigger[]): Promise<void>;
  /** The worker's methods for the latency and throughput benchmarks. Absent in virtual time. */
  timePings?(schedule: LockCallSchedule): Promise<TimedLockCycle[]>;
  measureBestCase?(): Promise<BestCaseCost>;
  measureLongUse?(): Promise<LongUse>;
  timeCalls?(schedule: LockCallSchedule): Promise<TimedLockCycle[]>;
  timeJobs?(schedule: TimeSliceSchedule): Promise<TimedJobs>;
  countCalls?(): Promise<LockCallCounts>;
  /** Resolves when the worker has ended its jobs and is gone; rejects when it ended in another way. */
  finish(): Promise<void>;
  /** Sends SIGKILL, which ends even a stopped process. */
  kill(): void;
  /** SIGTERM, and SIGKILL after the grace period. */
  terminate(graceMs: number): void;
  readonly exited: Promise<WorkerExit>;
}

export interface WorkerProcessOptions {
  assignment: WorkerAssignment;
  supervisor: Supervisor;
  onTrigger(trigger: TriggerLine): void;
  /** Called when a lock method returns a value that the lock adapter interface does not allow. */
  onBreach(breach: WorkerModuleError): void;
  /** A process that an earlier worker used, and left clean. Absent: a new process is started. */
  reused?: ConnectedProcess | undefined;
  /** Gets the process for reuse, if the worker has left nothing open. Absent: the process exits. */
  recycle?(connected: ConnectedProcess): void;
}

/** A process in which a `LockWorker` runs, here or on another host. */
export interface ProcessHandle {
  readonly pid: number | undefined;
  readonly exited: Promise<WorkerExit>;
  readonly port: Pick<RpcPort, "send" | "onMessage">;
  signal(name: "SIGKILL" | "SIGTERM" | "SIGCONT"): void;
  /** SIGSTOP. Resolves once the process is seen stopped. */
  stop(): Promise<void>;
  /** Called when the worker reports an event that triggers a planned fault, such as acquiring a lock. */
  onTrigger: (trigger: TriggerLine) => void;
}

/** A process whose `LockWorker` can be called. It can be reused for several workers in turn. */
export interface ConnectedProcess extends ProcessHandle {
  readonly channel: RpcChannel<LockWorker, OrchestratorFunctions>;
  /** Called when the lock gives an answer that its contract does not allow. */
  onBreach: (breach: WorkerModuleError) => void;
  /** Called when the process ends. Unlike a handler of `exited`, it can be replaced, which frees earlier rounds. */
  onExit: (exit: WorkerExit) => void;
  /** The process's memory after a garbage collection. */
  readMemory(): Promise<NodeJS.MemoryUsage>;
  /** Undefined unless its assignment has `countsResources`. */
  countResources(): Promise<Levels | undefined>;
}

/** How long a worker may take to answer, ms. It is long, because the machine may be busy. */
const ANSWER_LIMIT_MS = 20_000;
/**
 * A backstop timeout for worker steps that enforce their own time limit, such as loading the lock. These steps have
 * already succeeded in another process, so only an overloaded machine takes this long.
 */
const BUSY_LIMIT_MS = 180_000;
/** How long a lock in another language may take to start, ms. It may import a whole application. */
const BRIDGE_START_LIMIT_MS = 120_000;
const STDERR_TAIL = 4_000;
/** How long a worker may take to stop after it said that it stops itself, ms. */
const SELF_STOP_LIMIT_MS = 20_000;

export function startWorkerProcess(options: WorkerProcessOptions): WorkerProcess {
  const { assignment, supervisor, onTrigger, onBreach, recycle } = options;
  const connected =
    options.reused ??
    connectProcess(
      startLocalProcess(supervisor, hostNameOf(assignment.plan, assignment.worker), assignment.savesMemory),
    );
  connected.onTrigger = onTrigger;
  connected.onBreach = onBreach;
  const { pid, channel } = connected;
  const { path } = assignment.arm.lock;
  const { promise: exited, resolve: end } = Promise.withResolvers<WorkerExit>();
  connected.onExit = end;
  let isRecycled = false;

  // If a worker exits before it is ready, either the module that it loads or an external signal is the cause.
  const asRefusal = (doing: string, late: (error: NoAnswer) => string) => (error: unknown) => {
    if (error instanceof WorkerEnded) {
      throw (
        externalKillError(assignment.worker, error.exit) ??
        new WorkerModuleError(`the worker that ${doing} ${path} ${error.how}`)
      );
    }
    if (error instanceof NoAnswer) throw new WorkerModuleError(late(error));
    throw error;
  };
  const loaded = awaitWorkerReply(channel.call("load", assignment), BUSY_LIMIT_MS).catch(
    asRefusal("loads", ({ message }) => `${path}: the worker that loads it ${message}`),
  );
  loaded.catch(() => {});
  let starting: Promise<unknown> = loaded;

  return {
    pid,
    assignment,
    exited,
    loaded,
    name: `worker:${assignment.worker}`,
    connect(creationLimitMs = ANSWER_LIMIT_MS) {
      const limitMs = isBridged(assignment.arm.lock) ? BRIDGE_START_LIMIT_MS : creationLimitMs;
      const connecting = loaded.then(() =>
        awaitWorkerReply(channel.call("connect", limitMs), BUSY_LIMIT_MS).catch(
          asRefusal("runs createLock of", ({ message }) => `${path}: the worker that runs its createLock ${message}`),
        ),
      );
      starting = connecting;
      return connecting;
    },
    tryLock: () => awaitWorkerReply(channel.call("tryLock"), BUSY_LIMIT_MS),
    // Ignore a failed call, because the recorded history already shows that this worker took no jobs.
    takeJobs: (triggers) => channel.call("takeJobs", triggers).catch(() => {}),
    timePings: (schedule) => channel.call("timePings", schedule),
    measureBestCase: () => channel.call("measureBestCase"),
    measureLongUse: () => channel.call("measureLongUse"),
    timeCalls: (schedule) => channel.call("timeCalls", schedule),
    timeJobs: (schedule) => channel.call("timeJobs", schedule),
    countCalls: () => channel.call("countCalls"),
    stop: () => connected.stop(),
    async resume() {
      connected.signal("SIGCONT");
      await awaitWorkerReply(channel.call("ping"));
    },
    setClock: (change) => awaitWorkerReply(channel.call("setClock", change)),
    setCpuLoad: (threads) => awaitWorkerReply(channel.call("setCpuLoad", threads)),
    async block(durationMs) {
      channel.notify("block", durationMs);
    },
    async finish() {
      // Wait for startup first. A connection that completed after shutdown would leak into the next round that reuses
      // the process.
      await starting.catch(() => {});
      const stays = await channel.call("finish", recycle !== undefined).then(
        () => true,
        () => false,
      );
      if (recycle && stays) {
        isRecycled = true;
        connected.onTrigger = () => {};
        end({ code: 0, signal: undefined, stderr: "" });
        recycle(connected);
        return;
      }
      const { code, signal, stderr } = await exited;
      if (code !== 0) throw new Error(`worker:${assignment.worker} ended with ${signal ?? `code ${code}`}: ${stderr}`);
    },
    kill() {
      // Do not kill a process that has returned to the pool, because another worker may be using it.
      if (!isRecycled) connected.signal("SIGKILL");
    },
    terminate(graceMs) {
      // A stopped process handles SIGTERM only after SIGCONT.
      connected.signal("SIGCONT");
      connected.signal("SIGTERM");
      const timer = setTimeout(() => connected.signal("SIGKILL"), graceMs);
      void exited.then(() => clearTimeout(timer));
    },
  };
}

/** Starts a process of this machine in which a `LockWorker` runs. */
export function startLocalProcess(supervisor: Supervisor, hostName?: string, savesMemory = false): ProcessHandle {
  requirePosixSignals();
  const { child, port } = startNodeChild("harness/lock/worker/entry.js", {
    name: "The worker",
    supervisor,
    nodeFlags: [...(savesMemory ? [SMALL_HEAP_FLAG] : []), ...(hostName === undefined ? [] : [hostNameFlag(hostName)])],
    outputs: ["pipe", "pipe"],
  });
  const { pid } = child;
  if (pid === undefined) throw new Error("a worker process could not be started");

  let stderr = "";
  child.stderr?.setEncoding("utf8").on("data", (chunk: string) => {
    // Redact secrets before truncating, because a partial password would not be recognized.
    stderr = redactSecrets(stderr + chunk).slice(-STDERR_TAIL);
  });
  const exited = new Promise<WorkerExit>((resolve) => {
    // `close` comes after all output of the process has been read.
    child.once("close", (code, signal) =>
      resolve({ code: code ?? undefined, signal: signal ?? undefined, stderr: stderr.trim() }),
    );
  });
  const host: ProcessHandle = {
    pid,
    exited,
    port,
    onTrigger: () => {},
    // Signal the whole process group, which includes any bridge to another language. SIGTERM spares the bridge, because
    // the worker needs it to finish its jobs.
    signal: (name) => (name === "SIGTERM" ? void child.kill(name) : killProcessGroup(child, name)),
    async stop() {
      killProcessGroup(child, "SIGSTOP");
      await waitForProcessState(pid, "stopped");
    },
  };
  readFaultTriggers(child.stdio[3] as NodeJS.ReadableStream, {
    untilStopped: () => waitForProcessState(pid, "stopped", SELF_STOP_LIMIT_MS),
    onTrigger: (line) => host.onTrigger(line),
  });
  return host;
}

export function connectProcess(host: ProcessHandle): ConnectedProcess {
  const port: RpcPort = {
    ...host.port,
    onClose: (listener) =>
      void host.exited.then((exit) => listener(parseJournalWriteError(exit) ?? new WorkerEnded(exit))),
  };
  const reportBreach = (reason: string) => connected.onBreach(new WorkerModuleError(reason));
  const channel: ConnectedProcess["channel"] = new RpcChannel(port, { reportBreach });
  const connected: ConnectedProcess = Object.assign(host, {
    channel,
    onBreach: () => {},
    onExit: () => {},
    readMemory: () => awaitWorkerReply(channel.call("readMemory")),
    countResources: () => awaitWorkerReply(channel.call("countResources")),
  });
  void host.exited.then((exit) => connected.onExit(exit));
  return connected;
}

/**
 * Awaits a call to a worker, with a timeout.
 * @throws WorkerRefusal if the adapter threw or broke its contract
 */
async function awaitWorkerReply<Value>(call: Promise<Value>, limitMs = ANSWER_LIMIT_MS): Promise<Value> {
  try {
    return await awaitWithTimeout(limitMs, call, () => {
      throw new NoAnswer(limitMs);
    });
  } catch (error) {
    const isOurs = error instanceof WorkerEnded || error instanceof NoAnswer || error instanceof StorageError;
    throw isOurs ? error : new WorkerModuleError(messageOf(error));
  }
}

class NoAnswer extends Error {
  constructor(limitMs: number) {
    super(`did not answer within ${limitMs / 1000} s`);
  }
}

class WorkerEnded extends Error {
  readonly exit: WorkerExit;
  readonly how: string;

  constructor(exit: WorkerExit) {
    const { code, signal, stderr } = exit;
    const words = lastErrorLine(stderr);
    const how = `ended with ${signal ?? `code ${code}`}${words === "" ? "" : `: ${words}`}`;
    super(`the worker ${how}`);
    this.exit = exit;
    this.how = how;
  }
}

/** A worker cannot do its work, because a module of the user throws or breaks its contract. */
export class WorkerModuleError extends UsageError {
  constructor(message: string) {
    super(message, { code: "WORKER_REFUSED" });
  }
}

interface TriggerListeners {
  /** Resolves once the worker is seen stopped. */
  untilStopped(): Promise<void>;
  onTrigger(line: TriggerLine): void;
}

/**
 * Reads the lines in which a worker reports events that faults wait for. If the worker stops itself, the line is passed
 * on only when it has stopped: a SIGCONT before that would have no effect, and the worker would stay stopped for ever.
 */
export function readFaultTriggers(stream: NodeJS.ReadableStream, { untilStopped, onTrigger }: TriggerListeners): void {
  let rest = "";
  stream.setEncoding("utf8");
  stream.on("data", (chunk: string) => {
    const lines = (rest + chunk).split("\n");
    rest = lines.pop() ?? "";
    for (const line of lines) void pass(JSON.parse(line) as TriggerLine);
  });
  stream.on("error", () => {});

  async function pass(line: TriggerLine): Promise<void> {
    // Trigger the fault even if the worker has exited or fails to stop.
    if (line.stopsHere) await untilStopped().catch(() => {});
    onTrigger(line);
  }
}

/** When workers have crashed this often in one round, the run ends: another try would crash too. */
const MAX_CRASHES = 5;

/**
 * How long to wait for each worker to start consuming, since a fault may already have paused it. Workers start
 * sequentially, and the queue serves the longest waiter, so worker 1 gets the first job and a replay's faults hit the
 * same workers.
 */
const IN_TURN_MS = 50;

type TriggersFor = (worker: number, isReplacement?: boolean) => ArmedTrigger[];

/**
 * The worker processes that run one round for a lock or a no-lock baseline. A process that dies is replaced by a new
 * one.
 */
export interface RoundWorkers {
  /**
   * The handles through which faults pause or kill workers. Each acts on the worker's current process, even after a
   * restart.
   */
  readonly targets: readonly FaultWorker[];
  /** Starts the processes, which load their modules and do not connect yet. May be called again, to wait for it. */
  load(): Promise<void>;
  /**
   * Connects the workers. Returns the templates of the lock's keys. Without a journal, nothing is recorded of the
   * workers.
   * @param limitMs how long createLock may take
   */
  connect(journal?: Journal, limitMs?: number): Promise<readonly KeyTemplate[] | null>;
  /**
   * Has each worker acquire and release once. Rejects with a WorkerRefusal when the lock cannot reach its server or log
   * in.
   */
  tryLock(): Promise<void>;
  takeJobs(triggersFor: TriggersFor): Promise<void>;
  /**
   * Times plain Redis PINGs as a baseline for the lock's latency. Uses the first worker, which must not have connected
   * its lock.
   */
  timePings(schedule: LockCallSchedule): Promise<TimedLockCycle[]>;
  /** Measures the lock's best-case cost on the first worker. */
  measureBestCase(): Promise<BestCaseCost | undefined>;
  /** Measures what the lock costs in long use, on the first worker. */
  measureLongUse(): Promise<LongUse | undefined>;
  /** Runs a phase of the latency benchmark on all workers. */
  timeCalls(schedule: LockCallSchedule): Promise<TimedLockCycle[]>;
  /** Runs a phase of the throughput benchmark, with one result for each worker. */
  timeJobs(schedule: TimeSliceSchedule): Promise<TimedJobs[]>;
  /** How often all workers have called the lock in this benchmark. */
  countCalls(): Promise<LockCallCounts>;
  onTrigger(listener: (line: TriggerLine) => boolean): void;
  /**
   * Lets running jobs end, and then the workers. Kills those that have not ended after `limitMs`, and gives their
   * names.
   */
  finish(limitMs: number): Promise<string[]>;
  /** Kills all workers, including paused ones. */
  kill(): void;
  /** Rejects if workers crash repeatedly, or if a restarted worker fails to start up. */
  readonly broken: Promise<never>;
}

interface RoundWorkersOptions {
  count: number;
  /** Builds the startup configuration for one of a worker's processes. Both numbers start at 1. */
  assign(worker: number, incarnation: number): WorkerAssignment;
  startProcess(options: Pick<WorkerProcessOptions, "assignment" | "onTrigger" | "onBreach">): WorkerProcess;
}

export type StartWorkerProcess = (options: WorkerProcessOptions) => WorkerProcess;

export function createRoundWorkers({ count, assign, startProcess }: RoundWorkersOptions): RoundWorkers {
  const assignments = Array.from({ length: count }, (_, index) => assign(index + 1, 1));
  let processes: WorkerProcess[] = [];
  let journal: Journal | undefined;
  let triggerListener: (line: TriggerLine) => boolean = () => false;
  let triggersOf: TriggersFor = () => [];
  let ending = false;
  let crashes = 0;
  /** The worker processes that an injected fault terminated. Their exits do not count as crashes. */
  const endedByFault = new Set<WorkerProcess>();
  const { broken, breakWith } = createFailureChannel();

  function start(assignment: WorkerAssignment): WorkerProcess {
    const process = startProcess({
      assignment,
      onTrigger(line) {
        // If no fault is waiting for this trigger any more, resume the worker, which may have paused itself.
        if (!triggerListener(line)) void process.resume().catch(() => {});
      },
      onBreach: (breach) => breakWith(breach),
    });
    void process.exited.then((exit) => ended(process, exit));
    return process;
  }

  const record = ({ assignment, pid }: WorkerProcess, outcome: string, detail: Record<string, unknown> = {}) =>
    journal?.record({
      op: "worker",
      phase: "info",
      outcome,
      worker: assignment.worker,
      incarnation: assignment.incarnation,
      detail: { pid, ...detail },
    });

  function ended(process: WorkerProcess, exit: WorkerExit): void {
    const { code, signal, stderr } = exit;
    // A failed journal write aborts the run, even at the end of a round, because events are missing.
    const unrecorded = parseJournalWriteError(exit);
    if (unrecorded) breakWith(unrecorded);
    const planned = ending || endedByFault.has(process);
    const fromOutside = planned ? undefined : externalKillError(process.assignment.worker, exit);
    const detail = { code, signal, planned, stderr: planned || stderr === "" ? undefined : stderr };
    record(process, endedByFault.has(process) || fromOutside ? "killed" : planned ? "exited" : "crashed", detail);
    if (fromOutside) breakWith(fromOutside);
    if (planned || unrecorded || fromOutside) return;
    crashes += 1;
    if (crashes >= MAX_CRASHES) {
      // Abort with the exit code of a failed run, since even a single crash is a violation.
      breakWith(
        new HarnessError(
          `The lock ${process.assignment.arm.lock.path} crashes its workers: ${crashes} of them exited unexpectedly in one round, ` +
            `the last one with ${signal ?? `code ${code}`}; its last error: ${lastErrorLine(stderr) || "none"}`,
          { code: "WORKERS_CRASHED", exitCode: 1 },
        ),
      );
      return;
    }
    void replace(process).catch((error: Error) => {
      if (!ending) breakWith(error);
    });
  }

  async function replace(process: WorkerProcess): Promise<void> {
    const next = start(assign(process.assignment.worker, process.assignment.incarnation + 1));
    processes = processes.map((other) => (other === process ? next : other));
    record(next, "started");
    try {
      await next.connect();
      if (ending) return;
      // Do not await the new worker's subscription, because a fault may be blocking the queue.
      void next.takeJobs(triggersOf(next.assignment.worker, true));
      record(next, "ready");
    } catch (error) {
      // Ignore the startup error if an injected fault killed the new process, because `endAndReplace` then starts
      // another.
      if (!endedByFault.has(next)) throw error;
    }
  }

  /** Ends the process of a worker for a fault, and starts the next incarnation when the process is gone. */
  async function endAndReplace(worker: number, graceMs?: number): Promise<bigint> {
    const process = processOf(worker);
    // A second fault may hit this process while it shuts down. Only the first fault starts a replacement.
    const isFirst = !endedByFault.has(process);
    endedByFault.add(process);
    const atNs = nowNs();
    if (graceMs === undefined) process.kill();
    else if (isFirst) process.terminate(graceMs);
    await process.exited;
    if (isFirst && !ending) await replace(process);
    return atNs;
  }

  const processOf = (worker: number): WorkerProcess => {
    const process = processes.find(({ assignment }) => assignment.worker === worker);
    if (!process) throw new Error(`worker:${worker} has no process`);
    return process;
  };

  return {
    broken,
    targets: assignments.map(({ worker }) => ({
      name: `worker:${worker}`,
      stop: () => processOf(worker).stop(),
      resume: () => processOf(worker).resume(),
      setClock: (change) => processOf(worker).setClock(change),
      setCpuLoad: (threads) => processOf(worker).setCpuLoad(threads),
      block: (durationMs) => processOf(worker).block(durationMs),
      kill: () => endAndReplace(worker),
      terminate: (graceMs) => endAndReplace(worker, graceMs),
    })),
    load() {
      if (processes.length === 0) processes = assignments.map(start);
      return Promise.all(processes.map(({ loaded }) => loaded)).then(() => {});
    },
    async connect(roundJournal, limitMs) {
      journal = roundJournal;
      for (const process of processes) record(process, "started");
      const [keys = null] = await Promise.all(processes.map((process) => process.connect(limitMs)));
      for (const process of processes) record(process, "ready");
      return keys;
    },
    async tryLock() {
      await Promise.all(processes.map((process) => process.tryLock()));
    },
    async takeJobs(triggersFor) {
      triggersOf = triggersFor;
      for (const process of processes) {
        const begun = process.takeJobs(triggersFor(process.assignment.worker));
        // Wait for each worker to subscribe to the job queue before starting the next, except with `--rate max`, which
        // has no queue.
        if (process.assignment.plan.load.kind !== "max") await awaitWithTimeout(IN_TURN_MS, begun, () => {});
      }
    },
    timePings: async (schedule) => (await processOf(1).timePings?.(schedule)) ?? [],
    measureBestCase: async () => await processOf(1).measureBestCase?.(),
    measureLongUse: async () => await processOf(1).measureLongUse?.(),
    async timeCalls(schedule) {
      return (await Promise.all(processes.flatMap((process) => process.timeCalls?.(schedule) ?? []))).flat();
    },
    timeJobs: (schedule) => Promise.all(processes.flatMap((process) => process.timeJobs?.(schedule) ?? [])),
    async countCalls() {
      const counts = await Promise.all(processes.flatMap((process) => process.countCalls?.() ?? []));
      return sumFields(counts, "acquires", "releases");
    },
    onTrigger(listener) {
      triggerListener = listener;
    },
    async finish(limitMs) {
      ending = true;
      const killed: string[] = [];
      await Promise.all(
        processes.map(async (process) => {
          record(process, "stopping");
          const timer = setTimeout(() => {
            killed.push(process.name);
            process.kill();
          }, limitMs);
          await process.finish().catch(() => {});
          await process.exited;
          clearTimeout(timer);
        }),
      );
      return killed;
    },
    kill() {
      ending = true;
      for (const process of processes) process.kill();
    },
  };
}
