// @module-tag gate

import { afterAll, afterEach, beforeAll, beforeEach, describe, expect } from "vitest";
import type { Delivery, QueueConsumer, QueueContext, QueueModule } from "../../../harness/contracts/queue.ts";
import { queueRegistry } from "../../../workloads/queues/registry.ts";
import { loadWorkload } from "../../fixtures/workloads/load-workload.ts";
import { until } from "../../fixtures/workloads/lock-context.ts";
import { startTestRedis, type TestRedis } from "../../fixtures/workloads/redis-server.ts";
import { test } from "../../needs-redis.ts";

// Checks every built-in queue against the queue contract, on a real Redis server.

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

const VISIBILITY_MS = 400;

describe.each(queueRegistry)("the built-in queue $name", ({ module }) => {
  let queue: QueueModule;
  beforeAll(async () => {
    queue = await loadWorkload<QueueModule>(module);
  });

  function context(overrides: Partial<QueueContext> = {}): QueueContext {
    return {
      node: { host: "127.0.0.1", port: redis.port, db: 0 },
      keyPrefix: "test:",
      consumer: "1.1",
      visibilityMs: VISIBILITY_MS,
      claimIntervalMs: 40,
      concurrency: 4,
      ...overrides,
    };
  }

  async function produce(...jobs: string[]) {
    const producer = queue.createProducer(context());
    closing.push(producer);
    await producer.setup();
    for (const job of jobs) await producer.add({ job, key: `key of ${job}`, durationUs: 1_500 });
    return producer;
  }

  async function consume(
    handler: (delivery: Delivery) => Promise<void>,
    overrides: Partial<QueueContext> = {},
  ): Promise<QueueConsumer> {
    const consumer = queue.createConsumer(context(overrides));
    closing.push(consumer);
    // The queue looks empty before the last acknowledgement has its reply, so the end of a test may cut that off.
    await consumer.start((delivery) =>
      handler(delivery).catch((error) => {
        if (closing.includes(consumer)) throw error;
      }),
    );
    return consumer;
  }

  const isEmpty = ({ waiting, pending }: { waiting: number; pending: number }) => waiting + pending === 0;

  test("delivers each job once with its data, and is empty once all are acknowledged", async () => {
    const jobs = Array.from({ length: 20 }, (_, index) => `job${index}`);
    const producer = await produce(...jobs);
    expect(await producer.depth()).toEqual({ waiting: 20, pending: 0 });
    const seen: Delivery[] = [];
    for (const consumer of ["1.1", "2.1"]) {
      await consume(
        async (delivery) => {
          seen.push(delivery);
          await delivery.ack();
        },
        // On a busy machine, a short visibility timeout would expire before the job is acknowledged.
        { consumer, visibilityMs: 600_000 },
      );
    }
    await until(() => producer.depth(), isEmpty);
    expect(seen.map(({ job }) => job).sort()).toEqual([...jobs].sort());
    expect(seen[0]).toMatchObject({ key: `key of ${seen[0]?.job}`, durationUs: 1_500, attempt: 1 });
  });

  test("redelivers an unacknowledged job with a higher attempt number", async () => {
    const producer = await produce("job1");
    const attempts: number[] = [];
    await consume(async ({ attempt, ack }) => {
      attempts.push(attempt);
      if (attempt === 3) await ack();
    });
    await until(() => producer.depth(), isEmpty);
    expect(attempts).toEqual([1, 2, 3]);
  });

  test("respects its concurrency limit", async () => {
    const producer = await produce(...Array.from({ length: 12 }, (_, index) => `job${index}`));
    let running = 0;
    let most = 0;
    const full = Promise.withResolvers<void>();
    await consume(
      async ({ ack }) => {
        running += 1;
        most = Math.max(most, running);
        if (running === 3) full.resolve();
        await full.promise;
        await new Promise((resolve) => setTimeout(resolve, 20));
        running -= 1;
        await ack();
      },
      { concurrency: 3, visibilityMs: 600_000 },
    );
    await until(() => producer.depth(), isEmpty);
    expect(most).toBe(3);
  });

  test("gives the handler a look() that confirms that it still owns the job, and an ack() that is safe to call twice", async () => {
    const producer = await produce("job1");
    const looks: boolean[] = [];
    await consume(async ({ look, ack }) => {
      looks.push(await look());
      await ack();
      await ack();
    });
    await until(() => producer.depth(), isEmpty);
    expect(looks).toEqual([true]);
  });

  test("counts waiting and in-progress jobs separately", async () => {
    const producer = await produce("job1", "job2", "job3");
    let finish = () => {};
    const finished = new Promise<void>((resolve) => {
      finish = resolve;
    });
    await consume(
      async ({ ack }) => {
        await finished;
        await ack();
      },
      { concurrency: 1, visibilityMs: 600_000 },
    );
    await until(
      () => producer.depth(),
      ({ pending }) => pending === 1,
    );
    expect(await producer.depth()).toEqual({ waiting: 2, pending: 1 });
    finish();
    await until(() => producer.depth(), isEmpty);
  });

  test("finishes its current job but takes no new one while paused", async () => {
    const producer = await produce("job1");
    let finish = () => {};
    const finished = new Promise<void>((resolve) => {
      finish = resolve;
    });
    const seen: string[] = [];
    let acknowledged = false;
    const consumer = await consume(async ({ job, ack }) => {
      seen.push(job);
      await finished;
      await ack();
      acknowledged = true;
    });
    await until(
      () => seen,
      (jobs) => jobs.length === 1,
    );
    await consumer.pause();
    await producer.add({ job: "job2", key: "k", durationUs: 0 });
    finish();
    await until(
      () => acknowledged,
      (done) => done,
    );
    await new Promise((resolve) => setTimeout(resolve, 100));
    const { waiting, pending } = await producer.depth();
    expect(waiting + pending).toBe(1);
    expect(seen).toEqual(["job1"]);
  });
});
