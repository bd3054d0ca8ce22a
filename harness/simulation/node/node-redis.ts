import { createRequire } from "node:module";

const CACHE_OF_CLASSES = /[/\\]@redis[/\\]client[/\\]dist[/\\]lib[/\\]single-entry-cache\.js$/;

/**
 * Patches the class cache of each copy of node-redis that loads later. node-redis rebuilds its client classes whenever any option
 * differs from the previous client's, even the port, which takes longer than a whole schedule. The patched cache returns equivalent
 * classes.
 */
export function speedUpNodeRedis(): void {
  const { extensions } = createRequire(import.meta.url);
  const compile = extensions[".js"];
  extensions[".js"] = (module, file) => {
    compile(module, file);
    if (CACHE_OF_CLASSES.test(file)) module.exports.default = CacheOfClasses;
  };
}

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
