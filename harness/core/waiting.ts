import { setTimeout as sleep } from "node:timers/promises";
import { deferred } from "./deferred.ts";

export const LATE = Symbol("late");
const POLL_INTERVAL_MS = 100;

/**
 * The result, or LATE if this process has been idle for `limitMs` in total while it waited.
 *
 * This is a time limit for code of a user. Only idle time counts, so a busy machine does not make the limit stricter.
 * The limit does not keep the process alive.
 */
export async function withinWait<Value>(
  limitMs: number,
  result: Promise<Value>,
  poll: () => Promise<number> = waitedMs,
): Promise<Value | typeof LATE> {
  let isOver = false;
  const late = async (): Promise<typeof LATE> => {
    // One interval counts for at most POLL_INTERVAL_MS, even if its timer was late.
    for (let totalMs = 0; totalMs < limitMs && !isOver; ) totalMs += Math.min(POLL_INTERVAL_MS, await poll());
    return LATE;
  };
  return await Promise.race([result, late()]).finally(() => {
    isOver = true;
  });
}

/** The longest delay that Node's timers support. */
const MAX_TIMER_MS = 2 ** 31 - 1;

/** The delay for a timer, from the time that is left. Node would round it down, and newer versions print a warning if it is negative. */
export const toDelayMs = (leftMs: number): number => Math.max(0, Math.ceil(leftMs));

/** The result, if it comes within `limitMs`. Otherwise `late` decides: it throws, or returns another result. */
export async function withinTime<Value>(limitMs: number, result: Promise<Value>, late: () => Value): Promise<Value> {
  if (limitMs > MAX_TIMER_MS) return await result;
  let timer: NodeJS.Timeout | undefined;
  const over = new Promise<void>((resolve) => {
    timer = setTimeout(resolve, toDelayMs(limitMs));
  });
  return await Promise.race([result, over.then(late)]).finally(() => clearTimeout(timer));
}

/** Waits a moment, and returns how long this process had nothing to do, in ms. */
async function waitedMs(): Promise<number> {
  const before = performance.eventLoopUtilization();
  await sleep(POLL_INTERVAL_MS, undefined, { ref: false });
  return performance.eventLoopUtilization(before).idle;
}

/** Resolves after the time or when the signal aborts, whichever comes first. */
export function sleepUnlessAborted(ms: number, signal: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    if (signal.aborted) return resolve();
    const done = () => {
      clearTimeout(timer);
      signal.removeEventListener("abort", done);
      resolve();
    };
    const timer = setTimeout(done, toDelayMs(ms));
    signal.addEventListener("abort", done, { once: true });
  });
}

/** Rejects with the signal's reason when it aborts, whatever the promise waits for. */
export async function unlessAborted<Value>(
  signal: AbortSignal,
  promise: Promise<Value> | undefined,
): Promise<Awaited<Value>> {
  signal.throwIfAborted();
  let abort: () => void = () => {};
  const aborted = new Promise<never>((_, reject) => {
    abort = () => reject(signal.reason);
    signal.addEventListener("abort", abort, { once: true });
  });
  try {
    return (await Promise.race([promise, aborted])) as Awaited<Value>;
  } finally {
    signal.removeEventListener("abort", abort);
  }
}

/** A promise that only rejects, for a failure that may come at any time. Race it with the work. If nobody does, the failure is ignored. */
export function createFailureChannel(): { broken: Promise<never>; breakWith(error: unknown): void } {
  const { promise: broken, reject: breakWith } = deferred<never>();
  broken.catch(() => {});
  return { broken, breakWith };
}
