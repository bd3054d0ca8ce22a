import { afterAll, beforeAll, expect } from "vitest";
import type { Lock } from "../../../harness/contracts/lock-adapter.ts";
import setNx from "../../../workloads/locks/set-nx.ts";
import { granted, lockContext, unaborted, until } from "../../fixtures/workloads/lock-context.ts";
import { startTestRedis, type TestRedis } from "../../fixtures/workloads/redis-server.ts";
import { test } from "../../needs-redis.ts";

let redis: TestRedis;
let locks: Lock[];

beforeAll(async () => {
  redis = await startTestRedis();
  locks = await Promise.all([1, 2, 3].map(() => setNx["set-nx-fenced"].createLock(lockContext([redis.port]))));
});
afterAll(async () => {
  await Promise.all(locks.map((lock) => lock.close()));
  await redis.stop();
});

test("the fenced lock issues increasing fencing tokens across clients", async () => {
  const [a, b] = locks as [Lock, Lock];
  const tokens: (number | undefined)[] = [];
  for (const lock of [a, b, b, a]) {
    const grant = granted(await lock.acquire("k", 10_000, unaborted));
    tokens.push(grant.fencingToken);
    await lock.release("k", grant.token);
  }
  expect(tokens).toEqual([1, 2, 3, 4]);
});

test("a refused acquire consumes no fencing token", async () => {
  const [a, b] = locks as [Lock, Lock];
  const first = granted(await a.acquire("refused", 10_000, unaborted));
  for (let tries = 0; tries < 5; tries += 1) {
    expect(await b.acquire("refused", 10_000, unaborted)).toEqual({ outcome: "refused" });
  }
  await a.release("refused", first.token);
  expect(granted(await b.acquire("refused", 10_000, unaborted)).fencingToken).toBe(2);
});

test("of 30 concurrent acquires of the fenced lock, one succeeds and only one token is issued", async () => {
  const outcomes = await Promise.all(
    Array.from({ length: 30 }, (_, index) => (locks[index % 3] as Lock).acquire("herd", 10_000, unaborted)),
  );
  expect(outcomes.filter(({ outcome }) => outcome === "granted")).toHaveLength(1);
  expect(await redis.client.get("test:fence:{herd}")).toBe("1");
});

test("the fencing token counter has no TTL and survives the lock's expiry", async () => {
  const [a] = locks as [Lock];
  granted(await a.acquire("expires", 30, unaborted));
  await until(
    () => redis.client.exists("test:lock:{expires}"),
    (keys) => keys === 0,
  );
  expect(await redis.client.pttl("test:fence:{expires}")).toBe(-1);
  expect(granted(await a.acquire("expires", 30, unaborted)).fencingToken).toBe(2);
});

test("resending the fenced lock's acquire command returns the same fencing token", async () => {
  const commands: string[][] = [];
  const monitor = await redis.client.monitor();
  monitor.on("monitor", (_: string, args: string[]) => commands.push(args));
  const [a] = locks as [Lock];
  const grant = granted(await a.acquire("again", 10_000, unaborted));
  const sent = await until(
    () => commands.find(([name, , , lockKey]) => /^evalsha$/i.test(name ?? "") && lockKey === "test:lock:{again}"),
    (command) => command !== undefined,
  );
  monitor.disconnect();
  expect(await redis.client.call(...(sent as [string, ...string[]]))).toBe(grant.fencingToken);
  expect(await redis.client.get("test:fence:{again}")).toBe("1");
});

test("the fenced lock's key and token counter share a Redis Cluster slot", async () => {
  const cluster = await startTestRedis(["--cluster-enabled", "yes"]);
  const [a] = locks as [Lock];
  const slots = await Promise.all(a.redisKeys("order 17").map(({ key }) => cluster.client.cluster("KEYSLOT", key)));
  await cluster.stop();
  expect(slots).toHaveLength(2);
  expect(new Set(slots).size).toBe(1);
});
