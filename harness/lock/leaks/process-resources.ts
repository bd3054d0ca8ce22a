// Counts the timers, listeners and connections of simulated workers, and finds the source lines that made them.
import { createHook, executionAsyncResource } from "node:async_hooks";
import { Socket } from "node:net";
import { interceptConnect } from "../../core/intercept-connect.ts";
import type { VirtualProcess } from "../../simulation/time/virtual-time.ts";
import { type CallOrigin, CallOriginReader } from "../../traffic/places/origins.ts";
import type { DirectCalls } from "../virtual/direct-calls.ts";
import { findMostFrequent, type ResourceCount } from "./count.ts";
import { ListenerCensus, watchListeners } from "./listeners.ts";

interface Resources {
  /** Each timer with its delay. It includes unreferenced timers, which `getActiveResourcesInfo` omits. */
  timers: Map<{ readonly _destroyed: boolean }, number>;
  sockets: Set<Socket>;
  listeners: ListenerCensus;
}

export class ProcessResources implements Disposable {
  private readonly owned: ReadonlyMap<VirtualProcess, Resources>;
  private readonly stopWatchingSockets: () => void;
  private readonly reader = new CallOriginReader();
  /** The origins of resources, and of the promises and ticks that lead to them. */
  private readonly origins = new WeakMap<object, CallOrigin>();
  private readonly hook = createHook({ init: (_id, _type, _trigger, resource) => this.noteOrigin(resource) });
  private isTracing = false;

  /** The first and the last step in which each emitter got a listener. */
  private readonly stepsOf = new WeakMap<object, { first: number; last: number }>();

  constructor(calls: DirectCalls) {
    const { time } = calls.world;
    const processes = calls.callers.map(({ process }) => process);
    this.owned = new Map(
      processes.map((one) => [one, { timers: new Map(), sockets: new Set(), listeners: new ListenerCensus() }]),
    );
    time.onTimer = (delayMs, _, timer) => {
      this.owned.get(time.current)?.timers.set(timer, delayMs);
      this.noteOrigin(timer);
    };
    this.stopWatchingSockets = interceptConnect(Socket.prototype, (socket) => {
      this.owned.get(time.current)?.sockets.add(socket);
      return void this.noteOrigin(socket);
    });
    watchListeners((emitter, event, listener) => {
      this.owned.get(time.current)?.listeners.add(emitter, event);
      this.stepsOf.getOrInsert(emitter, { first: calls.steps, last: 0 }).last = calls.steps;
      // `once` wraps its listener, and `getEventListeners` unwraps it.
      this.noteOrigin(Object(Reflect.get(Object(listener), "listener") ?? listener));
    });
  }

  [Symbol.dispose](): void {
    this.stopWatchingSockets();
    watchListeners(undefined);
  }

  /** Records the source lines of the resources that `work` makes. That slows down every promise. */
  async trace(work: () => Promise<void>): Promise<void> {
    this.isTracing = true;
    this.hook.enable();
    await work().finally(() => {
      this.isTracing = false;
      this.hook.disable();
    });
  }

  /** Forgets the timers and connections that have ended. */
  prune(): void {
    for (const { timers, sockets } of this.owned.values()) {
      for (const timer of timers.keys()) if (timer._destroyed) timers.delete(timer);
      for (const socket of sockets) if (socket.destroyed) sockets.delete(socket);
    }
  }

  /** The delays of all pending timers. */
  listDelaysMs(): number[] {
    this.prune();
    return [...this.owned.values()].flatMap(({ timers }) => [...timers.values()]);
  }

  count(): ResourceCount[] {
    this.prune();
    return [...this.owned].flatMap(([{ name }, { timers, sockets, listeners }]) => [
      this.countOf(name, "timers", [...timers.keys()]),
      ...listeners
        .list()
        .filter(({ emitter }) => this.isShared(emitter))
        .map((emitter) => this.countOf(`emitter ${emitter.id} in ${name}`, "listeners", emitter.listeners)),
      this.countOf(name, "connections", [...sockets]),
    ]);
  }

  /** The emitter of a single call is no suspect. It may get its last listener in the next step, while it closes. */
  private isShared(emitter: object): boolean {
    const { first, last } = this.stepsOf.get(emitter)!;
    return last - first > 1;
  }

  private countOf(owner: string, resource: ResourceCount["resource"], items: readonly object[]): ResourceCount {
    const findPlace = (item: object): string | undefined => {
      const { call, library } = this.origins.get(item) ?? {};
      return call ?? library;
    };
    const describe = () => ({ what: resource, place: findMostFrequent(items.map(findPlace)) });
    return { id: `${resource} of ${owner}`, resource, count: items.length, describe };
  }

  private noteOrigin(resource: object): void {
    if (!this.isTracing) return;
    const before = this.origins.get(executionAsyncResource());
    // A client connects some ticks after its constructor, whose line is the origin of that connection.
    this.origins.set(resource, this.reader.read(0, before && { ...before, isConstruction: false }));
  }
}
