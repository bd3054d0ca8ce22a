// @module-tag gate

import { once } from "node:events";
import { createServer } from "node:net";
import { Redis } from "@upstash/redis";
import { afterEach, expect, onTestFinished, test, vi } from "vitest";
import { startStubRedis } from "../../harness/commands/module-probe/stub-redis.ts";
import { redirectLockConnections, stopRedirectingConnections } from "../../harness/lock/call/redirect-real.ts";
import { PLACEHOLDER_REST_CREDENTIALS } from "../../harness/lock/call/rest/address.ts";
import { readRedisRestCall } from "../../harness/lock/call/rest/protocol.ts";

afterEach(stopRedirectingConnections);

function clientOf(port, options = {}) {
  redirectLockConnections({
    to: { host: "127.0.0.1", port },
    given: [],
    variables: {},
    isAdapter: false,
    sharesProcess: false,
    onUse() {},
  });
  return new Redis({ ...PLACEHOLDER_REST_CREDENTIALS, ...options });
}

async function listen(onData) {
  const server = createServer((socket) => socket.on("error", () => {}).on("data", () => onData(socket)));
  onTestFinished(() => void server.close());
  await once(server.listen(0, "127.0.0.1"), "listening");
  return server.address().port;
}

test.each([{}, { responseEncoding: "base64", enableAutoPipelining: false }])(
  "Upstash's client works against the emulated Redis REST API with the options %j",
  async (options) => {
    const redis = clientOf(await startStubRedis(), options);
    expect([await redis.set("a", "grün", { nx: true, px: 60_000 }), await redis.set("a", "b", { nx: true })]).toEqual([
      "OK",
      null,
    ]);
    expect(await redis.eval("return {redis.call('GET', KEYS[1]), 'OK', 3}", ["a"], [])).toEqual(["grün", "OK", 3]);
    await expect(redis.incr("a")).rejects.toThrow("not an integer");
    for (const batch of [redis.pipeline(), redis.multi()]) {
      const replies = await batch
        .incr("a")
        .hset("h", { f: { n: 1 } })
        .hgetall("h")
        .del("h")
        .exec({ keepErrors: true });
      expect(replies).toMatchObject([
        { error: expect.stringContaining("not an integer") },
        { result: 1 },
        { result: { f: { n: 1 } } },
        { result: 1 },
      ]);
    }
  },
);

test("the emulated Redis REST API accepts a command in the URL path, and discards a transaction with a syntax error", async () => {
  const redis = clientOf(await startStubRedis());
  const post = (path, body) => fetch(new Request(PLACEHOLDER_REST_CREDENTIALS.url + path, { method: "POST", body }));
  expect(await (await post("/set/a%2Fb?EX=100&NX&_token=x", "value")).json()).toEqual({ result: "OK" });
  expect((await post("/multi-exec", '[["del", "a/b"], ["get"]]')).status).toBe(400);
  expect([await redis.get("a/b"), (await redis.ttl("a/b")) > 0]).toEqual(["value", true]);
});

test("a subscriber receives published messages through the emulated Redis REST API", async () => {
  const redis = clientOf(await startStubRedis());
  const subscriber = redis.subscribe("freed");
  await new Promise((resolve) => subscriber.on("subscribe", resolve));
  const message = new Promise((resolve) => subscriber.on("message", resolve));
  await redis.publish("freed", { key: "a" });
  expect(await message).toEqual({ channel: "freed", message: { key: "a" } });
  await subscriber.unsubscribe();
});

test.each([
  [3, "fetch failed", (socket) => socket.destroy()],
  [1, "READONLY", (socket) => socket.write("-READONLY\r\n")],
])("a Redis REST client with two retries sends %d requests before it throws %s", async (count, error, answer) => {
  const onData = vi.fn(answer);
  const redis = clientOf(await listen(onData), { retry: { retries: 2, backoff: () => 0 } });
  await expect(redis.get("a")).rejects.toThrow(error);
  expect(onData).toHaveBeenCalledTimes(count);
});

test("aborting a Redis REST request rejects it while it waits for its reply", async () => {
  const timeout = new AbortController();
  const redis = clientOf(await listen(() => timeout.abort(new Error("too slow"))), { signal: () => timeout.signal });
  await expect(redis.get("a")).rejects.toThrow("too slow");
});

test.each([
  ["/get/1", ""],
  ["/", '["a log line"]'],
  ["/pipeline", '{"steps":[]}'],
])("an HTTP request for %s of another service is not mistaken for a Redis REST command", (path, body) => {
  expect(readRedisRestCall(new URL(path, "https://shop.invalid"), new Headers(), body)).toBeUndefined();
});

test("a script with Upstash's key-locking flag runs by its text and by its own hash, and keeps its other flags", async () => {
  const redis = clientOf(await startStubRedis());
  const withFlags = (flags) => `#!lua flags=${flags}\nreturn redis.call("INCR", KEYS[1])`;
  const script = redis.createScript(withFlags("allow-key-locking"));
  expect([await script.eval(["a"], []), await script.evalsha(["a"], [])]).toEqual([1, 2]);
  await expect(redis.eval(withFlags("no-writes,allow-key-locking"), ["a"], [])).rejects.toThrow(/read-only/);
  await expect(redis.eval(withFlags("allow-anything"), ["a"], [])).rejects.toThrow("Unexpected flag");
});
