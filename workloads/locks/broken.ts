import { hostname } from "node:os";
import type { Lock, LockCapabilities, LockContext, LockModule } from "../../harness/contracts/lock-adapter.ts";
import { connectRedlockNode, gatherVotes, majorityOf, outcomeOf, type RedlockNode, type Vote } from "./quorum.ts";
import { capabilities, createSetNx, type SetNx } from "./set-nx.ts";
import {
  acquireError,
  connectNode,
  milliseconds,
  newToken,
  onlyNode,
  readOptions,
  type Scripts,
  text,
  updateError,
} from "./support.ts";

/**
 * Deliberately broken locks, grouped by kind of bug. Each proves that a check, named in registry.ts, detects its bug.
 * The single-server ones are the `set-nx` lock with some methods overridden.
 */
export default {
  // Locks with bugs in their release

  /** Deliberate bug: release deletes the key without checking its owner. */
  "broken-release-without-owner": broken({
    wrong: ({ client, redisKey }) => ({
      async release(key) {
        try {
          return { outcome: (await client.del(redisKey(key))) === 1 ? "released" : "not-owner" };
        } catch (error) {
          return updateError(error);
        }
      },
    }),
  }),

  /** Deliberate bug: release checks the owner with GET and then sends DEL, which is not atomic. */
  "broken-get-then-del": broken({
    wrong: ({ client, redisKey }) => ({
      async release(key, token) {
        try {
          if ((await client.get(redisKey(key))) !== token) return { outcome: "not-owner" };
          return { outcome: (await client.del(redisKey(key))) === 1 ? "released" : "not-owner" };
        } catch (error) {
          return updateError(error);
        }
      },
    }),
  }),

  // Locks with bugs in their expiry

  /** Deliberate bug: sets the TTL in a second command, so a crash in between leaves the key locked forever. */
  "broken-setnx-then-pexpire": broken({
    wrong: ({ client, redisKey }) => ({
      async acquire(key, ttlMs) {
        const token = newToken();
        try {
          if ((await client.setnx(redisKey(key), token)) !== 1) return { outcome: "refused" };
          await client.pexpire(redisKey(key), ttlMs);
          return { outcome: "granted", token };
        } catch (error) {
          return acquireError(error);
        }
      },
    }),
  }),

  /** Deliberate bug: the key has no TTL, so a holder that dies leaves it locked forever. */
  "broken-no-ttl": broken({
    capabilities: { lease: "never" },
    wrong: ({ client, redisKey }) => ({
      async acquire(key) {
        const token = newToken();
        try {
          const reply = await client.set(redisKey(key), token, "NX");
          return reply === "OK" ? { outcome: "granted", token } : { outcome: "refused" };
        } catch (error) {
          return acquireError(error);
        }
      },
    }),
  }),

  /**
   * Deliberate bug: stores the expiry as a timestamp, which one client's clock sets and another's evaluates, as in the
   * old recipe in Redis's SETNX docs. The takeover is atomic here, so that clock skew is the only flaw.
   */
  "broken-wall-clock": broken({
    scripts: {
      /**
       * A Lua compare-and-set that takes over an expired lock, unless its value has changed. ARGV: old value, new
       * value.
       */
      takeOver: {
        lua: `if redis.call("get", KEYS[1]) == ARGV[1] then redis.call("set", KEYS[1], ARGV[2]) return 1 else return 0 end`,
        numberOfKeys: 1,
      },
    },
    wrong: ({ context, client, redisKey }) => ({
      async acquire(key, ttlMs) {
        const endsAt = context.clock.now() + ttlMs;
        const token = `${endsAt}:${newToken()}`;
        const granted = { outcome: "granted", token, validUntil: endsAt } as const;
        try {
          if ((await client.setnx(redisKey(key), token)) === 1) return granted;
          const found = await client.get(redisKey(key));
          if (found === null || Number.parseInt(found, 10) > context.clock.now()) return { outcome: "refused" };
          return (await client.takeOver(redisKey(key), found, token)) === 1 ? granted : { outcome: "refused" };
        } catch (error) {
          return acquireError(error);
        }
      },
    }),
  }),

  "broken-redlock-without-validity": redlockWithoutValidity(),

  // Locks with bugs in their renewal

  /** Deliberate bug: renews on a timer but ignores the result, so the holder is never told that it lost the lock. */
  "broken-never-tells": broken({
    capabilities: { renewal: "auto" },
    wrong: ({ client, redisKey, setNx }) =>
      renewed(setNx, (key, token, ttlMs) => client.extendIfOwner(redisKey(key), token, ttlMs)),
  }),

  /** Deliberate bug: acquires with a TTL in milliseconds, but renews with that TTL rounded down to whole seconds. */
  "broken-renews-in-seconds": broken({
    capabilities: { renewal: "auto" },
    scripts: {
      /** ARGV: token, TTL in seconds. */
      expireIfOwner: {
        lua: `if redis.call("GET", KEYS[1]) == ARGV[1] then return redis.call("EXPIRE", KEYS[1], ARGV[2]) else return 0 end`,
        numberOfKeys: 1,
      },
    },
    wrong: ({ client, redisKey, setNx }) =>
      renewed(setNx, (key, token, ttlMs) => client.expireIfOwner(redisKey(key), token, Math.floor(ttlMs / 1000))),
  }),

  /**
   * Deliberate bug: release does not stop the renewal timer, which runs until it finds the key gone. If the next holder
   * acquires first, that holder's key is renewed forever.
   */
  "broken-renewal-outlives-release": broken({
    capabilities: { renewal: "auto" },
    wrong({ context, client, redisKey, setNx }) {
      const shape = { renewEveryMs: milliseconds };
      const { renewEveryMs } = readOptions("broken-renewal-outlives-release", shape, context.options);
      const timers = new Set<NodeJS.Timeout>();
      function renewUntilGone(key: string, ttlMs: number): void {
        const timer = setInterval(async () => {
          const replied = await client.pexpire(redisKey(key), ttlMs).catch(() => 1);
          if (replied === 1) return;
          clearInterval(timer);
          timers.delete(timer);
        }, renewEveryMs ?? thirdOf(ttlMs));
        timers.add(timer);
      }
      return {
        async acquire(key, ttlMs, options) {
          const outcome = await setNx.acquire(key, ttlMs, options);
          if (outcome.outcome === "granted") renewUntilGone(key, ttlMs);
          return outcome;
        },
        async close() {
          for (const timer of timers) clearInterval(timer);
          await setNx.close();
        },
      };
    },
  }),

  // Locks with bugs in their owner or fencing tokens

  /** Deliberate bug: all jobs of a process share one owner token, so they do not exclude each other. */
  "broken-reentrant-by-process": broken({
    scripts: {
      /** Acquires the key if it is free, or already holds the caller's token. ARGV: token, TTL in ms. */
      acquireOrEnterAgain: {
        lua: `
local holder = redis.call("get", KEYS[1])
if holder and holder ~= ARGV[1] then return 0 end
redis.call("set", KEYS[1], ARGV[1], "px", ARGV[2])
return 1`,
        numberOfKeys: 1,
      },
    },
    wrong({ context, client, redisKey }) {
      const shape = { identity: text };
      const { identity = `${hostname()}:${process.pid}` } = readOptions(
        "broken-reentrant-by-process",
        shape,
        context.options,
      );
      return {
        async acquire(key, ttlMs) {
          try {
            const granted = await client.acquireOrEnterAgain(redisKey(key), identity, ttlMs);
            return granted === 1 ? { outcome: "granted", token: identity } : { outcome: "refused" };
          } catch (error) {
            return acquireError(error);
          }
        },
      };
    },
  }),

  /**
   * Deliberate bug: gets the fencing token in a separate command after acquiring. If that command is delayed beyond the
   * lease, the next holder has the lower token.
   */
  "broken-fence-after-set": broken({
    capabilities: { fencing: "non-atomic" },
    wrong({ context, client, setNx }) {
      const counterKey = (key: string) => `${context.keyPrefix}fence:${key}`;
      return {
        async acquire(key, ttlMs, options) {
          const outcome = await setNx.acquire(key, ttlMs, options);
          if (outcome.outcome !== "granted") return outcome;
          try {
            return { ...outcome, fencingToken: await client.incr(counterKey(key)) };
          } catch (error) {
            return acquireError(error);
          }
        },
        redisKeys: (key) =>
          setNx.redisKeys(key).flatMap((lockKey) => [lockKey, { ...lockKey, key: counterKey(key), role: "counter" }]),
      };
    },
  }),

  // Locks with bugs in their error handling or waiting

  /** Deliberate bug: treats a Redis error or timeout as a successful acquire. */
  "broken-grants-on-error": broken({
    wrong: ({ client, redisKey }) => ({
      async acquire(key, ttlMs) {
        const token = newToken();
        const reply = await client.set(redisKey(key), token, "PX", ttlMs, "NX").catch(() => "OK");
        return reply === "OK" ? { outcome: "granted", token } : { outcome: "refused" };
      },
    }),
  }),

  /** Deliberate bug: retries SET NX after a lost reply, and mistakes its own key for another holder's. */
  "broken-refused-by-itself": broken({
    wrong: ({ client, redisKey }) => ({
      async acquire(key, ttlMs) {
        const token = newToken();
        for (let attemptsLeft = 3; ; attemptsLeft--) {
          try {
            const reply = await client.set(redisKey(key), token, "PX", ttlMs, "NX");
            return reply === "OK" ? { outcome: "granted", token } : { outcome: "refused" };
          } catch (error) {
            if (attemptsLeft === 0) return acquireError(error);
          }
        }
      },
    }),
  }),

  /**
   * Deliberate bug: waiters retry only when a release is published, which never happens if the holder dies or the key
   * expires.
   */
  "broken-waits-for-release": broken({
    // Calls count as hanging after 2 s, because this lock claims to retry as soon as the key is free.
    capabilities: { budgetMs: 2_000 },
    scripts: {
      /** Deletes the key if it is the caller's, and notifies the waiters. ARGV: token, channel. */
      releaseAndTell: {
        lua: `
if redis.call("get", KEYS[1]) ~= ARGV[1] then return 0 end
redis.call("del", KEYS[1])
redis.call("publish", ARGV[2], ARGV[1])
return 1`,
        numberOfKeys: 1,
      },
    },
    wrong({ context, client, redisKey, setNx }) {
      const listener = connectNode(onlyNode(context, "broken-waits-for-release"), context);
      const channelOf = (token: string) => `${context.keyPrefix}released:${token}`;

      async function untilReleased(key: string, holder: string): Promise<void> {
        const channel = channelOf(holder);
        const released = new Promise<void>((resolve) => {
          const hear = (heard: string) => {
            if (heard !== channel) return;
            listener.off("message", hear);
            resolve();
          };
          listener.on("message", hear);
        });
        await listener.subscribe(channel);
        // Check again after subscribing, because the holder may have released in the meantime.
        if ((await client.get(redisKey(key))) === holder) await released;
        await listener.unsubscribe(channel);
      }

      return {
        async acquire(key, ttlMs) {
          const token = newToken();
          try {
            while ((await client.set(redisKey(key), token, "PX", ttlMs, "NX")) !== "OK") {
              const holder = await client.get(redisKey(key));
              if (holder !== null) await untilReleased(key, holder);
            }
            return { outcome: "granted", token };
          } catch (error) {
            return acquireError(error);
          }
        },
        async release(key, token) {
          try {
            const deleted = await client.releaseAndTell(redisKey(key), token, channelOf(token));
            return { outcome: deleted === 1 ? "released" : "not-owner" };
          } catch (error) {
            return updateError(error);
          }
        },
        async close() {
          listener.disconnect();
          await setNx.close();
        },
      };
    },
  }),
} satisfies Record<string, LockModule>;

interface Broken<Names extends string> {
  /** The capabilities that differ from those of `set-nx`. */
  capabilities?: Partial<LockCapabilities>;
  /** Extra Lua scripts to define on the lock's ioredis client. */
  scripts?: Scripts<Names>;
  /** Returns the buggy methods that override those of the correct `set-nx` lock. */
  wrong(parts: SetNx<Names> & { context: LockContext }): Partial<Lock>;
}

function broken<Names extends string = never>(mistake: Broken<Names>): LockModule {
  const own: LockCapabilities = { ...capabilities, ...mistake.capabilities };
  return {
    capabilities: own,
    createLock(context) {
      const parts = createSetNx<Names>(context, "a broken lock", mistake.scripts);
      return { ...parts.setNx, capabilities: own, ...mistake.wrong({ context, ...parts }) };
    },
  };
}

/**
 * Adds renewal to a lock: each held key is renewed every third of its TTL until it is released. The results of renewals
 * are ignored.
 */
function renewed(
  setNx: Lock,
  renew: (key: string, token: string, ttlMs: number) => Promise<unknown>,
): Pick<Lock, "acquire" | "release" | "close"> {
  const timers = new Map<string, NodeJS.Timeout>();
  return {
    async acquire(key, ttlMs, options) {
      const outcome = await setNx.acquire(key, ttlMs, options);
      if (outcome.outcome !== "granted") return outcome;
      const { token } = outcome;
      timers.set(
        token,
        setInterval(() => void renew(key, token, ttlMs).catch(() => {}), thirdOf(ttlMs)),
      );
      return outcome;
    },
    release(key, token) {
      clearInterval(timers.get(token));
      timers.delete(token);
      return setNx.release(key, token);
    },
    async close() {
      for (const timer of timers.values()) clearInterval(timer);
      await setNx.close();
    },
  };
}

function thirdOf(ttlMs: number): number {
  return Math.max(1, Math.floor(ttlMs / 3));
}

/** Deliberate bug: a Redlock that requires a majority, but does not subtract the acquire's duration from the lease. */
function redlockWithoutValidity(): LockModule {
  const capabilities: LockCapabilities = { renewal: "none", fencing: "none", nodes: 5, client: "ioredis 6" };
  /** A per-node timeout longer than any lease, so that a slow acquire can succeed after its lease has expired. */
  const longMs = 60_000;
  return {
    capabilities,
    async createLock(context) {
      const limitMs = context.commandTimeoutMs ?? longMs;
      const nodes = await Promise.all(context.nodes.map((node, index) => connectRedlockNode(node, index + 1)));
      const redisKey = (key: string) => `${context.keyPrefix}lock:${key}`;
      const ask = (question: (node: RedlockNode) => Promise<Vote>) => gatherVotes(nodes.map(question));
      return {
        capabilities,
        async acquire(key, ttlMs) {
          const token = newToken();
          const votes = await ask((node) => node.set(redisKey(key), token, ttlMs, limitMs));
          const outcome = outcomeOf(votes);
          if (outcome === "yes") return { outcome: "granted", token };
          await Promise.all(nodes.map((node) => node.release(redisKey(key), token, limitMs)));
          if (outcome === "no") return { outcome: "refused" };
          const nodeErrors = votes.flatMap((vote) => ("error" in vote ? [{ node: vote.node, error: vote.error }] : []));
          return { outcome: "indeterminate", error: new Error("too few nodes answered"), nodeErrors };
        },
        async release(key, token) {
          const votes = await ask((node) => node.release(redisKey(key), token, limitMs));
          if (outcomeOf(votes) === "yes") return { outcome: "released" };
          const denied = votes.filter(({ vote }) => vote === "no").length >= majorityOf(votes.length);
          return denied ? { outcome: "not-owner" } : { outcome: "unknown", error: new Error("no majority released") };
        },
        redisKeys: (key) => nodes.map(({ node, db }) => ({ node, db, key: redisKey(key) })),
        async close() {
          for (const node of nodes) node.close();
        },
      };
    },
  };
}
