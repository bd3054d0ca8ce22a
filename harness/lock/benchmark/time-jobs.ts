// The worker's side of the throughput benchmark.

import { setTimeout as sleep } from "node:timers/promises";
import type { Lock } from "../../contracts/lock-adapter.ts";
import { toDelayMs } from "../../core/waiting.ts";
import type { ConnectedWorker } from "../worker/connected-worker.ts";
import { executeDeliveredJob } from "../worker/execution.ts";

/**
 * Time slices that alternate between running jobs with the lock (first) and without it. Workers switch by a shared
 * clock.
 */
export interface TimeSliceSchedule {
  /** When the first time slice begins, relative to the start of the run. */
  startNs: number;
  sliceNs: number;
  pairs: number;
}

/** A job that was done, from its delivery to the end of its release. */
export type JobTimeSpan = [startNs: number, endNs: number];

export interface TimedJobs {
  spans: JobTimeSpan[];
  /** The share of the time for which the worker's event loop was busy. */
  busyShare: number;
  cpuMs: number;
}

export const timeSliceIndexAt = ({ startNs, sliceNs }: TimeSliceSchedule, atNs: number): number =>
  Math.floor((atNs - startNs) / sliceNs);

export const timeSliceUsesLock = (slice: number): boolean => slice % 2 === 0;

/**
 * Runs jobs in alternating time slices with and without the lock, and returns when each job started and ended.
 * @param noLock a stub that grants every acquire immediately
 */
export async function timeJobs(worker: ConnectedWorker, noLock: Lock, schedule: TimeSliceSchedule): Promise<TimedJobs> {
  const { now } = worker.journal;
  const spans: JobTimeSpan[] = [];
  worker.runJobsWith(async (delivery, tools) => {
    const startNs = now();
    let isDone = false;
    const ack = async (): Promise<void> => {
      await delivery.ack();
      isDone = true;
    };
    // Jobs that start before the first time slice are treated as part of it, and so use the lock.
    const lock = timeSliceUsesLock(Math.max(0, timeSliceIndexAt(schedule, startNs))) ? tools.lock : noLock;
    await executeDeliveredJob({ ...delivery, look: () => delivery.look(), ack }, { ...tools, lock });
    if (isDone) spans.push([startNs, now()]);
  });
  const [loopBefore, cpuBefore] = [performance.eventLoopUtilization(), process.cpuUsage()];
  // Wait for all of the benchmark's time slices, plus half a slice so that the last jobs can finish.
  await sleep(toDelayMs((schedule.startNs + (2 * schedule.pairs + 0.5) * schedule.sliceNs - now()) / 1e6));
  const { user, system } = process.cpuUsage(cpuBefore);
  return { spans, busyShare: performance.eventLoopUtilization(loopBefore).utilization, cpuMs: (user + system) / 1_000 };
}
