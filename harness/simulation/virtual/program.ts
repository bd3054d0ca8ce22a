import { EventEmitter } from "node:events";
import { messageOf } from "../../core/errors.ts";
import { Random } from "../../core/random-stream.ts";
import { registerEnvSecrets } from "../../core/secrets.ts";
import type { Launch, ProcessEvents, StagedProcess } from "../scene/stage.ts";
import { VirtualProcess, type VirtualTime } from "../time/virtual-time.ts";
import { useDispatchers } from "./dispatchers.ts";
import { useTimeZone, watchTimeZone } from "./time-zone.ts";

/** An idle process exits after this delay, which exceeds the longest simulated `setImmediate` delay. */
const IDLE_NS = 1.5e6;

/** Node's exit code when nothing is left that could settle a top-level await. */
const UNSETTLED_AWAIT = 13;

/**
 * A simulated Node process that runs a user's program. It holds the per-process state that `process-globals.ts` exposes
 * through `process` and `globalThis`.
 */
export class Program extends VirtualProcess implements StagedProcess {
  readonly env: Record<string, string | undefined>;
  readonly argv: string[];
  readonly cwd: string | undefined;
  override readonly hostname: string;
  /** The listeners that the program has registered with `process.on`. */
  readonly listeners = new EventEmitter().setMaxListeners(0);
  /** The properties that the program has added to `globalThis`. */
  readonly globals = new Map<PropertyKey, unknown>();
  /**
   * Separate generators for `Math.random` and crypto bytes, so that a package that occasionally refills a byte pool
   * does not shift the `Math.random` sequence.
   */
  readonly numbers: Random;
  readonly bytes: Random;
  readonly events: ProcessEvents;
  /** The number of the last simulation event in which the program had an uncaught error or a nonzero exit. */
  failedInEvent: number | undefined;
  /** Whether the program's main module is still being evaluated. */
  isInMain = false;
  private exitCode: number | undefined;
  private turns = 0;
  private isWatched = false;
  private hasWarnedOfExit = false;

  constructor(
    { name, file, args, env, cwd, seed }: Launch,
    inherited: Launch["env"],
    time: VirtualTime,
    events: ProcessEvents,
  ) {
    super(name, time);
    // `Object.assign` is faster here than a spread, which would create new V8 hidden classes for each process.
    this.env = watchTimeZone(Object.assign({}, inherited, env), registerEnvSecrets);
    this.argv = [process.execPath, file, ...args];
    this.cwd = cwd;
    this.hostname = env.HOSTNAME ?? name;
    this.numbers = new Random().seed(seed, 1);
    this.bytes = new Random().seed(seed, 2);
    this.events = events;
  }

  override enter(): void {
    useTimeZone(this.env.TZ);
    useDispatchers(this.globals);
  }

  override crash(error: unknown, rejected?: Promise<unknown>): void {
    if (this.state === "ended") return;
    this.failedInEvent = this.time.eventsRun;
    const origin = rejected ? "unhandledRejection" : "uncaughtException";
    let uncaught = error;
    try {
      if (rejected && this.listeners.emit("unhandledRejection", error, rejected)) return;
      this.listeners.emit("uncaughtExceptionMonitor", error, origin);
      if (this.listeners.emit("uncaughtException", error, origin)) return;
    } catch (second) {
      uncaught = second;
    }
    this.finish({ code: 1, error: messageOf(uncaught) }, uncaught, rejected !== undefined && uncaught === error);
  }

  exit(given?: number): void {
    this.takeExitCode();
    this.exitCode = given ?? this.exitCode ?? 0;
    const listeners = this.listeners.listeners("exit");
    this.listeners.removeAllListeners("exit");
    for (const listener of listeners) listener(this.exitCode);
    this.takeExitCode();
    if (this.exitCode !== 0) this.failedInEvent = this.time.eventsRun;
    this.finish({ code: this.exitCode });
  }

  /** Moves `process.exitCode` into this program's state, because all simulated programs share the real property. */
  private takeExitCode(): void {
    if (process.exitCode === undefined) return;
    this.exitCode = Number(process.exitCode);
    process.exitCode = undefined;
  }

  /** Ends the program immediately, without running its `exit` listeners. */
  finish(...how: Parameters<ProcessEvents["ended"]>): void {
    if (this.state === "ended") return;
    this.end();
    this.events.ended(...how);
  }

  signal(signal: NodeJS.Signals): void {
    if (signal === "SIGSTOP") this.stop();
    else if (signal === "SIGCONT") this.resume();
    else if (signal === "SIGKILL" || this.listeners.listenerCount(signal) === 0) this.finish({ signal });
    else this.soon(() => this.listeners.emit(signal, signal));
  }

  send(data: unknown): void {
    const copy = asMessage(data);
    // As in Node, a message waits for the first listener.
    const deliver = () =>
      this.listeners.emit("message", copy) || this.listeners.once("newListener", () => this.soon(deliver));
    this.soon(deliver);
  }

  soon(act: () => void): void {
    this.time.at(this.time.nowNs, act, this);
  }

  /** Runs after each of the program's events, and schedules its exit once no timer or socket keeps it alive. */
  afterEvent(): void {
    this.takeExitCode();
    const turn = ++this.turns;
    this.hasWarnedOfExit &&= this.isIdle;
    if (this.isWatched || !this.isIdle) return;
    this.isWatched = true;
    const poll = () => {
      this.isWatched = false;
      if (this.turns !== turn || !this.isIdle) return;
      // As in Node, `beforeExit` listeners may add work, and are called again only if they scheduled more than
      // microtasks.
      if (this.hasWarnedOfExit || this.listeners.listenerCount("beforeExit") === 0)
        return this.exit(this.exitCode ?? (this.isInMain ? UNSETTLED_AWAIT : 0));
      this.hasWarnedOfExit = true;
      this.listeners.emit("beforeExit", this.exitCode ?? 0);
    };
    this.time.at(this.time.nowNs + IDLE_NS, poll, this);
  }

  override get isAboutToExit(): boolean {
    return this.isWatched && this.isIdle;
  }

  private get isIdle(): boolean {
    return this.open.Timeout + this.open.TCPSocketWrap + this.servers + this.listeners.listenerCount("message") === 0;
  }
}

/** Copies data through JSON, as Node's IPC channel does. */
export const asMessage = (data: unknown): unknown => JSON.parse(JSON.stringify(data) ?? "null");
