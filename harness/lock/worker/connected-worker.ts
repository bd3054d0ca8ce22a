import { setMaxListeners } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import type { Job } from "../../contracts/job.ts";
import type { CreateLock, Lock, LockContext, LockNode, LostListener } from "../../contracts/lock-adapter.ts";
import type { QueueConsumer, QueueContext, QueueModule } from "../../contracts/queue.ts";
import { messageOf } from "../../core/errors.ts";
import { awaitWithIdleTimeout, TIMED_OUT } from "../../core/waiting.ts";
import type { ArmedTrigger, Triggers } from "../../faults/triggers.ts";
import type { WallClock } from "../../faults/wall-clock.ts";
import type { Journal } from "../../history/journal.ts";
import { type LockCallCounts, withLockCallCounts } from "../benchmark/count-calls.ts";
import type { WorkerAssignment } from "../messages.ts";
import { COMPANION_KEY_PREFIX } from "../plan/lock-name.ts";
import type { EffectLogClient } from "../run/effect-log.ts";
import { callAsPromise, LockContractError, validateLockLostNotice } from "./contract-answers.ts";
import { executeDeliveredJob, type JobExecutionContext } from "./execution.ts";
import type { PingLatencyProbe } from "./reference.ts";
import { validateLockInterface } from "./verify-lock.ts";

export interface WorkloadModules {
  createLock: CreateLock;
  createConsumer: QueueModule["createConsumer"];
  job: Job;
}

/** A worker that has created its lock and connected to Redis, and is ready to take jobs. */
export interface ConnectedWorker
  extends Pick<JobExecutionContext, "lock" | "journal" | "assignment" | "ending" | "breach"> {
  reference: PingLatencyProbe | undefined;
  /** The number of acquires and releases, which is counted only in a benchmark. */
  callCounts: LockCallCounts;
  takeJobs(triggers: readonly ArmedTrigger[]): Promise<void>;
  /** Jobs that begin from now on are passed to this function instead of `executeDeliveredJob`. */
  runJobsWith(run: typeof executeDeliveredJob): void;
  /** Adds a function that is called, and awaited, before the connections close. */
  beforeClose(end: () => Promise<void>): void;
  /** Takes no more jobs, ends those that run, closes every connection. */
  close(): Promise<void>;
}

/**
 * How long timers and connections may take to end after everything was closed, ms. It is longer than the 2 s after
 * which ioredis gives up a connection that does not end.
 */
const LEFTOVERS_LIMIT_MS = 2_500;
/** The timeout for the lock's `close()`. All faults have been healed by then. */
const CLOSE_LIMIT_MS = 5_000;

/** A shared abort reason, because creating a DOMException is slow and a simulation stops thousands of workers. */
const ABORT_REASON = new DOMException("This operation was aborted", "AbortError");

export interface HandlerSetup extends Pick<JobExecutionContext, "assignment" | "journal"> {
  /** The no-op lock of a baseline that runs in a lock's worker. Absent: the handler uses the worker's lock. */
  lock?: Lock;
}

/** The dependencies that differ between a real worker process and a simulated one. */
interface WorkerEnvironment {
  clock: WallClock;
  journal: Journal;
  triggers: Triggers;
  connectEffectLog(node: LockNode): EffectLogClient;
  /** The job handlers of other arms, if the worker runs any. */
  companions?: readonly HandlerSetup[];
  /**
   * Opens the connection for the PINGs that lock latency is compared with. Absent in virtual time, where machine speed
   * does not matter.
   */
  connectReference?(): PingLatencyProbe;
  /** Records memory, event loop delay and open handles from now on; gives the function that ends it. */
  startSampling(journal: Journal): () => void;
  /** Aborts the run, because a lock method returned a value that the lock adapter interface does not allow. */
  breach(breach: LockContractError): void;
}

export async function connectWorker(
  assignment: WorkerAssignment,
  { createLock, createConsumer, job }: WorkloadModules,
  {
    clock,
    journal,
    triggers,
    connectEffectLog,
    companions = [],
    connectReference,
    startSampling,
    breach,
  }: WorkerEnvironment,
): Promise<ConnectedWorker> {
  const leftovers = watchLeakedHandles();
  const { plan } = assignment;
  const { load } = plan;
  const { path } = assignment.arm.lock;
  const lock = validateLockInterface(
    await callAsPromise(async () => createLock(lockContextOf(assignment, clock))).catch((error: unknown) => {
      throw new Error(`createLock() in ${path} threw: ${messageOf(error)}`, { cause: error });
    }),
    path,
  );
  const holds = new Map<string, AbortController>();
  const ending = new AbortController();
  // Disable Node's listener leak warning, because a lock may add an abort listener in every acquire.
  setMaxListeners(0, ending.signal);
  const lose: LostListener = (notice) => {
    const { key, token, reason } = validateLockLostNotice(notice, path);
    const companion = key.includes(COMPANION_KEY_PREFIX) ? companions.find((one) => !one.lock) : undefined;
    const ofHolder = companion?.journal ?? journal;
    ofHolder.record({ op: "lost", phase: "info", key, token, error: reason });
    ofHolder.flush();
    holds.get(token)?.abort(new Error(`the lock was lost: ${reason}`));
  };
  lock.onLost?.((notice) => {
    try {
      lose(notice);
    } catch (error) {
      if (!(error instanceof LockContractError)) throw error;
      breach(error);
    }
  });

  const stopSampling = startSampling(journal);
  const running = new Set<Promise<void>>();
  const endings: (() => Promise<void>)[] = [];
  const handlers = [{ assignment, journal }, ...companions].map((handler) => ({
    ...handler,
    witness: connectEffectLog(handler.assignment.witnessNode),
    consumer: load.kind === "max" ? undefined : createConsumer(queueContextOf(handler)),
  }));
  const consumers = handlers.flatMap(({ consumer }): QueueConsumer[] => (consumer ? [consumer] : []));
  const reference = plan.timesReference ? connectReference?.() : undefined;
  let runJob = executeDeliveredJob;
  const callCounts: LockCallCounts = { acquires: 0, releases: 0 };
  const calledLock = assignment.isBenchmark ? withLockCallCounts(lock, callCounts) : lock;
  const shared = { lock: calledLock, job, clock, triggers, holds, breach, ending: ending.signal };

  return {
    lock: calledLock,
    callCounts,
    journal,
    assignment,
    reference,
    ending: ending.signal,
    breach,
    async takeJobs(armed) {
      triggers.arm(armed);
      for (const { consumer, ...own } of handlers) {
        const tools: JobExecutionContext = {
          ...shared,
          ...own,
          reference: own.journal === journal ? reference : undefined,
        };
        await consumer?.start(async (delivery) => {
          const execution = runJob(delivery, tools);
          running.add(execution);
          await execution.finally(() => running.delete(execution));
        });
      }
    },
    runJobsWith(run) {
      runJob = run;
    },
    beforeClose(end) {
      endings.push(end);
    },
    async close() {
      for (const consumer of consumers) await consumer.pause();
      ending.abort(ABORT_REASON);
      await Promise.all(endings.map((end) => end()));
      await Promise.allSettled(running);
      stopSampling();
      reference?.close();
      for (const consumer of consumers) await consumer.close();
      const keepsLock = assignment.longRun?.keepsLock;
      if (!keepsLock) await closeLock(lock, journal);
      for (const { witness } of handlers) witness.close();
      const leftOpen = lock.staysOpen || keepsLock ? [] : await leftovers(LEFTOVERS_LIMIT_MS);
      if (leftOpen.length > 0) journal.record({ op: "sample", phase: "info", detail: { leftOpen } });
      for (const handler of handlers) handler.journal.close();
    },
  };
}

async function closeLock(lock: Lock, journal: Journal): Promise<void> {
  const closed = callAsPromise(() => lock.close()).catch((error: unknown) => {
    journal.record({ op: "sample", phase: "info", detail: { closeError: messageOf(error) } });
  });
  if ((await awaitWithIdleTimeout(CLOSE_LIMIT_MS, closed)) === TIMED_OUT)
    journal.record({ op: "sample", phase: "info", detail: { closingForMs: CLOSE_LIMIT_MS } });
}

export function lockContextOf({ plan, arm, lockNodes, keyPrefix }: WorkerAssignment, clock: WallClock): LockContext {
  const { load, commandTimeoutMs } = plan;
  const mayWait = (load.kind === "max" ? load.hotKeys : load.retryAfterMs) !== undefined;
  return { nodes: lockNodes, options: arm.lock.options, keyPrefix, clock, commandTimeoutMs, mayWait };
}

function queueContextOf({ assignment, journal }: HandlerSetup): QueueContext {
  const { plan, queueNode, keyPrefix, worker, incarnation } = assignment;
  return {
    node: queueNode,
    keyPrefix,
    consumer: `${worker}.${incarnation}`,
    visibilityMs: plan.visibilityMs,
    claimIntervalMs: plan.claimIntervalMs,
    concurrency: plan.concurrency,
    options: plan.queue.options ?? {},
    onEvent({ event, message, ...job }) {
      journal.record({ op: "queue", phase: "info", outcome: event, ...job, error: message || undefined });
    },
  };
}

/** Resources that keep a process alive and may take time to end: timers and connections. */
const LEFTOVER_KINDS = new Set([
  "Timeout",
  "TCPSocketWrap",
  "TCPServerWrap",
  "TLSWrap",
  "PipeWrap",
  "MessagePort",
  "Worker",
]);
const LEFTOVER_POLL_MS = 10;

/**
 * Takes a snapshot of the open resources. The returned function waits up to `limitMs` for newer resources to close, and
 * lists the kinds that remain open.
 */
export function watchLeakedHandles(
  openNow: () => readonly string[] = () => process.getActiveResourcesInfo(),
): (limitMs: number) => Promise<string[]> {
  const before = openNow();
  return async (limitMs) => {
    // The loop counts polls and not real time, so that a busy machine gets more time.
    for (let waitedMs = 0; ; waitedMs += LEFTOVER_POLL_MS) {
      const left = listNewResources(openNow(), before);
      if (left.length === 0 || waitedMs >= limitMs) return left;
      // This sleep's own timer has ended by the next poll, so it is not counted as a leak.
      await sleep(LEFTOVER_POLL_MS, undefined, { ref: true });
    }
  };
}

/**
 * A reconnecting client alternates between a socket and a timer, so the leak check treats them as interchangeable. A
 * module may create such a client while it loads.
 */
const WHILE_RECONNECTING: Readonly<Record<string, string>> = { Timeout: "TCPSocketWrap", TCPSocketWrap: "Timeout" };

/** The resources that are open now, without those that were open before. */
function listNewResources(now: readonly string[], before: readonly string[]): string[] {
  const unmatched = [...before];
  const match = (kind: string): boolean => {
    const at = unmatched.indexOf(kind);
    if (at >= 0) unmatched.splice(at, 1);
    return at >= 0;
  };
  const added = now.filter((kind) => !match(kind) && LEFTOVER_KINDS.has(kind));
  return added.filter((kind) => !match(WHILE_RECONNECTING[kind] ?? kind));
}

/** The resource types that prevent reusing a process if a closed lock leaves them open. */
const DISTURBING_KINDS = new Set(["Timeout", "TCPSocketWrap", "TCPServerWrap", "TLSWrap", "MessagePort", "Worker"]);
const MAX_POLLS = 20;
const POLL_MS = 5;

/**
 * Counts the open timers and connections. The returned function resolves with true if the count returns to this level
 * within 0.1 s, which makes the process safe to reuse.
 */
export function watchOpenResources(
  openNow: () => readonly string[] = () => process.getActiveResourcesInfo(),
): () => Promise<boolean> {
  const before = count(openNow());
  return async () => {
    for (let poll = 0; poll < MAX_POLLS; poll += 1) {
      if (count(openNow()) <= before) return true;
      // Wait one more event loop turn after the timer, so that this timer is not itself counted as an open resource.
      await new Promise((resolve) => setTimeout(() => setImmediate(resolve), POLL_MS));
    }
    return false;
  };
}

const count = (open: readonly string[]): number => open.filter((kind) => DISTURBING_KINDS.has(kind)).length;
