import type { Lock, LockCapabilities, LockContext, LockModule } from "../../harness/contracts/lock-adapter.ts";
import {
  acquireError,
  connectSingle,
  EXTEND_IF_OWNER,
  milliseconds,
  newToken,
  RELEASE_IF_OWNER,
  readOptions,
  releaseIfOwner,
  type Scripts,
  updateError,
  type WithScripts,
} from "./support.ts";

export const capabilities: LockCapabilities = { renewal: "none", fencing: "none", nodes: 1, client: "ioredis 6" };

/** The basic single-server lock: SET NX PX to acquire, and a script that checks the owner to release. */
const setNx: LockModule = {
  capabilities,
  createLock(context) {
    readOptions("set-nx", {}, context.options);
    return createSetNx(context, "set-nx").setNx;
  },
};

type OwnerScripts = "extendIfOwner" | "releaseIfOwner";

/** The `set-nx` lock with its client and helpers. Other single-server locks build on it by overriding some methods. */
export interface SetNx<Names extends string = never> {
  client: WithScripts<Names | OwnerScripts>;
  /** Maps a lock's name to its prefixed Redis key. */
  redisKey(key: string): string;
  /** The plain lock: it acquires with `SET key token PX ttl NX`, checks the owner on release, and is never renewed. */
  setNx: Lock;
}

/**
 * Creates the basic SET NX lock, and exposes its client for variants to build on.
 * @param scripts extra Lua scripts to define on the client
 */
export function createSetNx<Names extends string = never>(
  context: LockContext,
  name: string,
  scripts?: Scripts<Names>,
): SetNx<Names> {
  const { client, db } = connectSingle<Names | OwnerScripts>(context, name, {
    extendIfOwner: { lua: EXTEND_IF_OWNER, numberOfKeys: 1 },
    releaseIfOwner: { lua: RELEASE_IF_OWNER, numberOfKeys: 1 },
    ...scripts,
  } as Scripts<Names | OwnerScripts>);
  const redisKey = (key: string) => `${context.keyPrefix}lock:${key}`;
  const lock: Lock = {
    capabilities,
    async acquire(key, ttlMs) {
      const token = newToken();
      try {
        const reply = await client.set(redisKey(key), token, "PX", ttlMs, "NX");
        return reply === "OK" ? { outcome: "granted", token } : { outcome: "refused" };
      } catch (error) {
        return acquireError(error);
      }
    },
    release: (key, token) => releaseIfOwner(client, redisKey(key), token),
    redisKeys: (key) => [{ node: 1, db, key: redisKey(key) }],
    async close() {
      client.disconnect();
    },
  };
  return { client, redisKey, setNx: lock };
}

const fencedCapabilities: LockCapabilities = { ...capabilities, fencing: "atomic" };

/**
 * Acquires a lock, and returns its fencing token, or 0 if another client holds the lock. KEYS: lock, counter. ARGV:
 * owner token, TTL in ms. A client that retries after a lost reply finds its own owner token, and gets the same fencing
 * token again. The counter has no TTL, because it must outlive every lease.
 */
const ACQUIRE_FENCED = `
local holder = redis.call("GET", KEYS[1])
if holder == ARGV[1] then return tonumber(redis.call("GET", KEYS[2])) end
if holder then return 0 end
redis.call("SET", KEYS[1], ARGV[1], "PX", ARGV[2])
return redis.call("INCR", KEYS[2])`;

/** `set-nx` with a fencing token that grows with every acquisition of the key. Never renewed. */
const setNxFenced: LockModule = {
  capabilities: fencedCapabilities,
  createLock(context) {
    readOptions("set-nx-fenced", {}, context.options);
    const { client, db } = connectSingle(context, "set-nx-fenced", {
      acquireFenced: { lua: ACQUIRE_FENCED, numberOfKeys: 2 },
      releaseIfOwner: { lua: RELEASE_IF_OWNER, numberOfKeys: 1 },
    });
    // The braces are a hash tag. They put the lock key and its counter in one slot, which a script on Redis Cluster
    // requires.
    const lockKey = (key: string) => `${context.keyPrefix}lock:{${key}}`;
    const counterKey = (key: string) => `${context.keyPrefix}fence:{${key}}`;
    return {
      capabilities: fencedCapabilities,
      async acquire(key, ttlMs) {
        const token = newToken();
        try {
          const fencingToken = Number(await client.acquireFenced(lockKey(key), counterKey(key), token, ttlMs));
          return fencingToken === 0 ? { outcome: "refused" } : { outcome: "granted", token, fencingToken };
        } catch (error) {
          return acquireError(error);
        }
      },
      release: (key, token) => releaseIfOwner(client, lockKey(key), token),
      redisKeys: (key) => [
        { node: 1, db, key: lockKey(key) },
        { node: 1, db, key: counterKey(key), role: "counter" },
      ],
      async close() {
        client.disconnect();
      },
    };
  },
};

const doneMarkerCapabilities: LockCapabilities = { ...capabilities, oncePerKey: true };

/** How long a finished job's marker is kept. It must exceed the queue's longest redelivery delay. */
const DEFAULT_HORIZON_MS = 3_600_000;

/** Acquires the lock unless the job is marked as done. KEYS: lock, done marker. ARGV: token, TTL in ms. */
const ACQUIRE_UNLESS_DONE = `
if redis.call("EXISTS", KEYS[2]) == 1 then return "done" end
if redis.call("SET", KEYS[1], ARGV[1], "NX", "PX", ARGV[2]) then return "granted" end
return "held"`;

/**
 * Releases the lock, and marks a finished job as done even if its lease has expired. KEYS: lock, done marker. ARGV:
 * token, and the marker's TTL in ms, or 0 for an unfinished job.
 */
const RELEASE_AND_MARK = `
if tonumber(ARGV[2]) > 0 then redis.call("SET", KEYS[2], ARGV[1], "PX", ARGV[2]) end
if redis.call("GET", KEYS[1]) == ARGV[1] then return redis.call("DEL", KEYS[1]) end
return 0`;

/**
 * A `set-nx` lock that remembers finished jobs. A release with `done` atomically frees the lock and sets a done marker.
 * For `horizonMs`, every acquire of the key is then refused with the reason `done`. So a redelivery after the release
 * is refused, whether the job was acknowledged before or after the release.
 *
 * Only the release sets the marker. A holder that dies, or never learns that its acknowledgement arrived, leaves none.
 * Each job needs its own key.
 */
const setNxDoneMarker: LockModule = {
  capabilities: doneMarkerCapabilities,
  createLock(context) {
    const { horizonMs = DEFAULT_HORIZON_MS } = readOptions(
      "set-nx-done-marker",
      { horizonMs: milliseconds },
      context.options,
    );
    const { client, db } = connectSingle(context, "set-nx-done-marker", {
      acquireUnlessDone: { lua: ACQUIRE_UNLESS_DONE, numberOfKeys: 2 },
      releaseAndMark: { lua: RELEASE_AND_MARK, numberOfKeys: 2 },
    });
    const lockKey = (key: string) => `${context.keyPrefix}lock:{${key}}`;
    const markKey = (key: string) => `${context.keyPrefix}done:{${key}}`;
    return {
      capabilities: doneMarkerCapabilities,
      async acquire(key, ttlMs) {
        const token = newToken();
        try {
          const reply = await client.acquireUnlessDone(lockKey(key), markKey(key), token, ttlMs);
          if (reply === "granted") return { outcome: "granted", token };
          return reply === "done" ? { outcome: "refused", reason: "done" } : { outcome: "refused" };
        } catch (error) {
          return acquireError(error);
        }
      },
      async release(key, token, { done = false } = {}) {
        try {
          const deleted = await client.releaseAndMark(lockKey(key), markKey(key), token, done ? horizonMs : 0);
          return deleted === 1 ? { outcome: "released" } : { outcome: "not-owner" };
        } catch (error) {
          return updateError(error);
        }
      },
      redisKeys: (key) => [
        { node: 1, db, key: lockKey(key) },
        { node: 1, db, key: markKey(key), role: "mark" },
      ],
      async close() {
        client.disconnect();
      },
    };
  },
};

export default { "set-nx": setNx, "set-nx-fenced": setNxFenced, "set-nx-done-marker": setNxDoneMarker };
