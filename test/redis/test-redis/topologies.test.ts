// @module-tag long
// @module-tag build

import { Cluster, Redis } from "ioredis";
import { expect, onTestFinished, test } from "vitest";
import { keySlot } from "../../../harness/redis/cluster-slots.ts";
import { testRedis } from "../../../harness/test-redis/test-redis.ts";
import { until } from "../../support/proxy/proxied-redis.ts";

async function start(topology, connect) {
  const redis = await testRedis({ topology, clusterWarning: false });
  const client = connect(redis).on("error", () => {});
  onTestFinished(() => {
    client.disconnect();
    return redis.close();
  });
  return { redis, client };
}

test("a testRedis() cluster routes redirects through the proxy, loses the last write in a failover, and is restored by reset()", async () => {
  const { redis, client } = await start("cluster", ({ nodes }) => new Cluster([nodes[0]]));
  for (const { url } of redis.nodes) {
    const node = new Redis(url);
    expect(await node.cluster("INFO").finally(() => node.disconnect())).toContain("cluster_slots_assigned:16384");
  }
  // The keys "b", "c" and "a" hash to the first, second and third primary.
  for (const key of ["b", "c", "a"]) await client.set(key, "old");
  const nodesOfWrites = async () => (await redis.commands()).flatMap(({ name, node }) => (name === "SET" ? node : []));
  expect(await nodesOfWrites()).toEqual(["node:1", "node:2", "node:3"]);
  for (const key of ["", "é", "{}a", "{a", "}{a}{"]) expect(await client.cluster("KEYSLOT", key)).toBe(keySlot(key));
  await expect(client.mget("a", "b")).rejects.toThrow("CROSSSLOT");
  expect(await redis.warnings()).toEqual([expect.stringContaining("refuse MGET")]);
  const primary = client.nodes("master").find(({ options }) => options.port === redis.port);
  expect(await primary.wait(1, 0)).toBe(1);

  for (let round = 0; round < 2; round++) {
    await redis.fault("partition(target=node:4-node:1)");
    await client.set("b", "lost");
    await redis.fault("redis-failover(lag=0ms)");
    expect(await client.get("b")).toBe(round === 0 ? "old" : null);
    await expect(redis.fault("redis-read-only")).rejects.toThrow("does not work with the topology cluster");
    await redis.reset();
    expect([await client.get("a"), await client.set("b", "x", "PX", 60_000)]).toEqual([null, "OK"]);
    expect((await nodesOfWrites()).at(-1)).toBe("node:1");
    await redis.advanceClock("1m");
    expect(await client.get("b")).toBe(null);
    await redis.reset();
  }
});

test("redis-reshard moves keys to another primary, and a client of the cluster follows them", async () => {
  const { redis, client } = await start("cluster", ({ nodes }) => new Cluster([nodes[0]]));
  for (const key of ["b", "c", "a"]) await client.set(key, "old");
  await redis.fault("redis-reshard");
  const former = new Redis(redis.nodes[0].url);
  await expect(former.get("b").finally(() => former.disconnect())).rejects.toThrow(`:${redis.nodes[1].port}`);
  expect(await Promise.all(["b", "c", "a"].map((key) => client.get(key)))).toEqual(["old", "old", "old"]);
  await redis.reset();
  expect([await client.get("b"), await client.set("b", "new")]).toEqual([null, "OK"]);
});

test.each([
  ["replicated", ({ url }) => new Redis(url)],
  ["sentinel", ({ sentinel }) => new Redis(sentinel)],
])("a client of testRedis() with the topology %s can write again after a failover", async (topology, connect) => {
  const { redis, client } = await start(topology, connect);
  const portOfServer = async () => /tcp_port:(\d+)/.exec(await client.info("server"))[1];
  const before = await portOfServer();
  await redis.fault("redis-failover(lag=10ms)");
  await until(() => client.set("a", "1").then(Boolean, () => false));
  expect(await portOfServer()).not.toBe(before);
  await expect(redis.client()).rejects.toThrow('requires the topology "single"');
  await redis.reset();
});
