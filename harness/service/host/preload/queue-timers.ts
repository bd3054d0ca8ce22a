// Lets Holdfast fire the timers of pg-boss and graphile-worker early. For the worker, a job then arrived or expired
// just before the timer. A version whose timers are not recognized is only slower to test.
import { syncBuiltinESMExports } from "node:module";
import timers from "node:timers/promises";
import type { QueueTimer } from "./settings.ts";

type Hook = (...args: never[]) => unknown;

/**
 * The frames that pg-boss puts between a timer and the code that wants it. A handler's own timer has the user's frame
 * on top instead.
 */
const HELPER_FRAMES = /^.*\n(.*(\/pg-boss\/\w+\/(clock|tools|claimTimer)\.js|new Promise).*\n)*/;
/** Shorter timers are not worth a stack trace. */
const MIN_DELAY_MS = 100;

/** A pool sets a timer after each query, and a whole stack trace for each would slow a long job. */
function mayBeSetByQueue(hook: Hook): boolean {
  const { stackTraceLimit } = Error;
  const trace: { stack?: unknown } = {};
  Reflect.set(Error, "stackTraceLimit", 1);
  Error.captureStackTrace(trace, hook);
  Reflect.set(Error, "stackTraceLimit", stackTraceLimit);
  return /\/(pg-boss|graphile-worker)\/|new Promise/.test(String(trace.stack));
}

function classifyTimer(delayMs: unknown, hook: Hook, callback?: Hook): QueueTimer | undefined {
  if (!(Number(delayMs) >= MIN_DELAY_MS) || !mayBeSetByQueue(hook)) return undefined;
  const trace: { stack?: unknown } = {};
  Error.captureStackTrace(trace, hook);
  const [caller = ""] = String(trace.stack).replace(HELPER_FRAMES, "").split("\n", 1);
  if (/\/(pg-boss|graphile-worker)\/\w+\/worker\.js/.test(caller)) return "poll";
  const resetsLocks = caller.includes("/graphile-worker/") && callback?.name === "resetLocked";
  return resetsLocks || /\/pg-boss\/\w+\/boss\.js/.test(caller) ? "sweep" : undefined;
}

/** pg-boss 12 first checks that its timer has not fired early. */
function callAsIfDue(callback: () => void, dueAtMs: number): void {
  const { now } = Date;
  Date.now = () => {
    Date.now = now;
    return dueAtMs;
  };
  try {
    callback();
  } finally {
    Date.now = now;
  }
}

/** Returns a function that fires the pending timers of one kind. */
export function watchQueueTimers(): (kind: QueueTimer) => void {
  const pending = new Map<() => void, QueueTimer>();

  function setTimer(original: typeof setTimeout, self: unknown, args: [() => void, number]): NodeJS.Timeout {
    const [callback, delayMs] = args;
    const kind = classifyTimer(delayMs, setTimer, callback);
    if (!kind) return Reflect.apply(original, self, args);
    const dueAtMs = Date.now() + delayMs;
    const fire = () => {
      pending.delete(fire);
      // Node marks a timer that its owner has cleared.
      if (Reflect.get(timer, "_destroyed")) return;
      const isInterval = Boolean(Reflect.get(timer, "_repeat"));
      if (!isInterval) clearTimeout(timer);
      if (kind === "sweep" && !isInterval) callAsIfDue(callback, dueAtMs);
      else callback();
    };
    const timer = original(fire, delayMs);
    pending.set(fire, kind);
    return timer;
  }

  function sleep(original: typeof timers.setTimeout, self: unknown, args: Parameters<typeof timers.setTimeout>) {
    const [delayMs, value, options] = args;
    if (classifyTimer(delayMs, sleep) !== "poll") return Reflect.apply(original, self, args);
    const fired = new AbortController();
    const fire = () => fired.abort();
    pending.set(fire, "poll");
    const signal = AbortSignal.any([fired.signal, ...(options?.signal ? [options.signal] : [])]);
    return original(delayMs, value, { ...options, signal })
      .catch((error: unknown) => (fired.signal.aborted ? value : Promise.reject(error)))
      .finally(() => pending.delete(fire));
  }

  globalThis.setTimeout = new Proxy(setTimeout, { apply: setTimer });
  globalThis.setInterval = new Proxy(setInterval, { apply: setTimer });
  timers.setTimeout = new Proxy(timers.setTimeout, { apply: sleep });
  syncBuiltinESMExports();
  return (kind) => {
    for (const [fire, own] of [...pending]) if (own === kind) fire();
  };
}
