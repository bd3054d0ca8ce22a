// @module-tag gate

import { afterAll, afterEach, beforeAll, beforeEach, expect, vi } from "vitest";
import type { Lock, LockContext } from "../../../harness/contracts/lock-adapter.ts";
import broken from "../../../workloads/locks/broken.ts";
import { granted, lockContext, unaborted, until } from "../../fixtures/workloads/lock-context.ts";
import { startTestRedis, type TestRedis } from "../../fixtures/workloads/redis-server.ts";
import { type Relay, startRelay } from "../../fixtures/workloads/relay.ts";
import { test } from "../../needs-redis.ts";

// Shows on a real Redis server that each deliberately broken lock has the bug that its name describes.

let redis: TestRedis;
let relay: Relay;
const open: Lock[] = [];

beforeAll(async () => {
  redis = await startTestRedis();
});
beforeEach(async () => {
  await redis.client.flushall();
  relay = await startRelay(redis.port);
});
afterEach(async () => {
  await Promise.all(open.splice(0).map((lock) => lock.close()));
  await relay.close();
});
afterAll(() => redis.stop());

async function make(name: keyof typeof broken, port = redis.port, overrides: Partial<LockContext> = {}) {
  const lock = await broken[name].createLock(lockContext([port], overrides));
  open.push(lock);
  return lock;
}

const gone = (key: string) =>
  until(
    () => redis.client.exists(key),
    (keys) => keys === 0,
  );

test("a lock that releases without an owner check deletes the next holder's key", async () => {
  const [a, b] = [await make("broken-release-without-owner"), await make("broken-release-without-owner")];
  const { token } = granted(await a.acquire("k", 30, unaborted));
  await gone("test:lock:k");
  granted(await b.acquire("k", 60_000, unaborted));
  expect(await a.release("k", token)).toEqual({ outcome: "released" });
  expect(await redis.client.exists("test:lock:k")).toBe(0);
});

test("a lock that releases with GET then DEL deletes a key that changed owner in between", async () => {
  const [a, b] = [await make("broken-get-then-del", relay.port), await make("broken-get-then-del")];
  const { token } = granted(await a.acquire("k", 300, unaborted));
  const del = relay.holdRequest("\r\ndel\r\n");
  const release = a.release("k", token);
  await del.reached;
  await gone("test:lock:k");
  granted(await b.acquire("k", 60_000, unaborted));
  del.pass();
  expect(await release).toEqual({ outcome: "released" });
  expect(await redis.client.exists("test:lock:k")).toBe(0);
});

test("a lock that acquires with SETNX then PEXPIRE leaves a key without a TTL if it dies in between", async () => {
  const a = await make("broken-setnx-then-pexpire", relay.port);
  const pexpire = relay.holdRequest("pexpire");
  const acquire = a.acquire("k", 50, unaborted);
  await pexpire.reached;
  pexpire.cut();
  await a.close();
  expect(await acquire).toMatchObject({ outcome: "indeterminate" });
  expect(await redis.client.pttl("test:lock:k")).toBe(-1);
});

test("a lock that issues its fencing token after SET can give the earlier holder the higher token", async () => {
  const [a, b] = [await make("broken-fence-after-set", relay.port), await make("broken-fence-after-set")];
  const incr = relay.holdRequest("incr");
  const first = a.acquire("k", 300, unaborted);
  await incr.reached;
  await gone("test:lock:k");
  const second = granted(await b.acquire("k", 60_000, unaborted));
  incr.pass();
  expect(granted(await first).fencingToken).toBeGreaterThan(second.fencingToken as number);
});

test("a Redlock without the validity check grants a lock whose keys have already expired", async () => {
  const lock = await make("broken-redlock-without-validity", relay.port);
  const replies = relay.holdReplies();
  await redis.client.config("RESETSTAT");
  const acquire = lock.acquire("k", 100, unaborted);
  await until(
    () => redis.client.info("stats"),
    (stats) => stats.includes("expired_keys:1\r"),
  );
  replies.pass();
  granted(await acquire);
  expect(await redis.client.exists("test:lock:k")).toBe(0);
});

test("a lock that keeps renewing after release extends the next holder's key", async () => {
  const lock = await make("broken-renewal-outlives-release", redis.port, { options: { renewEveryMs: 400 } });
  const { token } = granted(await lock.acquire("k", 60_000, unaborted));
  expect(await lock.release("k", token)).toEqual({ outcome: "released" });
  await redis.client.set("test:lock:k", "somebody else", "PX", 20_000);
  await until(
    () => redis.client.pttl("test:lock:k"),
    (pttl) => pttl > 20_000,
  );
  expect(await redis.client.get("test:lock:k")).toBe("somebody else");
});

test("a lock that expires by the client's wall clock is stolen by a client whose clock is ahead", async () => {
  const a = await make("broken-wall-clock");
  const b = await make("broken-wall-clock", redis.port, { clock: { now: () => Date.now() + 60_000 } });
  const first = granted(await a.acquire("k", 30_000, unaborted));
  const second = granted(await b.acquire("k", 30_000, unaborted));
  expect(await redis.client.get("test:lock:k")).toBe(second.token);
  expect(await a.release("k", first.token)).toEqual({ outcome: "not-owner" });
});

test("a lock that is re-entrant per process admits two jobs, and the first to finish releases it", async () => {
  const [a, b] = [await make("broken-reentrant-by-process"), await make("broken-reentrant-by-process")];
  const other = await make("broken-reentrant-by-process", redis.port, { options: { identity: "another process" } });
  const { token } = granted(await a.acquire("k", 30_000, unaborted));
  granted(await b.acquire("k", 30_000, unaborted));
  expect(await other.acquire("k", 30_000, unaborted)).toEqual({ outcome: "refused" });
  expect(await a.release("k", token)).toEqual({ outcome: "released" });
  granted(await other.acquire("k", 30_000, unaborted));
});

test("a lock without a TTL leaves its key forever if the holder never releases it", async () => {
  const lock = await make("broken-no-ttl");
  granted(await lock.acquire("k", 10, unaborted));
  await lock.close();
  expect(await redis.client.pttl("test:lock:k")).toBe(-1);
});

test("the deliberately broken lock broken-never-tells has no onLost callback to signal that another client took its key", async () => {
  const lock = await make("broken-never-tells");
  expect(lock.onLost).toBeUndefined();
  granted(await lock.acquire("k", 60, unaborted));
  await redis.client.set("test:lock:k", "somebody else", "PX", 60_000);
  expect(await redis.client.get("test:lock:k")).toBe("somebody else");
});

test("a lock that waits for a release message keeps waiting if the holder's key expires instead", async () => {
  const [a, b, c] = [
    await make("broken-waits-for-release"),
    await make("broken-waits-for-release"),
    await make("broken-waits-for-release"),
  ];
  const first = granted(await a.acquire("k", 60_000, unaborted));
  const waiting = b.acquire("k", 60_000, unaborted);
  await until(
    () => redis.client.call("PUBSUB", "NUMSUB", `test:released:${first.token}`),
    (reply) => (reply as unknown[])[1] === 1,
  );
  expect(await a.release("k", first.token)).toEqual({ outcome: "released" });
  const second = granted(await waiting);
  const countGets = async () => Number(/cmdstat_get:calls=(\d+)/.exec(await redis.client.info("commandstats"))![1]);
  const getsBefore = await countGets();
  const stranded = c.acquire("k", 60_000, unaborted);
  // The lock reads the holder before and after it subscribes, and only then waits.
  await until(countGets, (gets) => gets === getsBefore + 2);
  expect(await redis.client.call("PUBSUB", "NUMSUB", `test:released:${second.token}`)).toContain(1);
  // Delete the key without publishing a release message, as an expiry would.
  await redis.client.del("test:lock:k");
  const outcome = await Promise.race([stranded, new Promise((resolve) => setTimeout(resolve, 300, "still waiting"))]);
  expect(outcome).toBe("still waiting");
});

test("a lock that renews in whole seconds shortens its TTL at the first renewal", async () => {
  vi.useFakeTimers({ toFake: ["setInterval", "clearInterval"] });
  try {
    const lock = await make("broken-renews-in-seconds");
    granted(await lock.acquire("k", 60_999, unaborted));
    expect(await redis.client.pexpire("test:lock:k", 90_000)).toBe(1);
    vi.advanceTimersByTime(20_333);
    await until(
      () => redis.client.pttl("test:lock:k"),
      (leftMs) => leftMs <= 60_000,
    );
  } finally {
    vi.useRealTimers();
  }
});

test("a lock that fails open grants a held key while Redis does not answer", async () => {
  await redis.client.set("test:lock:k", "other");
  const lock = await make("broken-grants-on-error", relay.port, { commandTimeoutMs: 50 });
  relay.holdReplies();
  granted(await lock.acquire("k", 60_000, unaborted));
  expect(await redis.client.get("test:lock:k")).toBe("other");
});

test("a lock that retries SET after a timeout is refused by its own first attempt's key", async () => {
  const setCalls = async () =>
    Number(/cmdstat_set:calls=(\d+)/.exec(await redis.client.info("commandstats"))?.[1] ?? 0);
  const lock = await make("broken-refused-by-itself", relay.port, { commandTimeoutMs: 700 });
  granted(await lock.acquire("before", 60_000, unaborted));
  const before = await setCalls();
  const replies = relay.holdReplies();
  const acquire = lock.acquire("k", 60_000, unaborted);
  await until(setCalls, (calls) => calls >= before + 2);
  replies.pass();
  expect(await acquire).toEqual({ outcome: "refused" });
  expect(await redis.client.exists("test:lock:k")).toBe(1);
});
