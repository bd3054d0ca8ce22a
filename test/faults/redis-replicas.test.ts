// @module-tag long
// @module-tag build

import { mkdtempSync } from "node:fs";
import { join } from "node:path";
import type { Redis } from "ioredis";
import { expect, test } from "vitest";
import { startFaultProxy } from "../../harness/faults/proxy/fault-proxy.ts";
import { sourceAddress } from "../../harness/faults/proxy/sources.ts";
import { mountSmallDisk } from "../../harness/lock/run/run-servers.ts";
import { faketimeEnvironment } from "../../harness/redis/faketime.ts";
import { startTopology } from "../../harness/redis/topologies/registry.ts";
import { connect, fate, folder, inject, place, redis, supervisor, systemOf } from "../support/faulted-redis.ts";

test("a replica keeps replicating during the redis-misconf fault, and resyncs after it", async () => {
  const topology = await startTopology.replicated({ redis, supervisor, folder: mkdtempSync(join(folder, "m-")) });
  const [primary, replica] = topology.nodes.map(({ direct }) => connect(direct)) as [Redis, Redis];
  const injection = await inject("redis-misconf", {}, 60_000, systemOf(topology), "node:2");
  await primary.set("lock:a", "token");
  await expect.poll(() => replica.get("lock:a")).toBe("token");
  // Restarting the primary forces a full resync, which the replica can complete once the fault is healed.
  await inject("redis-restart", {}, 60_000, systemOf(topology));
  await injection.heal();
  expect(topology.nodes[1]!.server!.alive).toBe(true);
  await topology.reset();
  await primary.set("lock:b", "token");
  await expect.poll(() => replica.get("lock:b")).toBe("token");
  primary.disconnect();
  replica.disconnect();
  await topology.stop();
});

test("the redis-clock and redis-flush faults on a replica remove its keys but not the primary's", async () => {
  const topology = await startTopology.replicated({ redis, supervisor, folder: mkdtempSync(join(folder, "f-")) });
  const [primary, replica] = topology.nodes.map(({ direct }) => connect(direct)) as [Redis, Redis];
  await primary.set("lock:a", "token");
  await expect.poll(() => replica.get("lock:a")).toBe("token");
  await primary.pexpire("lock:a", 20_000);
  await expect.poll(() => replica.pttl("lock:a")).toBeGreaterThan(0);
  await inject("redis-clock", { step: -60_000 }, undefined, systemOf(topology), "node:2");
  expect(await replica.pttl("lock:a")).toBeGreaterThan(20_000);
  expect(await primary.pttl("lock:a")).toBeLessThanOrEqual(20_000);
  await (await inject("redis-read-only", {}, 60_000, systemOf(topology), "node:2")).heal();
  expect((await replica.role())[0]).toBe("slave");
  await inject("redis-flush", {}, undefined, systemOf(topology), "node:2");
  expect(await replica.get("lock:a")).toBeNull();
  expect(await primary.get("lock:a")).toBe("token");
  expect(await fate(replica.set("lock:b", "token"))).toMatch("READONLY");
  await inject("redis-flush", {}, undefined, systemOf(topology), "node:1");
  expect(await primary.get("lock:a")).toBeNull();
  primary.disconnect();
  replica.disconnect();
  await topology.stop();
});

test("the redis-faketime fault shifts or accelerates the server's clock, so that keys expire early", async () => {
  const env = await faketimeEnvironment(redis, { supervisor });
  const topology = await startTopology.single({ redis, supervisor, folder: mkdtempSync(join(folder, "f-")), env });
  const moved = connect(place(topology));
  /** The server's clock offset in seconds, excluding the reply's latency. */
  const offBy = async () => {
    const askedAtMs = Date.now();
    const serverMs = Number((await moved.time())[0]) * 1_000;
    return (serverMs - Math.min(Math.max(serverMs, askedAtMs), Date.now())) / 1_000;
  };
  expect(Math.abs(await offBy())).toBeLessThan(2);

  await moved.set("lock:a", "first", "PX", 10_000, "NX");
  const jump = await inject("redis-faketime", { offset: 60_000 }, 60_000, systemOf(topology));
  expect(await moved.set("lock:a", "second", "PX", 10_000, "NX")).toBe("OK");
  expect(await offBy()).toBeGreaterThan(58);
  await jump.heal();
  expect(Math.abs(await offBy())).toBeLessThan(2);

  // At normal clock speed, this key would outlive the test.
  await moved.set("lock:b", "first", "PX", 200_000, "NX");
  const fast = await inject("redis-faketime", { speed: 50 }, 60_000, systemOf(topology));
  expect(await moved.get("lock:b")).toBe("first");
  await expect.poll(() => moved.get("lock:b"), { timeout: 60_000 }).toBeNull();
  await fast.heal();
  moved.disconnect();
  await topology.stop();
});

test.runIf(process.getuid?.() === 0)(
  "the redis-disk-full fault rejects writes but not reads, until it is healed",
  async () => {
    const disk = join(folder, "disk");
    const { unmount } = await mountSmallDisk(disk, supervisor);
    const topology = await startTopology.single({ redis, supervisor, folder: disk });
    const full = connect(place(topology));
    await full.set("lock:a", "token");
    const injection = await inject("redis-disk-full", {}, 60_000, systemOf(topology));
    expect(await fate(full.set("other", "1"), 2_000)).toMatch(/^MISCONF.*No space left/);
    expect(await full.get("lock:a")).toBe("token");
    await injection.heal();
    expect(await full.set("other", "1")).toBe("OK");
    full.disconnect();
    await topology.stop();
    await unmount();
  },
);

test("the redis-failover fault loses a lock that was granted during the replication lag", async () => {
  const proxy = await startFaultProxy({ supervisor, seed: 1 });
  const network = { addNode: (node: Parameters<typeof proxy.addNode>[0]) => proxy.addNode(node), sourceAddress };
  const topology = await startTopology.replicated({
    redis,
    supervisor,
    folder: mkdtempSync(join(folder, "r-")),
    network,
  });
  const [primary, replica] = topology.nodes.map(({ direct }) => connect(direct)) as [Redis, Redis];
  await primary.set("lock:early", "token");
  await expect.poll(() => replica.get("lock:early")).toBe("token");

  const failing = inject("redis-failover", { lag: 3_000 }, 60_000, systemOf(topology, proxy));
  // Wait until the proxy has cut off replication.
  await expect.poll(async () => (await proxy.stats()).faults.length).toBeGreaterThan(0);
  expect(await primary.set("lock:a", "first", "PX", 60_000, "NX")).toBe("OK");
  const injection = await failing;
  expect(await replica.set("lock:a", "second", "PX", 60_000, "NX")).toBe("OK");
  expect(await replica.get("lock:early")).toBe("token");
  await injection.heal();

  primary.disconnect();
  replica.disconnect();
  await topology.stop();
  await proxy.close();
});
