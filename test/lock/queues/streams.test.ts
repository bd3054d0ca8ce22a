import { afterAll, afterEach, beforeAll, beforeEach, expect } from "vitest";
import type { Delivery, QueueContext } from "../../../harness/contracts/queue.ts";
import streams from "../../../workloads/queues/streams.ts";
import { until } from "../../fixtures/workloads/lock-context.ts";
import { startTestRedis, type TestRedis } from "../../fixtures/workloads/redis-server.ts";
import { test } from "../../needs-redis.ts";

let redis: TestRedis;
const closing: { close(): Promise<void> }[] = [];

beforeAll(async () => {
  redis = await startTestRedis();
});
beforeEach(() => redis.client.flushall());
afterEach(async () => {
  await Promise.all(closing.splice(0).map((one) => one.close()));
});
afterAll(() => redis.stop());

const context = (consumer: string): QueueContext => ({
  node: { host: "127.0.0.1", port: redis.port, db: 0 },
  keyPrefix: "test:",
  consumer,
  visibilityMs: 100,
  claimIntervalMs: 20,
  concurrency: 2,
});

test("the Redis Streams queue redelivers a job after its visibility timeout, and then reports the first delivery as stale", async () => {
  const producer = streams.createProducer(context("0"));
  closing.push(producer);
  await producer.setup();
  await producer.add({ job: "job1", key: "k", durationUs: 0 });
  const deliveries: (Delivery & { by: string })[] = [];
  for (const by of ["1.1", "2.1"]) {
    const consumer = streams.createConsumer(context(by));
    closing.push(consumer);
    await consumer.start(async (delivery) => {
      deliveries.push({ ...delivery, by });
      await new Promise((resolve) => setTimeout(resolve, 5_000).unref());
    });
  }
  await until(
    () => deliveries.length,
    (count) => count >= 2,
  );
  const [first, second] = deliveries;
  expect([first?.attempt, second?.attempt]).toEqual([1, 2]);
  expect(first?.id).toBe(second?.id);
  expect(await first?.look()).toBe(false);
});

test("the Redis Streams producer's warm-up leaves no extra keys or jobs", async () => {
  const producer = streams.createProducer(context("0"));
  closing.push(producer);
  await producer.setup();
  expect(await redis.client.keys("*")).toEqual(["test:queue"]);
  expect(await producer.depth()).toEqual({ waiting: 0, pending: 0 });
});

test("a Redis Streams worker that reaches its concurrency limit by reclaiming a job leaves new jobs to other workers", async () => {
  const producer = streams.createProducer(context("0"));
  closing.push(producer);
  await producer.setup();
  await producer.add({ job: "old", key: "k", durationUs: 0 });
  await redis.client.xreadgroup("GROUP", "workers", "dead", "STREAMS", "test:queue", ">");
  const [[id]] = (await redis.client.xpending("test:queue", "workers", "-", "+", 1)) as [[string]];
  await redis.client.xclaim("test:queue", "workers", "dead", 0, id, "IDLE", 3_600_000, "JUSTID");
  const deliveries: string[] = [];
  const delivered = (wanted: number) =>
    until(
      () => deliveries.length,
      (count) => count >= wanted,
    );
  const start = (by: string) => {
    const consumer = streams.createConsumer({ ...context(by), concurrency: 1, visibilityMs: 3_600_000 });
    closing.push(consumer);
    return consumer.start(({ job, attempt }) => new Promise(() => deliveries.push(`${by}: ${job}, try ${attempt}`)));
  };
  await start("1.1");
  await delivered(1);
  await producer.add({ job: "new", key: "k", durationUs: 0 });
  await start("2.1");
  await delivered(2);
  expect(deliveries).toEqual(["1.1: old, try 2", "2.1: new, try 1"]);
});

test("a worker with one free slot finds an overdue job behind many running ones", async () => {
  const producer = streams.createProducer(context("0"));
  closing.push(producer);
  await producer.setup();
  for (let job = 1; job <= 30; job += 1) await producer.add({ job: `job${job}`, key: "k", durationUs: 0 });
  await redis.client.xreadgroup("GROUP", "workers", "busy", "STREAMS", "test:queue", ">");
  const pending = (await redis.client.xpending("test:queue", "workers", "-", "+", 30)) as [string][];
  await redis.client.xclaim("test:queue", "workers", "busy", 0, pending.at(-1)![0], "IDLE", 3_600_000, "JUSTID");
  const consumer = streams.createConsumer({ ...context("1.1"), concurrency: 1, visibilityMs: 3_600_000 });
  closing.push(consumer);
  const jobs: string[] = [];
  await consumer.start(({ job }) => new Promise(() => jobs.push(job)));
  await until(
    () => jobs.length,
    (count) => count > 0,
  );
  expect(jobs).toEqual(["job30"]);
});
