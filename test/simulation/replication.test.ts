// @module-tag gate
// @module-tag own-process

import type { Redis } from "ioredis";
import { expect, test } from "vitest";
import { VirtualNetwork } from "../../harness/simulation/net/network.ts";
import { prepareThread } from "../../harness/simulation/node/replace-globals.ts";
import { setSimulation } from "../../harness/simulation/time/current-simulation.ts";
import { VirtualTime } from "../../harness/simulation/time/virtual-time.ts";

// Patching Node's built-ins is safe here, because each test file has its own process.
await prepareThread();
const { SimulatedServer } = await import("../../harness/simulation/servers/servers.ts");
const { ReplicatingNode } = await import("../../harness/simulation/servers/replication.ts");
const { startSentinels } = await import("../../harness/simulation/servers/sentinels.ts");
const ioredis = await import("ioredis");

const sleep = (ms: number) => new Promise((resolve) => setTimeout(resolve, ms));

type Server = InstanceType<typeof SimulatedServer>;
type Three = [Server, Server, Server];
const connect = ({ port }: Server) => new ioredis.Redis({ port }).on("error", () => {});

/**
 * Runs `steps` with a primary, two replicas, three sentinels, and a client that finds the primary through the
 * sentinels.
 */
async function withSentinels(steps: (client: Redis, nodes: Three, sentinels: Three) => Promise<void>): Promise<void> {
  const time = new VirtualTime();
  const network = new VirtualNetwork(time, () => 0);
  setSimulation({ time, network, random: () => 0.5 });
  const three = (kind: string) => [1, 2, 3].map((n) => new SimulatedServer(`${kind}:${n}`, time, network)) as Three;
  const [servers, sentinels] = [three("node"), three("sentinel")];
  const primary = new ReplicatingNode(servers[0], servers[0].port);
  const replicas = servers.slice(1).map((server) => new ReplicatingNode(server, server.port, primary));
  const members = sentinels.map((server) => ({ server, port: server.port }));
  const { primaryName: name } = startSentinels(members, [primary, ...replicas]);
  let over = false;
  time.at(0, async () => {
    const client = new ioredis.Redis({ name, sentinels: [{ port: sentinels[0].port }], failoverDetector: true });
    client.on("error", () => {});
    await steps(client, servers, sentinels).catch((error: unknown) => time.fail(error));
    over = true;
  });
  await time.run(() => over || time.nowMs > 60_000);
  expect(over).toBe(true);
}

test("a simulated Redis replica rejects writes, and WAIT counts only replicas that received the write", () =>
  withSentinels(async (client, [, second, third]) => {
    await client.set("k", "1");
    expect(await client.wait(2, 0)).toBe(2);
    await expect(connect(second).del("k")).rejects.toThrow("READONLY");
    third.process.stop();
    await client.set("k", "2");
    expect(await client.wait(2, 100)).toBe(1);
    expect([second, third].map(({ model }) => model.read(0, "k")?.value)).toEqual(["2", "1"]);
  }));

test("a simulated Redis primary that restarts empty also empties its replicas", () =>
  withSentinels(async (client, [first, second]) => {
    await client.set("k", "1");
    await client.wait(2, 0);
    first.start(Number.NEGATIVE_INFINITY);
    await sleep(2_000);
    expect(await connect(second).get("k")).toBeNull();
  }));

test("simulated Redis replicates function libraries, and loses them when the primary restarts empty", () =>
  withSentinels(async (client, [first, second]) => {
    await client.function(
      "LOAD",
      "#!lua name=l\nredis.register_function{function_name='f', callback=function() return 7 end, flags={'no-writes'}}",
    );
    await client.wait(2, 0);
    expect(await connect(second).fcall_ro("f", 0)).toBe(7);
    first.start(Number.NEGATIVE_INFINITY);
    await sleep(2_000);
    for (const node of [first, second])
      await expect(connect(node).fcall_ro("f", 0)).rejects.toThrow("Function not found");
  }));

test("simulated sentinels promote the most up-to-date replica, and later demote the old primary", () =>
  withSentinels(async (client, [first, second]) => {
    second.kill();
    await client.set("k", "1");
    await client.wait(1, 0);
    first.process.stop();
    second.start();
    expect(await client.incr("k")).toBe(2);
    await client.set("k", "new");
    first.process.resume();
    expect(await connect(first).get("k")).not.toBe("new");
    await sleep(10_000);
    expect(await Promise.all([first, second].map((node) => connect(node).get("k")))).toEqual(["new", "new"]);
  }));

test("a simulated sentinel does not fail over without a quorum", () =>
  withSentinels(async (_, [first, ...replicas], [, ...others]) => {
    for (const server of [first, ...others]) server.process.stop();
    await sleep(5_000);
    for (const replica of replicas) expect((await connect(replica).role())[0]).toBe("slave");
  }));
