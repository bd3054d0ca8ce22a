import { describe, expect, test } from "vitest";
import type { LockScenarioCell } from "../../../harness/lock/matrix/cells.ts";
import {
  createAdaptiveConcurrencyLimit,
  createSemaphore,
  estimateCpuWeight,
  orderMatrixCells,
  type QueuedTask,
  runWeightedTasks,
  type TaskRetryDecision,
  takeNextTask,
  watchTimerLag,
} from "../../../harness/lock/matrix/schedule.ts";
import { cellOf, lockOf, scenarioOf } from "./matrix-under-test.ts";

/**
 * Measurements from a full matrix on two cores: each scenario's load duration in ms, its weight, and the time per cell
 * in seconds.
 */
const MEASURED: readonly [name: string, roundMs: number, weight: number, tookS: number][] = [
  ["outage", 22_500, 0.3, 25.5],
  ["article", 6_000, 1.5, 9.7],
  ["minority-primary", 6_000, 1, 12.3],
  ["same-key", 2_500, 1.5, 3.4],
  ["redis-stop", 3_000, 1, 4.5],
  ["rolling-deploy", 3_600, 1.5, 4.2],
  ["failover-lost-write", 4_000, 1, 6.6],
  ["delayed-delete", 3_000, 1, 4.1],
  ["pause-before-check", 3_000, 1, 4],
  ["pause-after-grant", 3_000, 1, 3.8],
  ["client-clock-step", 2_500, 1, 3.4],
  ["slow-job", 2_500, 1, 3.2],
  ["eviction", 2_000, 1, 3.1],
  ["flush", 2_000, 1, 3],
  ["release-races-renewal", 7_000, 2, 9],
  ["kill-holder", 2_000, 1, 2.8],
  ["late-reply-orphan", 2_000, 1, 3.1],
  ["reset-after-apply", 1_500, 1, 2.6],
  ["kill-between", 1_500, 1, 2.4],
  ["own-redelivery", 1_800, 1, 2.1],
  ["overrun-release", 2_500, 1, 3.1],
  ["late-replies", 1_500, 1, 2],
  ["script-flush", 1_500, 1, 1.8],
  ["reset-after-release", 1_500, 1, 1.8],
];
const CAPACITY = 8;

interface Played {
  /** When the last cell finished, in seconds. */
  endS: number;
  /** Returns the number of cells that were running at second `s`. */
  runningAt(s: number): number;
  beganAt(cell: LockScenarioCell): number[];
}

/** Runs the scheduler on a simulated clock. The cells in `late` ask to be run a second time. */
async function play(
  cells: readonly LockScenarioCell[],
  tookS: (cell: LockScenarioCell) => number,
  late = new Set<LockScenarioCell>(),
): Promise<Played> {
  let nowS = 0;
  let over = false;
  const tries = new Map<LockScenarioCell, number>();
  const spans: { cell: LockScenarioCell; fromS: number; toS: number }[] = [];
  const ends: { atS: number; end(): void }[] = [];
  const all = runWeightedTasks(orderMatrixCells(cells), {
    capacity: () => CAPACITY,
    weightOf: (cell) => estimateCpuWeight(cell, tries.get(cell) ?? 0, CAPACITY),
    signal: new AbortController().signal,
    run(cell) {
      const toS = nowS + tookS(cell);
      spans.push({ cell, fromS: nowS, toS });
      const tried = (tries.get(cell) ?? 0) + 1;
      tries.set(cell, tried);
      return new Promise((resolve) => {
        ends.push({ atS: toS, end: () => resolve(late.has(cell) && tried === 1 ? "again" : undefined) });
      });
    },
  }).then(() => {
    over = true;
  });
  for (;;) {
    for (let turn = 0; turn < 12; turn += 1) await Promise.resolve();
    const next = ends.sort((a, b) => a.atS - b.atS).shift();
    if (over || !next) break;
    nowS = next.atS;
    next.end();
  }
  await all;
  return {
    endS: nowS,
    runningAt: (s) => spans.filter(({ fromS, toS }) => fromS <= s && s < toS).length,
    beganAt: (cell) => spans.filter((span) => span.cell === cell).map(({ fromS }) => fromS),
  };
}

const locks = [
  ...Array.from({ length: 25 }, (_, index) => lockOf(`lock-${index}`)),
  ...Array.from({ length: 11 }, (_, index) => lockOf(`broken-${index}`, { family: "broken" })),
];
const cells = locks.flatMap((lock) =>
  MEASURED.map(([name, roundMs, weight]) =>
    cellOf(lock, scenarioOf(name, { weight, plan: () => ({ ...scenarioOf(name).plan(lock), roundMs }) })),
  ),
);
const tookS = ({ scenario }: LockScenarioCell) => MEASURED.find(([name]) => name === scenario.name)![3];
/** The lower bound on the total time of any schedule, in seconds. */
const minS = cells.reduce((sum, cell) => sum + estimateCpuWeight(cell, 0, CAPACITY) * tookS(cell), 0) / CAPACITY;

test("the matrix scheduler finishes within 10% of the ideal time, and keeps several tests running until near the end", async () => {
  const { endS, runningAt } = await play(cells, tookS);
  expect(endS).toBeLessThan(minS * 1.1);
  expect(runningAt(endS - 30)).toBeGreaterThan(3);
});

test("a hanging test of a deliberately broken lock hardly delays the rest of harness matrix", async () => {
  const hanging = cells.find(({ lock, scenario }) => lock.name === "broken-10" && scenario.name === "same-key");
  const plain = await play(cells, tookS);
  const { endS } = await play(cells, (cell) => (cell === hanging ? 60 : tookS(cell)));
  expect(endS).toBeLessThan(plain.endS + 25);
});

test("a lock-scenario test that a busy machine delayed is retried soon, and not at the end", async () => {
  const late = new Set(cells.filter((_, index) => index % 40 === 7));
  const { endS, beganAt } = await play(cells, tookS, late);
  const waitedS = [...late].map((cell) => {
    const [first = 0, second = Number.POSITIVE_INFINITY] = beganAt(cell);
    return second - first - tookS(cell);
  });
  expect(Math.max(...waitedS)).toBeLessThan(30);
  expect(endS).toBeLessThan(minS * 1.2);
});

interface Item {
  name: string;
  weight: number;
}

/** Schedules tasks that finish only when the test says so. `running` shows which of them have started. */
function workshop(
  items: readonly Item[],
  capacity: number,
  signal = new AbortController().signal,
  waitsFor?: () => Promise<void> | undefined,
) {
  const running = new Map<string, { resolve(then?: TaskRetryDecision): void; reject(error: Error): void }>();
  const all = runWeightedTasks(items, {
    capacity: () => capacity,
    weightOf: ({ weight }) => weight,
    run: ({ name }) =>
      new Promise<TaskRetryDecision>((resolve, reject) => {
        running.set(name, { resolve, reject });
      }).finally(() => running.delete(name)),
    ...(waitsFor ? { waitsFor } : {}),
    signal,
  });
  const settle = async (name: string, how: "resolve" | "reject" | "again" | "at the end" = "resolve") => {
    if (how === "reject") running.get(name)?.reject(new Error(`${name} failed`));
    else running.get(name)?.resolve(how === "resolve" ? undefined : how);
    for (let turn = 0; turn < 10; turn += 1) await Promise.resolve();
  };
  return { all, settle, names: () => [...running.keys()] };
}

const item = (name: string, weight = 1): Item => ({ name, weight });

describe("running weighted tasks concurrently", () => {
  test("the weighted task scheduler starts as many tasks as the capacity allows, in order", async () => {
    const { all, settle, names } = workshop([item("a"), item("b"), item("c")], 2);
    expect(names()).toEqual(["a", "b"]);
    await settle("a");
    expect(names()).toEqual(["b", "c"]);
    await settle("b");
    await settle("c");
    await all;
  });

  test("the weighted task scheduler lets lighter tasks overtake one that does not fit, and runs an oversized task alone", async () => {
    const { all, settle, names } = workshop([item("a"), item("huge", 9), item("b"), item("c")], 2);
    expect(names()).toEqual(["a", "b"]);
    await settle("a");
    expect(names()).toEqual(["b", "c"]);
    await settle("b");
    await settle("c");
    expect(names()).toEqual(["huge"]);
    await settle("huge");
    await all;
  });

  test("the weighted task scheduler retries a task before the waiting ones", async () => {
    const { all, settle, names } = workshop([item("a"), item("b"), item("c")], 1);
    await settle("a", "again");
    expect(names()).toEqual(["a"]);
    await settle("a");
    await settle("b");
    await settle("c");
    await all;
  });

  test("the weighted task scheduler runs a deferred retry after all waiting tasks and other retries", async () => {
    const { all, settle, names } = workshop([item("a"), item("b"), item("c")], 1);
    await settle("a", "at the end");
    await settle("b", "again");
    await settle("b");
    expect(names()).toEqual(["c"]);
    await settle("c");
    expect(names()).toEqual(["a"]);
    await settle("a");
    await all;
  });

  test("the weighted task scheduler runs only one task while throttled, and the rest afterwards", async () => {
    let again: () => void = () => {};
    let isHeld = true;
    const waitsFor = () => (isHeld ? new Promise<void>((resolve) => (again = resolve)) : undefined);
    const { all, settle, names } = workshop([item("a"), item("b"), item("c")], 2, undefined, waitsFor);
    expect(names()).toEqual(["a"]);
    await settle("a");
    expect(names()).toEqual(["b"]);
    isHeld = false;
    again();
    await settle("none");
    expect(names()).toEqual(["b", "c"]);
    await settle("b");
    await settle("c");
    await all;
  });

  test("the weighted task scheduler starts no task after an error, but lets running tasks finish", async () => {
    const { all, settle, names } = workshop([item("a"), item("b"), item("c")], 2);
    await settle("a", "reject");
    expect(names()).toEqual(["b"]);
    await settle("b");
    await expect(all).rejects.toThrow("a failed");
  });

  test("the weighted task scheduler starts no task after an abort", async () => {
    const controller = new AbortController();
    const { all, settle, names } = workshop([item("a"), item("b")], 1, controller.signal);
    controller.abort();
    await settle("a");
    await all;
    expect(names()).toEqual([]);
  });
});

test("the scheduler's semaphore admits the next waiter on release, and tolerates a repeated release", async () => {
  const enter = createSemaphore(1);
  const leave = await enter();
  let inside = false;
  const second = enter().then((leaveToo) => {
    inside = true;
    return leaveToo;
  });
  await Promise.resolve();
  expect(inside).toBe(false);
  leave();
  leave();
  (await second)();
  expect(inside).toBe(true);
  const third = await enter();
  third();
});

const queueOf = (...weights: number[]): QueuedTask<number>[] => weights.map((item) => ({ item, overtaken: 0 }));
const itself = (weight: number) => weight;

test("the task scheduler takes the first task that fits the free capacity, from the first queue that has one", () => {
  const [again, first] = [queueOf(5, 2), queueOf(1, 3)];
  expect(takeNextTask([again, first], 3, itself)).toBe(2);
  expect(takeNextTask([again, first], 3, itself)).toBe(1);
  expect(takeNextTask([again, first], 2, itself)).toBeUndefined();
  expect([again, first].map((queue) => queue.map(({ item }) => item))).toEqual([[5], [3]]);
});

test("the task scheduler lets lighter tasks overtake a heavy one only a limited number of times", () => {
  const queue = queueOf(4, ...Array.from({ length: 30 }, () => 1));
  let overtook = 0;
  while (takeNextTask([queue], 3, itself) !== undefined) overtook += 1;
  expect(overtook).toBeGreaterThan(1);
  expect(overtook).toBeLessThan(30);
  expect(takeNextTask([queue], 4, itself)).toBe(4);
  expect(takeNextTask([queue], 1, itself)).toBe(1);
});

const scenario = (name: string, roundMs: number, weight?: number) =>
  scenarioOf(name, {
    plan: (lock) => ({ ...scenarioOf(name).plan(lock), roundMs }),
    ...(weight === undefined ? {} : { weight }),
  });

test("the matrix scheduler alternates between locks, and starts with each lock's longest scenario", () => {
  const scenarios = [scenario("short", 1_000), scenario("long", 9_000), scenario("heavy", 2_000, 4)];
  const cells = [lockOf("a"), lockOf("b")].flatMap((lock) => scenarios.map((each) => cellOf(lock, each)));
  expect(orderMatrixCells(cells).map(({ id }) => id)).toEqual([
    "a~long~1",
    "b~long~1",
    "a~heavy~1",
    "b~heavy~1",
    "a~short~1",
    "b~short~1",
  ]);
});

test("the matrix scheduler starts with the deliberately broken locks, because they may hang", () => {
  const locks = [
    ...["a", "b", "c", "d", "e", "f"].map((name) => lockOf(name)),
    ...["x", "y"].map((name) => lockOf(name, { family: "broken" })),
  ];
  const ordered = orderMatrixCells(locks.map((lock) => cellOf(lock, scenario("s", 1_000))));
  expect(ordered.slice(0, 2).map(({ lock }) => lock.name)).toEqual(["x", "y"]);
});

test("lock-scenario tests that need the same servers are spread out, and each runs once", () => {
  const scenarios = Array.from({ length: 13 }, (_, index) => scenario(`s${index}`, 2_000 - index));
  const locks = ["a", "b", "c", "d", "e", "f", "g"].map((name) => lockOf(name));
  const cells = locks.flatMap((lock) => scenarios.map((each) => cellOf(lock, each)));
  const ordered = orderMatrixCells(cells);
  expect(new Set(ordered)).toEqual(new Set(cells));
  expect(ordered).toHaveLength(cells.length);
  // Six locks are interleaved: each turn has one cell per lock, and after the first turn those cells have different
  // scenarios.
  const turn = (nth: number) => ordered.slice(nth * 6, nth * 6 + 6);
  expect(new Set(turn(3).map(({ lock }) => lock.name)).size).toBe(6);
  expect(new Set(turn(3).map((cell) => cell.scenario.name)).size).toBe(6);
  expect(ordered.slice(-13).every(({ lock }) => lock.name === "g")).toBe(true);
});

const single = cellOf(lockOf("a"), scenarioOf("s", { weight: 2 }));
const several = cellOf(
  lockOf("b", { capabilities: { renewal: "none", fencing: "none", nodes: 5, client: "any" } }),
  scenarioOf("s", { weight: 2 }),
);

test("a quorum lock's test takes a larger share of the concurrency limit than a single-server lock's", () => {
  expect(estimateCpuWeight(single, 0, 8)).toBe(2);
  expect(estimateCpuWeight(several, 0, 8)).toBeGreaterThan(2);
});

test("a test that a busy machine delayed takes a larger share of the concurrency limit at each retry, but never all of it", () => {
  const weights = [0, 1, 2, 3, 9].map((tries) => estimateCpuWeight(single, tries, 8));
  expect(weights).toEqual([...weights].sort((a, b) => a - b));
  expect(weights[1]).toBeGreaterThan(2);
  expect(weights.at(-1)).toBeLessThan(8);
  expect(estimateCpuWeight(single, 3, 2)).toBe(2);
});

test("the matrix scheduler lowers its concurrency limit once per batch of delayed tests, and raises it while tests run on time", () => {
  let now = 0;
  const room = createAdaptiveConcurrencyLimit(8, () => now);
  expect(room.capacity()).toBe(8);
  now = 10;
  room.wasLate(0);
  room.wasLate(5);
  expect(room.capacity()).toBeCloseTo(6.4);
  room.wasInTime(5);
  expect(room.capacity()).toBeCloseTo(6.4);
  for (let cell = 0; cell < 20; cell += 1) room.wasInTime(11);
  expect(room.capacity()).toBe(8);
  for (let cell = 0; cell < 20; cell += 1) {
    now += 10;
    room.wasLate(now);
  }
  expect(room.capacity()).toBeCloseTo(3.2);
});

test("the matrix scheduler treats the machine as busy for a short time after one of its timers fires late", () => {
  let now = 0;
  let tick: () => void = () => {};
  let everyMs = 0;
  let ended = false;
  const pressure = watchTimerLag({
    nowMs: () => now,
    repeat(each, every) {
      tick = each;
      everyMs = every;
      return () => {
        ended = true;
      };
    },
  });
  const after = (ms: number) => {
    now += ms;
    tick();
  };
  for (let turn = 0; turn < 5; turn += 1) after(everyMs + 5);
  expect(pressure.areLate()).toBe(false);
  after(everyMs + 100);
  expect(pressure.areLate()).toBe(true);
  after(everyMs);
  expect(pressure.areLate()).toBe(true);
  now += 1_000;
  expect(pressure.areLate()).toBe(false);
  pressure.close();
  expect(ended).toBe(true);
});
