import { afterAll, afterEach, beforeAll, describe, expect } from "vitest";
import type {
  AcquireOutcome,
  Lock,
  LockContext,
  LockModule,
  PhysicalKey,
} from "../../../harness/contracts/lock-adapter.ts";
import { lockRegistry } from "../../../workloads/locks/registry.ts";
import { loadWorkload } from "../../fixtures/workloads/load-workload.ts";
import { granted, lockContext, unaborted, until } from "../../fixtures/workloads/lock-context.ts";
import { startTestRedis, type TestRedis } from "../../fixtures/workloads/redis-server.ts";
import { test } from "../../needs-redis.ts";

// Tests every built-in Redis lock against the lock contract on real servers. A deliberately broken lock's intended bug
// is not tested.

const elsewhere = ["none", "none-literal", "bullmq", "mutex-server", "broken-waits-for-release"];
const withoutLease = ["broken-wall-clock", "broken-no-ttl"];
const held = (name: string) => `held by ${name}`;

export function testContract(isWanted: (family: string) => boolean): void {
  const entries = lockRegistry.filter(({ name, family }) => isWanted(family) && !elsewhere.includes(name));
  let servers: TestRedis[];
  const open: Lock[] = [];

  beforeAll(async () => {
    servers = await Promise.all(Array.from({ length: 5 }, () => startTestRedis()));
  });
  afterEach(async () => {
    for (const server of servers) server.resume();
    await Promise.all(open.splice(0).map((lock) => lock.close()));
    await Promise.all(servers.map(({ client }) => client.flushall()));
  });
  afterAll(async () => {
    await Promise.all(servers.map((server) => server.stop()));
  });

  describe.each(entries)("the built-in lock $name", ({ name, module, family }) => {
    let lockModule: LockModule;
    beforeAll(async () => {
      lockModule = await loadWorkload<LockModule>(module);
    });

    async function make(overrides: Partial<LockContext> = {}): Promise<Lock> {
      const ports = servers.slice(0, lockModule.capabilities?.nodes).map(({ port }) => port);
      // This lock's deliberate bug is that all instances in a process share a token, so each instance gets its own
      // identity here.
      const options = name === "broken-reentrant-by-process" ? { identity: `process ${open.length}` } : {};
      // Redlock's default timeout of 50 ms per node would make its tests flaky on a busy machine.
      if (name === "redlock") options.nodeTimeoutMs = 2_000;
      const lock = await lockModule.createLock(lockContext(ports, { options, ...overrides }));
      open.push(lock);
      return lock;
    }

    /** Reads the lock's key on each node, using the key names that the lock declares. */
    const valuesOf = (lock: Lock, key: string) =>
      Promise.all(lockKeys(lock, key).map((physical) => clientOf(physical.node).get(physical.key)));
    const lockKeys = (lock: Lock, key: string) => lock.redisKeys(key).filter(({ role = "lock" }) => role === "lock");
    const clientOf = (node: number) => (servers[node - 1] as TestRedis).client;
    const isGone = (values: (string | null)[]) => values.every((value) => value === null);

    test("declares the same capabilities on its module as on its instances, and has extend() only if renewal is manual", async () => {
      const lock = await make();
      expect(lockModule.capabilities).toEqual(lock.capabilities);
      expect(lock.extend === undefined).toBe(lock.capabilities.renewal !== "manual");
    });

    test("a successful acquire sets the keys that redisKeys() lists, with a TTL, and no other keys", async () => {
      const lock = await make();
      const { token, fencingToken } = granted(await lock.acquire("order-1", 30_000, unaborted));
      expect(token).not.toBe("");
      expect(lock.redisKeys("order-1")).toSatisfy((keys: unknown[]) => keys.length >= (lock.capabilities.nodes ?? 1));
      await until(
        () => valuesOf(lock, "order-1"),
        (values) => values.every((value) => value !== null),
      );
      for (const { node, key } of withoutLease.includes(name) ? [] : lockKeys(lock, "order-1")) {
        const pttl = await clientOf(node).pttl(key);
        expect(pttl).toBeGreaterThan(0);
        expect(pttl).toBeLessThanOrEqual(30_000);
      }
      const named = new Set(lock.redisKeys("order-1").map(({ node, key }) => `${node} ${key}`));
      for (const [index, { client }] of servers.entries()) {
        for (const key of await client.keys("*")) expect(named).toContain(`${index + 1} ${key}`);
      }
      expect(typeof fencingToken).toBe(lock.capabilities.fencing === "none" ? "undefined" : "number");
    });

    test("the token that an acquire returns is the value of the Redis key", async () => {
      const lock = await make();
      const { token } = granted(await lock.acquire("order-1", 30_000, unaborted));
      expect(await valuesOf(lock, "order-1")).toContain(token);
    });

    test("a second client is refused while the lock is held, and acquires it after the release", async () => {
      const [a, b] = [await make(), await make()];
      const { token } = granted(await a.acquire("order-1", 30_000, unaborted));
      expect(await b.acquire("order-1", 30_000, unaborted)).toMatchObject({ outcome: "refused" });
      const { outcome } = await a.release("order-1", token);
      expect(outcome).toBe(name === "simple-redis-mutex" ? "unknown" : "released");
      await until(() => valuesOf(a, "order-1"), isGone);
      granted(await b.acquire("order-1", 30_000, unaborted));
    });

    test.skipIf(name === "broken-reentrant-by-process")(
      "keys are apart: one client can hold three different keys, each with its own token",
      async () => {
        const lock = await make();
        const grants = await Promise.all(["a", "b", "c"].map((key) => lock.acquire(key, 30_000, unaborted)));
        expect(new Set(grants.map((grant) => granted(grant).token)).size).toBe(3);
      },
    );

    test.skipIf(family === "broken")(
      "a release with a token of somebody else returns not-owner, and leaves the lock held",
      async () => {
        const [a, b] = [await make(), await make()];
        const { token } = granted(await a.acquire("order-1", 30_000, unaborted));
        expect(await b.release("order-1", "not the token")).toEqual({ outcome: "not-owner" });
        expect(await valuesOf(a, "order-1")).toContain(token);
      },
    );

    test.skipIf(family === "broken")("a release that comes too late leaves the next holder's lock alone", async () => {
      const lock = await make();
      const { token } = granted(await lock.acquire("order-1", 60_000, unaborted));
      for (const { node, key } of lockKeys(lock, "order-1")) {
        await clientOf(node).set(key, held("another"), "PX", 60_000);
      }
      const { outcome } = await lock.release("order-1", token);
      expect(outcome).toBe(name === "simple-redis-mutex" ? "unknown" : "not-owner");
      expect(await valuesOf(lock, "order-1")).toEqual(lockKeys(lock, "order-1").map(() => held("another")));
    });

    test.skipIf(name === "broken-no-ttl")("the lease ends at its TTL, or is renewed by the lock itself", async () => {
      const [a, b] = [await make(), await make()];
      const isRenewedByItself = a.capabilities.renewal === "auto";
      const ttlMs = isRenewedByItself ? 1_300 : 250;
      // Retry, because on a busy machine several servers may time out at first.
      const isGranted = ({ outcome }: AcquireOutcome) => outcome === "granted";
      await until(() => a.acquire("order-1", ttlMs, unaborted), isGranted);
      if (!isRenewedByItself) {
        await until(() => b.acquire("order-1", ttlMs, unaborted), isGranted);
        return;
      }
      const { node, key } = lockKeys(a, "order-1")[0] as PhysicalKey;
      let least = ttlMs;
      let isThere = false;
      await until(
        () => clientOf(node).pttl(key),
        (pttl) => {
          // A quorum lock may be granted before this node has the key.
          isThere ||= pttl > 0;
          if (!isThere) return false;
          const isRenewed = pttl > least;
          least = Math.min(least, pttl);
          return isRenewed;
        },
      );
      expect(least).toBeGreaterThan(0);
    });

    test("extend() lengthens the TTL for the lock's owner, but not after another client has taken the lock", async () => {
      const lock = await make();
      if (!lock.extend) return;
      const { token } = granted(await lock.acquire("order-1", 2_000, unaborted));
      const keys = lockKeys(lock, "order-1");
      for (const physical of keys) await clientOf(physical.node).pexpire(physical.key, 1_000);
      expect(await lock.extend("order-1", token, 2_000)).toMatchObject({ outcome: "extended" });
      await until(
        () => Promise.all(keys.map((physical) => clientOf(physical.node).pttl(physical.key))),
        (pttls) => pttls.every((pttl) => pttl > 1_000),
      );
      for (const physical of keys) await clientOf(physical.node).set(physical.key, held("another"), "PX", 60_000);
      expect(await lock.extend("order-1", token, 600_000)).toEqual({ outcome: "not-owner" });
      for (const physical of keys) expect(await clientOf(physical.node).pttl(physical.key)).toBeLessThanOrEqual(60_000);
    });

    test("an acquire on an unresponsive Redis ends at the command timeout, if the lock declares full support for one", async () => {
      const lock = await make({ commandTimeoutMs: 200 });
      // Retry until the lock is connected, because on a busy machine connecting can take longer than the timeout.
      let tries = 0;
      await until(
        () => lock.acquire(`warm-${tries++}`, 30_000, unaborted),
        ({ outcome }) => outcome === "granted",
      );
      for (const server of servers) server.pause();
      for (const server of servers) await server.untilPaused();
      const pending = lock.acquire("order-1", 600_000, unaborted);
      if ((lock.capabilities.commandTimeout ?? "full") !== "full") {
        const first = await Promise.race([
          pending,
          new Promise((resolve) => setTimeout(resolve, 600, "still waiting")),
        ]);
        expect(first).toBe("still waiting");
        for (const server of servers) server.resume();
        granted(await pending);
        return;
      }
      const outcome = await pending;
      // A deliberately broken lock may mishandle the error, so its outcome is not checked.
      if (name.startsWith("broken-")) return;
      expect(outcome.outcome).toBe("indeterminate");
      if (lock.capabilities.nodes > 1) {
        const { nodeErrors = [] } = outcome as { nodeErrors?: readonly { node: number; error: unknown }[] };
        expect(nodeErrors.length).toBeGreaterThanOrEqual(3);
        for (const { error } of nodeErrors) expect((error as Error).message).toMatch(/tim(ed out|e)|no answer/i);
      }
    });
  });
}
