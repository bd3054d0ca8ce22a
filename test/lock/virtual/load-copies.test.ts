// @module-tag own-process

import { createRequire } from "node:module";
import { expect, test } from "vitest";
import { requireInProcess } from "../../../harness/lock/virtual/load-copies.ts";
import { VirtualNetwork } from "../../../harness/simulation/net/network.ts";
import { prepareLoader } from "../../../harness/simulation/scene/loader.ts";
import { setSimulation } from "../../../harness/simulation/time/current-simulation.ts";
import { VirtualProcess, VirtualTime } from "../../../harness/simulation/time/virtual-time.ts";

test("each simulated process has its own copy of a lock library, and all share the Redis client package", async () => {
  await prepareLoader();
  const time = new VirtualTime();
  setSimulation({ time, network: new VirtualNetwork(time, () => 0), random: () => 0 });
  const [first, restarted] = [new VirtualProcess("worker:1", time), new VirtualProcess("worker:1", time)];
  const load = (process: VirtualProcess, name: string) =>
    time.as(process, () => requireInProcess(createRequire(import.meta.url).resolve(name)) as Record<string, unknown>);
  expect(load(first, "redis-semaphore")).toBe(load(first, "redis-semaphore"));
  expect(load(first, "redis-semaphore").Mutex).not.toBe(load(restarted, "redis-semaphore").Mutex);
  expect(load(first, "ioredis")).toBe(load(restarted, "ioredis"));
});
