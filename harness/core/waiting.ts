import { setTimeout as sleep } from "node:timers/promises";

export const TIMED_OUT = Symbol("late");
const POLL_INTERVAL_MS = 100;

/**
 * Awaits the user's code, or returns TIMED_OUT after `limitMs` of event loop idle time. Only idle time counts, so that
 * machine load cannot cause a timeout. The timer does not keep the process alive.
 */
export async function awaitWithIdleTimeout<Value>(
  limitMs: number,
  result: Promise<Value>,
  poll: () => Promise<number> = waitedMs,
): Promise<Value | typeof TIMED_OUT> {
  let isOver = false;
  const late = async (): Promise<typeof TIMED_OUT> => {
    // One interval counts for at most POLL_INTERVAL_MS, even if its timer was late.
    for (let totalMs = 0; totalMs < limitMs && !isOver;) totalMs += Math.min(POLL_INTERVAL_MS, await poll());
    return TIMED_OUT;
  };
  return await Promise.race([result, late()]).finally(() => {
    isOver = true;
  });
}

/**
 * Awaits a result that depends on input, or returns TIMED_OUT. The time passes in short sleeps, between which input is
 * read. After a stall of this process, a single timer would fire first, although the input has long arrived.
 */
export const awaitInput = <Value>(limitMs: number, result: Promise<Value>): Promise<Value | typeof TIMED_OUT> =>
  awaitWithIdleTimeout(limitMs, result, () => sleep(POLL_INTERVAL_MS, POLL_INTERVAL_MS));

/** The longest delay that Node's timers support. */
const MAX_TIMER_MS = 2 ** 31 - 1;

/**
 * Rounds a timer delay up and clamps it to 0, because Node truncates fractional delays and may warn about negative
 * ones.
 */
export const toDelayMs = (leftMs: number): number => Math.max(0, Math.ceil(leftMs));

/** Awaits `result` for at most `limitMs`. On timeout, calls `late`, which throws or returns a fallback. */
export async function awaitWithTimeout<Value>(
  limitMs: number,
  result: Promise<Value>,
  late: () => Value,
): Promise<Value> {
  if (limitMs > MAX_TIMER_MS) return await result;
  let timer: NodeJS.Timeout | undefined;
  const over = new Promise<void>((resolve) => {
    timer = setTimeout(resolve, toDelayMs(limitMs));
  });
  return await Promise.race([result, over.then(late)]).finally(() => clearTimeout(timer));
}

/** Sleeps for one poll interval, and returns the event loop's idle time in ms. */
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

/**
 * Creates a promise that can only reject, for racing work against an asynchronous failure. It never causes an unhandled
 * rejection.
 */
export function createFailureChannel(): { broken: Promise<never>; breakWith(error: unknown): void } {
  const { promise: broken, reject: breakWith } = Promise.withResolvers<never>();
  broken.catch(() => {});
  return { broken, breakWith };
}
