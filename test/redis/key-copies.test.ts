import { Redis } from "ioredis";
import { afterAll, beforeAll, expect } from "vitest";
import { listKeyCopies, readWithKeyCopies } from "../../harness/redis/key-copies.ts";
import { startTestRedis, type TestRedis } from "../fixtures/workloads/redis-server.ts";
import { test } from "../needs-redis.ts";

let server: TestRedis;
let redis: Redis;

beforeAll(async () => {
  server = await startTestRedis();
  redis = new Redis(server.port, "127.0.0.1");
});
afterAll(async () => {
  redis.disconnect();
  await server.stop();
});

test("a snapshot of Redis has consistent keys and values even if a job moves to another key while it is taken", async () => {
  await redis.multi().flushall().rpush("delayed", "job").exec();
  const { keys, values } = await readWithKeyCopies(redis, async () => {
    await redis.rpoplpush("delayed", "active");
    return await redis.keys("*");
  });
  expect([[...keys.keys()], values]).toEqual([["0 active"], ["active"]]);
});

test("taking a snapshot of Redis's keys and values ends even if a client never stops writing", async () => {
  const { values } = await readWithKeyCopies(redis, () => redis.incr("heartbeat"));
  expect(values).toBe(4);
});

test("markers select the keys that share a marked key's prefix, in any database", async () => {
  const keys = ["bull:mail:id", "bull:mail:1", "bull:mail:1:lock", "bull:mailing:1", "import:1", "id", "paid"];
  await redis.flushall();
  await redis.mset(keys.flatMap((key) => [key, 1]));
  await redis.multi().select(3).mset("a:b:c:check", 1, "a:b:c:wait", 1, "a:b:d", 1).select(0).exec();
  const copies = await listKeyCopies(redis, ["id", "check"]);
  expect([...copies.keys()].sort()).toEqual([
    "0 bull:mail:1",
    "0 bull:mail:1:lock",
    "0 bull:mail:id",
    "3 a:b:c:check",
    "3 a:b:c:wait",
  ]);
});
