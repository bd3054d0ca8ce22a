import type { EventEmitter } from "node:events";
import { createRequire } from "node:module";
import { NO_MAINTENANCE_NOTICES } from "../../contracts/lock-adapter.ts";
import { currentSimulation } from "../time/current-simulation.ts";

const CACHE_OF_CLASSES = /[/\\]@redis[/\\]client[/\\]dist[/\\]lib[/\\]single-entry-cache\.js$/;
const SOCKET = /[/\\]@redis[/\\]client[/\\]dist[/\\]lib[/\\]client[/\\]socket\.js$/;
const IOREDIS_OPTIONS = /[/\\]ioredis[/\\]built[/\\]redis[/\\]RedisOptions\.js$/;

let isInVirtualTime = false;

/** Patches each copy of node-redis and ioredis that Node loads later on this thread. */
export function patchRedisClients(): void {
  isInVirtualTime = true;
  const { extensions } = createRequire(import.meta.url);
  const compile = extensions[".js"];
  extensions[".js"] = (module, file) => {
    compile(module, file);
    disableMaintenanceNotices(file, module.exports);
    if (CACHE_OF_CLASSES.test(file)) module.exports.default = CacheOfClasses;
    if (!SOCKET.test(file) || !module.exports.default?.prototype.write) return;
    const { version } = createRequire(file)("../../../package.json");
    module.exports.default = watchLostWrites(module.exports.default, `node-redis ${version}`);
  };
}

/**
 * Changes the default of ioredis in virtual time, if this file holds its options. A stored schedule then replays the
 * same way after an upgrade of ioredis. The simulated Redis would refuse the request anyway.
 */
export function disableMaintenanceNotices(file: string, exports: unknown): void {
  if (isInVirtualTime && IOREDIS_OPTIONS.test(file))
    Object.assign(Object(exports).DEFAULT_REDIS_OPTIONS, NO_MAINTENANCE_NOTICES);
}

type RedisSocketClass = new (...args: never[]) => EventEmitter & { write(commands: Iterable<unknown>): void };

/**
 * Reports a defect of node-redis 5 when it happens. A write that was scheduled before a connection error goes to the
 * closed socket, and its commands then take the replies of the next connection. Only another error clears them.
 */
const watchLostWrites = (RedisSocket: RedisSocketClass, name: string): RedisSocketClass =>
  class extends RedisSocket {
    #state: "connected" | "closed" | "lost a write" | "confused" = "closed";

    override emit(event: string, ...args: unknown[]): boolean {
      const before = this.#state;
      if (event === "error") this.#state = "closed";
      if (event === "connect") this.#state = before === "lost a write" ? "confused" : "connected";
      if ((before === "confused") !== (this.#state === "confused"))
        currentSimulation().time.current.onConfusedClient?.(before !== "confused" && name);
      return super.emit(event, ...args);
    }

    override write(commands: Iterable<unknown>): void {
      super.write(this.#state === "closed" ? this.#noteLoss(commands) : commands);
    }

    *#noteLoss(commands: Iterable<unknown>): Iterable<unknown> {
      for (const command of commands) {
        this.#state = "lost a write";
        yield command;
      }
    }
  };

/**
 * node-redis rebuilds its client classes whenever any option differs from the previous client's, even the port, which
 * takes longer than a whole schedule. This cache returns equivalent classes.
 */
class CacheOfClasses {
  private readonly classes = new Map<string, unknown>();

  get(options?: ClientOptions): unknown {
    return this.classes.get(keyOf(options));
  }

  set(options: ClientOptions | undefined, made: unknown): void {
    this.classes.set(keyOf(options), made);
  }
}

/** The client options from which node-redis builds its client classes, in its `attachConfig` function. */
interface ClientOptions {
  RESP?: number;
  unstableResp3?: boolean;
  modules?: Record<string, object>;
  functions?: object;
  scripts?: object;
}

function keyOf({ RESP, unstableResp3, modules = {}, functions, scripts }: ClientOptions = {}): string {
  const commands = Object.entries(modules).map(([name, module]) => [name, Object.keys(module)]);
  return JSON.stringify([RESP, unstableResp3, commands, functions, scripts]);
}
