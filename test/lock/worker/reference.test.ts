import { Redis } from "ioredis";
import { afterAll, beforeAll, expect, onTestFinished, vi } from "vitest";
import { connectPingProbe } from "../../../harness/lock/worker/reference.ts";
import { startTestRedis, type TestRedis } from "../../fixtures/workloads/redis-server.ts";
import { test } from "../../needs-redis.ts";

let redis: TestRedis;
beforeAll(async () => {
  redis = await startTestRedis();
});
afterAll(() => redis.stop());

test("the probe that measures baseline Redis latency sends one PING at a time, waits between PINGs, and sends nothing else", async () => {
  const admin = new Redis({ port: redis.port });
  onTestFinished(() => admin.disconnect());
  await admin.config("RESETSTAT");
  let nowNs = 0;
  const recorded = [];
  const probe = connectPingProbe(
    { host: "127.0.0.1", port: redis.port, db: 3 },
    { now: () => nowNs, record: ({ detail }) => recorded.push(detail) },
  );
  onTestFinished(probe.close);
  // Retry, because a round trip that is attempted before the connection is ready is dropped.
  await vi.waitFor(
    () => {
      if (recorded.length > 0) return;
      nowNs += 20e6;
      probe.sample("acquire");
      throw new Error("no round trip yet");
    },
    { timeout: 10_000 },
  );

  probe.sample("acquire");
  probe.sample("release");
  probe.sample("release");
  nowNs += 700;
  await vi.waitFor(() => expect(recorded).toHaveLength(2), { timeout: 10_000 });
  expect(recorded[1]).toEqual({ beside: "release", tookNs: 700 });
  const calls = [...(await admin.info("commandstats")).matchAll(/^cmdstat_(\w+)[^:]*:calls=(\d+)/gm)];
  expect(calls.filter(([, name]) => name !== "config").map(([, name, count]) => `${name} ${count}`)).toEqual([
    "ping 2",
  ]);
});
