import { AsyncLocalStorage } from "node:async_hooks";
import crypto from "node:crypto";
import { syncBuiltinESMExports } from "node:module";
import os from "node:os";
import perfHooks from "node:perf_hooks";
import { makeTemporalFollowDate } from "../../faults/temporal-now.ts";
import { VirtualNetwork } from "../net/network.ts";
import { replaceNet } from "../net/replace-net.ts";
import { loadLua } from "../redis/lua.ts";
import { currentSimulation, setSimulation } from "../time/current-simulation.ts";
import { replaceTimers } from "../time/replace-timers.ts";
import { ORCHESTRATOR, VirtualTime } from "../time/virtual-time.ts";
import { closeEscapes, type EscapeOptions, replace } from "./escapes.ts";
import { patchRedisClients } from "./redis-clients.ts";

const virtualTime = () => currentSimulation().time;

/**
 * Replaces every function on this thread that reads the clock, generates random numbers or uses the network. Call it
 * before any library loads, because libraries keep references to the functions that they find.
 */
function replaceGlobals(escapes: EscapeOptions | undefined): void {
  replaceDate();
  replaceMonotonicClocks();
  replaceTimers();
  replaceRandomNumbers();
  replaceNet();
  replaceExit();
  closeEscapes(escapes);
  trackAsyncStorages();
  Object.assign(process, { getActiveResourcesInfo: openResources });
  Object.defineProperty(process, "pid", { configurable: true, get: () => virtualTime().current.pid });
  replace(os, "hostname", (_, real) => virtualTime().current.hostname ?? real());
  // Without this, `import { randomBytes } from "node:crypto"` would still give the original function.
  syncBuiltinESMExports();
}

export function replaceDate(wallMs = () => virtualTime().current.wallMs()): void {
  const TrueDate = globalThis.Date;

  function VirtualDate(...args: unknown[]): unknown {
    if (!new.target) return new TrueDate(wallMs()).toString();
    return Reflect.construct(TrueDate, args.length === 0 ? [wallMs()] : args, new.target);
  }
  Object.setPrototypeOf(VirtualDate, TrueDate);
  VirtualDate.prototype = TrueDate.prototype;
  VirtualDate.now = wallMs;
  TrueDate.prototype.constructor = VirtualDate;
  globalThis.Date = VirtualDate as unknown as DateConstructor;
  makeTemporalFollowDate();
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

/** Makes `process.exit` end only the simulated process that calls it, rather than the real one. */
function replaceExit(): void {
  const realExit = process.exit.bind(process);
  process.exit = (code) => {
    const { current } = virtualTime();
    if (current.name === ORCHESTRATOR) return realExit(code);
    const error = new Error(`process.exit(${code ?? ""}) was called`);
    current.crash(error);
    // Throw, so that the code after the `process.exit` call does not run.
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

export function replaceRandomNumbers(): void {
  const random = () => {
    const simulation = currentSimulation();
    return simulation.randomForBytes?.() ?? simulation.random();
  };
  const randomWord = () => {
    let word = 0;
    for (let shift = 0; shift < 32; shift += 8) word |= (random() * 256) << shift;
    return word;
  };
  const fill = <Bytes extends NodeJS.ArrayBufferView>(view: Bytes, offset = 0, size?: number): Bytes => {
    // Fill a Uint32Array directly, because reading its `buffer` makes V8 move a small array off the heap, which is
    // slow. Libraries such as Yjs fill a new array for each random number.
    if (view instanceof Uint32Array && offset === 0 && size === undefined) {
      for (let index = 0; index < view.length; index += 1) view[index] = randomWord();
      return view;
    }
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
    // Call the original only to validate the range, so that invalid arguments throw Node's own error.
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
  const randomUUIDv7 = () => {
    const time = Math.floor(Date.now()).toString(16).padStart(12, "0");
    return `${time.slice(0, 8)}-${time.slice(8)}-7${randomUUID().slice(15)}`;
  };
  Math.random = () => currentSimulation().random();
  Object.assign(crypto, {
    randomBytes,
    pseudoRandomBytes: randomBytes,
    randomInt,
    randomUUID,
    randomUUIDv7,
    randomFillSync: fill,
    randomFill: (view: NodeJS.ArrayBufferView, ...rest: unknown[]) =>
      answer(fill(view, ...(rest.slice(0, -1) as number[])), rest.at(-1) as Done<unknown>),
  });
  const { webcrypto } = crypto;
  for (const [name, value] of Object.entries({ randomUUID, getRandomValues: fill })) {
    Object.defineProperty(webcrypto, name, { configurable: true, value });
  }
}

/** The open timers and sockets of the simulated process, as `process.getActiveResourcesInfo` lists them. */
function openResources(): string[] {
  const { open } = virtualTime().current;
  return Object.entries(open).flatMap(([kind, count]) => new Array<string>(Math.max(0, count)).fill(kind));
}

/**
 * Permanently switches this thread to virtual time by replacing Node's globals. Call it before any library loads.
 * `simulate.ts` loads libraries, so import that dynamically afterwards.
 */
export async function prepareThread(escapes?: EscapeOptions): Promise<void> {
  // Force Node to create these lazy streams now. On a terminal they are sockets, which need the unpatched `node:net`.
  void [process.stdout, process.stderr];
  // Install a placeholder simulation with a frozen clock, because modules may read the time while they load.
  const time = new VirtualTime();
  setSimulation({ time, network: new VirtualNetwork(time, () => 0), random: () => 0.5 });
  replaceGlobals(escapes);
  patchRedisClients();
  loadLua();
}
