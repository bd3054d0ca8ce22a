// @module-tag gate

import { Redis } from "ioredis";
import { afterAll, beforeAll, beforeEach, expect, test } from "vitest";
import { inspectQueues } from "../../harness/jobs/infer/stored-work.ts";
import { startTestRedis } from "../fixtures/workloads/redis-server.ts";

let [server, redis, queues] = [];
beforeAll(async () => {
  server = await startTestRedis();
  redis = new Redis({ port: server.port, host: "127.0.0.1" });
});
beforeEach(async () => {
  await redis.flushall();
  queues = inspectQueues(async () => [redis]);
});
afterAll(async () => {
  redis.disconnect();
  await server.stop();
});

const send = (lines) => Promise.all(lines.split("; ").map((line) => redis.call(...line.split(" "))));
const countOpen = async (areJobsMissing) => Object.fromEntries(await queues.open({ areJobsMissing }));

test("unfinished jobs are counted in every Redis database, and failed and completed ones are excluded", async () => {
  await send("RPUSH jobs a b; HSET shop_unacked a 1; ZADD rq:scheduled:mail 1 a; SELECT 2; RPUSH other a; SELECT 0");
  await send(
    "RPUSH q:failed a; SADD r:failed a; ZADD dead 1 a; RPUSH q:completed a; HSET user a 1; SADD tags a; XADD log * a 1",
  );
  await send(
    "XGROUP CREATE s g 0 MKSTREAM; XADD s * a 1; XADD s * a 2; XADD s * a 3; XREADGROUP GROUP g w COUNT 1 STREAMS s >",
  );
  expect(await countOpen(true)).toEqual({ jobs: 2, shop_unacked: 1, "rq:scheduled:mail": 1, other: 1, s: 3 });
  expect(await queues.givenUp()).toEqual(["q:failed", "r:failed", "dead"]);
});

test("Redis keys that remain after the fault-free run are not counted as unfinished jobs, unless they contain a job's id", async () => {
  await send("RPUSH results a; SADD tags a; ZADD q:delayed 1 a; SET state:1 done");
  expect(await queues.noteAllDone()).toEqual(["q:delayed"]);
  await send("SADD taken a; SET state:7 running; SADD q:stalled a");
  expect([await countOpen(false), await countOpen(true)]).toEqual([{}, { taken: 1 }]);
  expect((await queues.listTraces(["7"])).sort()).toEqual(["state:7", "taken"]);
});

test.each([1, 1_000, 4_096_000])(
  "simulating an hour's wait expires Redis keys and ages sorted-set timestamps with %i units per second",
  async (units) => {
    const score = Math.round(Date.now() / 1000 + 600) * units;
    await send(`ZADD taken ${score} a ${score} b; ZADD seen ${score} a; ZADD ranks 5 a; SET lock 1 EX 600; SET flag 1`);
    expect(await queues.withoutTtl(["lock", "flag", "absent"])).toEqual(["flag"]);
    expect(await queues.keptUntilLater(["taken", "ranks"])).toEqual(["taken"]);
    await queues.letAnHourPass(["taken"]);
    const aged = String(score - 3_600 * units);
    expect(await redis.zrange("taken", 0, -1, "WITHSCORES")).toEqual(["a", aged, "b", aged]);
    await expect.poll(() => redis.exists("lock"), { timeout: 30_000 }).toBe(0);
  },
);

test("a Redis client that waits in BLPOP is listed as blocked", async () => {
  const worker = redis.duplicate();
  await worker.ping();
  const popped = worker.blpop("jobs", 0);
  await expect
    .poll(async () => (await queues.clients()).filter(({ isBlocked }) => isBlocked), { timeout: 30_000 })
    .toEqual([{ address: `127.0.0.1:${worker.stream.localPort}`, isBlocked: true }]);
  await redis.rpush("jobs", "a");
  await popped.finally(() => worker.disconnect());
});
