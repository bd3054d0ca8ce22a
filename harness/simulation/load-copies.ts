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

const BUILT = builtFile("") + sep;
const isBuiltIn = (file: string): boolean => file.startsWith(BUILT);
const isOfPackage = (file: string): boolean => file.includes(`${sep}node_modules${sep}`) || isBuiltIn(file);

/**
 * Hands the query of a module's address, `?copy=3&start=12`, on to every module that it imports. Packages get `?copy=3`, so that all processes of a
 * worker share them. jiti imports them for modules in TypeScript, and for these the present query comes over a port.
 */
const HAND_ON_THE_COPY = `
import { receiveMessageOnPort } from "node:worker_threads";
const BUILT = ${JSON.stringify(pathToFileURL(BUILT).href)};
let port;
let present;
export function initialize(given) { port = given; }
export async function resolve(specifier, context, next) {
  const resolved = await next(specifier, context);
  for (let received = receiveMessageOnPort(port); received; received = receiveMessageOnPort(port)) present = received.message;
  const { parentURL = "" } = context;
  const isOfJiti = parentURL.includes("/node_modules/jiti/");
  const [copy, start = ""] = /[?&]copy=\\d+(&start=\\d+)?/.exec(isOfJiti ? present : parentURL) ?? [];
  const { url } = resolved;
  const isShared = !url.startsWith("file:") || url.includes("copy=") || url.startsWith(BUILT) || url.endsWith("/harness/cli/library.js");
  if (copy === undefined || isShared || url.includes("/node_modules/jiti/")) return resolved;
  const query = url.includes("/node_modules/") ? copy.replace(start, "") : copy;
  return { ...resolved, url: url + query.replace("&copy", "?copy") };
}`;

/** The modules that a worker loads. Without `queue`, the worker uses `SimulatedQueue`. */
interface Paths {
  lock: string;
  job: string;
  queue?: string | undefined;
}

/** Gives what a new process of a worker has loaded. */
export type StartProcess = () => Promise<Workloads>;

let copies = 0;
let starts = 0;
const { port1: toHook, port2: ofHook } = new MessageChannel();
toHook.unref();

/** True for the modules in TypeScript that jiti put into `require.cache`. Node cannot load them, and jiti loads them again by itself. It gives each a `require` of its own. */
const isOfJiti = (module: NodeJS.Module | undefined): boolean =>
  module !== undefined && Object.hasOwn(module, "require");

/**
 * Loads the lock, the job and the queue for each worker, with everything that they import. Real processes share no
 * module state, so simulated ones must not share it, either. But each copy takes time to load and to optimize:
 *
 * - Built-in workloads keep no state of a worker in their modules. All workers share them, but not the libraries that they load.
 * - A package that the user's modules import is loaded once for each worker.
 * - The user's own modules are loaded anew for each process, because many keep their client in a variable. If that
 *   fails, a package keeps state, too, such as a list of metrics. Then all but the clients of Redis is loaded anew.
 */
export async function loadCopies(options: Paths & { workers: number }): Promise<StartProcess[]> {
  const loader = builtFile("workloads/load-package.js");
  exportedFunction<(other: typeof requireInProcess) => void>(
    await loadModule(loader),
    "replaceRequire",
    loader,
  )(requireInProcess);
  const paths = [options.lock, options.job, options.queue ?? []].flat();
  if (paths.every(isBuiltIn)) {
    const shared = await load(options, "");
    return Array.from({ length: options.workers }, () => async () => shared);
  }
  const require = createRequire(import.meta.url);
  if (copies === 0) {
    register(`data:text/javascript,${encodeURIComponent(HAND_ON_THE_COPY)}`, {
      data: ofHook,
      transferList: [ofHook],
    });
  }
  const { cache } = require;
  const started: StartProcess[] = [];
  const before = currentSimulation();
  for (let worker = 1; worker <= options.workers; worker += 1) {
    copies += 1;
    // Packages make ids while they load, too, and no two workers may get the same one.
    setSimulation({ ...before, random: randomStream(copies, "modules").float });
    // Node finds CommonJS modules by their file name alone, so the old copies are deleted first. The new ones must be
    // loaded at once: an ES module that imports a deleted one would get an empty object.
    const files = Object.entries(cache);
    for (const [file] of files) delete cache[file];
    for (const [file, module] of files) if (!isOfJiti(module)) require(file);
    const copy = `?copy=${copies}`;
    const first = await load(options, copy);
    const packages = Object.entries(cache).filter(([file]) => isOfPackage(file));
    let sharesPackages = true;
    const loadAnew = async (kept: typeof packages, query: string): Promise<Workloads> => {
      for (const file of Object.keys(cache)) delete cache[file];
      Object.assign(cache, Object.fromEntries(kept));
      const next = await load(options, query, first);
      firstLoaded.set(next.createLock, first.createLock);
      return next;
    };
    started.push(async () => {
      if (paths.every(isOfPackage)) return first;
      if (sharesPackages) {
        starts += 1;
        try {
          return await loadAnew(packages, `${copy}&start=${starts}`);
        } catch {
          sharesPackages = false;
        }
      }
      copies += 1;
      const clients = packages.filter(([file]) => isBuiltIn(file) || CLIENTS.test(file));
      return await loadAnew(clients, `?copy=${copies}`);
    });
  }
  setSimulation(before);
  return started;
}

/** @param first what was loaded before: what comes from a package stays */
async function load({ lock, job, queue }: Paths, query: string, first?: Workloads): Promise<Workloads> {
  toHook.postMessage(query);
  const copyOf = (path: string) => loadModule(path, isBuiltIn(path) ? "" : query);
  return {
    createLock: first && isOfPackage(lock) ? first.createLock : createLockOf(await copyOf(lock), lock),
    createConsumer:
      queue === undefined
        ? noQueue
        : first && isOfPackage(queue)
          ? first.createConsumer
          : exportedFunction(await copyOf(queue), "createConsumer", queue),
    job: first && isOfPackage(job) ? first.job : jobOf(await copyOf(job), job),
  };
}

function noQueue(): never {
  throw new Error("this simulation has a queue of its own");
}

const firstLoaded = new WeakMap<CreateLock, CreateLock>();

/** The same function for all processes of a worker, to remember what is known of their lock. */
export const firstOf = (createLock: CreateLock): CreateLock => firstLoaded.get(createLock) ?? createLock;
