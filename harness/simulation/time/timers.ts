import { AsyncResource } from "node:async_hooks";
import { type Callee, type Caller, callerOf } from "../../traffic/places/caller.ts";
import { currentSimulation } from "./current-simulation.ts";
import type { VirtualEvent } from "./virtual-time.ts";

// The objects that `setTimeout` and `setImmediate` return. They have the names of Node's classes, and the members that
// libraries read.

export type Callback = (...args: unknown[]) => void;

/** The maximum timer delay. As in Node, a larger, negative or missing delay becomes 1 ms. */
const LONGEST_TIMER_MS = 2 ** 31 - 1;
/** Timeouts of at least this length record their call site. Capturing a stack for every timer would be too slow. */
const LONG_TIMER_MS = 2_000;
let lastTimerId = 0;

/**
 * The timers whose numeric id was taken, as with `Number(timer)`. `clearTimeout` accepts that id in place of the timer.
 */
export const timersById = new Map<number, Timeout>();

export class Timeout {
  _idleTimeout: number;
  _onTimeout: Callback | null;
  _repeat: number | null;
  _destroyed = false;
  /** Whether Node itself set this timer, rather than the code under test. */
  isOfNode = false;
  private event: VirtualEvent | undefined;
  private readonly process = currentSimulation().time.current;
  /** Captures the current `AsyncLocalStorage` values for the timer's callback. */
  private readonly context = new AsyncResource("Timeout");
  private readonly id = ++lastTimerId;
  private readonly args: unknown[];
  private readonly origin: Caller | undefined;
  private holdsOpen = true;

  /** @param starter the API that was called, such as `setTimeout`, whose caller is recorded as the timer's origin */
  constructor(callback: Callback, delayMs: unknown, args: unknown[], repeats: boolean, starter?: Callee) {
    const ms = Number(delayMs);
    if (ms > LONGEST_TIMER_MS) warnOfOverflow(ms);
    this._idleTimeout = ms >= 1 && ms <= LONGEST_TIMER_MS ? ms : 1;
    this._onTimeout = callback;
    this._repeat = repeats ? this._idleTimeout : null;
    this.args = args;
    if (starter && (repeats || ms >= LONG_TIMER_MS) && this.process.originsToNote-- > 0)
      this.origin = callerOf(starter);
    this.arm();
  }

  private arm(): void {
    const { time } = this.process;
    this._destroyed = false;
    this.event = time.at(time.nowNs + Math.trunc(this._idleTimeout) * 1e6 + time.timerLateNs, this.fire, this.process);
    this.event.isTimer = true;
    if (this.holdsOpen) this.process.open.Timeout += 1;
    this.noteOrigin();
  }

  private readonly fire = (): void => {
    const callback = this._onTimeout;
    this.disarm();
    if (this.repeats) this.arm();
    try {
      if (callback) this.context.runInAsyncScope(callback, this, ...this.args);
    } finally {
      // As in Node, decide only after the callback whether to repeat, because old libraries change `_repeat` or
      // `_idleTimeout` from within it.
      if (this.repeats && !this.event) this.arm();
      if (this._repeat && !this.repeats) this.disarm();
      this._destroyed = !this.event;
    }
  };

  private get repeats(): boolean {
    return Boolean(this._repeat && this._idleTimeout >= 0 && this._onTimeout);
  }

  private disarm(): void {
    if (!this.event) return;
    this.process.time.cancel(this.event);
    this.event = undefined;
    if (this.holdsOpen) this.process.open.Timeout -= 1;
    this.noteOrigin();
  }

  private noteOrigin(): void {
    if (this.origin) this.process.timerOrigins[this.event && this.holdsOpen ? "add" : "delete"](this.origin);
  }

  close(): this {
    if (this.event && !this._repeat && !this.isOfNode) this.process.onTimeout?.(Math.trunc(this._idleTimeout));
    this._onTimeout = null;
    this._idleTimeout = -1;
    this._destroyed = true;
    this.disarm();
    return this;
  }

  refresh(): this {
    if (!this._onTimeout) return this;
    this.disarm();
    this.arm();
    return this;
  }

  ref(): this {
    return this.holdsOpen ? this : this.toggleRef();
  }

  unref(): this {
    return this.holdsOpen ? this.toggleRef() : this;
  }

  hasRef(): boolean {
    return this.holdsOpen;
  }

  private toggleRef(): this {
    this.holdsOpen = !this.holdsOpen;
    if (this.event) this.process.open.Timeout += this.holdsOpen ? 1 : -1;
    this.noteOrigin();
    return this;
  }

  [Symbol.dispose](): void {
    this.close();
  }

  [Symbol.toPrimitive](): number {
    timersById.set(this.id, this);
    return this.id;
  }
}

function warnOfOverflow(ms: number): void {
  const text = `${ms} does not fit into a 32-bit signed integer.\nTimeout duration was set to 1.`;
  process.emitWarning(text, "TimeoutOverflowWarning");
}

export class Immediate {
  _destroyed = false;
  private readonly process = currentSimulation().time.current;
  private readonly event: VirtualEvent;
  private isReferenced = false;

  constructor(callback: Callback, args: unknown[]) {
    const { process } = this;
    const context = new AsyncResource("Immediate");
    const followsAnother = process.immediates > 0;
    this.event = process.time.inNextTurn(() => {
      // An unref'd immediate runs only if something else keeps the event loop turning.
      const hasTurn = followsAnother || process.immediates > 0 || !process.isAboutToExit;
      this[Symbol.dispose]();
      if (hasTurn) context.runInAsyncScope(callback, this, ...args);
    });
    this.ref();
  }

  ref(): this {
    if (!this.isReferenced && !this._destroyed) this.toggleRef();
    return this;
  }

  unref(): this {
    if (this.isReferenced) this.toggleRef();
    return this;
  }

  hasRef(): boolean {
    return this.isReferenced;
  }

  private toggleRef(): void {
    this.isReferenced = !this.isReferenced;
    this.process.immediates += this.isReferenced ? 1 : -1;
  }

  [Symbol.dispose](): void {
    this.unref();
    this._destroyed = true;
    this.process.time.cancel(this.event);
  }
}
