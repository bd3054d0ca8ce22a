import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { dirname } from "node:path";
import { compileFunction } from "node:vm";
import { currentSimulation } from "./current-simulation.ts";
import { CLIENTS } from "./module-scopes.ts";
import { remembered } from "./remembered.ts";
import type { VirtualProcess } from "./virtual-time.ts";

/** These packages are slow to load, too, and keep no state of a lock: the decorators of murlock, and the encoding of BullMQ. */
const HELPERS = /[/\\]node_modules[/\\](@nestjs|reflect-metadata|msgpackr)[/\\]/;

interface Module {
  exports: unknown;
}

/** Runs the code of a file, which fills a new module. */
type Evaluate = (module: Module) => void;

const compiled = new Map<string, Evaluate>();
const modulesOf = new WeakMap<VirtualProcess, Map<string, Module>>();

/**
 * `require` for the libraries of built-in workloads. Each simulated process gets new modules, as a real one does. For example,
 * simple-redis-mutex keeps a connection in a variable, and bluebird a queue of callbacks. Each file is read and compiled only
 * once, which `require` cannot do.
 */
export function requireInProcess(file: string): unknown {
  const { current } = currentSimulation().time;
  const modules = remembered(modulesOf, current, () => new Map<string, Module>());
  const known = modules.get(file);
  if (known) return known.exports;
  const module = { exports: {} };
  // Files may require each other in a circle.
  modules.set(file, module);
  remembered(compiled, file, compile)(module);
  return module.exports;
}

function compile(file: string): Evaluate {
  if (!/\.c?js$/.test(file) || CLIENTS.test(file) || HELPERS.test(file)) {
    const exports: unknown = createRequire(import.meta.url)(file);
    return (module) => Object.assign(module, { exports });
  }
  const parameters = ["exports", "require", "module", "__filename", "__dirname"];
  const run = compileFunction(readFileSync(file, "utf8"), parameters, { filename: file });
  const { resolve } = createRequire(file);
  const files = new Map<string, string>();
  const load = Object.assign((name: string) => requireInProcess(remembered(files, name, resolve)), { resolve });
  return (module) => run.call(module.exports, module.exports, load, module, file, dirname(file));
}
