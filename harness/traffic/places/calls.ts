import { subscribe, unsubscribe } from "node:diagnostics_channel";
import http from "node:http";
import { promiseHooks } from "node:v8";
import {
  matchRequestsToCallSites,
  type SentRequest,
  type SocketRead,
  type SocketWrite,
  type TrackedPromise,
} from "./match-requests.ts";
import { type CallOrigin, CallOriginReader } from "./origins.ts";

/** Observes the socket traffic of simulated processes. */
export interface SocketWatcher {
  /** Called on each write. The peer receives the same Buffer instance, so it can serve as a map key. */
  sending(socket: object, packet: Buffer): void;
  /** Called when a socket receives data. Code that runs before the next event is attributed to that data. */
  receiving(socket: object, packet?: Buffer): void;
}

// Finds the source line behind each request, for any client library. A write's stack trace rarely contains it, because
// clients queue, batch and resend. But clients create a promise per call, and settle it when the reply arrives. This
// file records promises and writes, and `match-requests.ts` pairs them. It creates no promises or events itself.

/**
 * Limits on captured stack traces, because a busy loop creates millions of promises. Later requests get no source line.
 */
const MAX_IN_AN_EVENT = 20_000;
const MAX_IN_A_RUN = 500_000;

const writes = new WeakMap<Buffer, { write: SocketWrite; requests: SentRequest[] }>();

/**
 * Registers a request contained in a packet. Call it for every request in order, including handshakes.
 * Returns undefined if source locations are not being captured.
 */
export function trackRequestCallSite(packet: Buffer, bytes: Buffer, name = ""): SentRequest | undefined {
  const noted = writes.get(packet);
  if (!noted) return undefined;
  const request = { write: noted.write, name, text: bytes.toString("latin1", 0, 2_000), shownBy: [] };
  noted.write.requests += 1;
  noted.requests.push(request);
  return request;
}

/** The simulation's scheduler state: the number of events run so far, and the process that is currently running. */
interface Events {
  readonly eventsRun: number;
  readonly current: { readonly name: string };
}

type OnPacket = (socket: object, packet: Buffer) => void;

/** Traces each request of a run back to its call site, from construction until `finish`. */
export class CallSiteTracker implements SocketWatcher {
  /** Called with each packet that a socket receives. */
  onReply: OnPacket | undefined;
  private readonly reader: CallOriginReader;
  private readonly time: Events;
  private readonly onPacket: OnPacket | undefined;
  private readonly requests: SentRequest[] = [];
  private readonly waiters = new Map<Promise<unknown>, TrackedPromise>();
  /** The call sites of promises, HTTP requests, and the sockets on which `fetch` is about to send. */
  private readonly origins = new WeakMap<object, CallOrigin>();
  private readonly stops: (() => unknown)[];
  private running: CallOrigin | undefined;
  private isInPromiseJob = false;
  private received: SocketRead | undefined;
  private readonly lastReceipts = new WeakMap<object, SocketRead>();
  private inEvent = { event: 0, captures: 0 };
  /** A sequence number that orders the recorded writes, reads and promise events. */
  private tick = 0;
  private captureCount = 0;

  constructor(
    time: Events,
    network: { watcher?: SocketWatcher | undefined },
    onPacket?: OnPacket,
    reader = new CallOriginReader(),
  ) {
    this.reader = reader;
    this.time = time;
    this.onPacket = onPacket;
    network.watcher = this;
    const unwatch = () => {
      network.watcher = undefined;
    };
    this.stops = [unwatch, this.watchPromises(), this.watchTicks(), this.watchFetch(), this.watchHttp()];
  }

  /** Removes the hooks, and assigns a source location to each request. */
  finish(): void {
    if (this.stops.length === 0) return;
    for (const stop of this.stops.splice(0)) stop();
    matchRequestsToCallSites(this.requests, [...this.waiters.values()]);
  }

  sending(socket: object, packet: Buffer): void {
    const ofHttp = this.origins.get(Reflect.get(socket, "_httpMessage") ?? socket);
    const origin = ofHttp ?? this.captureOrigin();
    if (!origin) return;
    const after = this.lastReceipts.get(socket);
    const write = {
      socket,
      after,
      process: this.time.current,
      tick: ++this.tick,
      origin,
      isExact: !!ofHttp,
      requests: 0,
    };
    writes.set(packet, { write, requests: this.requests });
    this.onPacket?.(socket, packet);
  }

  receiving(socket: object, packet?: Buffer): void {
    if (packet) this.onReply?.(socket, packet);
    this.received = { socket, event: this.time.eventsRun, tick: ++this.tick, hasSettled: false };
    this.lastReceipts.set(socket, this.received);
  }

  private captureOrigin(): CallOrigin | undefined {
    const { eventsRun: event, current } = this.time;
    if (current.name === "loader") return undefined;
    if (this.inEvent.event !== event) this.inEvent = { event, captures: 0 };
    if (++this.inEvent.captures > MAX_IN_AN_EVENT || ++this.captureCount > MAX_IN_A_RUN) return undefined;
    return this.reader.read(event, this.running);
  }

  private noteOrigin(work: object): CallOrigin | undefined {
    const origin = this.captureOrigin();
    if (origin) this.origins.set(work, origin);
    return origin;
  }

  private watchPromises(): () => unknown {
    return promiseHooks.createHook({
      init: (promise) => {
        const origin = this.noteOrigin(promise);
        if (origin?.maker === undefined) return;
        const settledTick = Number.POSITIVE_INFINITY;
        this.waiters.set(promise, { process: this.time.current, origin, tick: ++this.tick, settledTick });
      },
      settled: (promise) => {
        const waiter = this.waiters.get(promise);
        if (!waiter) return;
        // Ignore promises settled in a microtask. They only wrap the promise of the actual request.
        const settledBy =
          this.received?.event === this.time.eventsRun && !this.isInPromiseJob ? this.received : undefined;
        if (settledBy) settledBy.hasSettled = true;
        Object.assign(waiter, { settledTick: ++this.tick, settledBy });
      },
      before: (promise) => {
        this.running = this.origins.get(promise);
        this.isInPromiseJob = true;
      },
      after: () => {
        this.running = undefined;
        this.isInPromiseJob = false;
      },
    }) as () => unknown;
  }

  /**
   * Propagates call sites across `process.nextTick`, where Prisma and DataLoader start queries outside any promise
   * chain.
   */
  private watchTicks(): () => unknown {
    const { nextTick } = process;
    process.nextTick = (callback, ...args) => {
      const origin = this.stops.length > 0 ? this.captureOrigin() : undefined;
      if (!origin?.call) return nextTick(callback, ...args);
      nextTick(() => {
        this.running = origin;
        try {
          callback(...args);
        } finally {
          this.running = undefined;
        }
      });
    };
    return () => Object.assign(process, { nextTick });
  }

  /** Tracks the call sites of `fetch` through undici's diagnostics channels, which link each request to its socket. */
  private watchFetch(): () => void {
    const listeners = Object.entries({
      "undici:request:create": (message: unknown): void => {
        this.noteOrigin((message as { request: object }).request);
      },
      "undici:client:sendHeaders": (message: unknown) => {
        const { request, socket } = message as { request: object; socket: object };
        const origin = this.origins.get(request);
        if (origin) this.origins.set(socket, origin);
      },
    });
    for (const [name, listener] of listeners) subscribe(name, listener);
    return () => {
      for (const [name, listener] of listeners) unsubscribe(name, listener);
    };
  }

  /**
   * Tracks the call sites of `node:http` requests through `Agent.addRequest`, which runs while the request is
   * constructed.
   */
  private watchHttp(): () => unknown {
    const agent = http.Agent.prototype as unknown as { addRequest(request: object, ...rest: unknown[]): void };
    const { addRequest } = agent;
    const note = (request: object) => this.noteOrigin(request);
    agent.addRequest = function (request, ...rest) {
      note(request);
      addRequest.call(this, request, ...rest);
    };
    return () => Object.assign(agent, { addRequest });
  }
}
