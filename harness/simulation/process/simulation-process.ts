import type { Readable } from "node:stream";
import { buffer } from "node:stream/consumers";
import { RpcChannel, type RpcMethods } from "../../core/channel.ts";
import { HarnessError } from "../../core/errors.ts";
import { startNodeChild } from "../../core/node-child.ts";
import { envWithoutTls } from "../../core/platform.ts";
import { processorTimeMs } from "../../core/process-state.ts";
import type { Supervisor } from "../../core/supervisor/parent.ts";
import { LAST_WORDS } from "./last-words.ts";
import type { ParentListener } from "./serve.ts";

// Simulations run in a process, and not in a thread: nobody can end a thread that waits in a synchronous call.

/** A process that computes this long without a message is stuck in the lock's own code, ms. To load the lock takes a while, too. */
const SILENT_MS = 20_000;
/** A process that has work, and uses no processor time for this long, waits in a synchronous call, ms. */
const BLOCKED_MS = 30_000;
const POLL_INTERVAL_MS = 1_000;

/**
 * A schedule runs much code, and each part of it only a few times. V8 spends less processor time on it when it collects garbage
 * less often, inlines fewer functions into others, and does both on one thread. V8 must not allocate in its old
 * generation, because no object outlives its schedule.
 */
export const FOR_SHORT_RUNS = [
  "--min-semi-space-size=16",
  // The modules of a large service fill more than that in each schedule.
  "--max-semi-space-size=128",
  "--max-inlined-bytecode-size-cumulative=300",
  "--single-threaded",
  "--no-allocation-site-pretenuring",
];

/** A brief search runs beside real workers. A large young generation would double its memory, and save it no time. */
const FOR_BRIEF_SEARCH = [...FOR_SHORT_RUNS, "--min-semi-space-size=8", "--max-semi-space-size=8"];

export interface ProcessOwner {
  supervisor: Supervisor;
  /** Rejects the running call with the signal's reason. */
  signal: AbortSignal;
  /** True: nothing else runs beside this process. So V8 may optimize code and collect garbage on the other cores. */
  isAlone?: boolean;
  /** True: the process runs only a few hundred schedules. */
  isBrief?: boolean | undefined;
  /** True: a debugger may stop the process for any time, so no watchdog looks at it. */
  isDebugged?: boolean;
  /** Hears twice a second what a running simulation does. */
  onPulse?: ((text: string) => void) | undefined;
}

export interface WatchedProcess<Offered extends RpcMethods<Offered>> {
  /** @throws HarnessError if the code under test keeps the process busy for ever, or blocks it */
  call: RpcChannel<Offered>["call"];
  /** What the process wrote to `LAST_WORDS`, once it has ended. */
  lastWords: Promise<Buffer>;
  /** Changes after how much processor time without a pulse the process is stuck, ms. */
  allowSilence(ms: number): void;
  end(): void;
}

/** @param entry a built file that calls `serve` */
export function startWatchedProcess<Offered extends RpcMethods<Offered>>(
  entry: string,
  stderr: "inherit" | "ignore",
  { supervisor, signal, isAlone, isBrief, isDebugged, onPulse }: ProcessOwner,
): WatchedProcess<Offered> {
  const { child, port } = startNodeChild(entry, {
    name: "The process that simulates",
    supervisor,
    signal,
    nodeFlags: isAlone ? [] : isBrief ? FOR_BRIEF_SEARCH : FOR_SHORT_RUNS,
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
      // A later call waits in the queue of the process, and is watched from the end of the one before it.
      if (++openCalls === 1) watch(true);
      return channel.call(name, ...args).finally(() => watch(--openCalls > 0));
    },
    lastWords: buffer(child.stdio[LAST_WORDS] as Readable).catch(() => Buffer.alloc(0)),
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

/** Finds out from its processor time that a process is stuck. So it does not matter how busy the machine is. */
export class Watchdog {
  silentMs = SILENT_MS;
  private usedMs = 0;
  private usedAtResetMs = 0;
  private idleMs = 0;

  /** The process has shown that it goes on. */
  reset(): void {
    this.usedAtResetMs = this.usedMs;
    this.idleMs = 0;
  }

  /** Call it once in `LOOK_EVERY_MS`, with the processor time of the process. Returns an error if the process is stuck. */
  poll(usedMs = this.usedMs): Error | undefined {
    // The looks are counted, and the clock is not read, because the whole machine may have slept.
    this.idleMs = usedMs > this.usedMs ? 0 : this.idleMs + POLL_INTERVAL_MS;
    this.usedMs = usedMs;
    if (this.idleMs >= BLOCKED_MS) return stuck(BLOCKS, "call");
    return usedMs - this.usedAtResetMs > this.silentMs ? stuck(neverAwaits(this.silentMs), "loop") : undefined;
  }
}

const neverAwaits = (ms: number): string =>
  `kept the simulation busy for ${Math.round(ms / 1_000)} s without a pause. Look for a loop that never awaits`;
/** True for the error of a process that computes without end, and false for that of one that waits. */
export const isSpinning = (error: unknown): error is HarnessError =>
  isStuck(error) && error.message.includes(" without a pause");
export const isStuck = (error: unknown): error is HarnessError =>
  error instanceof HarnessError && error.code === "NEVER_YIELDS";
const BLOCKS = `blocked the simulation for ${BLOCKED_MS / 1_000} s. Look for a synchronous call that waits, such as a read from a pipe or a call into native code`;

/** The run has no verdict: a loop that waits for the clock ends on real processes, so the lock may be correct. */
const stuck = (what: string, place: string): HarnessError =>
  new HarnessError(
    `The lock or the job ${what}. Virtual time cannot advance during such a ${place}, so there is no verdict. Test it with \`harness lock\`, without --virtual.`,
    { code: "NEVER_YIELDS", exitCode: 2 },
  );
