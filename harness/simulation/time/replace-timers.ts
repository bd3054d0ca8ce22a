import timers from "node:timers";
import timersPromises from "node:timers/promises";
import { promisify } from "node:util";
import type { Callee } from "../../traffic/places/caller.ts";
import { currentSimulation } from "./current-simulation.ts";
import { type Callback, Immediate, Timeout, timersById } from "./timers.ts";

/** Replaces all of this thread's timer APIs with versions that use virtual time. */
export function replaceTimers(): void {
  // Keep the originals, and call them with invalid arguments so that they throw Node's own errors.
  const realSetTimeout = setTimeout;
  const realSignalTimeout = AbortSignal.timeout;
  const realSetImmediate = setImmediate;
  const start = (repeats: boolean) =>
    function startTimer(callback: Callback, delayMs?: number, ...args: unknown[]): Timeout {
      if (typeof callback !== "function") realSetTimeout(callback);
      const timer = new Timeout(callback, delayMs, args, repeats, startTimer);
      // `onParserTimeout` is how `fetch` closes an idle connection, so this timer is Node's and not the program's.
      timer.isOfNode = callback.name === "onParserTimeout";
      return announced(timer, startTimer);
    };
  const clear = (timer: unknown) => {
    if (timer instanceof Timeout) timer.close();
    else if (typeof timer === "number" || typeof timer === "string") timersById.get(Number(timer))?.close();
  };
  const immediate = (callback: Callback, ...args: unknown[]) => {
    if (typeof callback !== "function") realSetImmediate(callback);
    return new Immediate(callback, args);
  };
  const clearImmediate = (given: unknown) => {
    if (given instanceof Immediate) given[Symbol.dispose]();
  };
  const replaced = {
    setTimeout: start(false),
    setInterval: start(true),
    clearTimeout: clear,
    clearInterval: clear,
    setImmediate: immediate,
    clearImmediate,
  };
  const sleep = (delayMs?: number, value?: unknown, { signal, ref = true }: TimerOptions = {}) =>
    new Promise((resolve, reject) => {
      const abort = () => {
        timer.close();
        reject(abortError(signal));
      };
      const timer = new Timeout(
        () => {
          signal?.removeEventListener("abort", abort);
          resolve(value);
        },
        delayMs,
        [],
        false,
      );
      announced(timer, sleep);
      if (!ref) timer.unref();
      if (signal?.aborted) abort();
      else signal?.addEventListener("abort", abort, { once: true });
    });
  const soon = async (value?: unknown, { signal }: TimerOptions = {}) => {
    await new Promise<void>((resolve) => immediate(() => resolve()));
    if (signal?.aborted) throw abortError(signal);
    return value;
  };
  async function* ticks(delayMs?: number, value?: unknown, { signal, ref = true }: TimerOptions = {}) {
    // Counts the interval's ticks while the consumer is busy, so that they can be yielded immediately afterwards.
    let missed = 0;
    let wake = () => {};
    const timer = new Timeout(
      () => {
        missed += 1;
        wake();
      },
      delayMs,
      [],
      true,
    );
    announced(timer, ticks);
    if (!ref) timer.unref();
    const abort = () => wake();
    signal?.addEventListener("abort", abort);
    try {
      for (;;) {
        const woken = new Promise<void>((resolve) => {
          wake = resolve;
        });
        if (missed === 0 && !signal?.aborted) await woken;
        if (signal?.aborted) throw abortError(signal);
        for (; missed > 0; missed -= 1) yield value;
      }
    } finally {
      timer.close();
      signal?.removeEventListener("abort", abort);
    }
  }
  Object.defineProperty(replaced.setTimeout, promisify.custom, { value: sleep });
  Object.defineProperty(replaced.setImmediate, promisify.custom, { value: soon });
  Object.assign(globalThis, replaced);
  Object.assign(timers, replaced);
  Object.assign(timersPromises, {
    setTimeout: sleep,
    setImmediate: soon,
    setInterval: ticks,
    scheduler: {
      wait: (delayMs: number, options?: { signal?: AbortSignal }) => sleep(delayMs, undefined, options),
      yield: soon,
    },
  });
  AbortSignal.timeout = (delayMs) => {
    if (delayMs >>> 0 !== delayMs) return realSignalTimeout(delayMs);
    const controller = new AbortController();
    const reason = () => new DOMException("The operation was aborted due to timeout", "TimeoutError");
    announced(new Timeout(() => controller.abort(reason()), delayMs, [], false), AbortSignal.timeout).unref();
    return controller.signal;
  };
}

function announced(timer: Timeout, starter: Callee): Timeout {
  currentSimulation().time.onTimer?.(timer._idleTimeout, starter, timer);
  return timer;
}

interface TimerOptions {
  signal?: AbortSignal;
  ref?: boolean;
}

const abortError = (signal: AbortSignal | undefined) =>
  Object.assign(new Error("The operation was aborted", { cause: signal?.reason }), {
    name: "AbortError",
    code: "ABORT_ERR",
  });
