import { AsyncLocalStorage, AsyncResource } from "node:async_hooks";
import crypto from "node:crypto";
import { syncBuiltinESMExports } from "node:module";
import net from "node:net";
import perfHooks from "node:perf_hooks";
import timers from "node:timers";
import timersPromises from "node:timers/promises";
import { promisify } from "node:util";
import { type Callee, type Caller, callerOf } from "./caller.ts";
import { currentSimulation, setSimulation } from "./current-simulation.ts";
import { closeEscapes, type EscapeOptions, refuseRealSockets } from "./escapes.ts";
import { VirtualNetwork } from "./network.ts";
import { speedUpNodeRedis } from "./node-redis.ts";
import { loadLua } from "./redis/lua.ts";
import { VirtualServer, VirtualSocket } from "./sockets.ts";
import { ORCHESTRATOR, type VirtualEvent, VirtualTime } from "./virtual-time.ts";

const virtualTime = () => currentSimulation().time;

/**
 * Replaces all functions of this thread that tell the time, draw random numbers or use the network. Call it before
 * any library loads, since libraries keep the functions that they find.
 */
function replaceGlobals(escapes: EscapeOptions | undefined): void {
  replaceDate();
  replaceMonotonicClocks();
  replaceTimers();
  replaceRandomNumbers();
  replaceNetwork();
  replaceExit();
  closeEscapes(escapes);
  trackAsyncStorages();
  Object.assign(process, { getActiveResourcesInfo: openResources });
  Object.defineProperty(process, "pid", { configurable: true, get: () => virtualTime().current.pid });
  // Without this, `import { randomBytes } from "node:crypto"` would still give the original function.
  syncBuiltinESMExports();
}

function replaceDate(): void {
  const TrueDate = globalThis.Date;
  const wallMs = () => virtualTime().current.wallMs();
  function VirtualDate(...args: unknown[]): unknown {
    if (!new.target) return new TrueDate(wallMs()).toString();
    return Reflect.construct(TrueDate, args.length === 0 ? [wallMs()] : args, new.target);
  }
  Object.setPrototypeOf(VirtualDate, TrueDate);
  VirtualDate.prototype = TrueDate.prototype;
  VirtualDate.now = wallMs;
  TrueDate.prototype.constructor = VirtualDate;
  globalThis.Date = VirtualDate as unknown as DateConstructor;
}

function replaceMonotonicClocks(): void {
  const { performance } = perfHooks;
  Object.defineProperty(performance, "now", { configurable: true, value: () => virtualTime().nowMs });
  Object.defineProperty(performance, "timeOrigin", { configurable: true, get: () => virtualTime().epochMs });
  // Code takes no virtual time, so the event loop is always idle.
  const utilization = (since?: { idle: number }) => ({
    idle: virtualTime().nowMs - (since?.idle ?? 0),
    active: 0,
    utilization: 0,
  });
  Object.defineProperty(performance, "eventLoopUtilization", { configurable: true, value: utilization });
  Object.assign(process, { hrtime: makeHrtime(() => virtualTime().nowNs), uptime: () => virtualTime().nowMs / 1e3 });
}

export function makeHrtime(readNs: () => number): NodeJS.HRTime {
  const hrtime = (since?: [number, number]): [number, number] => {
    const ns = readNs() - (since ? since[0] * 1e9 + since[1] : 0);
    return [Math.floor(ns / 1e9), ns % 1e9];
  };
  return Object.assign(hrtime, { bigint: () => BigInt(readNs()) });
}

/** Makes `process.exit` in a lock end only its simulated process, and not the whole thread. */
function replaceExit(): void {
  const realExit = process.exit.bind(process);
  process.exit = (code) => {
    const { current } = virtualTime();
    if (current.name === ORCHESTRATOR) return realExit(code);
    const error = new Error(`process.exit(${code ?? ""}) was called`);
    current.crash(error);
    // The code after `process.exit` must not run.
    throw error;
  };
}

/**
 * Each `AsyncLocalStorage` in use makes all promises slower. So the storages of simulated processes are disabled when
 * the simulation ends.
 */
function trackAsyncStorages(): void {
  for (const name of ["run", "enterWith"] as const) {
    const real = AsyncLocalStorage.prototype[name];
    AsyncLocalStorage.prototype[name] = function (this: AsyncLocalStorage<unknown>, ...args: unknown[]) {
      virtualTime().asyncStorages.add(this);
      return Reflect.apply(real, this, args);
    };
  }
}

/** Lets a callback see the present values of each `AsyncLocalStorage`. This is slow, so it is done only if a storage is in use. */
function withStorages(call: () => void): () => void {
  if (virtualTime().asyncStorages.size === 0) return call;
  // `AsyncResource.bind` does the same, and takes much longer.
  const resource = new AsyncResource("VirtualTimer");
  return () => resource.runInAsyncScope(call);
}

/** As in Node, a timer with a longer time, a negative one or none at all takes one millisecond. */
const LONGEST_TIMER_MS = 2 ** 31 - 1;
/** Timers from this length on remember who started them. That would cost too much for each timer. */
const LONG_TIMER_MS = 2_000;
let lastTimerId = 0;

/** A timer, with the methods of Node's. */
class VirtualTimer {
  private event: VirtualEvent | undefined;
  private readonly time = virtualTime();
  private readonly process = this.time.current;
  private readonly delayNs: number;
  private readonly id = ++lastTimerId;
  private holdsOpen = true;
  private readonly origin: Caller | undefined;
  /** True: it is a timeout of Node itself, and says nothing about the code under test. */
  isOfNode = false;
  private isCleared = false;
  private readonly call: () => void;
  private readonly repeats: boolean;

  /** @param starter the function that the code has called to get this timer */
  constructor(call: () => void, delayMs: number | undefined, repeats: boolean, starter?: Callee) {
    const ms = Number(delayMs);
    this.delayNs = (ms >= 1 && ms <= LONGEST_TIMER_MS ? Math.trunc(ms) : 1) * 1e6;
    this.call = withStorages(call);
    this.repeats = repeats;
    if (starter && (repeats || ms >= LONG_TIMER_MS) && this.process.originsToNote-- > 0)
      this.origin = callerOf(starter);
    this.arm();
  }

  private arm(): void {
    this.event = this.time.at(this.time.nowNs + this.delayNs + this.time.timerLateNs, this.fire, this.process);
    this.event.isTimer = true;
    if (this.holdsOpen) this.process.open.Timeout += 1;
    this.noteOrigin();
  }

  private readonly fire = (): void => {
    this.disarm();
    if (this.repeats) this.arm();
    this.call();
  };

  private disarm(): void {
    if (!this.event) return;
    this.time.cancel(this.event);
    this.event = undefined;
    if (this.holdsOpen) this.process.open.Timeout -= 1;
    this.noteOrigin();
  }

  private noteOrigin(): void {
    if (this.origin) this.process.timerOrigins[this.event && this.holdsOpen ? "add" : "delete"](this.origin);
  }

  clear(): void {
    if (this.event && !this.repeats && !this.isOfNode) this.process.onTimeout?.(this.delayNs / 1e6);
    this.isCleared = true;
    this.disarm();
  }

  close(): this {
    this.clear();
    return this;
  }

  refresh(): this {
    if (this.isCleared) return this;
    this.disarm();
    this.arm();
    return this;
  }

  ref(): this {
    return this.setRef(true);
  }

  unref(): this {
    return this.setRef(false);
  }

  hasRef(): boolean {
    return this.holdsOpen;
  }

  private setRef(holdsOpen: boolean): this {
    if (this.event && holdsOpen !== this.holdsOpen) this.process.open.Timeout += holdsOpen ? 1 : -1;
    this.holdsOpen = holdsOpen;
    this.noteOrigin();
    return this;
  }

  [Symbol.dispose](): void {
    this.clear();
  }

  [Symbol.toPrimitive](): number {
    timersById.set(this.id, this);
    return this.id;
  }
}

/** The timers that were converted to a number. `clearTimeout` takes this number, too. */
const timersById = new Map<number, VirtualTimer>();

function replaceTimers(): void {
  // Wrong arguments go to Node's own functions, which throw their errors.
  const realSetTimeout = setTimeout;
  const realSignalTimeout = AbortSignal.timeout;
  const start = (repeats: boolean) =>
    function startTimer(callback: (...args: unknown[]) => void, delayMs?: number, ...args: unknown[]): VirtualTimer {
      if (typeof callback !== "function") realSetTimeout(callback);
      const timer: VirtualTimer = new VirtualTimer(() => callback.apply(timer, args), delayMs, repeats, startTimer);
      // With this function, `fetch` closes an idle connection.
      timer.isOfNode = callback.name === "onParserTimeout";
      return timer;
    };
  const clear = (timer: unknown) => {
    if (timer instanceof VirtualTimer) timer.clear();
    else if (typeof timer === "number" || typeof timer === "string") timersById.get(Number(timer))?.clear();
  };
  const immediate = (callback: (...args: unknown[]) => void, ...args: unknown[]) => {
    const time = virtualTime();
    const event = time.inNextTurn(withStorages(() => callback(...args)));
    const dispose = () => time.cancel(event);
    const handle = { event, ref: () => handle, unref: () => handle, hasRef: () => true, [Symbol.dispose]: dispose };
    return handle;
  };
  const clearImmediate = (handle: { event?: VirtualEvent } | undefined) => {
    if (handle?.event) virtualTime().cancel(handle.event);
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
        timer.clear();
        reject(abortError(signal));
      };
      const timer = new VirtualTimer(
        () => {
          signal?.removeEventListener("abort", abort);
          resolve(value);
        },
        delayMs,
        false,
      );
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
    // Counts the ticks that happen while the caller is not waiting. The caller gets them at once later.
    let missed = 0;
    let wake = () => {};
    const timer = new VirtualTimer(
      () => {
        missed += 1;
        wake();
      },
      delayMs,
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
      timer.clear();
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
    new VirtualTimer(() => controller.abort(reason()), delayMs, false).unref();
    return controller.signal;
  };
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

function replaceRandomNumbers(): void {
  const random = () => {
    const simulation = currentSimulation();
    return simulation.randomForBytes?.() ?? simulation.random();
  };
  const fill = <Bytes extends NodeJS.ArrayBufferView>(view: Bytes, offset = 0, size?: number): Bytes => {
    const bytes = new Uint8Array(view.buffer, view.byteOffset, view.byteLength);
    const end = size === undefined ? bytes.length : offset + size;
    for (let index = offset; index < end; index += 1) bytes[index] = random() * 256;
    return view;
  };
  type Done<Value> = (error: null, value: Value) => void;
  const answer = <Value>(value: Value, done: Done<Value> | undefined) => {
    if (!done) return value;
    const time = virtualTime();
    time.at(time.nowNs, () => done(null, value));
    return undefined;
  };
  const randomBytes = (size: number, done?: Done<Buffer>) => answer(fill(Buffer.alloc(size)), done);
  const realRandomInt = crypto.randomInt;
  const randomInt = (...args: (number | Done<number>)[]) => {
    const done = typeof args.at(-1) === "function" ? (args.pop() as Done<number>) : undefined;
    const [first = 0, second] = args as number[];
    const [min, max] = second === undefined ? [0, first] : [first, second];
    // This throws Node's error for wrong limits.
    realRandomInt(min, max);
    return answer(min + Math.floor(random() * (max - min)), done);
  };
  const uuidBytes = Buffer.alloc(16);
  const randomUUID = () => {
    const bytes = fill(uuidBytes);
    bytes[6] = (bytes[6]! & 0x0f) | 0x40;
    bytes[8] = (bytes[8]! & 0x3f) | 0x80;
    const hex = bytes.toString("hex");
    return `${hex.slice(0, 8)}-${hex.slice(8, 12)}-${hex.slice(12, 16)}-${hex.slice(16, 20)}-${hex.slice(20)}`;
  };
  Math.random = () => currentSimulation().random();
  Object.assign(crypto, {
    randomBytes,
    pseudoRandomBytes: randomBytes,
    randomInt,
    randomUUID,
    randomFillSync: fill,
    randomFill: (view: NodeJS.ArrayBufferView, ...rest: unknown[]) =>
      answer(fill(view, ...(rest.slice(0, -1) as number[])), rest.at(-1) as Done<unknown>),
  });
  const { webcrypto } = crypto;
  for (const [name, value] of Object.entries({ randomUUID, getRandomValues: fill })) {
    Object.defineProperty(webcrypto, name, { configurable: true, value });
  }
}

function replaceNetwork(): void {
  const connect = (...args: unknown[]) => new VirtualSocket().connect(...args);
  const createServer = (...args: unknown[]) => new VirtualServer(...args);
  // `http.Server` calls its parent without `new`.
  const Server = new Proxy(VirtualServer, {
    apply: (_, self, args) => (self instanceof VirtualServer ? self.prepare(args) : createServer(...args)),
  });
  refuseRealSockets();
  Object.assign(net, {
    connect,
    createConnection: connect,
    Socket: VirtualSocket,
    Stream: VirtualSocket,
    createServer,
    Server,
  });
}

/** The open timers and sockets of the simulated process, as `process.getActiveResourcesInfo` lists them. */
function openResources(): string[] {
  const { open } = virtualTime().current;
  return Object.entries(open).flatMap(([kind, count]) => new Array<string>(Math.max(0, count)).fill(kind));
}

/**
 * Makes this thread a thread of simulations, until it ends. Call it before any library loads. `simulate.ts` loads
 * libraries, so import it dynamically afterwards.
 */
export async function prepareThread(escapes?: EscapeOptions): Promise<void> {
  // Node creates these streams when they are first used. On a terminal they are sockets, and need the real functions.
  void [process.stdout, process.stderr];
  // Modules may ask for the time while they load. It stands still then.
  const time = new VirtualTime();
  setSimulation({ time, network: new VirtualNetwork(time, () => 0), random: () => 0.5 });
  replaceGlobals(escapes);
  speedUpNodeRedis();
  loadLua();
}
