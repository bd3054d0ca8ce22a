// The worker's side of the latency benchmark.

import { closeSync, openSync, readSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import type { Lock, ReleaseOutcome } from "../../contracts/lock-adapter.ts";
import { messageOf } from "../../core/errors.ts";
import { redactSecrets } from "../../core/secrets.ts";
import { tryOr } from "../../core/try-or.ts";
import { awaitWithTimeout, toDelayMs } from "../../core/waiting.ts";
import { sum } from "../../statistics/sums.ts";
import { lockName } from "../plan/lock-name.ts";
import type { ConnectedWorker } from "../worker/connected-worker.ts";
import { callAsPromise, readReportedDuration } from "../worker/contract-answers.ts";
import type { PingLatencyProbe } from "../worker/reference.ts";

/** When the workers request locks. Times are ns since the start of the run, on a clock that all processes share. */
export interface LockCallSchedule {
  startNs: number;
  endNs: number;
  /** The time between two requests of all workers together. 0: as fast as possible. */
  gapNs: number;
  /** How long after `endNs` a worker still sends requests that are overdue. */
  catchUpNs: number;
  /**
   * The PIDs of the local Redis servers, for measuring CPU time. Absent if the lock runs outside the worker, where CPU
   * time is not measured.
   */
  serverPids?: readonly number[] | undefined;
}

/** One acquire and its release. A duration is absent if its call was not made or did not return. */
export interface TimedLockCycle {
  worker: number;
  dueNs: number;
  /** What went wrong, such as "acquire did not return". Absent: both calls succeeded. */
  failure?: string | undefined;
  calledNs?: number;
  /** When release returned. */
  endedNs?: number;
  /** The processor time that the worker and the servers used during the cycle. */
  cpuNs?: number;
  /** The worker's cumulative CPU time at the start of the acquire. */
  workerCpuNs?: number;
  /** When acquire returned. */
  returnedNs?: number;
  /** Absent unless the lock was granted. */
  acquireNs?: number;
  releaseNs?: number;
  /** How long an acquire took that gave no lock, or had taken when the phase ended. */
  failedAcquireNs?: number;
  /** The same for a release that failed. */
  failedReleaseNs?: number;
  /** The latencies of two plain Redis PINGs sent shortly after this acquire and release, as a baseline for them. */
  pingAfterAcquireNs?: number | undefined;
  pingAfterReleaseNs?: number | undefined;
}

export interface BenchmarkCaller extends Pick<ConnectedWorker, "journal" | "assignment" | "ending"> {
  lock: Pick<Lock, "acquire" | "release">;
}

/**
 * A benchmark phase waits for its in-flight calls, so that they do not delay the next phase. It gives up after this
 * long without a reply.
 */
const LAST_CALLS_MS = 3_000;

/** Acquires and releases unused keys on schedule, with at most `--concurrency` calls in flight. */
export async function timeCalls(worker: BenchmarkCaller, schedule: LockCallSchedule): Promise<TimedLockCycle[]> {
  const { startNs, endNs, gapNs, catchUpNs } = schedule;
  const { journal, assignment } = worker;
  const { workers, concurrency } = assignment.plan;
  const cycles: TimedLockCycle[] = [];
  let lastEndNs = endNs + catchUpNs;
  let cpu = schedule.serverPids && openCpuClock(schedule.serverPids);

  async function runSlot(): Promise<void> {
    while (journal.now() < endNs + catchUpNs) {
      const index = cycles.length;
      // Stagger the workers' lock calls, so that they do not compete for a processor.
      const cycle: TimedLockCycle = {
        worker: assignment.worker,
        dueNs: startNs + (index * workers + assignment.worker - 1) * gapNs,
      };
      if (cycle.dueNs >= endNs) return;
      cycles.push(cycle);
      // Node's timers can fire up to 1 ms early.
      while (journal.now() < cycle.dueNs) await sleep(toDelayMs((cycle.dueNs - journal.now()) / 1e6));
      if (cpu) cycle.workerCpuNs = readOwnCpuNs();
      const usedNs = cpu?.readNs() ?? 0;
      await timeCycle(worker, lockName(`b${startNs}-${assignment.worker}-${index}`), cycle);
      if (cpu) cycle.cpuNs = cpu.readNs() - usedNs;
      lastEndNs = Math.max(lastEndNs, journal.now());
    }
  }

  const allEnded = Promise.all(Array.from({ length: concurrency }, runSlot)).then(() => true);
  const leftMs = (): number => (lastEndNs - journal.now()) / 1e6 + LAST_CALLS_MS;
  let hasEnded = false;
  while (!hasEnded && leftMs() > 0) hasEnded = await awaitWithTimeout(leftMs(), allEnded, () => false);
  cpu?.close();
  cpu = undefined;
  return cycles.map((cycle) => withFailedCall(cycle, journal.now()));
}

function withFailedCall(cycle: TimedLockCycle, nowNs: number): TimedLockCycle {
  const { failure, calledNs = nowNs, returnedNs = nowNs, endedNs = nowNs, acquireNs } = cycle;
  if (failure === undefined) return cycle;
  return acquireNs === undefined
    ? { ...cycle, failedAcquireNs: returnedNs - calledNs }
    : { ...cycle, failedReleaseNs: endedNs - returnedNs };
}

/**
 * Creates a stub lock whose acquire and release each send one PING, so that the same code can time both a lock and bare
 * Redis round trips.
 */
export const createPingOnlyLockStub = ({ ping }: PingLatencyProbe): BenchmarkCaller["lock"] => ({
  acquire: async () => ((await ping()) === undefined ? asFailure("no reply") : { outcome: "granted", token: "" }),
  release: async () => ((await ping()) === undefined ? asFailure("no reply") : { outcome: "released" }),
});

/** Acquires and releases a key, and resolves with the time of both calls. Resolves with infinity if either fails. */
export async function timeSingleCycleMs(worker: BenchmarkCaller, name: string): Promise<number> {
  const cycle: TimedLockCycle = { worker: worker.assignment.worker, dueNs: 0 };
  await timeCycle(worker, lockName(name), cycle);
  const { failure, acquireNs = 0, releaseNs = 0 } = cycle;
  return failure === undefined ? (acquireNs + releaseNs) / 1e6 : Number.POSITIVE_INFINITY;
}

export function readOwnCpuNs(): number {
  const { user, system } = process.cpuUsage();
  return (user + system) * 1_000;
}

interface CpuClock {
  readNs(): number;
  close(): void;
}

/** Opens a reader for the CPU time of a process's main thread. Undefined where Linux's `schedstat` is not available. */
export function openThreadCpuClock(pid: number | "self" = "self"): CpuClock | undefined {
  const file = tryOr(() => openSync(`/proc/${pid}/schedstat`, "r"), undefined);
  if (file === undefined) return undefined;
  const buffer = Buffer.alloc(24);
  return {
    readNs: () => Number.parseInt(buffer.toString("latin1", 0, readSync(file, buffer, 0, buffer.length, 0)), 10),
    close: () => closeSync(file),
  };
}

/**
 * Opens a reader for the total CPU time of this process and of the main threads of `pids`, as far as they can be read.
 */
function openCpuClock(pids: readonly number[]): CpuClock {
  const clocks = pids.flatMap((pid) => openThreadCpuClock(pid) ?? []);
  return {
    readNs: () => readOwnCpuNs() + sum(clocks, (clock) => clock.readNs()),
    close() {
      for (const clock of clocks) clock.close();
    },
  };
}

/** Fills in `cycle` step by step, so that a call that never returns still leaves a record. */
async function timeCycle(worker: BenchmarkCaller, key: string, cycle: TimedLockCycle): Promise<void> {
  const { lock, journal, assignment, ending: signal } = worker;
  const calledNs = journal.now();
  cycle.calledNs = calledNs;
  cycle.failure = "acquire did not return";
  const grant = await callAsPromise(() => lock.acquire(key, assignment.plan.ttlMs, { signal })).catch(asFailure);
  cycle.returnedNs = journal.now();
  if (grant?.outcome !== "granted") {
    cycle.failure = describeError("acquire", grant) ?? "acquire refused a free key";
    // A lock that refuses without any I/O would otherwise block the event loop.
    return await sleep(1);
  }
  cycle.acquireNs = readReportedDuration(grant)?.tookNs ?? cycle.returnedNs - calledNs;
  cycle.failure = "release did not return";
  const releasingNs = journal.now();
  const released = await callAsPromise(() => lock.release(key, grant.token, { done: true })).catch(asFailure);
  cycle.endedNs = journal.now();
  cycle.failure = describeError("release", released);
  if (released && !cycle.failure)
    cycle.releaseNs = readReportedDuration(released)?.tookNs ?? cycle.endedNs - releasingNs;
}

const asFailure = (error: unknown): Extract<ReleaseOutcome, { outcome: "failed" }> => ({ outcome: "failed", error });

const describeError = (call: string, answer: { outcome: string; error?: unknown } | undefined): string | undefined =>
  answer?.error ? `${call} failed: ${redactSecrets(messageOf(answer.error))}` : undefined;
