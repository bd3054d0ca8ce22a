// The main thread's side of the worker threads that run replicas. Tested code may loop forever or crash, so a watchdog
// polls each thread's progress in shared memory, and terminates a thread that stalls. The pending call then rejects
// with `BrokenThread`, which names the schedule and event, and `ThreadPool` starts a replacement.

import { readFileSync } from "node:fs";
import { setImmediate } from "node:timers/promises";
import { Worker } from "node:worker_threads";
import { RpcChannel, workerThreadRpcPort } from "../../core/channel.ts";
import { UsageError } from "../../core/errors.ts";
import { resolveDistFile } from "../../core/folders.ts";
import { trySignal } from "../../core/supervisor/process-identity.ts";
import { BrokenThread, HEAP_LIMIT_MB, HEARTBEAT, OUT_OF_MEMORY, readThreadPosition } from "../world/heartbeat.ts";
import type { PassOutput } from "./output.ts";
import { ReplicaWorker } from "./replica-worker.ts";

/** Calls a `ReplicaWorker` method in its thread by RPC. Only one call may be pending at a time. */
type CallWorker = RpcChannel<ReplicaWorker>["call"];

/** A thread in which replicas run: a worker thread, or the caller's own. */
export interface ReplicaThread {
  /**
   * @throws BrokenThread when a step hung or the thread ended
   * @throws HarnessError when the adapter cannot be used
   */
  call: CallWorker;
  /** Asks the running call to return early with its results so far. Later calls are not affected. */
  stop(): void;
  close(): Promise<void>;
}

export interface ThreadOptions {
  /** Extends the step timeout, to tell a slow step from a hung one. */
  hasLongerDeadline?: boolean;
  /** Limits the stack to that of Node's main thread, on which applications run. A worker's is four times as large. */
  hasUsualStack?: boolean;
}

/** Starts a thread for running replicas. */
export type StartThread = (options?: ThreadOptions) => Promise<ReplicaThread>;

/** V8's default of 984 kB, plus the 192 kB that Node reserves on a worker's stack. */
const USUAL_STACK_MB = (984 + 192) / 1_024;

/**
 * The extended step timeout for confirming a hang. On a busy machine, a new thread's first step alone can take half a
 * second.
 */
export const longerDeadlineMs = (stepDeadlineMs: number): number => Math.max(2 * stepDeadlineMs, 2_000);

/** The deadline for loading a module, which may take longer than a step. `createAdapter` has the same limit. */
const LOAD_DEADLINE_MS = 20_000;
/**
 * How long a worker thread may ignore a stop request before it is terminated, in CPU time or in time without progress.
 * A thread that is merely starved of CPU survives, because a replacement would have to reload the application before it
 * could describe the failures.
 */
const STOP_GRACE_MS = 1_500;

/**
 * Starts a worker thread with a watchdog that terminates it if a step hangs. The resulting error identifies that step.
 * @param stepDeadlineMs the timeout per step, or undefined for none
 * @param passOutput filters the thread's output. By default, all of it is shown
 */
export async function startWorkerThread(
  stepDeadlineMs: number | undefined,
  passOutput?: PassOutput,
  hasUsualStack = false,
): Promise<ReplicaThread> {
  const heartbeat = sharedWords(HEARTBEAT.length);
  const worker = new Worker(resolveDistFile("harness/converge/threads/entry.js"), {
    workerData: heartbeat,
    // A thread inherits Node's flags, and Node refuses to run a file with the --input-type of `node -e`.
    ...(process.execArgv.some((flag) => flag.startsWith("--input-type")) && { execArgv: [] }),
    resourceLimits: { maxOldGenerationSizeMb: HEAP_LIMIT_MB, ...(hasUsualStack && { stackSizeMb: USUAL_STACK_MB }) },
    ...(passOutput && { stdout: true, stderr: true }),
  });
  if (passOutput) {
    for (const name of ["stdout", "stderr"] as const)
      worker[name].setEncoding("utf8").on("data", (text: string) => passOutput(text, process[name]));
  }
  const broken = (reason: string, wasStopped = false) =>
    new BrokenThread(reason, readThreadPosition(heartbeat), wasStopped);
  const channel = new RpcChannel<ReplicaWorker>(
    {
      ...workerThreadRpcPort(worker),
      onClose(listener) {
        worker.on("error", (error: Error) => listener(toRefusal(error) ?? broken(endReason(error))));
        worker.on("exit", (code) => listener(broken(`ended its thread with code ${code}`)));
      },
    },
    {},
  );
  const kill = (reason: string, wasStopped = false) => {
    channel.close(broken(reason, wasStopped));
    killChildProcess(heartbeat);
    void worker.terminate();
  };
  let calls = 0;
  /** The sequence number of the pending RPC call, or 0 if the thread is idle. */
  let running = 0;
  return {
    call(name, ...args) {
      heartbeat[HEARTBEAT.stop] = 0;
      const number = ++calls;
      running = number;
      const isSetUp = name === "open" || name === "narrow";
      const isLoading = isSetUp && stepDeadlineMs !== undefined;
      const stopWatchdog = startWatchdog(
        heartbeat,
        isLoading ? Math.max(stepDeadlineMs, LOAD_DEADLINE_MS) : stepDeadlineMs,
        kill,
      );
      const answer = channel.call(name, ...args).finally(() => {
        stopWatchdog();
        if (running === number) running = 0;
      });
      return isSetUp ? answer.catch(refuseAdapter) : answer;
    },
    stop() {
      heartbeat[HEARTBEAT.stop] = 1;
      const stopped = running;
      if (stopped === 0) return;
      const endMs = threadTimeMs(heartbeat) + STOP_GRACE_MS;
      const checkLater = (progress = heartbeat[HEARTBEAT.progress]): void => {
        setTimeout(() => {
          if (running !== stopped) return;
          if (heartbeat[HEARTBEAT.progress] !== progress && threadTimeMs(heartbeat) < endMs) checkLater();
          else kill("was stopped and did not return", true);
        }, STOP_GRACE_MS).unref();
      };
      checkLater();
    },
    async close() {
      killChildProcess(heartbeat);
      await worker.terminate();
    },
  };
}

/**
 * Converts a hang or crash while loading the adapter into a usage error, because no schedule was running that could be
 * blamed.
 */
function refuseAdapter(error: unknown): never {
  if (!(error instanceof BrokenThread) || error.wasStopped) throw error;
  throw new UsageError(
    `The data type cannot be used: while it was loaded, it ${error.message}. Look for an infinite loop in the module's top-level code, in createAdapter, or in create.`,
    { code: "BAD_ADAPTER", cause: error },
  );
}

/** Runs replicas in the caller's own thread: for small runs and tests. Nothing guards it against a step that hangs. */
export async function startInCallersThread(): Promise<ReplicaThread> {
  const heartbeat = new Int32Array(HEARTBEAT.length);
  const worker = new ReplicaWorker(heartbeat);
  const call = async (name: keyof ReplicaWorker, ...args: never[]) => {
    // Lets the event loop handle signals and timers between two calls.
    await setImmediate();
    heartbeat[HEARTBEAT.stop] = 0;
    return await (worker[name] as (...args: never[]) => unknown).call(worker, ...args);
  };
  return {
    call: call as CallWorker,
    stop() {
      heartbeat[HEARTBEAT.stop] = 1;
    },
    close: async () => worker.close(),
  };
}

/** The padding on each side of a shared array, in 4-byte words. It covers a cache line of 64 or 128 bytes. */
const PADDING_WORDS = 32;

/**
 * Allocates shared words on separate cache lines, to avoid false sharing: a thread writes some of them at every event.
 */
function sharedWords(length: number): Int32Array {
  return new Int32Array(new SharedArrayBuffer(4 * (PADDING_WORDS + length + PADDING_WORDS)), 4 * PADDING_WORDS, length);
}

/** Calls `onHang` if the thread makes no progress within the deadline. Returns a function that ends the watching. */
function startWatchdog(
  heartbeat: Int32Array,
  deadlineMs: number | undefined,
  onHang: (reason: string) => void,
): () => void {
  if (deadlineMs === undefined) return () => {};
  const periodMs = Math.max(10, deadlineMs / 8);
  const stall = new StallTimer(periodMs);
  const poll = () => {
    const progress = `${heartbeat[HEARTBEAT.progress]}/${heartbeat[HEARTBEAT.event]}`;
    // Measure wall time instead of CPU time while the thread waits for a promise or an external process, because such a
    // hang uses no CPU.
    const isWaiting = heartbeat[HEARTBEAT.childPid]! > 0 || heartbeat[HEARTBEAT.waits] === 1;
    const processorMs = isWaiting ? performance.now() : threadTimeMs(heartbeat);
    if (stall.poll(progress, performance.now(), processorMs) >= deadlineMs)
      onHang(`did not return within ${deadlineMs} ms`);
  };
  poll();
  const timer = setInterval(poll, periodMs);
  return () => clearInterval(timer);
}

/** The processor time of a thread. Outside Linux it is not available, and the time of the whole process is used. */
function threadTimeMs(heartbeat: Int32Array): number {
  try {
    // The first field of `schedstat` is the thread's CPU time in nanoseconds.
    return (
      Number.parseInt(readFileSync(`/proc/self/task/${heartbeat[HEARTBEAT.threadId]}/schedstat`, "utf8"), 10) / 1e6
    );
  } catch {
    const { user, system } = process.cpuUsage();
    return (user + system) / 1_000;
  }
}

/**
 * Measures how long a thread has made no progress, from periodic polls. It counts CPU time, or a tenth of wall time if
 * that is more, so that a busy machine does not look like a hang. One poll adds at most two periods, in case the
 * machine slept or the process was suspended.
 */
export class StallTimer {
  private readonly periodMs: number;
  private progress: string | undefined;
  private polledAtMs = 0;
  private processorMs = 0;
  private stalledMs = 0;

  constructor(periodMs: number) {
    this.periodMs = periodMs;
  }

  /**
   * Returns how long the thread has been stalled, in ms.
   * @param progress a marker that changes with each step
   * @param processorMs the thread's total CPU time so far
   */
  poll(progress: string, nowMs: number, processorMs: number): number {
    const elapsedMs = nowMs - this.polledAtMs;
    const usedMs = Math.max(processorMs - this.processorMs, elapsedMs / 10);
    if (progress === this.progress) this.stalledMs += Math.min(elapsedMs, usedMs, 2 * this.periodMs);
    else this.stalledMs = 0;
    this.progress = progress;
    this.processorMs = processorMs;
    this.polledAtMs = nowMs;
    return this.stalledMs;
  }
}

/**
 * Recognizes a thread that died of an unhandled usage error, such as a blocked network call that the application did
 * not await. That must not be reported as a crash.
 */
function toRefusal({ code, message }: NodeJS.ErrnoException): UsageError | undefined {
  return code === "BAD_ADAPTER" ? new UsageError(message, { code }) : undefined;
}

function endReason(error: NodeJS.ErrnoException): string {
  if (error.code === "ERR_WORKER_OUT_OF_MEMORY") return OUT_OF_MEMORY;
  return `ended its thread: ${error.message}`;
}

/**
 * Kills the external replica process, if any. A thread that is blocked reading from that process cannot be terminated
 * until then.
 */
function killChildProcess(heartbeat: Int32Array): void {
  // Clear the pid while reading it, because the OS may reuse it after the kill.
  const pid = Atomics.exchange(heartbeat, HEARTBEAT.childPid, 0);
  if (pid <= 0) return;
  trySignal(pid, "SIGKILL");
}

/** A slot in the thread pool. If its thread hangs or crashes, the next call runs on a replacement. */
export interface PooledThread {
  /**
   * @throws BrokenThread if the thread hung or crashed during the call
   * @throws ClosedPool if the pool has been closed
   */
  call: CallWorker;
}

/** The pool was closed before a call, or while it ran. */
export class ClosedPool extends Error {
  constructor() {
    super("the pool of threads is closed");
    this.name = "ClosedPool";
  }
}

/** A pool of worker threads that have all loaded the same CRDT adapter. */
export class ThreadPool {
  /** The pool's worker threads. Empty until `start` creates them. */
  readonly threads: PooledThread[] = [];
  private readonly startThread: StartThread;
  private readonly prepare: (thread: ReplicaThread) => Promise<void>;
  private readonly signal: AbortSignal | undefined;
  private readonly running = new Set<ReplicaThread>();
  private readonly beginning = new Set<Promise<ReplicaThread>>();
  private isStarting = false;
  private isClosed = false;

  /**
   * @param prepare loads the adapter in a new thread
   * @param signal ends the running calls early, and closes a pool that is still starting
   */
  constructor(startThread: StartThread, prepare: (thread: ReplicaThread) => Promise<void>, signal?: AbortSignal) {
    this.startThread = startThread;
    this.prepare = prepare;
    this.signal = signal;
    signal?.addEventListener("abort", this.onAbort);
  }

  /**
   * Starts `count` threads, and loads the adapter in each.
   * @throws HarnessError if the adapter cannot be used
   * @throws the signal's reason if it aborts during startup
   */
  async start(count: number): Promise<void> {
    this.signal?.throwIfAborted();
    this.isStarting = true;
    const starts = await Promise.allSettled(Array.from({ length: count }, () => this.startOne()));
    this.isStarting = false;
    this.signal?.throwIfAborted();
    for (const start of starts) {
      if (start.status === "rejected") throw start.reason;
      this.threads.push(this.pooled(start.value));
    }
  }

  /**
   * Runs one call on a new, temporary thread with a longer step timeout.
   * @throws BrokenThread or ClosedPool
   */
  readonly callOnNewThread: CallWorker = this.callOnce({ hasLongerDeadline: true });

  /** Like `callOnNewThread`, but a recursion overflows the stack as early as in an application. */
  readonly callWithUsualStack: CallWorker = this.callOnce({ hasLongerDeadline: true, hasUsualStack: true });

  /** Terminates all threads of the pool, including those that are still starting. */
  async close(): Promise<void> {
    this.isClosed = true;
    this.signal?.removeEventListener("abort", this.onAbort);
    await Promise.all([...this.running].map((thread) => this.end(thread)));
    await Promise.allSettled(this.beginning);
  }

  private callOnce(options: ThreadOptions): CallWorker {
    return (name, ...args) =>
      this.startAgain(options).then((thread) => thread.call(name, ...args).finally(() => this.end(thread)));
  }

  private readonly onAbort = (): void => {
    if (this.isStarting) void this.close();
    for (const thread of this.running) thread.stop();
  };

  /**
   * Starts a replacement or extra thread. The adapter has loaded before, so a load error is now reported as a crash of
   * the CRDT, and earlier findings are kept.
   */
  private async startAgain(options?: ThreadOptions): Promise<ReplicaThread> {
    try {
      return await this.startOne(options);
    } catch (error) {
      if (!(error instanceof UsageError)) throw error;
      throw new BrokenThread(`could not be loaded again: ${error.message}`, { index: 0, event: 0, schedule: [] });
    }
  }

  private async startOne(options?: ThreadOptions): Promise<ReplicaThread> {
    const start = this.startPrepared(options);
    this.beginning.add(start);
    try {
      return await start;
    } finally {
      this.beginning.delete(start);
    }
  }

  private async startPrepared(options: ThreadOptions | undefined): Promise<ReplicaThread> {
    const thread = await this.startThread(options);
    this.running.add(thread);
    try {
      if (!this.isClosed) await this.prepare(thread);
      if (this.isClosed) throw new ClosedPool();
      return thread;
    } catch (error) {
      await this.end(thread);
      throw this.isClosed ? new ClosedPool() : error;
    }
  }

  private pooled(first: ReplicaThread): PooledThread {
    let current: ReplicaThread | undefined = first;
    const callOn = async <Answer>(call: (thread: ReplicaThread) => Promise<Answer>): Promise<Answer> => {
      if (this.isClosed) throw new ClosedPool();
      current ??= await this.startAgain();
      const thread = current;
      try {
        return await call(thread);
      } catch (error) {
        if (error instanceof BrokenThread) {
          current = undefined;
          await this.end(thread);
        }
        throw this.isClosed ? new ClosedPool() : error;
      }
    };
    return { call: (name, ...args) => callOn((thread) => thread.call(name, ...args)) };
  }

  private async end(thread: ReplicaThread): Promise<void> {
    this.running.delete(thread);
    await thread.close();
  }
}
