import type { Redis } from "ioredis";
import {
  type ChangedDefault,
  ioredisOptions,
  type Lock,
  type LockCapabilities,
  type LockContext,
  type LockModule,
} from "../../../harness/contracts/lock-adapter.ts";
import { loadPackage } from "../../load-package.ts";
import { acquireError, connectNode, onlyNode, readRetries, updateError } from "../support.ts";
import { npmPackages } from "./registry.ts";

/** The lock object that both redislock and its fork ioredis-lock return. It holds one lock at a time. */
interface LockObject {
  /** The lock's owner token, a private field in both libraries. */
  readonly _id: string;
  acquire(key: string): PromiseLike<unknown>;
  extend(ttlMs: number): PromiseLike<unknown>;
  release(): PromiseLike<unknown>;
}

const lockObjectChanges: readonly ChangedDefault[] = [
  { option: "timeout", libraryDefault: 10_000, used: "the TTL", why: "set to the run's TTL" },
];

interface IoredisLock {
  createLock(client: Redis, options: { timeout: number; retries: number }): LockObject;
}

const ioredisLockCapabilities: LockCapabilities = { renewal: "manual", fencing: "none", nodes: 1, client: "ioredis 6" };

/** The adapter for ioredis-lock 4.0.0. It declares ioredis 4 as a peer dependency, but also works with 5 and 6. */
const ioredisLock: LockModule = {
  capabilities: ioredisLockCapabilities,
  changedDefaults: lockObjectChanges,
  packages: [npmPackages.ioredisLock],
  createLock(context) {
    const { createLock } = loadPackage<IoredisLock>(npmPackages.ioredisLock);
    const client = connectNode(onlyNode(context, "ioredis-lock"), context);
    return createLockObjects({
      context,
      name: "ioredis-lock",
      capabilities: ioredisLockCapabilities,
      makeLock: (options) => createLock(client, options),
      close: () => client.disconnect(),
    });
  },
};

interface CallbackClient {
  on(event: "error", listener: (error: Error) => void): void;
  end(flush: boolean): void;
}

interface CallbackRedis {
  createClient(options: {
    host: string;
    port: number;
    db: number;
    password?: string;
    user?: string | undefined;
    tls?: object;
  }): CallbackClient;
}

interface Redislock {
  createLock(client: CallbackClient, options: { timeout: number; retries: number }): LockObject;
}

const redislockCapabilities: LockCapabilities = {
  renewal: "manual",
  fencing: "none",
  nodes: 1,
  client: "redis 3",
  sentinel: false,
  cluster: false,
  commandTimeout: "none",
};

/** The adapter for redislock 1.3.0. It uses the callback-based client node-redis 3, which has no command timeout. */
const redislock: LockModule = {
  capabilities: redislockCapabilities,
  changedDefaults: lockObjectChanges,
  packages: [npmPackages.redislock, npmPackages.callbackRedis],
  createLock(context) {
    const { createLock } = loadPackage<Redislock>(npmPackages.redislock);
    const { createClient } = loadPackage<CallbackRedis>(npmPackages.callbackRedis);
    const node = onlyNode(context, "redislock");
    // node-redis 3 takes the same options as ioredis, except that `username` is called `user`.
    const { username: user, ...options } = ioredisOptions(node);
    const client = createClient({ ...options, user });
    client.on("error", () => {});
    return createLockObjects({
      context,
      name: "redislock",
      capabilities: redislockCapabilities,
      makeLock: (options) => createLock(client, options),
      close: () => client.end(true),
    });
  },
};

export default { "ioredis-lock": ioredisLock, redislock };

interface Made {
  context: LockContext;
  name: string;
  capabilities: LockCapabilities;
  makeLock: (options: { timeout: number; retries: number }) => LockObject;
  close: () => void;
}

/**
 * The shared adapter for ioredis-lock and redislock. Both wrap server and connection errors, and keep only the message.
 */
function createLockObjects({ context, name, capabilities, makeLock, close }: Made): Lock {
  const retries = readRetries(name, context);
  const { db } = onlyNode(context, name);
  const nameOf = (key: string) => `${context.keyPrefix}lock:${key}`;
  const holds = new Map<string, LockObject>();
  return {
    capabilities,
    async acquire(key, ttlMs) {
      const lock = makeLock({ timeout: ttlMs, retries });
      try {
        await lock.acquire(nameOf(key));
      } catch (error) {
        return says(error, "Could not acquire lock") ? { outcome: "refused" } : acquireError(error);
      }
      holds.set(lock._id, lock);
      return { outcome: "granted", token: lock._id };
    },
    async extend(_key, token, ttlMs) {
      try {
        const hold = holds.get(token);
        if (!hold) return { outcome: "not-owner" };
        await hold.extend(ttlMs);
        return { outcome: "extended" };
      } catch (error) {
        return says(error, "had expired") ? { outcome: "not-owner" } : updateError(error);
      }
    },
    async release(_key, token) {
      const hold = holds.get(token);
      if (!hold) return { outcome: "not-owner" };
      holds.delete(token);
      try {
        await hold.release();
        return { outcome: "released" };
      } catch (error) {
        const expired = says(error, "had expired") || says(error, "has not been acquired");
        return expired ? { outcome: "not-owner" } : updateError(error);
      }
    },
    redisKeys: (key) => [{ node: 1, db, key: nameOf(key) }],
    async close() {
      close();
    },
  };
}

const says = (error: unknown, words: string) => error instanceof Error && error.message.includes(words);
