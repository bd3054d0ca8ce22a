import type { Clock } from "./clock.ts";
import type { NeededPackage } from "./module-ref.ts";

/**
 * The address of a Redis server for the client of a lock. If the run has a fault proxy, this is an address of the
 * proxy.
 */
export interface LockNode {
  host: string;
  port: number;
  tls?: boolean;
  /** The name in the server's certificate, if it differs from `host`. It differs behind the fault proxy. */
  tlsServerName?: string;
  /** True: accept any certificate, because the URL has `?ssl_cert_reqs=none`. */
  tlsSkipsVerification?: boolean;
  username?: string;
  password?: string;
  /** Database number. */
  db: number;
  /**
   * The source address for connections of this worker, such as `127.0.1.2`. The proxy recognises the worker by this
   * address, so that a partition can name a worker. If your client library cannot set a source address, ignore it.
   */
  localAddress?: string;
  /**
   * Present if sentinels name the primary. The client asks them for its address, and asks again when the primary is
   * gone. `host` and `port` are the address of the primary at the start.
   */
  sentinel?: SentinelAddress;
  /**
   * Present if this is a Redis Cluster, which counts as one node. It needs a cluster client:
   * `new Cluster(node.cluster.nodes)`.
   */
  cluster?: { nodes: { host: string; port: number }[] };
}

/** The sentinels that know the address of the primary. */
export interface SentinelAddress {
  /** The name that the sentinels know the primary by. */
  primaryName: string;
  sentinels: readonly { host: string; port: number }[];
}

/** The argument of `createLock`. Each worker process has one. */
export interface LockContext {
  /** One node, or the independent nodes of a quorum lock, in the order `node:1`, `node:2`, ... */
  nodes: readonly LockNode[];
  /** Every key that the lock writes must contain this prefix. On an external server, the run touches no other keys. */
  keyPrefix: string;
  /** The wall clock of the worker. Faults can move it, and make it run faster or slower. */
  clock: Clock;
  /** A clock in ms that never jumps, to measure how long something took. Absent: use `performance.now()`. */
  monotonicMs?: () => number;
  /**
   * Time limit for one Redis command, in ms. Absent: use the default of the client library. Many libraries then wait
   * for ever.
   */
  commandTimeoutMs?: number | undefined;
  /**
   * True with `--rate max --keys N`: `acquire` should wait for a held key, if the lock has a way to. After a refusal,
   * the worker asks again.
   */
  mayWait?: boolean | undefined;
  /** The options of your lock, from the command line or the configuration. */
  options: Readonly<Record<string, unknown>>;
}

/** What a lock can do. If a scenario needs something else, it is *not applicable* in the matrix, and not a failure. */
export interface LockCapabilities {
  /** `auto`: the lock renews itself. `manual`: it has `extend`. `none`: the lease ends after its TTL. */
  renewal: "auto" | "manual" | "none";
  /**
   * What ends a lock that is not released:
   * - `ttl` (default): its TTL.
   * - `connection`: the end of the holder's connection.
   * - `never`: nothing. This is a mistake of the lock, and is judged like a TTL that the lock does not keep.
   * - `own`: a TTL that the lock may choose itself.
   */
  lease?: "ttl" | "connection" | "never" | "own";
  /**
   * `atomic`: one step grants the lock and makes the fencing token. `non-atomic`: these are two steps. `none`: it has
   * no fencing token.
   */
  fencing: "atomic" | "non-atomic" | "none";
  /** How many independent Redis servers the lock needs: 1, or more for a lock that needs a majority, such as 5. */
  nodes: number;
  /** How many workers may hold one name at the same time, as in a semaphore. Default: 1. */
  holders?: number;
  /** Only with `lease: "own"`. True: the lease is never shorter than the TTL that the lock was asked for. */
  keepsTtl?: boolean;
  /** False: the lock always grants, because something else decides, such as a queue. Its answers are not judged. */
  decides?: boolean;
  /** False: a release does not report whether the worker still had the lock. An example is `withLock(name, work)`. */
  tellsLoss?: boolean;
  /** False: the lock is not stored in Redis, so faults of Redis commands do not affect it. */
  usesRedis?: boolean;
  /** The client library and its major version: `ioredis 6`, `redis 5`. */
  client: string;
  /** True: when a job is done, its key is refused for some time. So every job needs another key. */
  oncePerKey?: boolean;
  /**
   * What `commandTimeoutMs` does. `full`, the default: it limits every command. `unsent`: it limits only commands that
   * the client could not write yet. `none`: the client has no such limit.
   */
  commandTimeout?: "full" | "unsent" | "none";
  /** False: the lock cannot ask sentinels for the primary. It is then refused with the topology `sentinel`. */
  sentinel?: boolean;
  /** False: the lock has no cluster client. It is then refused with the topology `cluster`. */
  cluster?: boolean;
  /**
   * The longest time for one acquire, extend or release, in ms, with all retries, as the library documents it. Absent:
   * an operation counts as hanging after TTL + 5 s.
   */
  budgetMs?: number;
}

/** An option of a library to which the adapter gives another value than the library's default. */
export interface ChangedDefault {
  /** The name of the option in the library: `retryCount`. */
  option: string;
  /** The library's default. `null`: it has no default. */
  libraryDefault: string | number | boolean | null;
  /** The value that the adapter sets, or a description of it, such as `the TTL`. */
  used: string | number | boolean;
  /** Why, in a few words, without a full stop at the end. */
  why: string;
  /** True: with `mayWait`, the adapter keeps the library's default. */
  unlessWaiting?: boolean;
}

/** The error of one node of a lock that needs a majority. Reports show it beside "no quorum". */
export interface NodeError {
  /** Index of the node, from 1. */
  node: number;
  error: unknown;
}

/**
 * A lock in another process times its calls there, so that the way to this process is not in the figures. The checks do
 * not use this time.
 */
interface OwnTime {
  tookNs?: number | undefined;
}

export type AcquireOutcome = OwnTime &
  (
    | {
        outcome: "granted";
        /** Identifies this grant. `release` and `extend` get it as an argument. */
        token: string;
        /** Grows with every grant of the key. Absent: the lock has no fencing tokens. */
        fencingToken?: number;
        /**
         * Until when the worker has the lock, as the lock promises it: ms since the epoch, by the wall clock of the
         * worker.
         */
        validUntil?: number;
        /**
         * True: the lock watches this grant, and calls the listener of `onLost` when its lease ends. A lock with
         * `tellsLoss: false` may say so here.
         */
        watchesLease?: boolean;
      }
    /**
     * The lock was not granted. A reason is needed only if nobody holds it, as when a fair lock lets another worker go
     * first. With the reason `done`, the job of this key is already done. The worker may then acknowledge the delivery.
     */
    | { outcome: "refused"; reason?: string }
    /** An error came back, and the worker certainly does not have the lock. */
    | { outcome: "failed"; error: unknown; nodeErrors?: readonly NodeError[] }
    /** No answer came in time. The worker may have the lock. */
    | { outcome: "indeterminate"; error: unknown; nodeErrors?: readonly NodeError[] }
  );

export type ExtendOutcome =
  | { outcome: "extended"; validUntil?: number }
  | { outcome: "not-owner" }
  | { outcome: "failed"; error: unknown }
  | { outcome: "unknown"; error: unknown };

interface JobRetry {
  /**
   * Set by `defineLock` if a lock such as `withLock` ran a failed job again: the time from the failure to the retry.
   */
  retriedAfterNs?: number | undefined;
}

export type ReleaseOutcome = OwnTime &
  JobRetry &
  (
    | { outcome: "released" }
    | { outcome: "not-owner" }
    | { outcome: "failed"; error: unknown }
    | { outcome: "unknown"; error: unknown }
  );

/** The lock calls this when it learns that its holder has lost it. */
export type LostListener = (lost: { key: string; token: string; reason: string }) => void;

/** Further arguments of `release`. */
export interface ReleaseOptions {
  /** True: the job succeeded. Only locks that remember which jobs are done need this. */
  done?: boolean;
  /** The error of the job. If the library runs the job itself, its adapter throws this error there. */
  error?: unknown;
}

/** A Redis key of a lock. The command trace and the clean-up need it. */
export interface PhysicalKey {
  /** Index of the node, from 1. */
  node: number;
  db: number;
  key: string;
  /**
   * `lock`, the default: the key exists while a worker has the lock, and only this worker may delete or extend it.
   * `counter` counts fencing tokens, and `mark` says that a job is done. Both stay after the release.
   */
  role?: "lock" | "counter" | "mark";
}

/** A lock under test. */
export interface Lock {
  readonly capabilities: LockCapabilities;
  /**
   * Tries once to get the lock. Only retry if an option of your lock, or `mayWait` of its context, asks for it.
   * @param ttlMs the lease, in ms
   * @param options.signal is aborted when the worker ends. A lock that waits for its turn should then give up
   */
  acquire(key: string, ttlMs: number, options: { signal: AbortSignal }): Promise<AcquireOutcome>;
  /** Renews the lease, for `ttlMs` from now. Needed if `capabilities.renewal` is `manual`. */
  extend?(key: string, token: string, ttlMs: number): Promise<ExtendOutcome>;
  release(key: string, token: string, options?: ReleaseOptions): Promise<ReleaseOutcome>;
  /** Sets the listener for lost locks. There is only one. Leave this out if the lock cannot know that it was lost. */
  onLost?(listener: LostListener): void;
  /** The Redis keys that the lock uses for this key. */
  redisKeys(key: string): readonly PhysicalKey[];
  /** Closes every connection and ends every timer. */
  close(): Promise<void>;
  /** True: the lock came without `close`, so what stays open at the end is no defect. */
  readonly staysOpen?: boolean;
  /**
   * Set by `defineLock` for a lock that runs a function while it is held. `--rate max` calls it without `acquire` and
   * `release`.
   */
  readonly routine?: RoutineLock;
}

export type CreateLock = (context: LockContext) => Lock | Promise<Lock>;

/** The exports of a lock module, by name or in the default export. */
export interface LockModule {
  createLock: CreateLock;
  /** What the lock can do. With this, options that do not fit are refused before anything starts. */
  capabilities?: LockCapabilities | undefined;
  /** Packages that the user must install. They are loaded when `createLock` is called. */
  packages?: readonly NeededPackage[];
  /** For an adapter of a library: the options that differ from the library's defaults. Reports name them. */
  changedDefaults?: readonly ChangedDefault[] | undefined;
}

/**
 * Types a lock module, which has `capabilities` and `createLock`. For a lock that runs a function while it is held,
 * `using` is enough.
 * @example
 * export default defineLock({
 *   using: ({ keyPrefix }) => ({ run: (name, work, ttlMs) => withLock(keyPrefix + name, ttlMs, work) }),
 * });
 */
export function defineLock(module: LockModule | UnclosedLockModule | RoutineLockModule): LockModule {
  // A worker adds the missing `close` when it checks the lock.
  return "using" in module ? lockModuleOf(module) : (module as LockModule);
}

interface UnclosedLockModule extends Omit<LockModule, "createLock"> {
  createLock(context: LockContext): Omit<Lock, "close"> | Promise<Omit<Lock, "close">>;
}

/**
 * Stops ioredis from asking each server for the maintenance notices of Redis Enterprise. In virtual time, every further
 * command shifts the random delays, and so changes what a stored schedule does.
 */
export const NO_MAINTENANCE_NOTICES = { maintNotifications: "disabled" } as const;

/**
 * The options for `new Redis()` of ioredis: address, login, TLS and database of the node, and its sentinels if it has
 * any.
 * @example
 * const redis = new Redis(ioredisOptions(context.nodes[0], context));
 */
export function ioredisOptions(
  { host, port, db, username, password, localAddress, sentinel, tls, tlsServerName, tlsSkipsVerification }: LockNode,
  { commandTimeoutMs }: Pick<LockContext, "commandTimeoutMs"> = {},
): IoredisOptions {
  const options: IoredisOptions = { host, port, db, ...NO_MAINTENANCE_NOTICES };
  if (username !== undefined) options.username = username;
  if (password !== undefined) options.password = password;
  if (localAddress !== undefined) options.localAddress = localAddress;
  if (tls) options.tls = tlsServerName === undefined ? {} : { servername: tlsServerName };
  if (tls && tlsSkipsVerification) options.tls = { ...options.tls, rejectUnauthorized: false };
  if (sentinel) {
    options.sentinels = sentinel.sentinels.map((each) => ({ ...each }));
    options.name = sentinel.primaryName;
  }
  if (commandTimeoutMs !== undefined) options.commandTimeout = commandTimeoutMs;
  return options;
}

export interface IoredisOptions {
  host: string;
  port: number;
  db: number;
  username?: string;
  password?: string;
  localAddress?: string;
  tls?: { servername?: string; rejectUnauthorized?: boolean };
  sentinels?: { host: string; port: number }[];
  /** The name by which the sentinels know the primary. */
  name?: string;
  /** Time limit for one command, in ms. */
  commandTimeout?: number;
  maintNotifications?: "disabled";
}

/** A lock that runs a function while it is held: `withLock(name, work)`. */
interface RoutineLock {
  /**
   * Acquires the lock, calls `work`, waits for its promise, and releases the lock. If another worker has the lock,
   * `run` throws, or resolves without calling `work`. A lock that notices that it was lost can give `work` a signal,
   * and abort it then.
   */
  run(name: string, work: (signal?: AbortSignal) => Promise<void>, ttlMs: number): Promise<unknown>;
  /** Closes every connection and ends every timer. Without it, they may stay open. */
  close?(): Promise<void> | void;
  /** A sentence that is added to the error if the lock fails at its first use. */
  readonly setupAdvice?: string | undefined;
}

interface RoutineLockModule {
  /** Each worker process calls this once. */
  using(context: LockContext): RoutineLock | Promise<RoutineLock>;
  /**
   * Default: a lock on one Redis server without fencing tokens. Its TTL and its renewals are read from Redis. Set only
   * what differs.
   */
  capabilities?: Partial<LockCapabilities>;
}

/** The error of a release, if the lock would have done the job twice. */
export const CALLED_TWICE = "The lock called the function of a job a second time, although the job had not failed";

/** A call of `work` that waits for `release`. */
interface RunningRoutine {
  end(error?: unknown): void;
  /** Settles when `run` has settled, which is after the release. */
  over: Promise<unknown>;
  /** When the lock called `work` a second time, by `performance.now()`. */
  repeatedAtMs?: number;
}

/**
 * Makes a normal lock module. `acquire` lets the lock run a function, and this function ends when `release` is called.
 */
function lockModuleOf({ using, capabilities: given }: RoutineLockModule): LockModule {
  const capabilities: LockCapabilities = {
    renewal: "none",
    lease: "own",
    fencing: "none",
    nodes: 1,
    client: "unknown",
    tellsLoss: false,
    ...given,
  };
  return {
    capabilities,
    async createLock(context) {
      const lock = await using(context);
      // A function that takes the TTL promises it, unless the lock declares a lease.
      const keepsTtl = given?.lease === undefined && lock.run?.length >= 3;
      return adapt(lock, keepsTtl ? { keepsTtl, ...capabilities } : capabilities);
    },
  };
}

function adapt(lock: RoutineLock, capabilities: LockCapabilities): Lock {
  const holds = new Map<string, RunningRoutine>();
  let lostListener: LostListener | undefined;
  return {
    capabilities,
    staysOpen: lock.close === undefined,
    routine: lock,
    onLost(listener) {
      lostListener = listener;
    },
    acquire(key, ttlMs) {
      return new Promise<AcquireOutcome>((resolve) => {
        const token = crypto.randomUUID();
        let hold: RunningRoutine | undefined;
        const work = (signal?: AbortSignal) =>
          new Promise<void>((done, fail) => {
            if (hold) {
              hold.repeatedAtMs ??= performance.now();
              done();
              return;
            }
            const end = (error?: unknown) => (error === undefined ? done() : fail(error));
            hold = { over, end };
            holds.set(token, hold);
            signal?.addEventListener("abort", () => {
              if (holds.has(token)) lostListener?.({ key, token, reason: String(signal.reason) });
            });
            resolve({ outcome: "granted", token, watchesLease: signal !== undefined });
          });
        // `run` may call `work` before it returns a promise.
        const over = Promise.resolve().then(() => lock.run(key, work, ttlMs));
        // Do not resolve again after a grant, because Node handles a second `resolve` in a slow native callback.
        over.then(
          () => {
            if (!hold) resolve({ outcome: "refused" });
          },
          (error: unknown) => resolve({ outcome: "failed", error }),
        );
      });
    },
    async release(_, token, options): Promise<ReleaseOutcome> {
      const hold = holds.get(token);
      holds.delete(token);
      if (!hold) return { outcome: "not-owner" };
      // The lock may call `work` again only after the job has failed.
      const failedAtMs =
        options?.error !== undefined && hold.repeatedAtMs === undefined ? performance.now() : undefined;
      hold.end(options?.error);
      try {
        await hold.over;
        if (hold.repeatedAtMs === undefined) return { outcome: "released" };
        if (failedAtMs === undefined) return { outcome: "unknown", error: new Error(CALLED_TWICE) };
        return { outcome: "released", retriedAfterNs: Math.round((hold.repeatedAtMs - failedAtMs) * 1e6) };
      } catch (error) {
        // If `run` rejects with the error of the job, the lock was released.
        return error === options?.error ? { outcome: "released" } : { outcome: "unknown", error };
      }
    },
    redisKeys: () => [],
    async close() {
      // A worker does not release a lock while it is unsure whether its job was acknowledged. The lock still waits for
      // the end of this work.
      const unreleased = [...holds.values()];
      holds.clear();
      for (const { end } of unreleased) end(new Error("the worker ends"));
      await Promise.allSettled(unreleased.map(({ over }) => over));
      await lock.close?.();
    },
  };
}
