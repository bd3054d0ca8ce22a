import type { CreateLock } from "../contracts/lock-adapter.ts";
import { builtFile } from "../core/folders.ts";
import { exportedFunction, importFile, loadModule } from "../core/load-module.ts";
import { randomStream } from "../core/random-stream.ts";
import { createLockOf, jobOf, type Workloads } from "../lock/worker/lock-worker.ts";
import { importCompiled } from "./compiled-modules.ts";
import { currentSimulation, setSimulation } from "./current-simulation.ts";
import { CLIENTS, requireInProcess } from "./library-copies.ts";
import {
  enterScope,
  installScopes,
  isBuiltIn,
  isPackage,
  type ModuleCache,
  type ModuleScope,
} from "./module-scopes.ts";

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

/** The last numbers that a scope had. */
let copies = 0;
let starts = 0;

interface WantedCopies extends Paths {
  workers: number;
  /** True: there will be thousands of processes. See `compiled-modules.ts`. */
  compilesOnce?: boolean;
}

/** Loads the lock, the job and the queue for each worker, with everything that they import. */
export async function loadCopies({ workers, compilesOnce = false, ...paths }: WantedCopies): Promise<StartProcess[]> {
  await copyLibrariesOfBuiltIns();
  if (filesOf(paths).every(isBuiltIn)) {
    const shared = await load(paths, loadModule);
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
      loaded.push(await loadForWorker(paths, copies, compilesOnce));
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
async function loadForWorker(paths: Paths, copy: number, compilesOnce: boolean): Promise<StartProcess> {
  const packages: ModuleCache = new Map();
  const scope = newScope(copy, packages);
  const first = await loadInScope(paths, scope);
  if (filesOf(paths).every(isPackage)) return async () => first;

  for (const [file, module] of scope.own) if (isPackage(file)) packages.set(file, module);
  const stateless = new Map([...packages].filter(([file]) => isBuiltIn(file) || CLIENTS.test(file)));
  // The fastest way comes first. If a way throws an error, the next one is used from then on.
  const ways: StartProcess[] = [
    () => loadInScope(paths, newScope(copy, packages), first, importFast),
    () => loadInScope(paths, newScope(copy, packages), first),
    // A package has state, too. For example, it refuses a second metric of the same name.
    () => loadInScope(paths, newScope(++copies, stateless), first),
  ].slice(compilesOnce ? 0 : 1);
  return async () => {
    while (ways.length > 1) {
      try {
        return await ways[0]!();
      } catch {
        ways.shift();
      }
    }
    return await ways[0]!();
  };
}

function newScope(copy: number, packages: ModuleCache): ModuleScope {
  return { copy, start: ++starts, own: new Map(), packages };
}

type ImportCopy = (file: string, scope: ModuleScope) => Promise<unknown>;

const importCopy: ImportCopy = (file, scope) => importFile(file, queryOf(file, scope));

const importFast: ImportCopy = async (file, scope) =>
  (await importCompiled(file, scope))?.exports ?? (await importCopy(file, scope));

async function loadInScope(
  paths: Paths,
  scope: ModuleScope,
  first?: Workloads,
  importWith = importCopy,
): Promise<ProcessWorkloads> {
  enterScope(scope);
  try {
    return { scope, ...(await load(paths, (path) => loadModule(path, (file) => importWith(file, scope)), first)) };
  } finally {
    enterScope();
  }
}

/** @param first the first copy of this worker. A workload that is itself a package is taken from there */
async function load(
  { lock, job, queue }: Paths,
  copyOf: (path: string) => ReturnType<typeof loadModule>,
  first?: Workloads,
): Promise<Workloads> {
  const kept = (path: string) => (isPackage(path) ? first : undefined);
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
