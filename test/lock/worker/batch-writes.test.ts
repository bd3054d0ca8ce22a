import { Redis } from "ioredis";
import { afterAll, beforeAll, expect } from "vitest";
import { redirectLockConnections, stopRedirectingConnections } from "../../../harness/lock/call/redirect-real.ts";
import { batchSocketWrites } from "../../../harness/lock/worker/batch-writes.ts";
import { startTestRedis, type TestRedis } from "../../fixtures/workloads/redis-server.ts";
import { test } from "../../needs-redis.ts";

let redis: TestRedis;
let client: Redis;
let endBatching: () => void;

beforeAll(async () => {
  redis = await startTestRedis();
  endBatching = batchSocketWrites();
  client = new Redis({ port: redis.port, host: "127.0.0.1", retryStrategy: () => 10 });
});
afterAll(async () => {
  endBatching();
  client.disconnect();
  await redis.stop();
});

test("a Redis client with write batching gets replies to commands that it sent before it was connected", async () => {
  expect(await client.ping()).toBe("PONG");
});

test("with write batching, commands from one event loop turn are written together, and each gets its own reply", async () => {
  const { bytesWritten } = client.stream;
  const answers = [client.set("a", "1"), client.incr("a"), client.get("a")];
  // Nothing has been sent yet. The commands are flushed at the end of this event loop turn.
  expect(client.stream.writableCorked).toBe(1);
  expect(client.stream.writableLength).toBeGreaterThan(0);
  await new Promise((resolve) => setImmediate(resolve));
  expect(client.stream.writableCorked).toBe(0);
  expect(client.stream.bytesWritten).toBeGreaterThan(bytesWritten);
  expect(await Promise.all(answers)).toEqual(["OK", 2, "2"]);
});

test("with write batching, a command that is sent in response to a reply is flushed too", async () => {
  await client.set("b", "1");
  expect(await client.get("b")).toBe("1");
});

test("with write batching, losing a connection in the middle of a batch does not block the next connection", async () => {
  const lost = client.get("b");
  client.stream.destroy();
  expect(await lost).toBe("1");
  expect(await client.get("b")).toBe("1");
});

test("a Redis client's writes are still batched after it reconnects", async () => {
  const answer = client.get("b");
  expect(client.stream.writableCorked).toBe(1);
  await answer;
});

test("batched socket writes of strings and buffers arrive intact and in order", async () => {
  const bytes = Buffer.from([0, 255, 128]);
  const answers = [client.set("c", "é😀"), client.set("d", bytes), client.get("c"), client.getBuffer("d")];
  expect(await Promise.all(answers)).toEqual(["OK", "OK", "é😀", bytes]);
});

test("the writes of a user's Redis client are still batched when its connection is redirected to the test server", async ({
  onTestFinished,
}) => {
  const uses = [];
  const to = { host: "127.0.0.1", port: redis.port };
  redirectLockConnections({
    to,
    given: [],
    variables: {},
    isAdapter: false,
    sharesProcess: false,
    onUse: (host) => uses.push(host),
  });
  onTestFinished(stopRedirectingConnections);
  const own = new Redis({ host: "cache.invalid" });
  onTestFinished(() => own.disconnect());
  await own.set("e", "1");
  const answer = own.get("e");
  expect(own.stream.writableCorked).toBe(1);
  expect([await answer, uses]).toEqual(["1", ["cache.invalid"]]);
});
