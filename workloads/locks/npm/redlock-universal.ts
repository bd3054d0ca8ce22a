import type { LockHandle, Lock as UniversalLock } from "redlock-universal";
import type {
  AcquireOutcome,
  ChangedDefault,
  Lock,
  LockCapabilities,
  LockContext,
  LockModule,
} from "../../../harness/contracts/lock-adapter.ts";
import { loadPackage } from "../../load-package.ts";
import { majorityOf } from "../quorum.ts";
import { acquireError, readRetries, updateError } from "../support.ts";
import {
  connectIoredisNodes,
  createNodeLog,
  failureOf,
  type Grant,
  type NodeTape,
  notGranted,
  singleAttemptSetting,
  usingLock,
} from "./libraries.ts";
import { npmPackages } from "./registry.ts";

type Universal = typeof import("redlock-universal");

const DEFAULT_RETRIES = 3;

const universalChanges: readonly ChangedDefault[] = [
  singleAttemptSetting("retryAttempts", DEFAULT_RETRIES, 0),
  { option: "ttl", libraryDefault: 30_000, used: "the TTL", why: "set to the run's TTL" },
];

function universalCapabilities({ quorum, using }: Shape): LockCapabilities {
  return { renewal: using ? "auto" : "manual", fencing: "none", nodes: quorum ? 5 : 1, client: "ioredis 6" };
}

interface Shape {
  /**
   * True: `createRedlock` on independent nodes. False: `createLock` on one server, with the library's circuit breaker.
   */
  quorum: boolean;
  /** True: `using()`, renewed by the library. False: the holder calls acquire, extend and release. */
  using: boolean;
}

/** The adapters for redlock-universal 0.8.5: on one server or a quorum, each with manual or automatic renewal. */
export default {
  "redlock-universal": universal("redlock-universal", { quorum: false, using: false }),
  "redlock-universal-using": universal("redlock-universal-using", { quorum: false, using: true }),
  "redlock-universal-redlock": universal("redlock-universal-redlock", { quorum: true, using: false }),
  "redlock-universal-redlock-using": universal("redlock-universal-redlock-using", { quorum: true, using: true }),
};

function universal(name: string, shape: Shape): LockModule {
  const create = shape.using ? createUniversalUsing : createUniversal;
  return {
    capabilities: universalCapabilities(shape),
    changedDefaults: universalChanges,
    packages: [npmPackages.redlockUniversal],
    createLock: (context) => create(context, name, shape),
  };
}

/**
 * The size of the cache of lock objects, which are reused because each has its own circuit breaker. The oldest are
 * evicted first.
 */
const KEPT_LOCKS = 1_000;

interface Opened {
  capabilities: LockCapabilities;
  nodes: number;
  lockFor(key: string, ttlMs: number): UniversalLock;
  tape(): NodeTape;
  notGranted(error: unknown, tape: NodeTape): AcquireOutcome;
  redisKeys: Lock["redisKeys"];
  close(): Promise<void>;
}

function open(context: LockContext, name: string, { quorum, using }: Shape): Opened {
  const retryAttempts = readRetries(name, context, DEFAULT_RETRIES);
  const { IoredisAdapter, createLock, createRedlock } = loadPackage<Universal>(npmPackages.redlockUniversal);
  const nodes = connectIoredisNodes({ ...context, nodes: quorum ? context.nodes : context.nodes.slice(0, 1) }, name);
  const log = createNodeLog();
  // Record calls on the library's Redis adapter rather than on the client, to also see the adapter's own 5 s timeouts.
  const adapters = nodes.clients.map((client, index) => {
    const adapter = new IoredisAdapter(client);
    for (const method of ["setNX", "delIfMatch", "extendIfMatch"]) log.watch(index + 1, adapter, method);
    return adapter;
  });
  const locks = new Map<string, { ttlMs: number; lock: UniversalLock }>();

  function make(key: string, ttlMs: number): UniversalLock {
    const config = { key: nodes.keyOf(key), ttl: ttlMs, retryAttempts };
    return quorum ? createRedlock({ ...config, adapters }) : createLock({ ...config, adapter: adapters[0]! });
  }

  return {
    capabilities: universalCapabilities({ quorum, using }),
    nodes: adapters.length,
    lockFor(key, ttlMs) {
      const known = locks.get(key);
      if (known?.ttlMs === ttlMs) return known.lock;
      const lock = make(key, ttlMs);
      locks.set(key, { ttlMs, lock });
      if (locks.size > KEPT_LOCKS) locks.delete(locks.keys().next().value as string);
      return lock;
    },
    tape: log.tape,
    notGranted(error, tape) {
      if (!(error instanceof Error) || error.name !== "LockAcquisitionError") return { outcome: "failed", error };
      if (quorum) return notGranted(error, { nodes: adapters.length, nodeErrors: tape.errors() });
      if (error.message.includes("is already held")) return { outcome: "refused" };
      if (error.message.includes("Circuit breaker")) return { outcome: "refused", reason: error.message };
      return acquireError(tape.errors()[0]?.error ?? error);
    },
    redisKeys: (key) => nodes.everywhere(nodes.keyOf(key)),
    close: nodes.close,
  };
}

const grantOf = ({ value, acquiredAt, ttl }: LockHandle): Grant => ({
  outcome: "granted",
  token: value,
  // The library does not expose the lock's expiry, so compute it as its own `using` does.
  validUntil: acquiredAt + ttl,
});

/** Adapts redlock-universal's manual API: acquire, extend and release. */
function createUniversal(context: LockContext, name: string, shape: Shape): Lock {
  const opened = open(context, name, shape);
  const holds = new Map<string, { lock: UniversalLock; handle: LockHandle }>();
  return {
    capabilities: opened.capabilities,
    async acquire(key, ttlMs) {
      const lock = opened.lockFor(key, ttlMs);
      const tape = opened.tape();
      try {
        const handle = await tape.record(() => lock.acquire());
        holds.set(handle.value, { lock, handle });
        return grantOf(handle);
      } catch (error) {
        return opened.notGranted(error, tape);
      }
    },
    async extend(_key, token, ttlMs) {
      const hold = holds.get(token);
      if (!hold) return { outcome: "not-owner" };
      const tape = opened.tape();
      try {
        if (await tape.record(() => hold.lock.extend(hold.handle, ttlMs))) return { outcome: "extended" };
      } catch (error) {
        return updateError(error);
      }
      return failureOf(tape);
    },
    async release(_key, token) {
      const hold = holds.get(token);
      if (!hold) return { outcome: "not-owner" };
      holds.delete(token);
      const tape = opened.tape();
      try {
        if (await tape.record(() => hold.lock.release(hold.handle))) return { outcome: "released" };
      } catch (error) {
        return updateError(error);
      }
      return failureOf(tape);
    },
    redisKeys: opened.redisKeys,
    close: opened.close,
  };
}

/**
 * Adapts redlock-universal's `using()`, which renews automatically and aborts a signal if that fails. Its release
 * returns no result, so the adapter infers one from the nodes' replies.
 */
function createUniversalUsing(context: LockContext, name: string, shape: Shape): Lock {
  const opened = open(context, name, shape);
  return usingLock<LockHandle, UniversalLock>({
    ...opened,
    using: (lock, routine) => lock.using(routine),
    grantOf,
    async released(ended, tape) {
      await ended;
      const releases = tape.calls.filter(({ method }) => method === "delIfMatch");
      const freed = releases.filter(({ result }) => "reply" in result && result.reply === true).length;
      return freed >= majorityOf(opened.nodes) ? { outcome: "released" } : failureOf(tape);
    },
  });
}
