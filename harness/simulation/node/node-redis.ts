import type { EventEmitter } from "node:events";
import { createRequire } from "node:module";
import { currentSimulation } from "../time/current-simulation.ts";

const CACHE_OF_CLASSES = /[/\\]@redis[/\\]client[/\\]dist[/\\]lib[/\\]single-entry-cache\.js$/;
const SOCKET = /[/\\]@redis[/\\]client[/\\]dist[/\\]lib[/\\]client[/\\]socket\.js$/;

/** Patches each copy of node-redis that loads later, without changing its behavior. */
export function patchNodeRedis(): void {
  const { extensions } = createRequire(import.meta.url);
  const compile = extensions[".js"];
  extensions[".js"] = (module, file) => {
    compile(module, file);
    if (CACHE_OF_CLASSES.test(file)) module.exports.default = CacheOfClasses;
    if (!SOCKET.test(file) || !module.exports.default?.prototype.write) return;
    const { version } = createRequire(file)("../../../package.json");
    module.exports.default = watchLostWrites(module.exports.default, `node-redis ${version}`);
  };
}

type RedisSocketClass = new (...args: never[]) => EventEmitter & { write(commands: Iterable<unknown>): void };

/**
 * Reports a defect of node-redis 5 when it happens. A write that was scheduled before a connection error goes to the closed socket,
 * and its commands then take the replies of the next connection. Only another error clears them.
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
 * node-redis rebuilds its client classes whenever any option differs from the previous client's, even the port, which takes longer
 * than a whole schedule. This cache returns equivalent classes.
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
