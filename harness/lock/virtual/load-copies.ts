import { createRequire } from "node:module";
import { dirname, join, sep } from "node:path";
import { pathToFileURL } from "node:url";
import type { Jiti } from "jiti";
import { UnavailableError } from "../../core/errors.ts";
import { builtFile } from "../../core/folders.ts";
import { exportedFunction, importFile, loadModule, typeScriptLoader } from "../../core/load-module.ts";
import { randomStream } from "../../core/random-stream.ts";
import { currentSimulation, setSimulation } from "../../simulation/current-simulation.ts";
import { requireInProcess } from "../../simulation/library-copies.ts";
import {
  CLIENTS,
  enterScope,
  installScopes,
  type ModuleCache,
  type ModuleScope,
} from "../../simulation/module-scopes.ts";
import { VirtualNetwork } from "../../simulation/network.ts";
import { remembered } from "../../simulation/remembered.ts";
import { VirtualProcess, VirtualTime } from "../../simulation/virtual-time.ts";
import type { Workloads } from "../worker/connected-worker.ts";
import { createLockOf, jobOf } from "../worker/lock-worker.ts";

// Simulated processes get copies of their modules (see `module-scopes.ts`). Each copy takes time to load and to optimize. So there are as
// few as possible:
//
//   built-in workloads      one for all workers. They keep no state, and `library-copies.ts` copies their libraries
//   packages of the user    one for each worker (`copy`)
//   modules of the user     one for each process of a worker (`start`), because many keep their client in a variable
//
// A package that is first required while a process runs belongs to this process, unless it is a client of Redis.

/** The modules that a worker loads. Without `queue`, the worker uses `SimulatedQueue`. */
interface Paths {
  lock: string;
  job: string;
  queue?: string | undefined;
}

/** Loads the modules of a new process of a worker. Call it in this process, so that the timers that the modules start are its timers. */
export type LoadWorkloads = () => Promise<Workloads>;

const BUILT = builtFile("") + sep;
const isBuiltIn = (file: string): boolean => file.startsWith(BUILT);
const isPackage = (file: string): boolean => file.includes(`${sep}node_modules${sep}`) || isBuiltIn(file);

/** Counters for `copy` and `start` of the scopes. */
let copies = 0;
let starts = 0;

/** Loads the lock, the job and the queue for each worker, with everything that they import. */
export async function loadCopies({ workers, ...paths }: Paths & { workers: number }): Promise<LoadWorkloads[]> {
  await copyLibrariesOfBuiltIns();
  if (filesOf(paths).every(isBuiltIn)) {
    const shared = await load(paths, loadModule);
    return Array.from({ length: workers }, () => async () => shared);
  }
  if (copies === 0) installScopes();
  const loaded: LoadWorkloads[] = [];
  while (loaded.length < workers) loaded.push(await loadForWorker(paths, ++copies));
  return loaded;
}

const filesOf = ({ lock, job, queue }: Paths): string[] => (queue === undefined ? [lock, job] : [lock, job, queue]);

async function copyLibrariesOfBuiltIns(): Promise<void> {
  const path = builtFile("workloads/load-package.js");
  const module = await loadModule(path);
  const replaceRequire = exportedFunction<(other: typeof requireInProcess) => void>(module, "replaceRequire", path);
  replaceRequire(requireInProcess);
}

/** Loads a copy of everything for one worker. The returned function loads the user's own modules again. */
async function loadForWorker(paths: Paths, copy: number): Promise<LoadWorkloads> {
  const packages: ModuleCache = new Map();
  const scope = newScope(copy, packages);
  const { loaded: first, timers } = await inOwnSimulation(paths.lock, copy, () => loadInScope(paths, scope));
  for (const [file, module] of scope.own) if (isPackage(file)) packages.set(file, module);
  const alwaysShared = new Map([...packages].filter(([file]) => isBuiltIn(file) || CLIENTS.test(file)));
  const loadOwnModules = () => loadInScope(paths, newScope(copy, packages), first);
  const loadEverything = () => loadInScope(paths, newScope(++copies, alwaysShared));

  // If fewer timers start without the packages, a package started the others. Each process needs these timers, so it must load the package, too.
  const countTimersOfOwnModules = () =>
    inOwnSimulation(paths.lock, copy, loadOwnModules).then(
      (own) => own.timers,
      () => 0,
    );
  let keepsPackages = timers === 0 || (await countTimersOfOwnModules()) >= timers;
  return async () => {
    if (keepsPackages) {
      try {
        return await loadOwnModules();
      } catch {
        // A package has state, too. For example, it refuses a second metric of the same name.
        keepsPackages = false;
      }
    }
    return await loadEverything();
  };
}

/** A module may wait this long in virtual time while it loads, ns. */
const LONGEST_LOAD_NS = 60e9;

/** Loads in an empty simulation, because a module may wait for a timer. Also counts the timers that still wait afterwards. */
async function inOwnSimulation(path: string, copy: number, loadAll: LoadWorkloads) {
  const before = currentSimulation();
  const time = new VirtualTime();
  // Packages make ids while they load, and no two workers may get the same one.
  const random = randomStream(copy, "modules").float;
  setSimulation({ time, random, network: new VirtualNetwork(time, random) });
  let loaded: Workloads | undefined;
  const start = async () => {
    loaded = await loadAll();
  };
  time.at(0, start, new VirtualProcess("loader", time));
  await time.run(() => loaded !== undefined || time.nowNs > LONGEST_LOAD_NS).finally(() => setSimulation(before));
  if (loaded) return { loaded, timers: time.pending };
  throw new UnavailableError(
    `${path}, or a module that runs with it, never finishes loading in a simulation. A top-level await may wait for a server that is not simulated. Connect in createLock or using.`,
  );
}

function newScope(copy: number, packages: ModuleCache): ModuleScope {
  return { copy, start: ++starts, own: new Map(), packages };
}

/** Loads for the process that runs now, which sees the modules of this scope from now on. */
function loadInScope(paths: Paths, scope: ModuleScope, first?: Workloads): Promise<Workloads> {
  currentSimulation().time.current.scope = scope;
  enterScope(scope);
  const importCopy = (file: string) => importFile(file, queryOf(file, scope), rememberingLoader);
  return load(paths, (path) => loadModule(path, importCopy), first);
}

/** @param first the first copy of this worker. A workload that is itself a package is taken from there */
async function load({ lock, job, queue }: Paths, copyOf: typeof loadModule, first?: Workloads): Promise<Workloads> {
  const kept = (path: string) => (isPackage(path) ? first : undefined);
  return {
    createLock: kept(lock)?.createLock ?? createLockOf(await copyOf(lock), lock),
    createConsumer:
      queue === undefined
        ? noQueue
        : (kept(queue)?.createConsumer ?? exportedFunction(await copyOf(queue), "createConsumer", queue)),
    job: kept(job)?.job ?? jobOf(await copyOf(job), job),
  };
}

function queryOf(path: string, { copy, start }: ModuleScope): string {
  if (isBuiltIn(path)) return "";
  return isPackage(path) ? `?copy=${copy}` : `?copy=${copy}&start=${start}`;
}

function noQueue(): never {
  throw new Error("this simulation has a queue of its own");
}

let remembering: Promise<Jiti> | undefined;

/**
 * The usual loader of TypeScript, but it remembers the packages that it has imported. Otherwise each import of each process would ask the thread
 * of the module hooks, which makes a search slower. jiti does not document its third argument, so package.json names its exact version.
 */
function rememberingLoader(): Promise<Jiti> {
  remembering ??= typeScriptLoader().then(({ options }) => {
    const require = createRequire(import.meta.url);
    const createJiti = require(join(dirname(require.resolve("jiti/package.json")), "dist/jiti.cjs"));
    const imported = new Map<string, Promise<unknown>>();
    const nativeImport = (name: string) => {
      if (!name.startsWith(sep)) return remembered(imported, name, (url) => import(url));
      const url = `${pathToFileURL(name).href}${queryOf(name, currentSimulation().time.current.scope!)}`;
      return isPackage(name) ? remembered(imported, url, () => import(url)) : import(url);
    };
    const onError = (error: unknown) => {
      throw error;
    };
    return createJiti(import.meta.url, options, { nativeImport, onError, createRequire }) as Jiti;
  });
  return remembering;
}
