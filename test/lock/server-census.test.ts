import { Redis } from "ioredis";
import { afterAll, beforeAll, beforeEach, expect } from "vitest";
import { ServerCensus } from "../../harness/lock/leaks/server-census.ts";
import { withGentleReset } from "../../harness/lock/long-run/gentle-reset.ts";
import { lockName } from "../../harness/lock/plan/lock-name.ts";
import { startTestRedis, type TestRedis } from "../fixtures/workloads/redis-server.ts";
import { test } from "../needs-redis.ts";

let server: TestRedis;
let redis: Redis;

beforeAll(async () => {
  server = await startTestRedis();
  redis = new Redis(server.port, "127.0.0.1");
});
beforeEach(() => redis.pipeline().flushall().config("RESETSTAT").exec());
afterAll(async () => {
  redis.disconnect();
  await server.stop();
});

const repeat = (times, send) => Promise.all(Array.from({ length: times }, (_, at) => send(at)));
const QUEUE_DB = 1;

test("keys and members without a TTL are counted, but not markers, counters or the queue's keys", async () => {
  await repeat(30, (at) => redis.set(`holdfast:run:audit:${at}`, "x"));
  await repeat(7, (at) => redis.sadd("holdfast:run:seen", at));
  await repeat(50, (at) => redis.set(`done:${at}`, 1, "EX", 3_600));
  await repeat(40, (at) => redis.incr(`fence:${at}`));
  await redis.multi().select(QUEUE_DB).set("queue", "x").select(0).exec();
  expect(await new ServerCensus().count(redis, QUEUE_DB)).toMatchObject({
    levels: { keys: 31, members: 7 },
    origins: { keys: { command: "audit:*" }, members: { command: "seen" } },
  });
});

test("a number that was never incremented is no counter, unless Redis has lost its statistics", async () => {
  const census = new ServerCensus();
  await repeat(20, (at) => redis.set(`done:${at}`, 1));
  await redis.incr("fence");
  expect((await census.count(redis, QUEUE_DB)).levels.keys).toBe(20);
  await redis.config("RESETSTAT");
  expect((await census.count(redis, QUEUE_DB)).levels.keys).toBe(0);
});

test("with --keys, the reset between two rounds keeps the keys that cannot block the next round", async () => {
  const name = lockName("k1");
  await redis.mset(`lock:${name}`, 1, `fence:{${name}}`, 1, `audit:${name}:7`, 1);
  await redis.set("hashed-lock", 1, "PX", 60_000);
  const node = { host: "127.0.0.1", port: server.port, db: 0 };
  const servers = { queueNodes: () => ({ ofWorkers: node, direct: node }), topology: { nodes: [{ admin: redis }] } };
  await withGentleReset(servers, { topology: "single", load: { kind: "open", keys: 3 } }).empty();
  expect(await redis.keys("*")).toEqual([`audit:${name}:7`]);
});
