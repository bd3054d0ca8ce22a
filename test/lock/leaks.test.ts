// @module-tag gate

import { EventEmitter, once, setMaxListeners } from "node:events";
import { connect, createServer } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import { Cluster, Redis } from "ioredis";
import { expect, onTestFinished, test } from "vitest";
import { countResourceLeaks } from "../../harness/lock/benchmark/leaks.ts";

const NONE = { timers: 0, listeners: 0, connections: 0 };
const client = new EventEmitter();
const { signal } = new AbortController();
const redis = new Redis({ lazyConnect: true });
const cluster = new Cluster([], { lazyConnect: true });
setMaxListeners(0, client, signal, redis, cluster);

const leaksOf = (cycle) =>
  countResourceLeaks(async (index) => {
    await cycle(index);
    return true;
  });

function startTimer(start, ms) {
  const timer = start(() => {}, ms).unref();
  onTestFinished(() => clearTimeout(timer));
  return timer;
}

test.each([
  ["leaves an unref'd interval", () => startTimer(setInterval, 5), { timers: 1 }],
  ["leaves a timeout that fires during later cycles", () => startTimer(setTimeout, 60) && sleep(5), { timers: 1 }],
  ["clears its timer", () => clearInterval(startTimer(setInterval, 500)), {}],
  ["awaits its timer", () => sleep(55), {}],
  ["leaves a short timeout", () => startTimer(setTimeout, 5), {}],
  ["listens to a shared client", () => client.once("end", () => {}), { listeners: 1 }],
  ["listens to an ioredis client", () => redis.once("close", () => {}), { listeners: 1 }],
  ["listens to an ioredis cluster", () => cluster.on("close", () => {}), { listeners: 1 }],
  ["removes its listener from an ioredis client", () => redis.on("close", leaksOf).off("close", leaksOf), {}],
  ["listens to a shared signal", () => signal.addEventListener("abort", () => {}), { listeners: 1 }],
  ["removes its listener", () => client.on("error", leaksOf).off("error", leaksOf), {}],
  ["listens to an emitter of its own", () => new EventEmitter().on("lost", () => {}), {}],
])(
  "the leak check counts the timers and listeners left by an acquire-release cycle that %s",
  async (_, cycle, expected) => {
    expect(await leaksOf(cycle)).toEqual({ ...NONE, ...expected });
  },
);

test.each([
  [false, 1],
  [true, 0],
])("a connection per lock cycle is a leak unless it is closed (closed: %s)", async (closes, connections) => {
  const server = createServer().listen(0, "127.0.0.1");
  onTestFinished(() => void server.close());
  await once(server, "listening");
  const leaks = await leaksOf(async () => {
    const socket = connect(server.address().port, "127.0.0.1");
    onTestFinished(() => void socket.destroy());
    await once(socket, "connect");
    if (closes) await once(socket.destroy(), "close");
  });
  expect(leaks).toEqual({ ...NONE, connections });
});

test("leaks are not counted for a lock whose calls fail", async () => {
  expect(await countResourceLeaks(async () => false)).toBeUndefined();
});
