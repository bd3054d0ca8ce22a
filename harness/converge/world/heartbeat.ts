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
  /** The schedule itself begins here. */
  schedule: 8,
  length: 8 + HEADER + convergeBounds.depth.max * STRIDE,
} as const;

/** A monotonic clock in ms since 1970. All threads read the same time, so one thread can set a deadline for another. */
export const absoluteNowMs = (): number => performance.timeOrigin + performance.now();
