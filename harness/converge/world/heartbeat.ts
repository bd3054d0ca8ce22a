import { convergeBounds } from "../options.ts";
import { HEADER, STRIDE } from "../schedule/schedule.ts";

/**
 * The layout of the shared Int32Array through which the parent thread monitors a worker, even while the worker is
 * blocked.
 */
export const HEARTBEAT = {
  /**
   * `progress` counts schedules and delivered messages, and `event` is the current event's index. If neither changes,
   * the watchdog assumes a hang.
   */
  progress: 0,
  event: 1,
  /** The index of the running schedule, split into its low and high 32 bits. */
  indexLow: 2,
  indexHigh: 3,
  /** The pid of the external process that hosts the replicas, or 0 if there is none. */
  childPid: 4,
  /** Set to 1 by the parent thread to make the worker return early with its results so far. */
  stop: 5,
  /**
   * The number of events in the current schedule. Only the exhaustive search writes it, because its schedules cannot be
   * regenerated from a seed.
   */
  events: 6,
  /** The worker's OS thread id, for reading its CPU time. 0 if unknown. */
  threadId: 7,
  /** Set to 1 once the schedule has awaited a promise, to tell the watchdog that a hang may use no CPU time. */
  waits: 8,
  /** The offset at which the exhaustive search stores the current schedule's integers. */
  schedule: 9,
  length: 9 + HEADER + convergeBounds.depth.max * STRIDE,
} as const;

/** A monotonic clock in ms since 1970. All threads read the same time, so one thread can set a deadline for another. */
export const absoluteNowMs = (): number => performance.timeOrigin + performance.now();

/** The schedule and event that a worker thread was running when it hung or crashed. */
type ThreadPosition = Pick<BrokenThread, "index" | "event" | "schedule">;

/** Thrown when a worker thread hangs or crashes during a call. The thread cannot be used again. */
export class BrokenThread extends Error {
  /** The index of the schedule that was running, and the index of its current event. */
  readonly index: number;
  readonly event: number;
  /**
   * The encoded schedule that was running. Meaningful only in an exhaustive search, where no seed can regenerate it.
   */
  readonly schedule: readonly number[];
  /** True if the thread was terminated for ignoring a `stop` request. The schedule then does not count as failed. */
  readonly wasStopped: boolean;

  /** @param reason how the step or thread failed, phrased without a subject, such as `did not return within 5000 ms` */
  constructor(reason: string, { index, event, schedule }: ThreadPosition, wasStopped = false) {
    super(reason);
    this.name = "BrokenThread";
    this.index = index;
    this.event = event;
    this.schedule = schedule;
    this.wasStopped = wasStopped;
  }
}

export const HEAP_LIMIT_MB = 512;
/** The reason of a `BrokenThread` whose replicas needed more than `HEAP_LIMIT_MB`. */
export const OUT_OF_MEMORY = `ran out of memory (${HEAP_LIMIT_MB} MB of heap)`;

export function readThreadPosition(heartbeat: Int32Array): ThreadPosition {
  const { indexHigh, indexLow, event, events, schedule } = HEARTBEAT;
  const end = schedule + HEADER + heartbeat[events]! * STRIDE;
  return {
    index: heartbeat[indexHigh]! * 2 ** 32 + (heartbeat[indexLow]! >>> 0),
    event: heartbeat[event]!,
    schedule: Array.from(heartbeat.subarray(schedule, end)),
  };
}
