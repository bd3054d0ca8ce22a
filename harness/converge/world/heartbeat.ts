import { convergeBounds } from "../options.ts";
import { HEADER, STRIDE } from "../schedule/schedule.ts";

/** What the parent can read about a thread that is too busy to answer: 32-bit words in shared memory. */
export const HEARTBEAT = {
  /** `progress` grows with each schedule and each message that arrives. `event` is the running event. If both stay the same, a step hangs. */
  progress: 0,
  event: 1,
  /** Index of the schedule that runs, low and high 32 bits. */
  indexLow: 2,
  indexHigh: 3,
  /** Process id of a replica in another language, 0 if there is none. */
  childPid: 4,
  /** 1: the running call must return early with its results so far. */
  stop: 5,
  /** The number of events in the running schedule. Only an exhaustive search writes it, because no seed can make its schedules again. */
  events: 6,
  /** The number of the thread in the system, 0 where it is not known. */
  threadId: 7,
  /** 1: the schedule has waited for a promise, so a step can hang without using the processor. */
  waits: 8,
  /** The schedule itself begins here. */
  schedule: 9,
  length: 9 + HEADER + convergeBounds.depth.max * STRIDE,
} as const;

/** A monotonic clock in ms since 1970. All threads read the same time, so one thread can set a deadline for another. */
export const absoluteNowMs = (): number => performance.timeOrigin + performance.now();

/** What a thread did when it was last seen. */
type RanLast = Pick<BrokenThread, "index" | "event" | "schedule">;

/** A thread hung or ended during a call. Another thread must be started. */
export class BrokenThread extends Error {
  /** Index of the schedule that ran, and the event in it. */
  readonly index: number;
  readonly event: number;
  /** The schedule itself, in an exhaustive search. */
  readonly schedule: readonly number[];
  /** True: the thread was terminated because it did not react to `stop`. This is not a failure of the schedule. */
  readonly wasStopped: boolean;

  /** @param reason completes the sentence "it ...", such as `did not return within 5000 ms` */
  constructor(reason: string, { index, event, schedule }: RanLast, wasStopped = false) {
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

export function ranLast(heartbeat: Int32Array): RanLast {
  const { indexHigh, indexLow, event, events, schedule } = HEARTBEAT;
  const end = schedule + HEADER + heartbeat[events]! * STRIDE;
  return {
    index: heartbeat[indexHigh]! * 2 ** 32 + (heartbeat[indexLow]! >>> 0),
    event: heartbeat[event]!,
    schedule: Array.from(heartbeat.subarray(schedule, end)),
  };
}
