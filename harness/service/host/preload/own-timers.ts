// Tells Holdfast whether the program ever starts something that could run a periodic task: a timer, a thread or a
// process. Anything that is not known to be harmless counts, because that only prolongs a wait.
import { createHook } from "node:async_hooks";
import { appendFileSync } from "node:fs";
import { tryOr } from "../../../core/try-or.ts";
import { TIMER_REPORTS } from "./settings.ts";

const RESOURCE_TYPES = ["Timeout", "WORKER", "PROCESSWRAP"];
/** Matches the frames of network timeouts, of the queue and its clients, and of the worker's launchers. */
const HARMLESS_FRAME =
  /node:(net|_http_\w+|internal\/deps\/undici)|\/node_modules\/(bullmq|bull|ioredis|pg|pg-pool|npm|tsx)\//;
/** Matches the frames between a timer and the code that wants it. BullMQ exports a helper that sleeps. */
const RELAY_FRAME = /\bnode:|<anonymous>\)$|\/service\/host\/preload\/|\/bullmq\/.*\/utils\b/;
const MAX_FRAMES = 30;

function isStartedByProgram(): boolean {
  const { stackTraceLimit } = Error;
  Reflect.set(Error, "stackTraceLimit", MAX_FRAMES);
  const frames = String(new Error().stack).split("\n").slice(1);
  Reflect.set(Error, "stackTraceLimit", stackTraceLimit);
  const owner = frames.find(
    (frame) => !RELAY_FRAME.test(frame) || (/\bnode:/.test(frame) && HARMLESS_FRAME.test(frame)),
  );
  return owner === undefined || !HARMLESS_FRAME.test(owner);
}

export function reportOwnTimers(file: string): void {
  const report = (line: string) => tryOr(() => appendFileSync(file, `${line}\n`), undefined);
  const hook = createHook({
    init(_id, type) {
      if (!RESOURCE_TYPES.includes(type) || !isStartedByProgram()) return;
      hook.disable();
      report(TIMER_REPORTS.found);
    },
  }).enable();
  report(TIMER_REPORTS.watching);
}
