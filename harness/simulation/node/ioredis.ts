// In virtual time, every copy of ioredis keeps the handshake of version 6.0, so that a stored schedule outlives an upgrade. The
// simulated Redis would only refuse the further command.
import { createRequire } from "node:module";
import { NO_MAINTENANCE_NOTICES } from "../../contracts/lock-adapter.ts";

const DEFAULT_OPTIONS = /[/\\]ioredis[/\\]built[/\\]redis[/\\]RedisOptions\.js$/;

let isPatching = false;

/** Patches each copy of ioredis that loads later on this thread, through Node or through a `Loader`. */
export function patchIoredis(): void {
  isPatching = true;
  const { extensions } = createRequire(import.meta.url);
  const compile = extensions[".js"];
  extensions[".js"] = (module, file) => {
    compile(module, file);
    patchIfIoredis(file, module.exports);
  };
}

export function patchIfIoredis(file: string, exports: unknown): void {
  if (isPatching && DEFAULT_OPTIONS.test(file))
    Object.assign(Object(exports).DEFAULT_REDIS_OPTIONS, NO_MAINTENANCE_NOTICES);
}
