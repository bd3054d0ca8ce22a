// @module-tag gate

import { join } from "node:path";
import { expect, test } from "vitest";
import { startStubRedis } from "../../harness/commands/module-probe/stub-redis.ts";
import { describeSuppliedClient } from "../../harness/commands/module-probe/supplied-client.ts";
import { createLockCallTester } from "../../harness/commands/module-probe/try-call.ts";
import { loadWorkload, projectImporterFor } from "../../harness/lock/call/project.ts";
import { suggestLockCall } from "../../harness/lock/call/suggest/suggest-call.ts";
import { isCachedAcrossProcesses } from "../../harness/lock/virtual/lasting-modules.ts";
import { CORE, writeProject } from "../fixtures/locks/application/project.ts";

const STORE = "export class RedisStore { constructor(private redis) {} onModuleInit() { this.ready = this.redis; } }";
const CONNECTION = "export default { init(client) { this.client = client; } };";

async function suggest(source: string) {
  const file = join(
    writeProject({ "lock.ts": source + CORE, "store.ts": STORE, "connection.ts": CONNECTION }),
    "lock.ts",
  );
  const module = await loadWorkload(file);
  return await suggestLockCall(module, file, createLockCallTester(module, file, await startStubRedis()));
}

const atLeast = (ms, ttl = "ttl") => `if (${ttl} < ${ms}) throw new RangeError("TTL too short");`;

test.each([
  ...[
    [2_000, 5_000],
    [20_000, 30_000],
    [200_000, 300_000],
  ].map(([minimumMs, ttlMs]) => [
    `withLock(redis, name, ${ttlMs}, work)`,
    `export function withLock(redis, key, ttl, fn) { ${atLeast(minimumMs)} return hold(redis, key, ttl, fn); }`,
  ]),
  [
    "withLock(redis, name, { ttlSeconds: 10 }, work)",
    `export function withLock(redis, key, { ttlSeconds }, fn) { ${atLeast(10, "ttlSeconds")} return hold(redis, key, ttlSeconds * 1000, fn); }`,
  ],
  [
    'withLock(redis, "import", work)',
    'type Reason = "import" | "export"; export const withLock = (redis, reason: Reason, fn) => hold(redis, "one", 9000, fn);',
  ],
  [
    "withLock(redis, name, () => {}, work)",
    "export const withLock = (redis, key, lookUp, fn) => hold(redis, key, 9000, async () => (await lookUp()) ?? fn());",
  ],
  [
    "acquire(redis, name, token, ttlMs); release(redis, name, token)",
    `export const acquire = async (redis, key, userId, ttl) => (await redis.set(key, userId, "PX", ttl, "NX")) === "OK";
     export const release = async (redis, key, userId) => (await redis.get(key)) === userId && redis.del(key);`,
  ],
  ["withLock(redis, name, ttlMs, work)", "export const withLock = (redis, key, ttl, fn) => hold(redis, key, ttl, fn);"],
  [
    "withLock(redis, name, ttlSeconds, work)",
    "export const withLock = (redis, key, ttl, fn) => hold(redis, key, ttl * 1000, fn);",
  ],
  [
    "withLock(redis, name, work)",
    "export const withLock = (redis, key, fn, timeout = 5) => hold(redis, key, 9000, fn);",
  ],
  [
    "withLock(redis, name, work, { ttl: ttlMs })",
    "export function withLock(redis, key, fn, options = {}) { const { ttl = 5, retries } = options; return hold(redis, key, ttl, fn); }",
  ],
  [
    "locks = new Locks({ getClient: () => redis }, stub); locks.run(name, work)",
    `export class Locks {
      constructor(private redisService, private logger) {}
      run(key, task) { this.logger.child({}).info(key); return hold(this.redisService.getClient(), key, 9000, task); }
    }`,
  ],
  [
    "theRedisStore = new RedisStore(redis); theRedisStore.onModuleInit(); locks = new Locks(theRedisStore, config); locks.run(name, work)",
    `import type { RedisStore } from "./store";
    export class Locks {
      constructor(private store: RedisStore, private configService) {}
      run(key, task) { return hold(this.store.ready, key, this.configService.get("lock.ttl", 9000), task); }
    }`,
  ],
  [
    "mutex = new Mutex(redis, name, ttlMs); mutex.acquire().then(() => true); mutex.release()",
    `export class Mutex {
      constructor(private redis, private key, private ttl) {}
      async acquire() { if (!(await take(this.redis, this.key, "me", this.ttl))) throw new Error("busy"); }
      release() { return free(this.redis, this.key, "me"); }
    }`,
  ],
  [
    "lock = acquire(redis, name).then((result) => result?.won === true && result); release(redis, name, lock.secret)",
    `export const acquire = async (redis, key) => ({ won: await take(redis, key, "me", 9000), secret: "me" });
    export const release = (redis, key, token) => free(redis, key, token);`,
  ],
  [
    "init(redis); withLock(name, work)",
    "let mine; export function init(client) { mine = client; } export const withLock = (key, fn) => hold(mine, key, 9000, fn);",
  ],
  [
    "locks = createLocker(() => redis); locks.runExclusive({ key: name, fn: work })",
    "export const createLocker = (getRedis) => ({ runExclusive: ({ key, fn }) => hold(getRedis(), key, 9000, fn) });",
  ],
  [
    "lock = tryLock(redis, name, ttlMs); lock()",
    `import type { RedisClientType } from "redis";
    export const tryLock = async (client, key, ms) => (await client.set(key, "1", { NX: true, PX: ms })) && (() => client.del(key));`,
  ],
  [
    "locks = createLockClient({ getRedis: () => redis }); locks.acquire([name], work)",
    "export const createLockClient = (options) => ({ acquire: (key, task) => hold(options.getRedis(), key.join(), 9000, task) });",
  ],
  [
    "lock = acquire(redis, name); release(redis, name, lock.sessionKey, lock.since)",
    `export const acquire = async (redis, address) => (await take(redis, address, "me", 9000)) && { since: 1, sessionKey: "me" };
    export const release = (redis, address, sessionKey, since) => free(redis, address, sessionKey);`,
  ],
  [
    "lock = acquire(redis, name); release(redis, name, lock)",
    `export const acquire = async (redis, key) => (await take(redis, key, "me", 9000)) && "me";
    export const release = (redis, key, receipt) => free(redis, key, receipt);`,
  ],
  [
    "cache.init(redis); withLock(name, work)",
    'import cache from "./connection"; export const withLock = (key, fn) => hold(cache.client, key, 9000, fn);',
  ],
  [
    "locks = new Locks({ redis }); locks.run(name, 1, work)",
    `export class Locks {
      constructor(private app) {}
      run(job, ttlMinutes, onAcquired) { const { redis } = this.app; return hold(redis, job, ttlMinutes * 60000, () => onAcquired()); }
    }`,
  ],
  [
    "withLock({ store: { client: redis } }, name, work)",
    "export const withLock = (cache, key, fn) => hold(cache.store.client, key, 9000, fn);",
  ],
  [
    "withLock(redis, stub, name, [name], work)",
    `export const withLock = (redis, tracer, name, resources, fn, signal) =>
      signal ? fn() : tracer.startActiveSpan(name, () => hold(redis, resources.join(), 9000, fn));`,
  ],
  [
    "acquire(redis, name).then((result) => result.data && result); release(redis, name)",
    `export const acquire = async (redis, key) => ({ ok: true, data: await take(redis, key, "me", 9000) });
    export const release = (redis, key) => free(redis, key, "me");`,
  ],
  ["withNightlyLock(redis, work)", 'export const withNightlyLock = (redis, fn) => hold(redis, "nightly", 9000, fn);'],
  [
    "acquire(redis); release(redis)",
    `export const acquire = (redis) => take(redis, "nightly", "me", 9000);
    export const release = (redis) => free(redis, "nightly", "me");`,
  ],
])(
  "the suggested way to call a user's lock module is --call %s if the module has matching exports",
  async (call, source) => {
    expect(await suggest(source)).toEqual({ call });
  },
);

test.each([
  ["./connection", true],
  ["redis", false],
])(
  "a --call expression reuses the `redis` that a lock module imports from a project file, but not from a package (import from %s, reused: %s)",
  async (specifier, isKept) => {
    const source = `import redis from "${specifier}";`;
    const file = join(writeProject({ "lock.ts": source, "connection.ts": CONNECTION }), "lock.ts");
    expect(await projectImporterFor(file).importName("redis")).toEqual(
      isKept ? { init: expect.any(Function) } : undefined,
    );
  },
);

test("for a module with several lock functions, a --call expression is suggested for each one", async () => {
  const source = `export const withLock = (redis, key, fn) => hold(redis, key, 9000, fn);
    export const withUserLock = (redis, id, fn) => hold(redis, "user:" + id, 9000, fn);
    export default { withLock };`;
  expect(await suggest(source)).toEqual({
    call: "withLock(redis, name, work)",
    others: ["withUserLock(redis, name, work)"],
  });
});

test.each([
  ['import { createClient } from "redis"; createClient();', expect.stringContaining("wiring.ts creates a client")],
  ['import type { RedisClientType } from "redis";', undefined],
  ['import Redis from "ioredis"; new Redis();', undefined],
])(
  "Holdfast names the Redis client library that it passes to a user's lock, and warns only if the project uses another one: %s",
  (wiring, warning) => {
    const folder = writeProject({ "lock.ts": 'import type { Redis } from "ioredis";', "src/wiring.ts": wiring });
    expect(describeSuppliedClient(join(folder, "lock.ts"))).toEqual({
      name: expect.stringMatching(/^ioredis \d+\./),
      warning,
    });
  },
);

test("the --call expression suggested for a lock module without a release function has a placeholder instead of an invented call", async () => {
  expect(await suggest('export const getLock = (redis, key) => take(redis, key, "me", 9000);')).toEqual({
    call: "getLock(redis, name); Promise.resolve(/* release it here */)",
    problem: expect.stringContaining("no function that releases"),
  });
});

test("a module that exports no lock function gets no suggestion for how to call it with --call", async () => {
  expect(await suggest("export const add = (a, b) => a + b;")).toBeUndefined();
});

test.each([
  [10_000, {}, false],
  [1_000_000, {}, true],
  [1_000_000, { ioredis: "5" }, false],
])(
  "simulated processes share one copy of a package only if it is large and does not use Redis (%d bytes, peer dependencies %j, shared: %s)",
  (bytes, peerDependencies, lasts) => {
    const folder = writeProject({
      "node_modules/some/package.json": JSON.stringify({ peerDependencies }),
      "node_modules/some/lib/index.js": " ".repeat(bytes),
    });
    expect(isCachedAcrossProcesses(join(folder, "node_modules/some/lib/index.js"))).toBe(lasts);
  },
);

test.each([
  [2, false],
  [200, true],
])("a small package with %d dependencies is cached across simulated processes: %s", (length, lasts) => {
  const dependencies = Object.fromEntries(Array.from({ length }, (_, index) => [`part${index}`, "1"]));
  const folder = writeProject({ "node_modules/some/package.json": JSON.stringify({ dependencies }) });
  expect(isCachedAcrossProcesses(join(folder, "node_modules/some/index.js"))).toBe(lasts);
});

test.each([
  ["", true],
  ['import Redis from "ioredis";', false],
  ["export const instanceId = crypto.randomUUID();", false],
])("a module that imports Zod and contains %j is cached across simulated processes: %s", (more, lasts) => {
  const folder = writeProject({ "env.ts": `import { z } from "zod"; ${more}` });
  expect(isCachedAcrossProcesses(join(folder, "env.ts"))).toBe(lasts);
});
