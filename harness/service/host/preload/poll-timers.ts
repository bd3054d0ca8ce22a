// Lets Holdfast end a queue library's sleep between two polls. For the worker, the job then arrived just before its next poll.
import { syncBuiltinESMExports } from "node:module";
import timers from "node:timers/promises";

/** A stack in which pg-boss or graphile-worker sleeps in its polling loop. A handler's own sleep has the user's frame above these. */
const POLLING_LOOP =
  /^(.*\/pg-boss\/\w+\/(clock|tools)\.js.*\n|.*new Promise.*\n)*.*\/(pg-boss|graphile-worker)\/\w+\/worker\.js/;
/** Shorter sleeps are not worth a stack trace. */
const MIN_SLEEP_MS = 100;

function isPollingSleep(ms: unknown, hook: (...args: never[]) => unknown): boolean {
  if (!(Number(ms) >= MIN_SLEEP_MS)) return false;
  const trace: { stack?: unknown } = {};
  Error.captureStackTrace(trace, hook);
  return POLLING_LOOP.test(String(trace.stack).replace(/^.*\n/, ""));
}

/** Returns a function that ends the sleeps of all polling loops. */
export function watchPollTimers(): () => void {
  const sleepers = new Set<() => void>();

  function setTimer(original: typeof setTimeout, self: unknown, args: [() => void, number]): NodeJS.Timeout {
    const [callback, ms] = args;
    if (!isPollingSleep(ms, setTimer)) return Reflect.apply(original, self, args);
    const wake = () => {
      sleepers.delete(wake);
      // Node marks a timer that its owner has cleared.
      if (Reflect.get(timer, "_destroyed")) return;
      clearTimeout(timer);
      callback();
    };
    const timer = original(wake, ms);
    sleepers.add(wake);
    return timer;
  }

  function sleep(original: typeof timers.setTimeout, self: unknown, args: Parameters<typeof timers.setTimeout>) {
    const [ms, value, options] = args;
    if (!isPollingSleep(ms, sleep)) return Reflect.apply(original, self, args);
    const woken = new AbortController();
    const wake = () => woken.abort();
    sleepers.add(wake);
    const signal = AbortSignal.any([woken.signal, ...(options?.signal ? [options.signal] : [])]);
    return original(ms, value, { ...options, signal })
      .catch((error: unknown) => (woken.signal.aborted ? value : Promise.reject(error)))
      .finally(() => sleepers.delete(wake));
  }

  globalThis.setTimeout = new Proxy(setTimeout, { apply: setTimer });
  timers.setTimeout = new Proxy(timers.setTimeout, { apply: sleep });
  syncBuiltinESMExports();
  return () => {
    for (const wake of [...sleepers]) wake();
  };
}
