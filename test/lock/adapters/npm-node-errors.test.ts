// @module-tag long
// @module-tag build

import { expect, test } from "vitest";
import type { LockModule } from "../../../harness/contracts/lock-adapter.ts";
import { npmLocks } from "../../../workloads/locks/npm/registry.ts";
import { loadWorkload } from "../../fixtures/workloads/load-workload.ts";
import { granted, lockContext, unaborted } from "../../fixtures/workloads/lock-context.ts";
import { fiveServers, type TestRedis } from "../../fixtures/workloads/redis-server.ts";

const servers = fiveServers();

const quorumLocks = await Promise.all(
  npmLocks.map(async ({ name, module }) => {
    const lockModule = await loadWorkload<LockModule>(module);
    return { name, lockModule };
  }),
).then((locks) => locks.filter(({ lockModule }) => (lockModule.capabilities?.nodes ?? 1) > 1));

test.each(quorumLocks)(
  "the quorum lock $name reports each Redis node's error when an acquire fails",
  async ({ lockModule }) => {
    const lock = await lockModule.createLock(lockContext(servers.map(({ port }) => port)));
    granted(await lock.acquire("before", 600, unaborted));
    // With maxmemory at one byte, these servers reject writes with OOM.
    for (const { client } of servers.slice(2)) await client.config("SET", "maxmemory", "1");
    const outcome = await lock.acquire("k", 600, unaborted);
    for (const { client } of servers.slice(2)) await client.config("SET", "maxmemory", "0");
    expect(outcome.outcome).toBe("failed");
    const { nodeErrors = [] } = outcome as { nodeErrors?: readonly { node: number; error: Error }[] };
    expect(nodeErrors.map(({ node, error }) => `${node}: ${error.message}`)).toEqual(
      [3, 4, 5].map((node) => expect.stringMatching(`^${node}: .*OOM command not allowed`)),
    );
    await lock.close();
  },
);

test.each(quorumLocks)(
  "the quorum lock $name reports a held key as refused, not failed, when a minority of nodes return errors",
  async ({ lockModule }) => {
    const lock = await lockModule.createLock(lockContext(servers.map(({ port }) => port)));
    for (const { node, key } of lock.redisKeys("taken").slice(1)) {
      await (servers[node - 1] as TestRedis).client.set(key, "somebody else");
    }
    await servers[0]?.client.config("SET", "maxmemory", "1");
    const outcome = await lock.acquire("taken", 600, unaborted);
    await servers[0]?.client.config("SET", "maxmemory", "0");
    expect(outcome.outcome).toBe("refused");
    await lock.close();
  },
);
