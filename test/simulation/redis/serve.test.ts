import { once } from "node:events";
import { Queue, QueueEvents, Worker } from "bullmq";
import { Redis } from "ioredis";
import { createClient } from "redis";
import { expect, onTestFinished, test } from "vitest";
import { serveModel } from "../../../harness/simulation/redis/serve.ts";

async function start() {
  const served = await serveModel();
  onTestFinished(() => served.close());
  const connect = () => {
    const client = new Redis({ port: served.port, host: served.host, retryStrategy: () => 5 }).on("error", () => {});
    onTestFinished(() => client.disconnect());
    return client;
  };
  return { served, connect, redis: connect() };
}

test("advancing simulated Redis's clock expires keys and times out blocking commands", async () => {
  const { served, connect, redis } = await start();
  await redis.set("session", "a", "EX", 3600);
  const popped = connect().blpop("jobs", 7200);
  await expect.poll(() => redis.info("clients")).toContain("blocked_clients:1");
  served.advanceClock(3_000_000);
  expect(await redis.get("session")).toBe("a");
  served.advanceClock(5_000_000);
  expect([await redis.get("session"), await popped]).toEqual([null, null]);
  expect(await redis.blpop("jobs", 0.01)).toBeNull();
  expect(() => served.advanceClock(-1)).toThrow("not by -1");
});

test("restarting simulated Redis drops scripts, and drops keys and functions only with keepData off", async () => {
  const { served, redis } = await start();
  const sha = (await redis.script("LOAD", "return 1")) as string;
  await redis.function("LOAD", "#!lua name=l\nredis.register_function('f', function() return 1 end)");
  await redis.set("k", "a");
  const state = () => Promise.all([redis.get("k"), redis.script("EXISTS", sha), redis.fcall("f", 0).catch(String)]);
  await served.stop();
  await served.start();
  expect(await state()).toEqual(["a", [0], 1]);
  await served.stop();
  await served.start({ keepData: false });
  expect(await state()).toEqual([null, [0], "ReplyError: ERR Function not found"]);
});

test("simulated Redis refuses connections once stopped, and reports a port that is in use", async () => {
  const { served } = await start();
  await expect(serveModel({ port: served.port })).rejects.toThrow(`cannot listen on port ${served.port}`);
  await served.stop();
  const [error] = await once(new Redis({ port: served.port, host: served.host, retryStrategy: null }), "error");
  expect(error.code).toBe("ECONNREFUSED");
});

test("a paused simulated Redis runs a command only after it resumes", async () => {
  const { served, redis } = await start();
  await redis.ping();
  served.pause();
  const written = redis.set("k", "a");
  // A round trip to another server gives the command time to arrive.
  await (await start()).redis.ping();
  expect(served.model.read(0, "k")).toBeUndefined();
  served.resume();
  expect(await written).toBe("OK");
});

test("simulated Redis demoted to a replica rejects writes, reports its role, and can still be flushed", async () => {
  const { served, redis } = await start();
  await redis.set("k", "a");
  served.model.follow([served.host, 1]);
  await expect(redis.set("k", "b")).rejects.toThrow("READONLY");
  expect([await redis.get("k"), (await redis.role())[0]]).toEqual(["a", "slave"]);
  served.flush();
  served.model.follow(undefined);
  expect(await redis.set("k", "c", "NX")).toBe("OK");
});

test("simulated Redis returns an error for an unsupported command, and records that command as not simulated", async () => {
  const { served, redis } = await start();
  await expect(redis.geoadd("places", 1, 2, "here")).rejects.toThrow("the simulated Redis lacks GEOADD");
  expect([served.gaps, await redis.ping()]).toEqual([["GEOADD"], "PONG"]);
});

test.each([2, 3] as const)("node-redis works against simulated Redis with RESP %i", async (RESP) => {
  const { served } = await start();
  const client = await createClient({ url: `redis://${served.host}:${served.port}`, RESP }).connect();
  await client.multi().hSet("h", { a: "ü" }).zAdd("z", { score: 1.5, value: "m" }).exec();
  expect([{ ...(await client.hGetAll("h")) }, await client.zRangeWithScores("z", 0, -1)]).toEqual([
    { a: "ü" },
    [{ value: "m", score: 1.5 }],
  ]);
  client.destroy();
  expect(served.gaps).toEqual([]);
});

test("BullMQ retries a failed job after its backoff on simulated Redis", async () => {
  const { served } = await start();
  const connection = { host: served.host, port: served.port };
  const [queue, events] = [new Queue("mail", { connection }), new QueueEvents("mail", { connection })];
  const worker = new Worker(
    "mail",
    async (job) => (job.attemptsMade === 0 ? Promise.reject(new Error("down")) : job.data.to),
    { connection },
  );
  await events.waitUntilReady();
  const job = await queue.add("send", { to: "ada" }, { attempts: 2, backoff: 20 });
  expect(await job.waitUntilFinished(events)).toBe("ada");
  expect(await queue.getWorkers()).toHaveLength(1);
  await Promise.all([worker.close(), events.close(), queue.close()]);
  expect(served.gaps).toEqual([]);
});
