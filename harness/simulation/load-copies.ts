import { sep } from "node:path";
import type { CreateLock } from "../contracts/lock-adapter.ts";
import { builtFile } from "../core/folders.ts";
import { exportedFunction, loadModule } from "../core/load-module.ts";
import { randomStream } from "../core/random-stream.ts";
import { createLockOf, jobOf, type Workloads } from "../lock/worker/lock-worker.ts";
import { currentSimulation, setSimulation } from "./current-simulation.ts";
import { CLIENTS, requireInProcess } from "./library-copies.ts";
import { enterScope, installScopes, type ModuleCache, type ModuleScope } from "./module-scopes.ts";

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

/** What a simulated process has loaded. Built-in workloads need no scope. */
export interface ProcessWorkloads extends Workloads {
  scope?: ModuleScope;
}

/** Gives what a new process of a worker has loaded. */
export type StartProcess = () => Promise<ProcessWorkloads>;

const BUILT = builtFile("") + sep;
const isBuiltIn = (file: string): boolean => file.startsWith(BUILT);
const isPackage = (file: string): boolean => file.includes(`${sep}node_modules${sep}`) || isBuiltIn(file);

/** The last numbers that a scope had. */
let copies = 0;
let starts = 0;

/** Loads the lock, the job and the queue for each worker, with everything that they import. */
export async function loadCopies({ workers, ...paths }: Paths & { workers: number }): Promise<StartProcess[]> {
  await copyLibrariesOfBuiltIns();
  if (filesOf(paths).every(isBuiltIn)) {
    const shared = await load(paths);
    return Array.from({ length: workers }, () => async () => shared);
  }
  if (copies === 0) installScopes();
  const simulation = currentSimulation();
  const loaded: StartProcess[] = [];
  try {
    while (loaded.length < workers) {
      copies += 1;
      // Packages make ids while they load, too, and no two workers may get the same one.
      setSimulation({ ...simulation, random: randomStream(copies, "modules").float });
      loaded.push(await loadForWorker(paths, copies));
    }
  } finally {
    setSimulation(simulation);
  }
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
async function loadForWorker(paths: Paths, copy: number): Promise<StartProcess> {
  const packages: ModuleCache = new Map();
  const scope = newScope(copy, packages);
  const first = await loadInScope(paths, scope);
  if (filesOf(paths).every(isPackage)) return async () => first;

  for (const [file, module] of scope.own) if (isPackage(file)) packages.set(file, module);
  let stateless: ModuleCache | undefined;
  return async () => {
    if (!stateless) {
      try {
        return await loadInScope(paths, newScope(copy, packages), first);
      } catch {
        // A package has state, too. For example, it refuses a second metric of the same name.
        stateless = new Map([...packages].filter(([file]) => isBuiltIn(file) || CLIENTS.test(file)));
      }
    }
    return await loadInScope(paths, newScope(++copies, stateless), first);
  };
}

function newScope(copy: number, packages: ModuleCache): ModuleScope {
  return { copy, start: ++starts, own: new Map(), packages };
}

async function loadInScope(paths: Paths, scope: ModuleScope, first?: Workloads): Promise<ProcessWorkloads> {
  enterScope(scope);
  try {
    return { scope, ...(await load(paths, scope, first)) };
  } finally {
    enterScope();
  }
}

/** @param first the first copy of this worker. A workload that is itself a package is taken from there */
async function load({ lock, job, queue }: Paths, scope?: ModuleScope, first?: Workloads): Promise<Workloads> {
  const kept = (path: string) => (isPackage(path) ? first : undefined);
  const copyOf = (path: string) => loadModule(path, scope ? queryOf(path, scope) : "");
  const workloads: Workloads = {
    createLock: kept(lock)?.createLock ?? createLockOf(await copyOf(lock), lock),
    createConsumer:
      queue === undefined
        ? noQueue
        : (kept(queue)?.createConsumer ?? exportedFunction(await copyOf(queue), "createConsumer", queue)),
    job: kept(job)?.job ?? jobOf(await copyOf(job), job),
  };
  if (first) firstCopies.set(workloads.createLock, first.createLock);
  return workloads;
}

function queryOf(path: string, { copy, start }: ModuleScope): string {
  if (isBuiltIn(path)) return "";
  return isPackage(path) ? `?copy=${copy}` : `?copy=${copy}&start=${start}`;
}

function noQueue(): never {
  throw new Error("this simulation has a queue of its own");
}

const firstCopies = new WeakMap<CreateLock, CreateLock>();

/** The same function for all processes of a worker, to remember what is known of their lock. */
export const firstCopyOf = (createLock: CreateLock): CreateLock => firstCopies.get(createLock) ?? createLock;
