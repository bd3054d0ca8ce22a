import type { LockScenarioCell } from "./cells.ts";

/** Whether a task is retried next, retried after all others, or not retried (undefined). */
export type TaskRetryDecision = "again" | "at the end" | undefined;

interface WeightedTaskOptions<Item> {
  /** The total weight that may run at once. A heavier item runs alone. Called before each item begins. */
  capacity(): number;
  weightOf(item: Item): number;
  /**
   * Runs an item. Resolves with `again` to retry it before the queued items, or with `at the end` to retry it after
   * them.
   */
  run(item: Item): Promise<TaskRetryDecision>;
  /** Returns a promise to hold back new items even though capacity is free. Called again when the promise resolves. */
  waitsFor?(): Promise<void> | undefined;
  /** Once aborted, no further item starts. */
  signal: AbortSignal;
}

/**
 * Runs items side by side, as many as the capacity allows, in their order. An item that is too heavy for the free room
 * waits, and lighter ones may begin before it, up to a limit. Resolves when all items have ended. Rejects with the
 * first error.
 */
export async function runWeightedTasks<Item>(
  items: readonly Item[],
  { capacity, weightOf, run, waitsFor, signal }: WeightedTaskOptions<Item>,
): Promise<void> {
  const again: QueuedTask<Item>[] = [];
  const first = items.map((item): QueuedTask<Item> => ({ item, overtaken: 0 }));
  const last: QueuedTask<Item>[] = [];
  const running = new Set<Promise<void>>();
  let used = 0;
  let failure: { error: unknown } | undefined;

  const begin = (item: Item) => {
    const weight = weightOf(item);
    used += weight;
    const ending = run(item)
      .then((rerun) => {
        if (rerun !== undefined) (rerun === "again" ? again : last).push({ item, overtaken: 0 });
      })
      .catch((error: unknown) => {
        failure ??= { error };
      })
      .finally(() => {
        used -= weight;
        running.delete(ending);
      });
    running.add(ending);
  };
  for (;;) {
    let later: Promise<void> | undefined;
    while (!signal.aborted && !failure) {
      later = running.size === 0 ? undefined : waitsFor?.();
      if (later) break;
      const room = running.size === 0 ? Number.POSITIVE_INFINITY : capacity() - used;
      const queues = again.length + first.length > 0 ? [again, first] : [last];
      const next = takeNextTask(queues, room, weightOf);
      if (!next) break;
      begin(next);
    }
    if (running.size === 0) break;
    await Promise.race(later ? [...running, later] : running);
  }
  if (failure) throw failure.error;
}

/** Creates a semaphore with `places` permits. Acquiring a permit resolves with an idempotent release function. */
export function createSemaphore(places: number): () => Promise<() => void> {
  let free = places;
  const queue: (() => void)[] = [];
  return async () => {
    if (free > 0) free -= 1;
    else await new Promise<void>((resolve) => queue.push(resolve));
    let left = false;
    return () => {
      if (left) return;
      left = true;
      const next = queue.shift();
      if (next) next();
      else free += 1;
    };
  };
}

export interface QueuedTask<Item> {
  item: Item;
  /** How many later items have begun before this one. */
  overtaken: number;
}

/** After this many later items have begun before a heavy item, no other item begins until there is room for it. */
const MAX_OVERTAKEN = 12;

/**
 * Removes the next item from its queue: the first one that fits into the free room. Earlier queues come first.
 * Undefined: nothing may begin now. Without the limit for overtaking, heavy items would all run at the end, one by one,
 * on an idle machine.
 */
export function takeNextTask<Item>(
  queues: readonly QueuedTask<Item>[][],
  room: number,
  weightOf: (item: Item) => number,
): Item | undefined {
  const passed: QueuedTask<Item>[] = [];
  for (const queue of queues) {
    for (const [position, waiting] of queue.entries()) {
      if (weightOf(waiting.item) <= room) {
        queue.splice(position, 1);
        for (const each of passed) each.overtaken += 1;
        return waiting.item;
      }
      if (waiting.overtaken >= MAX_OVERTAKEN) return undefined;
      passed.push(waiting);
    }
  }
  return undefined;
}

/** How many different locks have their scenario tests interleaved at a time. */
const LOCKS_AT_ONCE = 6;

/**
 * Orders the lock-scenario tests (matrix cells) for the shortest total time.
 *
 * - A few locks are interleaved, so that a lock's next test can reuse the worker processes of its previous one.
 * - Each lock's longest test comes first, so that it does not run alone at the end.
 * - Each lock starts at a different scenario, because tests of one scenario need the same servers and are equally
 *   heavy.
 * - Deliberately broken locks come first of all, because they may hang and take longer than planned.
 */
export function orderMatrixCells(cells: readonly LockScenarioCell[]): LockScenarioCell[] {
  const all = [...new Set(cells.map(({ lock }) => lock))];
  const isBroken = ({ family }: LockScenarioCell["lock"]) => family === "broken";
  const locks = [...all.filter(isBroken), ...all.filter((lock) => !isBroken(lock))];
  const lists = locks.map((lock) => longestFirst(cells.filter((cell) => cell.lock === lock)));
  const lanes = lists.map((list, index) => rotated(list, (index % LOCKS_AT_ONCE) / LOCKS_AT_ONCE));
  const groups = Array.from({ length: Math.ceil(lanes.length / LOCKS_AT_ONCE) }, (_, group) =>
    lanes.slice(group * LOCKS_AT_ONCE, (group + 1) * LOCKS_AT_ONCE),
  );
  return groups.flatMap(interleave);
}

function longestFirst(cells: readonly LockScenarioCell[]): LockScenarioCell[] {
  const length = ({ lock, scenario }: LockScenarioCell) => scenario.plan(lock).roundMs;
  return [...cells].sort((a, b) => length(b) - length(a));
}

/** Keeps the first test in place, and rotates the rest of the list by the fraction `part` of its length. */
function rotated([first, ...rest]: readonly LockScenarioCell[], part: number): LockScenarioCell[] {
  if (first === undefined) return [];
  const from = Math.floor(rest.length * part);
  return [first, ...rest.slice(from), ...rest.slice(0, from)];
}

function interleave(lanes: readonly (readonly LockScenarioCell[])[]): LockScenarioCell[] {
  const turns = Math.max(0, ...lanes.map(({ length }) => length));
  return Array.from({ length: turns }, (_, turn) => lanes.flatMap((lane) => lane[turn] ?? [])).flat();
}

/**
 * The scheduling weight factor for a quorum lock. It sends five times as many commands, and its tests were measured to
 * take 35% more CPU time.
 */
const SEVERAL_NODES = 1.35;
/**
 * Each time a test is retried because the machine was too busy, its scheduling weight grows by this factor, so that
 * fewer tests run alongside it.
 */
const HEAVIER_AFTER_EACH_TRY = 1.6;
/**
 * A retried test's scheduling weight is capped at this fraction of the concurrency limit, so that it need not wait for
 * all others to end.
 */
const MAX_SHARE_OF_CAPACITY = 0.7;

/**
 * The scheduling weight of a lock-scenario test: its CPU use relative to a mostly idle test.
 * @param tries how often the machine was too busy for it
 */
export function estimateCpuWeight({ scenario, lock }: LockScenarioCell, tries: number, capacity: number): number {
  const own = (scenario.weight ?? 1) * (lock.capabilities.nodes > 1 ? SEVERAL_NODES : 1);
  return tries === 0
    ? own
    : Math.min(own * HEAVIER_AFTER_EACH_TRY ** tries, Math.max(own, capacity * MAX_SHARE_OF_CAPACITY));
}

/**
 * An adaptive concurrency limit. It shrinks when the machine was too busy to run a test on time, and then grows
 * gradually.
 */
interface Capacity {
  capacity(): number;
  /** Reports that a test which started at this time ran without delays, so that the concurrency limit may grow. */
  wasInTime(startedMs: number): void;
  wasLate(startedMs: number): void;
}

const SHRINKS_TO = 0.8;
const GROWS_BY = 0.3;
/** The adaptive concurrency limit never falls below this fraction of its maximum. */
const MIN_PART = 0.4;

export function createAdaptiveConcurrencyLimit(most: number, nowMs: () => number = () => performance.now()): Capacity {
  const least = Math.max(1, most * MIN_PART);
  let capacity = most;
  let changedMs = Number.NEGATIVE_INFINITY;
  return {
    capacity: () => capacity,
    wasInTime(startedMs) {
      // Ignore a test that started before the concurrency limit was last reduced, because it says nothing about the
      // current limit.
      if (startedMs >= changedMs) capacity = Math.min(most, capacity + GROWS_BY);
    },
    wasLate(startedMs) {
      if (startedMs < changedMs) return;
      capacity = Math.max(least, capacity * SHRINKS_TO);
      changedMs = nowMs();
    },
  };
}

/** Measures how late the timers of this process are. Late timers mean that the machine is too busy. */
interface TimerMonitor {
  /** True if a timer recently fired late, so that the machine is too busy to start another test. */
  areLate(): boolean;
  close(): void;
}

const TICK_EVERY_MS = 20;
/**
 * The timer delay at which the machine counts as busy. It is well below the 150 ms delay that makes a test
 * inconclusive.
 */
const LATE_MS = 60;
/** The machine counts as too busy until this long after the last late timer, ms. */
const LATE_FOR_MS = 400;

interface TimerMonitorOptions {
  nowMs?: () => number;
  /** Calls `tick` periodically. Returns the function that stops the timer. */
  repeat?: (tick: () => void, everyMs: number) => () => void;
}

export function watchTimerLag({
  nowMs = () => performance.now(),
  repeat = byTimer,
}: TimerMonitorOptions = {}): TimerMonitor {
  let lastMs = nowMs();
  let lateMs = Number.NEGATIVE_INFINITY;
  const end = repeat(() => {
    const atMs = nowMs();
    if (atMs - lastMs - TICK_EVERY_MS > LATE_MS) lateMs = atMs;
    lastMs = atMs;
  }, TICK_EVERY_MS);
  return {
    areLate: () => nowMs() - lateMs < LATE_FOR_MS,
    close: end,
  };
}

function byTimer(tick: () => void, everyMs: number): () => void {
  const timer = setInterval(tick, everyMs);
  timer.unref();
  return () => clearInterval(timer);
}
