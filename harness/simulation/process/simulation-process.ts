import type { Readable } from "node:stream";
import { buffer } from "node:stream/consumers";
import { RpcChannel, type RpcMethods } from "../../core/channel.ts";
import { HarnessError } from "../../core/errors.ts";
import { startNodeChild } from "../../core/node-child.ts";
import { envWithoutTls } from "../../core/platform.ts";
import { processorTimeMs } from "../../core/process-state.ts";
import type { Supervisor } from "../../core/supervisor/parent.ts";
import { EXIT_REPORT_FD } from "./exit-report.ts";
import type { ParentListener } from "./serve.ts";

// Simulations run in a child process rather than a thread, because a thread that is blocked in a synchronous call
// cannot be terminated.

/**
 * The CPU time without a heartbeat after which the child counts as stuck in the code under test. It allows for slow
 * module loading.
 */
const SILENT_MS = 20_000;
/** A child with a pending call that uses no CPU time for this long counts as blocked in a synchronous call. */
const BLOCKED_MS = 30_000;
const POLL_INTERVAL_MS = 1_000;

/**
 * V8 flags that save CPU time when much code runs only a few times, as in a schedule: rarer garbage collection, less
 * inlining, and no background threads. Pretenuring is off, because no object outlives its schedule.
 */
export const SHORT_RUN_V8_FLAGS = [
  "--min-semi-space-size=16",
  // Let the young generation grow, because a large service's modules allocate more than 16 MB per schedule.
  "--max-semi-space-size=128",
  "--max-inlined-bytecode-size-cumulative=300",
  "--single-threaded",
  "--no-allocation-site-pretenuring",
];

/**
 * V8 flags for a search of only a few hundred schedules, such as the one that `harness lock` runs alongside its real
 * workers. A large young generation would double such a search's memory use, and save no time.
 */
const BRIEF_SEARCH_V8_FLAGS = [
  ...SHORT_RUN_V8_FLAGS,
  "--min-semi-space-size=4",
  "--max-semi-space-size=4",
  "--heap-growing-percent=30",
  // V8 lets the young generation grow without limit while it marks incrementally.
  "--no-incremental-marking",
];

export interface ProcessOwner {
  supervisor: Supervisor;
  /** Rejects the running call with the signal's reason. */
  signal: AbortSignal;
  /** Set if no other process competes for the CPU, so V8 may use background threads to compile and collect garbage. */
  isAlone?: boolean;
  /** Set if the process will run only a few hundred schedules, so that it gets V8 flags that save memory. */
  isBrief?: boolean | undefined;
  /** Disables the watchdog, because a debugger may pause the process indefinitely. */
  isDebugged?: boolean;
  /** Receives a running simulation's progress text twice a second. */
  onPulse?: ((text: string) => void) | undefined;
}

export interface WatchedProcess<Offered extends RpcMethods<Offered>> {
  /** @throws HarnessError if the code under test keeps the process busy for ever, or blocks it */
  call: RpcChannel<Offered>["call"];
  /**
   * Resolves when the child has exited, with the result that it wrote to the `EXIT_REPORT_FD` file descriptor, if any.
   */
  lastWords: Promise<Buffer>;
  /** Sets how much CPU time the child may use without a heartbeat before it counts as stuck. */
  allowSilence(ms: number): void;
  end(): void;
}

/**
 * Starts a simulation child process, with a watchdog that detects when the child is stuck.
 * @param entry a built file that calls `serve`
 */
export function startWatchedProcess<Offered extends RpcMethods<Offered>>(
  entry: string,
  stderr: "inherit" | "ignore",
  { supervisor, signal, isAlone, isBrief, isDebugged, onPulse }: ProcessOwner,
): WatchedProcess<Offered> {
  const { child, port } = startNodeChild(entry, {
    name: "The process that simulates",
    supervisor,
    signal,
    nodeFlags: isAlone ? [] : isBrief ? BRIEF_SEARCH_V8_FLAGS : SHORT_RUN_V8_FLAGS,
    env: envWithoutTls(),
    outputs: [stderr, "pipe"],
  });
  const watchdog = new Watchdog();
  let [openCalls, isWatched] = [0, false];
  const watch = (isRunning: boolean) => {
    watchdog.reset();
    isWatched = isRunning && openCalls > 0 && !isDebugged;
  };
  const listener: ParentListener = {
    pulse(isRunning, text) {
      watch(isRunning);
      if (text) onPulse?.(text);
    },
    crashed: (message) => channel.close(new Error(message)),
  };
  const channel = new RpcChannel<Offered, ParentListener>(port, listener);
  const timer = setInterval(async () => {
    const error = watchdog.poll(await processorTimeMs(child.pid!));
    if (error && isWatched) channel.close(error);
  }, POLL_INTERVAL_MS);
  return {
    call(name, ...args) {
      // The child runs calls sequentially, so the watchdog starts timing a queued call only when the previous one ends.
      if (++openCalls === 1) watch(true);
      return channel.call(name, ...args).finally(() => watch(--openCalls > 0));
    },
    lastWords: buffer(child.stdio[EXIT_REPORT_FD] as Readable).catch(() => Buffer.alloc(0)),
    allowSilence(ms) {
      watchdog.silentMs = ms;
    },
    end() {
      clearInterval(timer);
      child.removeAllListeners("message");
      child.kill("SIGKILL");
    },
  };
}

/**
 * Detects a stuck process from its CPU time rather than elapsed time, so that a loaded machine causes no false alarm.
 */
export class Watchdog {
  silentMs = SILENT_MS;
  private usedMs = 0;
  private usedAtResetMs = 0;
  private idleMs = 0;

  /** Restarts the watchdog's timeouts after the process has shown progress. */
  reset(): void {
    this.usedAtResetMs = this.usedMs;
    this.idleMs = 0;
  }

  /** Call this every `POLL_INTERVAL_MS` with the process's total CPU time. Returns an error if the process is stuck. */
  poll(usedMs = this.usedMs): Error | undefined {
    // Count polls instead of reading the clock, which jumps if the machine was suspended.
    this.idleMs = usedMs > this.usedMs ? 0 : this.idleMs + POLL_INTERVAL_MS;
    this.usedMs = usedMs;
    if (this.idleMs >= BLOCKED_MS) return stuck(BLOCKS, "call");
    return usedMs - this.usedAtResetMs > this.silentMs ? stuck(neverAwaits(this.silentMs), "loop") : undefined;
  }
}

const neverAwaits = (ms: number): string =>
  `kept the simulation busy for ${Math.round(ms / 1_000)} s without a pause. Look for a loop that never awaits`;
/** Whether a watchdog error reports an endless loop, rather than a blocking call. */
export const isSpinning = (error: unknown): error is HarnessError =>
  isStuck(error) && error.message.includes(" without a pause");
export const isStuck = (error: unknown): error is HarnessError =>
  error instanceof HarnessError && error.code === "NEVER_YIELDS";
const BLOCKS = `blocked the simulation for ${BLOCKED_MS / 1_000} s. Look for a synchronous call that waits, such as a read from a pipe or a call into native code`;

/**
 * Builds the error for a lock or job that blocks the simulation. It is not a failed verdict: a loop that polls the
 * clock never ends in virtual time, but would end in real time, so the lock may be correct.
 */
const stuck = (what: string, place: string): HarnessError =>
  new HarnessError(
    `The lock or the job ${what}. Virtual time cannot advance during such a ${place}, so there is no verdict. Test it with \`harness lock\`, without --virtual.`,
    { code: "NEVER_YIELDS", exitCode: 2 },
  );
