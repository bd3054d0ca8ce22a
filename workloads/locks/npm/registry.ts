import type { LockRegistryEntry, NeededPackage } from "../../../harness/contracts/module-ref.ts";

/**
 * The libraries under test, and the clients that only they need, each at the version that its adapter was written for.
 */
export const npmPackages = {
  redlock4: { name: "redlock", version: "4.2.0", alias: "redlock4" },
  redlock5: { name: "redlock", version: "5.0.0-beta.2", alias: "redlock5" },
  sesamecareRedlock: { name: "@sesamecare-oss/redlock", version: "1.4.0" },
  redisSemaphore: { name: "redis-semaphore", version: "6.0.0", oldestMajor: 5 },
  redlockUniversal: { name: "redlock-universal", version: "0.8.5" },
  nodeRedisWarlock: { name: "node-redis-warlock", version: "1.0.2" },
  simpleRedisMutex: { name: "simple-redis-mutex", version: "3.0.0" },
  ioredisLock: { name: "ioredis-lock", version: "4.0.0" },
  redislock: { name: "redislock", version: "1.3.0" },
  redisKitLock: { name: "@redis-kit/lock", version: "0.1.0-3" },
  murlock: { name: "murlock", version: "4.4.0" },
  nodeRedis: { name: "redis", version: "6.4.0", oldestMajor: 5 },
  nodeRedis5: { name: "redis", version: "5.12.1", alias: "redis5" },
  callbackRedis: { name: "redis", version: "3.1.2", alias: "redis3" },
} as const satisfies Record<string, NeededPackage>;

interface NpmEntry extends Pick<LockRegistryEntry, "name" | "summary"> {
  library: NeededPackage;
  /** The adapter's file, if several locks share it. Defaults to the lock's name. */
  file?: string;
}

const entries: readonly NpmEntry[] = [
  {
    name: "redlock-4",
    summary: "redlock 4.2.0 on independent servers, renewed manually",
    library: npmPackages.redlock4,
  },
  {
    name: "redlock-5",
    file: "redlock-5",
    summary: "redlock 5.0.0-beta.2 on independent servers, renewed manually",
    library: npmPackages.redlock5,
  },
  {
    name: "redlock-5-using",
    file: "redlock-5",
    summary: "redlock 5.0.0-beta.2, using(): renewed by the library, with its AbortSignal",
    library: npmPackages.redlock5,
  },
  {
    name: "sesamecare-redlock",
    file: "redlock-5",
    summary: "@sesamecare-oss/redlock 1.4.0 on independent servers, renewed manually",
    library: npmPackages.sesamecareRedlock,
  },
  {
    name: "sesamecare-redlock-using",
    file: "redlock-5",
    summary: "@sesamecare-oss/redlock 1.4.0, using(): renewed by the library, with its AbortSignal",
    library: npmPackages.sesamecareRedlock,
  },
  {
    name: "redis-semaphore",
    file: "redis-semaphore",
    summary: "redis-semaphore 6.0.0, Mutex on one server, renewed by the library, with onLockLost",
    library: npmPackages.redisSemaphore,
  },
  {
    name: "redis-semaphore-redlock",
    file: "redis-semaphore",
    summary: "redis-semaphore 6.0.0, RedlockMutex on independent servers, renewed by the library, with onLockLost",
    library: npmPackages.redisSemaphore,
  },
  {
    name: "redlock-universal",
    file: "redlock-universal",
    summary: "redlock-universal 0.8.5, createLock on one server with its circuit breaker, renewed manually",
    library: npmPackages.redlockUniversal,
  },
  {
    name: "redlock-universal-using",
    file: "redlock-universal",
    summary: "redlock-universal 0.8.5, using() on one server: renewed by the library, with its AbortSignal",
    library: npmPackages.redlockUniversal,
  },
  {
    name: "redlock-universal-redlock",
    file: "redlock-universal",
    summary: "redlock-universal 0.8.5, createRedlock on independent servers, renewed manually",
    library: npmPackages.redlockUniversal,
  },
  {
    name: "redlock-universal-redlock-using",
    file: "redlock-universal",
    summary: "redlock-universal 0.8.5, using() on independent servers: renewed by the library, with its AbortSignal",
    library: npmPackages.redlockUniversal,
  },
  {
    name: "node-redis-warlock",
    summary: "node-redis-warlock 1.0.2 on one server, renewed manually",
    library: npmPackages.nodeRedisWarlock,
  },
  {
    name: "simple-redis-mutex",
    summary: "simple-redis-mutex 3.0.0 on one server, with fencing tokens from an INCR after the SET",
    library: npmPackages.simpleRedisMutex,
  },
  {
    name: "ioredis-lock",
    file: "ioredis-lock",
    summary: "ioredis-lock 4.0.0 on one server, renewed manually",
    library: npmPackages.ioredisLock,
  },
  {
    name: "redislock",
    file: "ioredis-lock",
    summary: "redislock 1.3.0 on one server, with the callback client redis 3",
    library: npmPackages.redislock,
  },
  {
    name: "redis-kit-lock",
    file: "redis-kit-lock",
    summary: "@redis-kit/lock 0.1.0-3 on independent servers, renewed manually",
    library: npmPackages.redisKitLock,
  },
  {
    name: "redis-kit-lock-auto",
    file: "redis-kit-lock",
    summary: "@redis-kit/lock 0.1.0-3 with its automatic extension, which fails silently",
    library: npmPackages.redisKitLock,
  },
  {
    name: "murlock",
    summary: "murlock 4.4.0 on one server, its NestJS service instantiated directly, never renewed",
    library: npmPackages.murlock,
  },
];

/** The libraries from npm, each with the version that its adapter was written for. */
export const npmLocks: readonly LockRegistryEntry[] = entries.map(({ library, file, ...entry }) => ({
  ...entry,
  family: "npm",
  module: `locks/npm/${file === undefined ? entry.name : `${file}#${entry.name}`}`,
  needsPackage: `${library.name}@${library.version}`,
}));
