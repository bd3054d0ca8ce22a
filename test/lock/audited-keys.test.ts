// @module-tag gate

import { Redis } from "ioredis";
import { expect, onTestFinished, test } from "vitest";
import { startStubRedis } from "../../harness/commands/module-probe/stub-redis.ts";
import { readKeyspace } from "../../harness/lock/benchmark/audit.ts";
import { lockName } from "../../harness/lock/plan/lock-name.ts";

test("the count of lock keys left in Redis covers every database, and excludes counter keys", async () => {
  const redis = new Redis(await startStubRedis(), "127.0.0.1");
  onTestFinished(() => redis.disconnect());
  await redis.mset(`lock:${lockName("a")}`, 1, "grants:1767225600", 1);
  await redis.select(3);
  await redis.set(encodeURIComponent(lockName("b")), 1);
  const call = (name, ...args) => (name === "INFO" ? "db0:keys=2\ndb3:keys=1" : redis.call(name, ...args));
  expect((await readKeyspace([{ admin: { call } }])).keys).toBe(2);
});
