// Counts the timers, listeners and connections that a lock's calls leave behind. `getActiveResourcesInfo` would miss
// unref'd timers.
import { AsyncLocalStorage, createHook } from "node:async_hooks";
import { EventEmitter, getEventListeners } from "node:events";
import { createRequire } from "node:module";
import { setImmediate, setTimeout as sleep } from "node:timers/promises";
import type { LatencyBenchmark } from "../../results/lock-schema.ts";
import { sum } from "../../statistics/sums.ts";

export type ResourceLeakCounts = LatencyBenchmark["leaks"];

const CYCLES = 20;
/**
 * The fewest acquire-release cycles in a leak check, even for a slow lock. With fewer, a single timer would look like a
 * leak.
 */
const MIN_CYCLES = 10;
const LIMIT_MS = 500;
/** How long to wait for a lock's background cleanup before counting leaks. */
const SETTLE_MS = 50;

interface Cycle {
  isOver: boolean;
}

/**
 * Counts the mean leaked resources per lock cycle. Async hooks slow every later promise, so call this last in a
 * process.
 * @param runCycle acquires and releases a free key, and resolves with whether both calls succeeded
 */
export async function countResourceLeaks(runCycle: (index: number) => Promise<boolean>): Promise<ResourceLeakCounts> {
  const context = new AsyncLocalStorage<Cycle>();
  const [stopHandles, stopListeners] = [watchHandles(context), watchListeners(context)];
  const endMs = performance.now() + LIMIT_MS;
  let completed = 0;
  for (let index = 0; index < (performance.now() < endMs ? CYCLES : MIN_CYCLES); index += 1) {
    const cycle = { isOver: false };
    if (await context.run(cycle, runCycle, index)) completed += 1;
    cycle.isOver = true;
  }
  await sleep(SETTLE_MS);
  // Node reports destroyed resources in the next turn of the event loop.
  await setImmediate();
  const [{ timers, connections }, listeners] = [stopHandles(), stopListeners()];
  context.disable();
  if (completed < MIN_CYCLES) return undefined;
  const perCycle = (count: number): number => Math.floor((10 * count) / completed) / 10;
  return { timers: perCycle(timers), listeners: perCycle(listeners), connections: perCycle(connections) };
}

function watchHandles(context: AsyncLocalStorage<Cycle>): () => { timers: number; connections: number } {
  const [timers, connections] = [new Set<number>(), new Set<number>()];
  // A timer that outlives its acquire-release cycle is a leak even if it fires during the check. Otherwise a slower
  // machine would count fewer leaks.
  const longTimers = new Map<number, { cycle: Cycle; hasFiredLate: boolean }>();
  const hook = createHook({
    init(id, type, _trigger, resource: { _idleTimeout?: number }) {
      const cycle = context.getStore();
      if (cycle && type === "TCPWRAP") connections.add(id);
      if (!cycle || type !== "Timeout") return;
      timers.add(id);
      if (!cycle.isOver && (resource._idleTimeout ?? 0) > SETTLE_MS) longTimers.set(id, { cycle, hasFiredLate: false });
    },
    before(id) {
      const timer = longTimers.get(id);
      if (timer?.cycle.isOver) timer.hasFiredLate = true;
    },
    destroy(id) {
      timers.delete(id);
      connections.delete(id);
      if (!longTimers.get(id)?.hasFiredLate) longTimers.delete(id);
    },
  }).enable();
  return () => {
    hook.disable();
    return { timers: Math.max(timers.size, longTimers.size), connections: connections.size };
  };
}

type Emitter = EventEmitter | EventTarget;

const countListeners = (emitter: Emitter, event: string): number =>
  getEventListeners(emitter as EventEmitter, event).length;

/**
 * Lists the methods that add a listener. `once` and `prependOnceListener` are covered, because they call these. Loaded
 * classes are searched too, because ioredis copies EventEmitter's methods instead of inheriting them.
 */
function listAddingMethods(): (readonly [prototype: object, name: string])[] {
  // Reading only data properties keeps a package's getters from running.
  const readOwn = (from: unknown, name: string): unknown => Object.getOwnPropertyDescriptor(Object(from), name)?.value;
  const copies = Object.values(createRequire(import.meta.url).cache)
    .flatMap((module) => [module?.exports, readOwn(module?.exports, "default")])
    .map((exported): object => Object(readOwn(exported, "prototype")))
    .filter((prototype) => readOwn(prototype, "on") === EventEmitter.prototype.on);
  const ofEmitters = [...new Set([EventEmitter.prototype, ...copies])].flatMap((prototype) =>
    ["on", "addListener", "prependListener"].map((name) => [prototype, name] as const),
  );
  return [...ofEmitters, [EventTarget.prototype, "addEventListener"]];
}

/**
 * Starts counting leaked event listeners. Only emitters shared by several acquire-release cycles count, because any
 * other is garbage-collected with its listeners.
 */
function watchListeners(context: AsyncLocalStorage<Cycle>): () => number {
  const watched = new Map<Emitter, { cycles: Set<Cycle>; countsBefore: Map<string, number> }>();
  const restores = listAddingMethods().map(([prototype, name]) => {
    const add = Reflect.get(prototype, name);
    Reflect.set(prototype, name, function (this: Emitter, event: string, ...rest: unknown[]): unknown {
      const cycle = context.getStore();
      if (cycle) {
        const { cycles, countsBefore } = watched.getOrInsertComputed(this, () => ({
          cycles: new Set<Cycle>(),
          countsBefore: new Map(),
        }));
        cycles.add(cycle);
        countsBefore.getOrInsertComputed(event, () => countListeners(this, event));
      }
      return Reflect.apply(add, this, [event, ...rest]);
    });
    return () => Reflect.set(prototype, name, add);
  });
  return () => {
    for (const restore of restores) restore();
    const shared = [...watched].filter(([, { cycles }]) => cycles.size > 1);
    return sum(shared, ([emitter, { countsBefore }]) =>
      sum([...countsBefore], ([event, before]) => Math.max(0, countListeners(emitter, event) - before)),
    );
  };
}
