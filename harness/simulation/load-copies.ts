import { createRequire, register } from "node:module";
import { sep } from "node:path";
import { pathToFileURL } from "node:url";
import { MessageChannel } from "node:worker_threads";
import type { CreateLock } from "../contracts/lock-adapter.ts";
import { builtFile } from "../core/folders.ts";
import { exportedFunction, loadModule } from "../core/load-module.ts";
import { randomStream } from "../core/random-stream.ts";
import { createLockOf, jobOf, type Workloads } from "../lock/worker/lock-worker.ts";
import { currentSimulation, setSimulation } from "./current-simulation.ts";
import { CLIENTS, requireInProcess } from "./library-copies.ts";

// Real processes share no variables, so simulated processes must not share any. But they all run in one thread, where Node loads each
// module only once. This file makes Node load further copies, in two ways:
//
// - Node knows an ES module by its URL. So each copy gets another query: `lock.js?copy=3&start=12`.
// - Node knows a CommonJS module by its entry in `require.cache`. So the entry is deleted.
//
// Each copy takes time to load and to optimize. So there are as few as possible:
//
//   built-in workloads      one for all workers. They keep no state, and `library-copies.ts` copies their libraries
//   packages of the user    one for each worker (`copy`)
//   modules of the user     one for each process of a worker (`start`), because many keep their client in a variable

/** The modules that a worker loads. Without `queue`, the worker uses `SimulatedQueue`. */
interface Paths {
  lock: string;
  job: string;
  queue?: string | undefined;
}

/** Gives what a new process of a worker has loaded. */
export type StartProcess = () => Promise<Workloads>;

const BUILT = builtFile("") + sep;
const isBuiltIn = (file: string): boolean => file.startsWith(BUILT);
const isPackage = (file: string): boolean => file.includes(`${sep}node_modules${sep}`) || isBuiltIn(file);

const nodeRequire = createRequire(import.meta.url);
/** The last numbers that a query had. */
let copies = 0;
let starts = 0;

/** Loads the lock, the job and the queue for each worker, with everything that they import. */
export async function loadCopies({ workers, ...paths }: Paths & { workers: number }): Promise<StartProcess[]> {
  await copyLibrariesOfBuiltIns();
  if (filesOf(paths).every(isBuiltIn)) {
    const shared = await load(paths, "");
    return Array.from({ length: workers }, () => async () => shared);
  }
  if (copies === 0) registerResolveHook();
  const simulation = currentSimulation();
  const loaded: StartProcess[] = [];
  while (loaded.length < workers) {
    copies += 1;
    // Packages make ids while they load, too, and no two workers may get the same one.
    setSimulation({ ...simulation, random: randomStream(copies, "modules").float });
    loaded.push(await loadForWorker(paths, `?copy=${copies}`));
  }
  setSimulation(simulation);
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
async function loadForWorker(paths: Paths, workerQuery: string): Promise<StartProcess> {
  reloadCommonJs();
  const first = await load(paths, workerQuery);
  if (filesOf(paths).every(isPackage)) return async () => first;

  const packages = Object.entries(nodeRequire.cache).filter(([file]) => isPackage(file));
  let keepsPackages = true;
  return async () => {
    if (keepsPackages) {
      try {
        starts += 1;
        setRequireCache(packages);
        return await load(paths, `${workerQuery}&start=${starts}`, first);
      } catch {
        // A package has state, too. For example, it refuses a second metric of the same name.
        keepsPackages = false;
      }
    }
    copies += 1;
    setRequireCache(packages.filter(([file]) => isBuiltIn(file) || CLIENTS.test(file)));
    return await load(paths, `?copy=${copies}`, first);
  };
}

/** @param first the first copy of this worker. A workload that is itself a package is taken from there */
async function load({ lock, job, queue }: Paths, query: string, first?: Workloads): Promise<Workloads> {
  portToHook.postMessage(query);
  const kept = (path: string) => (isPackage(path) ? first : undefined);
  const copyOf = (path: string) => loadModule(path, isBuiltIn(path) ? "" : query);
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

function noQueue(): never {
  throw new Error("this simulation has a queue of its own");
}

const firstCopies = new WeakMap<CreateLock, CreateLock>();

/** The same function for all processes of a worker, to remember what is known of their lock. */
export const firstCopyOf = (createLock: CreateLock): CreateLock => firstCopies.get(createLock) ?? createLock;

// Copies of CommonJS modules

function setRequireCache(entries: readonly [file: string, module: NodeJS.Module | undefined][]): void {
  const { cache } = nodeRequire;
  for (const file of Object.keys(cache)) delete cache[file];
  Object.assign(cache, Object.fromEntries(entries));
}

/** Replaces each module with a new copy. Deleting is not enough: an ES module that imports a deleted module gets an empty object. */
function reloadCommonJs(): void {
  const entries = Object.entries(nodeRequire.cache);
  setRequireCache([]);
  for (const [file, module] of entries) if (!isLoadedByJiti(module)) nodeRequire(file);
}

/** jiti loads the user's TypeScript, which Node cannot load. Only its modules have a `require` of their own. */
const isLoadedByJiti = (module: NodeJS.Module | undefined): boolean =>
  module !== undefined && Object.hasOwn(module, "require");

// Copies of ES modules

const { port1: portToHook, port2: portOfHook } = new MessageChannel();
portToHook.unref();

function registerResolveHook(): void {
  register(`data:text/javascript,${encodeURIComponent(RESOLVE_HOOK)}`, {
    data: portOfHook,
    transferList: [portOfHook],
  });
}

/**
 * Node calls this module for each import, in another thread. It gives the imported module the query of the importing one.
 * For `lock.js?copy=3&start=12`, these are `helper.js?copy=3&start=12` and `node_modules/a/index.js?copy=3`.
 */
const RESOLVE_HOOK = `
import { receiveMessageOnPort } from "node:worker_threads";

const BUILT = ${JSON.stringify(pathToFileURL(BUILT).href)};
const isJiti = (url) => url.includes("/node_modules/jiti/");
const isHoldfast = (url) => url.startsWith(BUILT) || url.endsWith("/harness/cli/library.js");
const needsQuery = (url) => url.startsWith("file:") && !url.includes("copy=") && !isHoldfast(url) && !isJiti(url);

let port;
let lastQuery;

export function initialize(given) {
  port = given;
}

export async function resolve(specifier, context, next) {
  const resolved = await next(specifier, context);
  const { url } = resolved;
  const { parentURL = "" } = context;
  // jiti does the imports of a module in TypeScript, and its URL has no query. So load() sends the query over the port.
  for (let sent = receiveMessageOnPort(port); sent; sent = receiveMessageOnPort(port)) lastQuery = sent.message;
  const [, copy, start = ""] = /[?&](copy=\\d+)(&start=\\d+)?/.exec(isJiti(parentURL) ? lastQuery : parentURL) ?? [];
  if (copy === undefined || !needsQuery(url)) return resolved;
  return { ...resolved, url: url + "?" + copy + (url.includes("/node_modules/") ? "" : start) };
}`;
