import timers from "node:timers";
import timersPromises from "node:timers/promises";
import { promisify } from "node:util";
import type { Callee } from "../../traffic/places/caller.ts";
import { replace } from "../node/escapes.ts";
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
  replaceEnrolledTimers();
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
  currentSimulation().time.onTimer?.(timer._idleTimeout, starter);
  return timer;
}

/** An object that `timers.enroll` has made a timer. */
interface Enrolled {
  _idleTimeout: number;
  _onTimeout?(): void;
}

/** Simulates the legacy `timers.enroll` API (up to Node 22), which turns any object into a timer. Old libraries such as `mysql` use it. */
function replaceEnrolledTimers(): void {
  if (!("enroll" in timers)) return;
  const running = new WeakMap<Enrolled, Timeout>();
  const stop = (item: Enrolled) => (item instanceof Timeout ? item : running.get(item))?.close();
  const start = (item: Enrolled): Timeout | undefined => {
    if (item instanceof Timeout) return item.refresh();
    stop(item);
    if (!(item._idleTimeout >= 0)) return undefined;
    const timer = new Timeout(() => item._onTimeout?.(), item._idleTimeout, [], false);
    running.set(item, timer);
    // Set the fields from which `unenroll` and libraries conclude that the timer is active. In Node, `_idleStart` is never 0.
    const startMs = Math.max(1, Math.trunc(performance.now()));
    Object.assign(item, { _idleStart: startMs, _idleNext: item, _idlePrev: item, _destroyed: false });
    return timer;
  };
  for (const name of ["enroll", "unenroll"]) {
    replace(timers, name, ([item], real) => {
      stop(item as Enrolled);
      return real();
    });
  }
  for (const name of ["active", "_unrefActive"]) {
    const real = Reflect.get(timers, name) as (item: object) => void;
    replace(timers, name, ([item]) => {
      // Call the original with an empty object, which only emits Node's deprecation warning.
      real({});
      start(item as Enrolled)?.[name === "active" ? "ref" : "unref"]();
    });
  }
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
