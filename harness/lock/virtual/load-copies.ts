import { realpathSync } from "node:fs";
import { createRequire, syncBuiltinESMExports } from "node:module";
import { setImmediate } from "node:timers/promises";
import { withRealFileSystem } from "../../core/disk.ts";
import { UnavailableError } from "../../core/errors.ts";
import { resolveDistFile } from "../../core/folders.ts";
import { loadModule, requireExportedFunction } from "../../core/load-module.ts";
import { randomStream } from "../../core/random-stream.ts";
import { VirtualNetwork } from "../../simulation/net/network.ts";
import { reportProgress } from "../../simulation/process/progress.ts";
import { Loader, type LoaderHost, prepareLoader, SLOW_TO_LOAD } from "../../simulation/scene/loader.ts";
import { withoutEncryption } from "../../simulation/scene/tls.ts";
import { withTransports } from "../../simulation/scene/transports.ts";
import { SimulatedServer } from "../../simulation/servers/servers.ts";
import { currentSimulation, setSimulation } from "../../simulation/time/current-simulation.ts";
import { type VirtualProcess, VirtualTime } from "../../simulation/time/virtual-time.ts";
import { ownGlobals } from "../../simulation/virtual/own-globals.ts";
import { createProjectImporter } from "../call/imports.ts";
import { chooseRedisEnv, setMissingEnv } from "../call/own-address.ts";
import { isHoldfastFile, loadPolyfills, type ModuleExports } from "../call/project.ts";
import { redirectToSimulatedRedis } from "../call/redirect-virtual.ts";
import { emulateRedisRestApi } from "../call/rest/fetch.ts";
import type { WorkloadModules } from "../worker/connected-worker.ts";
import { jobFromModule, lockFactoryFromModule } from "../worker/lock-worker.ts";
import { IsolatedVirtualProcess, isolateEnvPerProcess, removeListenersOnProcessExit } from "./hosted-process.ts";
import { isCachedAcrossProcesses } from "./lasting-modules.ts";

// Real processes share no variables, so simulated ones get copies of their modules. Each copy takes time, so there are
// as few as possible:
//
//   built-in workloads, slow packages   one for all workers. They keep no state
//   large packages, settings schemas    one for each worker, unless they concern Redis or locks
//   other modules of the user           one for each process, because many keep their client in a variable
//   libraries of built-in workloads     one for each process: simple-redis-mutex keeps a connection in a variable

/** The modules that a worker loads. Without `queue`, the worker uses `SimulatedQueue`. */
interface Paths {
  lock: string;
  /** The `--call` expression, if the lock's module is not an adapter. */
  call?: string | undefined;
  job: string;
  queue?: string | undefined;
}

/**
 * Loads the modules for a new simulated worker process. Call it inside that process, so that it owns the timers that
 * the modules start.
 */
export type LoadWorkloads = () => Promise<WorkloadModules>;

/**
 * Further packages that all simulated workers share: another installation of Holdfast, and the slow-loading node-redis
 * under its aliases, and msgpackr (used by BullMQ).
 */
const ALSO_SHARED = /[/\\]node_modules[/\\](holdfast|redis[35]|msgpackr)[/\\]/;

const host: LoaderHost = {
  isShared: (file) => isHoldfastFile(file) || SLOW_TO_LOAD.test(file) || ALSO_SHARED.test(file),
  // Node's ES module loader bypasses `node:fs`, so it cannot use descriptors from the in-memory file system.
  outside: withRealFileSystem,
  provided: {
    // The `holdfast` library is loaded lazily, because it is slow to load and few locks import it.
    get holdfast(): unknown {
      return withRealFileSystem(() => createRequire(import.meta.url)(resolveDistFile("harness/api/library.js")));
    },
  },
  global: globalThis,
};

/** The module loader's environment for the user's own locks, jobs and queues. */
let ownHost: LoaderHost;

function createOwnHost(): LoaderHost {
  removeListenersOnProcessExit();
  isolateEnvPerProcess();
  emulateRedisRestApi(() => currentSimulation().time.current);
  const outside: LoaderHost["outside"] = (work) => {
    // Reset the infinite-loop watchdog, because transpiling a large application for the first time can exceed its time
    // limit.
    reportProgress();
    return withRealFileSystem(work);
  };
  return withTransports({ ...host, outside, global: ownGlobals, isLasting: isCachedAcrossProcesses });
}

const builtIns = new Map<string, ModuleExports>();
/** Caches resolved symlinks, so that a linked file is the same module as its target. */
const realPaths = new Map<string, string>();
const libraryLoaders = new WeakMap<VirtualProcess, Loader>();
let copies = 0;

/**
 * Loads the lock, the job and the queue for each worker, with everything that they import.
 * @param hosts their host names
 */
export async function loadModulesPerSimulatedProcess(
  { workers, ...paths }: Paths & { workers: number },
  hosts: readonly (string | undefined)[] = [],
): Promise<LoadWorkloads[]> {
  await prepareLoader();
  await copyLibrariesOfBuiltIns();
  const files = [paths.lock, paths.job, paths.queue].filter((file) => file !== undefined);
  // Preload the built-in modules, because Node's `import` takes real time, for which a simulated process cannot wait.
  for (const file of files.filter(isHoldfastFile)) builtIns.set(file, await loadModule(file));
  const own = files.filter((file) => !isHoldfastFile(file));
  if (own.length === 0) {
    const shared = await load(paths, new Loader(host));
    return Array.from({ length: workers }, () => async () => shared);
  }
  ownHost ??= createOwnHost();
  withoutEncryption();
  syncBuiltinESMExports();
  for (const file of own) withRealFileSystem(() => loadPolyfills(file));
  const variables = await chooseRedisEnv(paths.lock);
  const loaded: LoadWorkloads[] = [];
  while (loaded.length < workers)
    loaded.push(await loadForWorker(paths, { number: ++copies, host: hosts[loaded.length], variables }));
  return loaded;
}

async function copyLibrariesOfBuiltIns(): Promise<void> {
  const path = resolveDistFile("workloads/load-package.js");
  const module = await loadModule(path);
  requireExportedFunction<(other: typeof requireInProcess) => void>(module, "replaceRequire", path)(requireInProcess);
}

/** Requires the current simulated process's own copy of a library. */
export function requireInProcess(file: string): unknown {
  return libraryLoaders
    .getOrInsertComputed(currentSimulation().time.current, () => new Loader(host))
    .require(file, file);
}

interface Copy {
  number: number;
  /** The host name that the worker's modules see while they load. */
  host: string | undefined;
  /** The environment variables that point the worker at Redis. */
  variables: NodeJS.ProcessEnv;
}

/**
 * Loads a private copy of the user's modules and packages for one simulated worker. The returned function reloads the
 * user's modules for each new process.
 */
async function loadForWorker(paths: Paths, copy: Copy): Promise<LoadWorkloads> {
  const first = new Loader(ownHost);
  const whole = await observeLoad(paths.lock, copy, () => load(paths, first));
  const packages = first.lastingModules();
  const loadOwnModules = () => load(paths, new Loader(ownHost, packages));

  const hasEffects = whole.timers > 0 || whole.assigned.size > 0;
  const own = hasEffects ? await observeLoad(paths.lock, copy, loadOwnModules).catch(() => undefined) : whole;
  // Carry over the variables set by cached packages, which may have read a `.env` file and will not be evaluated again.
  const setByPackages = Object.fromEntries([...whole.assigned].filter(([name]) => !own?.assigned.has(name)));

  // Cache packages across processes only if loading them starts no timers, because each process needs its own copy of
  // such timers.
  let keepsPackages = own !== undefined && own.timers >= whole.timers;
  async function loadForProcess(): Promise<WorkloadModules> {
    setMissingEnv(copy.variables);
    if (keepsPackages) {
      Object.assign(process.env, setByPackages);
      try {
        return await loadOwnModules();
      } catch {
        // A cached package's state can break a reload, for example by rejecting a duplicate metric name. Reload the
        // packages too from now on.
        keepsPackages = false;
      }
    }
    return await load(paths, new Loader(ownHost));
  }
  return async () => {
    const workloads = await loadForProcess();
    // Modules may open timers and connections right after they load. These must not count as leaks of the lock.
    await setImmediate();
    return workloads;
  };
}

/** A module may wait this long in virtual time while it loads, ns. */
const LONGEST_LOAD_NS = 60e9;

interface LoadEffects {
  /** How many timers are still pending after the modules have loaded. */
  timers: number;
  /** The environment variables that the modules have set. */
  assigned: Map<string, string | undefined>;
}

/**
 * Loads modules in a separate simulation, because they may wait for a timer or for Redis, and reports their side
 * effects.
 */
async function observeLoad(path: string, copy: Copy, loadAll: LoadWorkloads): Promise<LoadEffects> {
  const before = currentSimulation();
  const time = new VirtualTime();
  // Give each worker a different random stream, because packages generate ids while they load, and these must not
  // collide.
  const random = randomStream(copy.number, "modules").float;
  const network = new VirtualNetwork(time, random);
  setSimulation({ time, random, network });
  const loader = new IsolatedVirtualProcess("loader", time, copy.host);
  redirectToSimulatedRedis(network, new SimulatedServer("node:1", time, network).port).set(loader, () => {});
  let offered: NodeJS.ProcessEnv = {};
  let isLoaded = false;
  let pending = 0;
  const start = async () => {
    setMissingEnv(copy.variables);
    offered = { ...process.env };
    await loadAll();
    isLoaded = true;
  };
  time.at(0, start, loader);
  await time
    .run(() => isLoaded || time.nowNs > LONGEST_LOAD_NS)
    .finally(() => {
      pending = time.pending;
      loader.end();
      setSimulation(before);
    });
  const assigned = new Map(Object.entries(loader.env ?? {}).filter(([name, value]) => value !== offered[name]));
  if (isLoaded) return { timers: pending, assigned };
  throw new UnavailableError(
    `${path}, or a module that runs with it, never finishes loading in a simulation. A top-level await may wait for a server that is not simulated. Connect in createLock or using.`,
  );
}

async function load({ lock, call, job, queue }: Paths, loader: Loader): Promise<WorkloadModules> {
  const loadCopy = (path: string) =>
    builtIns.get(path) ??
    loadModule(path, (file) => loader.load(realPaths.getOrInsertComputed(file, () => realpathSync(file))));
  return {
    createLock: lockFactoryFromModule(await loadCopy(lock), lock, call, createProjectImporter(lock, loader)),
    createConsumer:
      queue === undefined ? noQueue : requireExportedFunction(await loadCopy(queue), "createConsumer", queue),
    job: jobFromModule(await loadCopy(job), job),
  };
}

function noQueue(): never {
  throw new Error("this simulation provides its own job queue, so it cannot open another");
}
