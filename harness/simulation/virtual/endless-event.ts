import { once } from "node:events";
import { writeSync } from "node:fs";
import { promiseHooks, serialize } from "node:v8";
import { Worker } from "node:worker_threads";
import { withRealFileSystem } from "../../core/disk.ts";
import { captureDeepStack } from "../../traffic/places/caller.ts";
import { EXIT_REPORT_FD } from "../process/exit-report.ts";
import { STACK_SAMPLES, showStack, violateBusyLoop } from "./busy-loop.ts";
import { trueExit } from "./process-globals.ts";
import type { VirtualStage } from "./stage.ts";

// Detects an event that never ends, such as a synchronous loop or an endless promise chain. Counting steps within
// events is slow, and only exiting the process stops such a loop. So this is used only to rerun a schedule that has
// already stalled.

/**
 * An event counts as endless after this many steps, plus `FACTOR` times the steps of the fault-free run's longest
 * event.
 */
const MIN_STEPS = 1_000_000;
const FACTOR = 10;
/** The base CPU time limit for an event. It catches synchronous loops, which may take no countable steps. */
const MIN_CPU_MS = 5_000;
const POLL_INTERVAL_MS = 200;
const POLL_SYMBOL = "holdfast.look";

/**
 * The cost of one event. A step is a promise, a `nextTick` or a clock read. Printing and sending a packet also read the
 * clock.
 */
export interface EventSize {
  steps: number;
  cpuMs: number;
}

interface WatchedEvent {
  number: number;
  atNs: number;
  steps: number;
  /** The step count and CPU time at the last watchdog poll that saw the count change. */
  lastStep?: EventSize;
  stacks: string[];
}

const beginEvent = (number: number, atNs: number): WatchedEvent => ({ number, atNs, steps: 0, stacks: [] });

function readCpuMs(): number {
  const { user, system } = process.cpuUsage();
  return (user + system) / 1e3;
}

let watched: EventWatchdog | undefined;
let prepared: Promise<unknown> | undefined;

/** Permanently installs the hooks that count steps within events. Call it while no schedule is running. */
export function prepareEventWatchdog(): Promise<unknown> {
  if (prepared) return prepared;
  const step = () => watched?.step();
  promiseHooks.onInit(step);
  for (const [owner, name] of [
    [process, "nextTick"],
    [globalThis, "queueMicrotask"],
  ] as const) {
    const real = Reflect.get(owner, name) as (...args: unknown[]) => void;
    Reflect.set(owner, name, (...args: unknown[]) => {
      step();
      real(...args);
    });
  }
  Reflect.set(globalThis, Symbol.for(POLL_SYMBOL), () => watched?.poll());
  // Poll through a worker thread's inspector session, the only way to interrupt a synchronous loop. This opens no port.
  const expression = `globalThis[Symbol.for("${POLL_SYMBOL}")]()`;
  const code = `const session = new (require("node:inspector").Session)();
    session.connectToMainThread();
    setInterval(() => session.post("Runtime.evaluate", ${JSON.stringify({ expression })}), ${POLL_INTERVAL_MS});`;
  prepared = once(new Worker(code, { eval: true, execArgv: [] }), "online");
  return prepared;
}

/**
 * Measures each event of a run. If an event never ends, it writes the run's result to the `EXIT_REPORT_FD` file
 * descriptor and exits the process.
 */
export class EventWatchdog {
  readonly longest: EventSize = { steps: 0, cpuMs: 0 };
  private readonly stage: VirtualStage;
  private readonly most: EventSize;
  private readonly describeRun: () => unknown;
  private event = beginEvent(-1, 0);
  private nowNs: number;
  private isOwnWork = false;

  /** @param usual the size of the fault-free run's longest event, which scales the limits */
  constructor(stage: VirtualStage, usual: EventSize, describeRun: () => unknown) {
    this.stage = stage;
    this.most = { steps: MIN_STEPS + FACTOR * usual.steps, cpuMs: MIN_CPU_MS + FACTOR * usual.cpuMs };
    this.describeRun = describeRun;
    this.nowNs = stage.time.nowNs;
    Object.defineProperty(stage.time, "nowNs", {
      get: () => {
        this.step();
        return this.nowNs;
      },
      set: (nowNs: number) => {
        this.nowNs = nowNs;
      },
    });
    watched = this;
  }

  stop(): void {
    watched = undefined;
  }

  step(): void {
    if (this.isOwnWork || watched !== this) return;
    const event = this.presentEvent();
    const steps = ++event.steps;
    const { most, longest } = this;
    longest.steps = Math.max(longest.steps, steps);
    if (steps <= most.steps) return;
    const { timeline } = this.stage.scene;
    if (timeline) timeline.isClosed = true;
    // After sampling stacks, advance the clock by 1 ms per step for 1,000 s. A loop that merely polls the clock then
    // ends, as it would in real time.
    if (steps <= most.steps + STACK_SAMPLES) event.stacks.push(captureDeepStack());
    else if (steps <= most.steps + MIN_STEPS) this.nowNs += 1e6;
    else
      this.end(
        `blocks the event loop: it ran more than ${most.steps.toLocaleString("en")} microtasks, such as promises and ticks, without yielding.`,
      );
  }

  poll(): void {
    if (this.isOwnWork) return;
    const event = this.presentEvent();
    const { steps } = event;
    if (steps !== event.lastStep?.steps) event.lastStep = { steps, cpuMs: readCpuMs() };
    const cpuMs = readCpuMs() - event.lastStep.cpuMs;
    this.longest.cpuMs = Math.max(this.longest.cpuMs, cpuMs);
    if (cpuMs <= this.most.cpuMs) return;
    event.stacks = [captureDeepStack()];
    this.end("blocks the event loop: it computes for seconds, and more than ten times as long as without faults.");
  }

  private presentEvent(): WatchedEvent {
    const number = this.stage.time.eventsRun;
    if (number === this.event.number) return this.event;
    if (this.event.steps > this.most.steps) this.giveUp(this.event.stacks);
    this.event = beginEvent(number, this.nowNs);
    return this.event;
  }

  private giveUp(stacks: readonly string[]): void {
    this.isOwnWork = true;
    const [frame = "at an unknown source location"] = showStack(stacks).frames;
    this.stage.scene.giveUp(
      `A loop ${frame} ran for very long without yielding, and ended only when the clock was advanced. Code takes no virtual time, so a loop that waits for the clock cannot be simulated.`,
    );
    this.sayLastWords();
  }

  private end(what: string): void {
    this.isOwnWork = true;
    const { scene, time } = this.stage;
    this.nowNs = this.event.atNs;
    violateBusyLoop(scene, time.current.name, what, this.event.stacks);
    this.sayLastWords();
  }

  private sayLastWords(): never {
    const bytes = serialize(this.describeRun());
    for (let written = 0; written < bytes.length;)
      written += withRealFileSystem(() => writeSync(EXIT_REPORT_FD, bytes, written));
    return trueExit(0);
  }
}
