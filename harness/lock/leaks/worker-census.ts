// Counts what the real worker of a long run holds between two rounds.
import { readdirSync, readlinkSync } from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import { Socket } from "node:net";
import timers from "node:timers";
import { Cluster, Redis } from "ioredis";
import { collectGarbage } from "../../core/garbage.ts";
import { interceptConnect } from "../../core/intercept-connect.ts";
import { hasProcFileSystem } from "../../core/process-state.ts";
import { tryOr } from "../../core/try-or.ts";
import { bridgePids } from "../bridge/pids.ts";
import type { Levels } from "./count.ts";
import { interceptListeners, ListenerCensus, watchListeners } from "./listeners.ts";

/** Ended timers are forgotten whenever the set has doubled, but not below this size. */
const MIN_PRUNED_TIMERS = 100;

/** Create it before the lock loads. It patches this process for good. */
export class WorkerCensus {
  private readonly timers = new Set<{ _destroyed?: boolean }>();
  private readonly sockets = new Set<Socket>();
  private readonly listeners = new ListenerCensus();
  private pruneAt = MIN_PRUNED_TIMERS;

  constructor() {
    // Holdfast has loaded ioredis by now, and the lock may get the same copy.
    interceptListeners([Redis.prototype, Cluster.prototype]);
    watchListeners((emitter, event) => this.listeners.add(emitter, event));
    interceptConnect(Socket.prototype, (socket) => {
      this.sockets.add(socket.once("close", () => this.sockets.delete(socket)));
      return undefined;
    });
    // `getActiveResourcesInfo` would miss unreferenced timers, and an async hook would slow down every call.
    for (const name of ["setTimeout", "setInterval"] as const) {
      const start = new Proxy(timers[name], { apply: (...call) => this.noteTimer(Reflect.apply(...call)) });
      for (const owner of [globalThis, timers]) Object.assign(owner, { [name]: start });
    }
    syncBuiltinESMExports();
  }

  count(): Levels {
    const [bridgePid] = bridgePids;
    if (bridgePid !== undefined) return countInOtherProcess(bridgePid);
    this.pruneTimers();
    // A client may have removed all listeners of its socket.
    for (const socket of this.sockets) if (socket.destroyed) this.sockets.delete(socket);
    collectGarbage();
    // Read the heap first, because listing the listeners makes garbage.
    const { heapUsed, arrayBuffers } = process.memoryUsage();
    return {
      heap: heapUsed + arrayBuffers,
      timers: this.timers.size,
      listeners: this.listeners.list().reduce((most, { listeners }) => Math.max(most, listeners.length), 0),
      connections: this.sockets.size,
    };
  }

  private noteTimer(timer: object): object {
    if (this.timers.add(timer).size >= this.pruneAt) this.pruneTimers();
    return timer;
  }

  private pruneTimers(): void {
    for (const timer of this.timers) if (timer._destroyed) this.timers.delete(timer);
    this.pruneAt = Math.max(MIN_PRUNED_TIMERS, 2 * this.timers.size);
  }
}

/** What Linux shows of the process of a lock in another language. */
function countInOtherProcess(pid: number): Levels {
  if (!hasProcFileSystem()) return {};
  return tryOr(() => {
    const folder = `/proc/${pid}/fd`;
    const targets = readdirSync(folder).map((name) => tryOr(() => readlinkSync(`${folder}/${name}`), ""));
    const connections = targets.filter((target) => target.startsWith("socket:")).length;
    return { connections, files: targets.length - connections, threads: readdirSync(`/proc/${pid}/task`).length };
  }, {});
}
