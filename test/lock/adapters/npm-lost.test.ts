// @module-tag long
// @module-tag build

import { expect, test } from "vitest";
import type { LockModule } from "../../../harness/contracts/lock-adapter.ts";
import { npmLocks } from "../../../workloads/locks/npm/registry.ts";
import { loadWorkload } from "../../fixtures/workloads/load-workload.ts";
import { granted, lockContext, unaborted, until } from "../../fixtures/workloads/lock-context.ts";
import { fiveServers, type TestRedis } from "../../fixtures/workloads/redis-server.ts";

const servers = fiveServers();

const tellsOfLoss = [
  "redlock-5-using",
  "sesamecare-redlock-using",
  "redis-semaphore",
  "redis-semaphore-redlock",
  "redlock-universal-using",
  "redlock-universal-redlock-using",
];

async function make({ module }: { module: string }) {
  const lockModule = await loadWorkload<LockModule>(module);
  const ports = servers.slice(0, lockModule.capabilities?.nodes).map(({ port }) => port);
  return lockModule.createLock(lockContext(ports));
}

test.each(npmLocks.filter(({ name }) => tellsOfLoss.includes(name)))(
  "the $name lock adapter calls onLost with a reason when another client takes its key",
  async (entry) => {
    const lock = await make(entry);
    const lost: { key: string; token: string; reason: string }[] = [];
    lock.onLost?.((loss) => lost.push(loss));
    const { token } = granted(await lock.acquire("k", 1_500, unaborted));
    for (const { node, key } of lock.redisKeys("k")) {
      await (servers[node - 1] as TestRedis).client.set(key, "somebody else", "PX", 60_000);
    }
    await until(
      () => lost,
      (losses) => losses.length > 0,
    );
    expect(lost[0]).toMatchObject({ key: "k", token });
    expect(lost[0]?.reason).not.toBe("");
    expect((await lock.release("k", token)).outcome).not.toBe("released");
    await lock.close();
  },
);

test.each(npmLocks.filter(({ name }) => !tellsOfLoss.includes(name)))(
  "the $name lock adapter has no onLost, because its library does not report lost locks",
  async (entry) => {
    const lock = await make(entry);
    expect(lock.onLost).toBeUndefined();
    await lock.close();
  },
);
